package tui

import (
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	tea "github.com/charmbracelet/bubbletea"
	"github.com/muesli/termenv"
)

// A background is the brightness of a terminal's background color.
type background int

const (
	onDark background = iota
	onLight
	onAny // unknown
	backgrounds
)

// guessBackground returns the background that COLORFGBG specifies, or onAny. It does not query the terminal, because the
// first frame must not wait for a reply that may never come.
func guessBackground() background {
	// The value is a list of color numbers such as "15;0", which ends with that of the background.
	fields := strings.Split(os.Getenv("COLORFGBG"), ";")
	number, err := strconv.ParseUint(fields[len(fields)-1], 10, 8)
	if err != nil || len(fields) < 2 {
		return onAny
	}
	if _, _, lightness := termenv.ConvertToRGB(termenv.ANSI256Color(number)).Hsl(); lightness < 0.5 {
		return onDark
	}
	return onLight
}

// canQueryBackground reports whether it is safe to query the terminal's background. Some terminals
// print the query, and a Windows console delivers each character of the reply as a key.
func canQueryBackground() bool {
	termStartsWith := func(name string) bool { return strings.HasPrefix(os.Getenv("TERM"), name) }
	return runtime.GOOS != "windows" && !slices.ContainsFunc([]string{"screen", "tmux", "linux", "dumb"}, termStartsWith)
}

// queryBackground asks the terminal for its background color. Any reply arrives as a key message.
func (m *model) queryBackground() tea.Msg {
	_, _ = io.WriteString(m.opt.Out, "\x1b]11;?\x1b\\") // drawing the screen reports any write error
	return nil
}

// handleBackgroundReply reports whether k is a reply like 11;rgb:1e1e/1e1e/1e1e, and applies it.
func (m *model) handleBackgroundReply(k tea.KeyMsg) bool {
	text, isReply := strings.CutPrefix(string(k.Runes), "11;rgb:")
	if !isReply || !m.renderer.query {
		return false
	}
	var channels []uint64
	for part := range strings.SplitSeq(text, "/") {
		// The first two hexadecimal digits of a channel are precise enough.
		n, err := strconv.ParseUint(part[:min(2, len(part))], 16, 8)
		if err != nil {
			return true
		}
		channels = append(channels, n)
	}
	bg := onDark
	// A color's lightness is the mean of its highest and lowest channel. Above one half, it is light.
	if slices.Max(channels)+slices.Min(channels) > 0xff {
		bg = onLight
	}
	m.renderer = rendererOf(m.renderer.profile, bg, m.renderer.ascii)
	return true
}
