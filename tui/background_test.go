package tui

import "testing"

// The background is unknown unless COLORFGBG ends with a color's number.
func TestGuessBackground(t *testing.T) {
	for value, want := range map[string]background{
		"15;0": onDark, "0;15": onLight, "0;default;7": onLight, "7;232": onDark,
		"": onAny, "0": onAny, "15;default": onAny, "0;256": onAny, "0;-1": onAny,
	} {
		t.Setenv("COLORFGBG", value)
		if got := guessBackground(); got != want {
			t.Errorf("COLORFGBG=%q: got background %d, want %d", value, got, want)
		}
	}
}
