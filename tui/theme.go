package tui

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/charmbracelet/lipgloss"
	"github.com/muesli/termenv"
)

// Themes lists the valid values of [Options.Theme].
var Themes = []string{"auto", "dark", "light", "16", "none"}

// palette uses blue, yellow and orange, because many people cannot distinguish green from red. For
// each background it has a true color, one of 256 colors, and one of the 16 that the terminal's
// theme defines.
//
// The colors for onAny have a contrast of at least 3:1 on both black and white. Of the 16, they are
// those that do so in xterm's default theme, which has no such yellow, so warnings are magenta. Other
// themes may have less contrast.
var palette = [colors][backgrounds][3]string{
	dim:   {onDark: {"#8B949E", "245", "8"}, onLight: {"#57606A", "241", "8"}, onAny: {"#808080", "244", "8"}},
	faint: {onDark: {"#4A525C", "239", "8"}, onLight: {"#B0B7BF", "249", "7"}, onAny: {"#808080", "244", "8"}},
	good:  {onDark: {"#56B4E9", "75", "14"}, onLight: {"#0072B2", "25", "4"}, onAny: {"#268BD2", "32", "12"}},
	warn:  {onDark: {"#F0C24B", "221", "11"}, onLight: {"#8A5A00", "94", "3"}, onAny: {"#B58900", "136", "5"}},
	bad:   {onDark: {"#FF7F50", "209", "9"}, onLight: {"#B33C00", "130", "1"}, onAny: {"#D75F00", "166", "9"}},
}

// A renderer converts styles to escape sequences, and glyphs to runes that the terminal can show.
type renderer struct {
	open    [styles]string // escape sequence that starts each style; all empty without colors
	ascii   bool
	profile termenv.Profile
	query   bool // whether to query the terminal's background
}

// reset is the escape sequence that ends every style.
const reset = "\x1b[0m"

// newRenderer detects the terminal's color support from the environment, unless the theme overrides it. It
// uses the background bg, unless the theme names one.
func newRenderer(opt Options, bg background) (*renderer, error) {
	theme := cmp.Or(opt.Theme, "auto")
	if !slices.Contains(Themes, theme) {
		return nil, fmt.Errorf("unknown theme %q; valid values: %s", theme, strings.Join(Themes, ", "))
	}
	profile := lipgloss.NewRenderer(opt.Out).ColorProfile()
	query := false
	switch {
	case theme == "none" || termenv.EnvNoColor():
		profile = termenv.Ascii
	case theme == "dark", theme == "light": // an explicit theme applies even without a terminal
		bg = map[string]background{"dark": onDark, "light": onLight}[theme]
		if profile == termenv.Ascii {
			profile = termenv.TrueColor
		}
	default:
		query = profile != termenv.Ascii && canQueryBackground()
		if theme == "16" {
			profile = termenv.ANSI
		}
	}
	r := rendererOf(profile, bg, opt.ASCII)
	r.query = query
	return r, nil
}

// rendererOf returns a renderer with the escape sequences for a color profile and a background.
func rendererOf(profile termenv.Profile, bg background, ascii bool) *renderer {
	r := &renderer{ascii: ascii, profile: profile}
	if profile == termenv.Ascii {
		return r
	}
	styler := lipgloss.NewRenderer(io.Discard)
	styler.SetColorProfile(profile)
	for i := range r.open {
		s := style(i)
		sgr := lipgloss.NewStyle().Renderer(styler).Bold(s&bold != 0).Reverse(s&reverse != 0)
		if c := s & colorMask; int(c) < len(palette) && palette[c][bg][0] != "" {
			shade := palette[c][bg]
			sgr = sgr.Foreground(lipgloss.CompleteColor{TrueColor: shade[0], ANSI256: shade[1], ANSI: shade[2]})
		}
		// Render a placeholder, and keep the escape sequence in front of it.
		r.open[i], _, _ = strings.Cut(sgr.Render("x"), "x")
	}
	return r
}

// colored reports whether styles are visible. If not, glyphs must carry all the information.
func (l *renderer) colored() bool { return l.open[reverse] != "" }

// change returns the escape sequences that switch from one style to another.
func (l *renderer) change(from, to style) string {
	if l.open[from] == "" {
		return l.open[to]
	}
	return reset + l.open[to]
}

// rune returns r, or its replacement in ASCII mode.
func (l *renderer) rune(r rune) rune {
	if !l.ascii || r < 0x80 {
		return r
	}
	if a, ok := asASCII[r]; ok {
		return a
	}
	return '?'
}

// asASCII replaces the dashboard's glyphs on terminals and fonts that support only ASCII.
var asASCII = map[rune]rune{
	'●': '*', '▲': '!', '✗': 'x', '○': 'o', '⊘': '%', '◐': '?', '▸': '>', '▮': '#',
	'━': '=', '╸': '-', '┃': '|', '▶': '>', '╭': '+', '╮': '+', '╰': '+', '╯': '+', '─': '-', '│': '|',
	'└': '+', '┓': '.', '┛': '\'', '┏': '.', '┗': '\'', '├': '|', '┤': '|', '◀': '<', '·': '.', '…': '~', '›': '>', '↓': 'v', '↑': '^', '→': '=', '←': '<',
	'▾': 'v', '▴': '^', '█': '#', '░': '.', '▁': '_', '▂': '_', '▃': '.', '▄': '=', '▅': '=', '▆': '#', '▇': '#',
}
