//go:build unix

package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// On a stopped node, route add refuses a link to the admin socket. A route that is already saved does not keep the node
// from starting, because its other routes may be the only way to log in.
func TestLinksToTheAdminSocket(t *testing.T) {
	links := testenv.ShortTempDir(t)
	dir := founderDirIn(t, links)
	link := func(target, name string) error { return os.Symlink(target, filepath.Join(links, name)) }
	if err := errors.Join(link(dir, "dir"), link("dir/admin.sock", "dangling"), link("loop", "loop")); err != nil {
		t.Fatal(err)
	}

	for name, refused := range map[string]bool{"dir/admin.sock": true, "dangling": true, "dir/app.sock": false, "admin.sock": false, "loop": false} {
		backend := "unix:" + filepath.Join(links, name)
		got := run(t, "", nil, "route", "add", "db", "--replace", "--protocol", "tcp", "--allow", "*", "--backend", backend, "--dir", dir)
		if (got.code != cli.ExitDone) != refused || strings.Contains(got.err, "is this node's admin socket") != refused {
			t.Errorf("%s: got %+v, want refused = %t", name, got, refused)
		}
	}

	saved := "gossip.listen = '127.0.0.1:0'\nregister.listen = '127.0.0.1:0'\n" +
		"[[route]]\nservice = 'db'\nprotocol = 'tcp'\nallow = ['*']\nbackend = 'unix:" + filepath.Join(links, "dangling") + "'\n"
	if err := clitest.WriteFile(dir, config.FileName, saved); err != nil {
		t.Fatal(err)
	}
	<-serveAt(t, dir)
	runAt(t, dir, cli.ExitDone, "peers")
}
