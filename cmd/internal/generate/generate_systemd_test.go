package generate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnit(t *testing.T) {
	g := generator{templates: os.DirFS("../..")}
	plain, err := g.unitFor(unitBinary, unitDir)
	if err != nil || plain != g.template("g2g.service") {
		t.Errorf("the default unit differs from the template (%v):\n%s", err, plain)
	}
	for _, c := range []struct {
		dir       string
		has, lack string
	}{
		{"/var/lib/mesh/a", "\nStateDirectory=mesh/a\n", "ReadWritePaths"},
		{"/srv/g2g", "\nReadWritePaths=/srv/g2g\n", "StateDirectory"},
		{"/home/ann/.g2g", "\nReadWritePaths=/home/ann/.g2g\n", "ProtectHome"},
		{"/run/user/1000/g2g", "\nPrivateTmp=yes\n", "ProtectHome"},
		{"/var/tmp/g2g", "\nProtectHome=yes\n", "PrivateTmp"},
	} {
		unit, err := g.unitFor("/opt/g2g", c.dir)
		commands := "\nExecStart=/opt/g2g serve --dir " + c.dir + "\nExecReload=/opt/g2g reload --dir " + c.dir + "\n"
		if err != nil || !strings.Contains(unit, commands) || !strings.Contains(unit, c.has) || strings.Contains(unit, c.lack) {
			t.Errorf("%s: want the commands, %q and no %q (%v):\n%s", c.dir, c.has, c.lack, err, unit)
		}
	}
	for _, dir := range []string{"/srv/my nodes", "/srv/%h", "/srv/a\nUser=root", "relative"} {
		if unit, err := g.unitFor(unitBinary, dir); err == nil {
			t.Errorf("%q was accepted:\n%s", dir, unit)
		}
	}
}

func TestSandboxRuleFollowsLinks(t *testing.T) {
	hidden, link := t.TempDir(), filepath.Join(t.TempDir(), "g2g")
	if err := os.Symlink(hidden, link); err != nil {
		t.Fatal(err)
	}
	if !(sandboxRule{hidden: []string{hidden}}).hides(link) {
		t.Error("a link into a hidden directory counts as visible")
	}
}
