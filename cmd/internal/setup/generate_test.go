package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// unitFor fills in the binary and the data directory, drops a sandbox rule that would hide that directory, and
// rejects paths that are relative or would need escaping.
func TestUnit(t *testing.T) {
	g := generator{templates: os.DirFS("../..")}
	defaultUnit, err := g.unitFor(unitBinary, unitDir)
	if err != nil || defaultUnit != g.template("g2g.service") {
		t.Errorf("the default unit differs from the template (%v):\n%s", err, defaultUnit)
	}
	for _, c := range []struct {
		dir             string
		present, absent string
	}{
		{"/var/lib/mesh/a", "\nStateDirectory=mesh/a\n", "ReadWritePaths"},
		{"/srv/g2g", "\nReadWritePaths=/srv/g2g\n", "StateDirectory"},
		{"/home/ann/.g2g", "\nReadWritePaths=/home/ann/.g2g\n", "ProtectHome"},
		{"/run/user/1000/g2g", "\nPrivateTmp=yes\n", "ProtectHome"},
		{"/var/tmp/g2g", "\nProtectHome=yes\n", "PrivateTmp"},
	} {
		unit, err := g.unitFor("/opt/g2g", c.dir)
		commands := "\nExecStart=/opt/g2g serve --dir " + c.dir + "\nExecReload=/opt/g2g reload --dir " + c.dir + "\n"
		complete := strings.Contains(unit, commands) && strings.Contains(unit, c.present)
		if err != nil || !complete || strings.Contains(unit, c.absent) {
			t.Errorf("%s: want the commands, %q and no %q (%v):\n%s", c.dir, c.present, c.absent, err, unit)
		}
	}
	for _, dir := range []string{"/srv/my nodes", "/srv/%h", "/srv/a\nUser=root", "relative"} {
		if unit, err := g.unitFor(unitBinary, dir); err == nil {
			t.Errorf("%q was accepted:\n%s", dir, unit)
		}
	}
}

// A symbolic link counts as hidden if its target is, even though the link itself is in a visible directory.
func TestSandboxRuleFollowsLinks(t *testing.T) {
	hidden, link := t.TempDir(), filepath.Join(t.TempDir(), "g2g")
	if err := os.Symlink(hidden, link); err != nil {
		testenv.Missing(t, "cannot create a symbolic link: %v", err)
	}
	if !(sandboxRule{hidden: []string{hidden}}).hides(link) {
		t.Error("a link into a hidden directory counts as visible")
	}
}
