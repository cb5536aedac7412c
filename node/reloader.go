package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/lists"
)

// A Reloader connects a running node to the source of its configuration; see Options.Reloader. Its methods are called
// concurrently.
type Reloader interface {
	// Settings returns the settings in effect. If the source cannot be loaded, it returns them
	// without pending values, along with the error.
	Settings() ([]Setting, error)

	// Reload loads the source, and applies it with [Node.Reload]. It returns the settings as they were
	// before, with their pending values. If it fails, it must not have changed anything.
	Reload(ctx context.Context) ([]Setting, error)
}

// A Setting is one setting of a running node. Values use the syntax of environment variables.
type Setting struct {
	Key           string  // as in g2g.toml, such as "stop.timeout"
	Value         string  // the value in effect
	Origin        string  // where Value came from
	Live          bool    // whether a change takes effect on reload rather than on restart
	Pending       *string // the value after a reload or restart; nil if it is the same
	PendingOrigin string  // where Pending comes from
	Overridden    *string // the value in g2g.toml, if a flag or environment variable replaces it
}

// An adminReloader passes a program's settings to the admin API.
type adminReloader struct{ program Reloader }

func (r adminReloader) Settings() ([]admin.Setting, error) {
	return adminSettings(r.program.Settings())
}

func (r adminReloader) Reload(ctx context.Context) ([]admin.Setting, error) {
	return adminSettings(r.program.Reload(ctx))
}

func adminSettings(settings []Setting, err error) ([]admin.Setting, error) {
	return lists.Map(settings, func(s Setting) admin.Setting { return admin.Setting(s) }), err
}
