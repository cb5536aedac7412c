package integration

import (
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node that starts before it joins saves its name, and none of its other flags.
func TestServeSavesTheNameWhenItJoins(t *testing.T) {
	_, token := servedNetwork(t)
	wantSaved := func(t *testing.T, dir, name string) config.Loaded {
		t.Helper()
		saved := must(config.LoadFile(filepath.Join(dir, config.FileName)))
		if saved.Config.Name != name || saved.Origin("name") == "default" {
			t.Errorf("got the name %q from %s, want %q from the file", saved.Config.Name, saved.Origin("name"), name)
		}
		if origin := saved.Origin("gossip.listen"); origin != "default" {
			t.Errorf("gossip.listen was saved in %s", origin)
		}
		return saved
	}

	t.Run("serve --join", func(t *testing.T) {
		dir := filepath.Join(testenv.ShortTempDir(t), "b")
		<-serveAt(t, dir, append([]string{"--join", token}, anyPorts...)...)
		wantSaved(t, dir, config.Default().Name)
	})

	t.Run("join after an edit", func(t *testing.T) {
		dir := filepath.Join(testenv.ShortTempDir(t), "c")
		ready := serveAt(t, dir, append([]string{"--name", "c"}, anyPorts...)...)
		runAt(t, dir, cli.ExitDone, "wait", "--for", "alive==0")
		runAt(t, dir, cli.ExitDone, "config", "set", "log.level", "warn")
		runAt(t, dir, cli.ExitDone, "join", token)
		<-ready

		if level := wantSaved(t, dir, "c").Config.Log.Level; level != "warn" {
			t.Errorf("got log.level %q, want the edited value warn", level)
		}
	})
}
