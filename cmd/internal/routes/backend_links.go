package routes

import (
	"os"
	"path/filepath"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// checkBackendLinks refuses a new route whose backend leads to the admin socket through symbolic links, even while the
// node is stopped and the socket does not exist.
//
// A node that starts is deliberately less strict. It refuses every call of such a route, whereas refusing to start could
// lock out an operator who logs in through another route.
func checkBackendLinks(a *cli.App, added []config.Rule) error {
	dir, err := a.Dir()
	if err != nil {
		return err
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}

	for _, route := range added {
		if route.Socket() == "" {
			continue
		}
		route.Address = "unix:" + followLinks(route.Socket())
		if err := host.CheckBackends(dir, route); err != nil {
			return err
		}
	}
	return nil
}

// followLinks is like [filepath.EvalSymlinks] for a file that need not exist.
func followLinks(path string) string {
	const maxLinks = 40 // as many as Linux follows
	for range maxLinks {
		parent, err := filepath.EvalSymlinks(filepath.Dir(path))
		if err != nil {
			break
		}
		path = filepath.Join(parent, filepath.Base(path))

		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		path = target
		if !filepath.IsAbs(target) {
			path = filepath.Join(parent, target)
		}
	}
	return path
}
