package api

import "testing"

func TestAsTyped(t *testing.T) {
	for _, c := range []struct{ name, typed, want string }{
		{"office-pc", "", "office-pc"},
		{"office-pc", "Office-P", "Office-Pc"},
		{"office-pc", "Build", "office-pc"},
		{"g2gn1_abcdefgh", "G2G", "g2gn1_abcdefgh"},
	} {
		if got := AsTyped(c.name, c.typed); got != c.want {
			t.Errorf("AsTyped(%q, %q) = %q, want %q", c.name, c.typed, got, c.want)
		}
	}
}
