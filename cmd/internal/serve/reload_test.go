package serve

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

func TestReload(t *testing.T) {
	socket, path := clitest.ListenNotify(t)
	dir := t.TempDir()
	var log bytes.Buffer
	a := cli.NewApp(nil, nil, nil, []string{"NOTIFY_SOCKET=" + path})
	loaded, err := a.Load(dir, config.Values{"name": {"flagged"}})
	if err != nil {
		t.Fatal(err)
	}
	lines, err := cli.NewNodeLog(&log, loaded.Config.Log)
	if err != nil {
		t.Fatal(err)
	}
	node := &configured{}
	r := newReloader(a, serveOptions{dir: dir, flags: config.Values{"name": {"flagged"}}}, lines, loaded)
	r.node = node
	again := func(text string) string {
		t.Helper()
		if err := clitest.WriteFile(dir, config.FileName, text); err != nil {
			t.Fatal(err)
		}
		log.Reset()
		r.onHangup(t.Context())
		reloading, ready := clitest.ReadNotification(t, socket), clitest.ReadNotification(t, socket)
		if runtime.GOOS == "linux" && !strings.HasPrefix(reloading, "RELOADING=1\nMONOTONIC_USEC=") || ready != "READY=1" {
			t.Errorf("told %q, then %q", reloading, ready)
		}
		return log.String()
	}
	clitest.WantContains(t, again("name = \"other\"\nservices = [\"mesh:1\"]\n[register]\nlisten = \":1\"\n[leaf]\nlife = \"2h\"\n[log]\nlevel = \"debug\"\n"),
		`level=WARN msg="some changed settings require a restart" keys="register.listen, leaf.life"`,
		`level=INFO msg="setting takes effect on restart" key=leaf.life running=24h wanted=2h origin="file `,
		`level=INFO msg="setting changed" key=services was="" is=mesh:1 origin="file `,
		`level=INFO msg="setting changed" key=log.level was=info is=debug origin="file `,
		`msg="configuration reloaded"`)
	if node.last.Name != "flagged" || !slices.Equal(node.last.Services, []string{"mesh:1"}) {
		t.Errorf("the node was told %+v", node.last)
	}
	if strings.Contains(log.String(), "key=name") {
		t.Errorf("a flag goes before the file: %s", log.String())
	}
	log.Reset()
	if lines.Debug("fine"); !strings.Contains(log.String(), "fine") {
		t.Error("level debug does not count")
	}
	// A file that is wrong changes nothing, whatever else stands in it.
	if got := again("[log]\nlevel = \"error\"\nlevl = 1\n"); !strings.Contains(got, "level=ERROR") || !strings.Contains(got, "keeping the current settings") || !lines.Enabled(t.Context(), -4) {
		t.Error(got)
	}
	// So does one that the node cannot take: the log stays as it was, too.
	node.fault = errors.New("it does not fit")
	clitest.WantContains(t, again("[log]\nlevel = \"error\"\n"), `level=ERROR msg="failed to reload configuration, keeping the current settings" error="it does not fit"`)
	if !lines.Enabled(t.Context(), -4) || r.current.Services == nil {
		t.Error("something was changed")
	}
	node.fault = nil
	with := lines.With("node", "a").WithGroup("g")
	clitest.WantContains(t, again("[leaf]\nlife = \"2h\"\n[log]\nformat = \"json\"\nlevel = \"debug\"\n"), `"msg":"setting changed","key":"log.format","was":"text","is":"json"`)
	log.Reset()
	with.Info("both", "k", 1)
	if got := log.String(); !strings.Contains(got, `"node":"a","g":{"k":1}`) {
		t.Error(got)
	}
	// What needs a restart is said every time, until it is undone.
	if got := again(""); strings.Contains(got, "restart") || !strings.Contains(got, "key=log.format was=json is=text") {
		t.Error(got)
	}
	clitest.WantContains(t, again("[proxy]\nmax_message = \"8MiB\"\nwindow = \"1MiB\"\n"),
		`level=WARN msg="some changed settings require a restart" keys="proxy.max_message, proxy.window"`,
		`level=INFO msg="setting takes effect on restart" key=proxy.window running=8MiB wanted=1MiB origin="file `)
}

// Even without the copy of the last file, a reload does not open a handler by emptying its from list.
func TestReloadRefusesEmptiedFrom(t *testing.T) {
	dir, a, node := t.TempDir(), cli.NewApp(nil, nil, nil, nil), &configured{}
	write := func(list string) {
		text := fmt.Sprintf("[[on]]\nevent = ['user']\nrun = ['%s']\n%s\n", filepath.Join(dir, "run"), list)
		if err := clitest.WriteFile(dir, config.FileName, text); err != nil {
			t.Fatal(err)
		}
	}
	write("from = ['" + pki.ID{1}.String() + "']")
	loaded, err := a.Load(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	log, _ := cli.NewNodeLog(io.Discard, loaded.Config.Log)
	r := newReloader(a, serveOptions{dir: dir}, log, loaded)
	r.node = node
	write("from = []")
	if _, err := r.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "allow = []") || node.last.On != nil {
		t.Errorf("Reload returned %v, and applied %v", err, node.last.On)
	}
	write("allow = []")
	if _, err := r.Reload(t.Context()); err != nil || len(node.last.On) != 1 {
		t.Errorf("Reload returned %v, and applied %v", err, node.last.On)
	}
}

// A configured node takes every configuration, unless it has a fault.
type configured struct {
	last  config.Config
	fault error
}

func (c *configured) Reload(_ context.Context, next config.Config) error {
	if c.fault == nil {
		c.last = next
	}
	return c.fault
}
