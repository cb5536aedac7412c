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

// dumbEnv is an environment with TERM=dumb. It keeps termenv from querying the terminal, which
// takes five seconds if there is no reply.
type dumbEnv struct{}

func (dumbEnv) Environ() []string { return os.Environ() }

func (dumbEnv) Getenv(name string) string {
	if name == "TERM" {
		return "dumb"
	}
	return os.Getenv(name)
}

// guessBackground returns the background that the environment specifies, or onDark.
func guessBackground(out io.Writer) background {
	if termenv.NewOutput(out, termenv.WithEnvironment(dumbEnv{})).HasDarkBackground() {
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
	for _, part := range strings.Split(text, "/") {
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
