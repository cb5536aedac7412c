// Package cli provides the terminal I/O, error reporting, exit codes, output formats and flags that
// all commands share. It defines no command and never calls a node; it imports package node only
// for its error values.
package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"
)

// App holds the streams, environment and global flags of one run of g2g.
type App struct {
	*Terminal
	Environ []string
	DirFlag string
	On      string // the member that --on names; empty for the local node

	// OwnsProcess is false in tests, which run several commands in one process.
	OwnsProcess bool
}

// NewApp returns an App with the given standard streams and environment.
func NewApp(in io.Reader, out, err io.Writer, environ []string) *App {
	a := &App{Environ: environ}
	a.Terminal = newTerminal(in, out, err, a.Getenv)
	return a
}

// Getenv returns the value of an environment variable. If a name repeats, the last one wins.
func (a *App) Getenv(name string) string {
	for _, entry := range slices.Backward(a.Environ) {
		if key, value, _ := strings.Cut(entry, "="); key == name {
			return value
		}
	}
	return ""
}

// Interactive reports whether standard input and output are terminals.
func (a *App) Interactive() bool { return a.Screen && IsTerminal(a.In) }

// ASCII reports whether the locale lacks UTF-8. If none is set, as in containers, it assumes UTF-8.
func (a *App) ASCII() bool {
	locale := strings.ToLower(cmp.Or(a.Getenv("LC_ALL"), a.Getenv("LC_CTYPE"), a.Getenv("LANG")))
	return locale != "" && !strings.Contains(locale, "utf-8") && !strings.Contains(locale, "utf8")
}
