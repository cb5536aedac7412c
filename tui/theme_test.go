package tui

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/muesli/termenv"
)

// xtermColors are the 16 colors of xterm's default theme.
var xtermColors = [16]string{
	"#000000", "#CD0000", "#00CD00", "#CDCD00", "#0000EE", "#CD00CD", "#00CDCD", "#E5E5E5",
	"#7F7F7F", "#FF0000", "#00FF00", "#FFFF00", "#5C5CFF", "#FF00FF", "#00FFFF", "#FFFFFF",
}

// colorsOf returns the colors of the text and of its cell after an escape sequence, on an xterm with the given default colors.
func colorsOf(t *testing.T, sequence string, text, cell termenv.Color) (termenv.Color, termenv.Color) {
	t.Helper()
	var codes []int
	for _, field := range strings.FieldsFunc(sequence, func(r rune) bool { return r < '0' || r > '9' }) {
		code, _ := strconv.Atoi(field) // it has only digits
		codes = append(codes, code)
	}

	reversed, brighter := false, 0
	for ; len(codes) > 0; codes = codes[1:] {
		switch code := codes[0]; {
		case code == 1:
			brighter = 8 // xterm draws bold text in the bright variant of the first eight colors
		case code == 7:
			reversed = true
		case code == 38 && codes[1] == 2:
			text = termenv.RGBColor(fmt.Sprintf("#%02X%02X%02X", codes[2], codes[3], codes[4]))
			codes = codes[4:]
		case code == 38 && codes[1] == 5:
			text = termenv.ANSI256Color(codes[2])
			codes = codes[2:]
		case code >= 30 && code <= 37:
			text = termenv.RGBColor(xtermColors[code-30+brighter])
		case code >= 90 && code <= 97:
			text = termenv.RGBColor(xtermColors[code-90+8])
		default:
			t.Fatalf("unknown code %d in %q", code, sequence)
		}
	}
	if reversed {
		return cell, text
	}
	return text, cell
}

// contrast returns the contrast ratio of two colors, as WCAG 2 defines it.
func contrast(a, b termenv.Color) float64 {
	luminance := func(c termenv.Color) float64 {
		red, green, blue := termenv.ConvertToRGB(c).LinearRgb()
		return 0.2126*red + 0.7152*green + 0.0722*blue
	}
	return (max(luminance(a), luminance(b)) + 0.05) / (min(luminance(a), luminance(b)) + 0.05)
}

// If the background is unknown, every style is readable on black and on white, also when it is bold or reversed.
func TestContrastOnAnyBackground(t *testing.T) {
	const black, white = termenv.RGBColor("#000000"), termenv.RGBColor("#FFFFFF")
	for _, profile := range []termenv.Profile{termenv.TrueColor, termenv.ANSI256, termenv.ANSI} {
		for st, sequence := range rendererOf(profile, onAny, false).open {
			for background, foreground := range map[termenv.Color]termenv.Color{black: white, white: black} {
				if got := contrast(colorsOf(t, sequence, foreground, background)); got < 3 {
					t.Errorf("%s: style %d (%q) on %s: got a contrast of %.2f, want at least 3", profile.Name(), st, sequence, background, got)
				}
			}
		}
	}
}
