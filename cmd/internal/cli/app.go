// Package cli provides the terminal I/O, error reporting, exit codes, output formats and flags that
// all commands share.
package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"
)

// App is one call of g2g.
type App struct {
	*Terminal
	Environ []string
	DirFlag string
}

// NewApp returns an App with the given standard streams and environment.
func NewApp(in io.Reader, out, err io.Writer, environ []string) *App {
	a := &App{Environ: environ}
	a.Terminal = newTerminal(in, out, err, a.Getenv)
	return a
}

// Getenv finds a variable in what the process was given; the last one of a name counts.
func (a *App) Getenv(name string) string {
	for _, entry := range slices.Backward(a.Environ) {
		if key, value, _ := strings.Cut(entry, "="); key == name {
			return value
		}
	}
	return ""
}

// Interactive says whether a person sits at both ends.
func (a *App) Interactive() bool { return a.Screen && IsTerminal(a.In) }

// ASCII says whether the locale has no other characters. Without one, as in containers, terminals show them all.
func (a *App) ASCII() bool {
	locale := strings.ToLower(cmp.Or(a.Getenv("LC_ALL"), a.Getenv("LC_CTYPE"), a.Getenv("LANG")))
	return locale != "" && !strings.Contains(locale, "utf-8") && !strings.Contains(locale, "utf8")
}
