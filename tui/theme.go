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

// palette is blue, yellow and orange rather than green and red, which many cannot tell apart. For each ground there is a colour of all, one of
// 256, and one of the 16 that the terminal's own theme sees to.
var palette = [colours][grounds][3]string{
	dim:   {onDark: {"#8B949E", "245", "8"}, onLight: {"#57606A", "241", "8"}, onAny: {"#808080", "244", "8"}},
	faint: {onDark: {"#4A525C", "239", "8"}, onLight: {"#B0B7BF", "249", "7"}, onAny: {"#808080", "244", "8"}},
	good:  {onDark: {"#56B4E9", "75", "14"}, onLight: {"#0072B2", "25", "4"}, onAny: {"#268BD2", "32", "4"}},
	warn:  {onDark: {"#F0C24B", "221", "11"}, onLight: {"#8A5A00", "94", "3"}, onAny: {"#B58900", "136", "3"}},
	bad:   {onDark: {"#FF7F50", "209", "9"}, onLight: {"#B33C00", "130", "1"}, onAny: {"#D75F00", "166", "1"}},
}

// A look turns styles into what a terminal obeys, and shapes into what it can show.
type look struct {
	open    [styles]string // what begins a style; all empty without colours
	ascii   bool
	profile termenv.Profile
	asks    bool // the terminal may say what its ground is
}

// reset ends every style.
const reset = "\x1b[0m"

// newLook reads from the environment what the terminal can, unless the theme settles it. Without a theme that names it the ground is g.
func newLook(opt Options, g ground) (*look, error) {
	theme := cmp.Or(opt.Theme, "auto")
	if !slices.Contains(Themes, theme) {
		return nil, fmt.Errorf("unknown theme %q; valid values: %s", theme, strings.Join(Themes, ", "))
	}
	profile := lipgloss.NewRenderer(opt.Out).ColorProfile()
	asks := false
	switch {
	case theme == "none" || termenv.EnvNoColor():
		profile = termenv.Ascii
	case theme == "dark", theme == "light": // asked for by name, also where no terminal is
		g = map[string]ground{"dark": onDark, "light": onLight}[theme]
		if profile == termenv.Ascii {
			profile = termenv.TrueColor
		}
	default:
		asks = profile != termenv.Ascii && answers()
		if theme == "16" {
			profile = termenv.ANSI
		}
	}
	l := lookOf(profile, g, opt.ASCII)
	l.asks = asks
	return l, nil
}

func lookOf(profile termenv.Profile, g ground, ascii bool) *look {
	l := &look{ascii: ascii, profile: profile}
	if profile == termenv.Ascii {
		return l
	}
	r := lipgloss.NewRenderer(io.Discard)
	r.SetColorProfile(profile)
	for i := range l.open {
		s := style(i)
		sgr := lipgloss.NewStyle().Renderer(r).Bold(s&bold != 0).Reverse(s&reverse != 0)
		if c := s & colour; int(c) < len(palette) && palette[c][g][0] != "" {
			shade := palette[c][g]
			sgr = sgr.Foreground(lipgloss.CompleteColor{TrueColor: shade[0], ANSI256: shade[1], ANSI: shade[2]})
		}
		l.open[i], _, _ = strings.Cut(sgr.Render("x"), "x")
	}
	return l
}

// coloured says whether styles show. Where they do not, shapes must say all.
func (l *look) coloured() bool { return l.open[reverse] != "" }

// change is what lies between two styles.
func (l *look) change(from, to style) string {
	if l.open[from] == "" {
		return l.open[to]
	}
	return reset + l.open[to]
}

// rune is what stands for a rune.
func (l *look) rune(r rune) rune {
	if !l.ascii || r < 0x80 {
		return r
	}
	if a, ok := asASCII[r]; ok {
		return a
	}
	switch {
	case r == '\u2800':
		return ' '
	case r > 0x2800 && r < 0x2900: // braille
		return '*'
	}
	return '?'
}

// asASCII is the second alphabet of the screen, for terminals and fonts that have no other.
var asASCII = map[rune]rune{
	'●': '*', '▲': '!', '✗': 'x', '○': 'o', '⊘': '%', '◐': '?', '▸': '>', '▮': '#',
	'━': '=', '╸': '-', '┃': '|', '▶': '>', '╭': '+', '╮': '+', '╰': '+', '╯': '+', '─': '-', '│': '|',
	'└': '+', '┓': '.', '┛': '\'', '┏': '.', '┗': '\'', '├': '|', '┤': '|', '◀': '<', '·': '.', '…': '~', '›': '>', '↓': 'v', '↑': '^', '→': '=', '←': '<',
	'▾': 'v', '▴': '^', '█': '#', '░': '.',
}
