package serve

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
)

func TestReload(t *testing.T) {
	var socket *net.UnixConn
	var path string
	if runtime.GOOS != "windows" { // it has no datagram sockets for systemd's notifications
		socket, path = clitest.ListenNotify(t)
	}
	dir := t.TempDir()
	var log bytes.Buffer
	a := cli.NewApp(nil, nil, nil, []string{"NOTIFY_SOCKET=" + path})
	loaded, err := a.Load(dir, config.Values{"name": {"flagged"}})
	if err != nil {
		t.Fatal(err)
	}
	logger, err := cli.NewNodeLog(&log, loaded.Config.Log)
	if err != nil {
		t.Fatal(err)
	}
	node := &reloadRecorder{}
	r := newReloader(a, serveOptions{dir: dir, flags: config.Values{"name": {"flagged"}}}, logger, loaded)
	r.node = node
	// reloadWith writes g2g.toml, handles SIGHUP, checks the notifications to systemd and returns the log.
	reloadWith := func(text string) string {
		t.Helper()
		if err := clitest.WriteFile(dir, config.FileName, text); err != nil {
			t.Fatal(err)
		}
		log.Reset()
		r.onHangup(t.Context())
		if socket == nil {
			return log.String()
		}
		reloading, ready := clitest.ReadNotification(t, socket), clitest.ReadNotification(t, socket)
		if (runtime.GOOS == "linux" && !strings.HasPrefix(reloading, "RELOADING=1\nMONOTONIC_USEC=")) || ready != "READY=1" {
			t.Errorf("got notifications %q and %q, want RELOADING=1 and READY=1", reloading, ready)
		}
		return log.String()
	}

	// The seeds and the log level change at once, two settings need a restart, and the flag keeps the name.
	clitest.WantContains(t, reloadWith("name = \"other\"\nservices = [\"mesh:1\"]\n[register]\nlisten = \":1\"\n[leaf]\nlife = \"2h\"\n[log]\nlevel = \"debug\"\n"),
		`level=WARN msg="some changed settings require a restart" keys="register.listen, leaf.life"`,
		`level=INFO msg="setting takes effect on restart" key=leaf.life running=24h wanted=2h origin="file `,
		`level=INFO msg="setting changed" key=services was="" is=mesh:1 origin="file `,
		`level=INFO msg="setting changed" key=log.level was=info is=debug origin="file `,
		`msg="configuration reloaded"`)
	if node.last.Name != "flagged" || !slices.Equal(node.last.Seeds, []string{"mesh:1"}) {
		t.Errorf("the node got %+v, want the name from the flag and the seeds from the file", node.last)
	}
	if strings.Contains(log.String(), "key=name") {
		t.Errorf("the file changed the name, although a flag overrides it: %s", log.String())
	}
	log.Reset()
	logger.Debug("fine")
	if !strings.Contains(log.String(), "fine") {
		t.Error("the new log level debug is not in effect")
	}
	// An invalid file changes nothing, not even its valid settings.
	if got := reloadWith("[log]\nlevel = \"error\"\nlevl = 1\n"); !strings.Contains(got, "level=ERROR") ||
		!strings.Contains(got, "keeping the current settings") || !logger.Enabled(t.Context(), slog.LevelDebug) {
		t.Errorf("an invalid file must be logged as an error and leave the log level alone; got %s", got)
	}
	// The same holds for a configuration that the node rejects.
	node.reloadErr = errors.New("it does not fit")
	clitest.WantContains(t, reloadWith("[log]\nlevel = \"error\"\n"), `level=ERROR msg="failed to reload configuration, keeping the current settings" error="it does not fit"`)
	if !logger.Enabled(t.Context(), slog.LevelDebug) || r.current.Seeds == nil {
		t.Error("a rejected configuration changed the log level or the seeds")
	}
	node.reloadErr = nil
	// A logger that was derived before the reload also switches to the new format.
	derived := logger.With("node", "a").WithGroup("g")
	clitest.WantContains(t, reloadWith("[leaf]\nlife = \"2h\"\n[log]\nformat = \"json\"\nlevel = \"debug\"\n"), `"msg":"setting changed","key":"log.format","was":"text","is":"json"`)
	log.Reset()
	derived.Info("both", "k", 1)
	if got := log.String(); !strings.Contains(got, `"node":"a","g":{"k":1}`) {
		t.Errorf("the derived logger wrote %q, want JSON with its attributes and group", got)
	}
	// The restart warning stops once leaf.life is back at its running value.
	if got := reloadWith(""); strings.Contains(got, "restart") || !strings.Contains(got, "key=log.format was=json is=text") {
		t.Errorf("want the log format change and no restart warning, got %s", got)
	}

	// The proxy limits need a restart too.
	clitest.WantContains(t, reloadWith("[proxy]\nmax_message = \"8MiB\"\nwindow = \"1MiB\"\n"),
		`level=WARN msg="some changed settings require a restart" keys="proxy.max_message, proxy.window"`,
		`level=INFO msg="setting takes effect on restart" key=proxy.window running=8MiB wanted=1MiB origin="file `)
}

// A reloadRecorder is a fake node that records each configuration, or rejects it with reloadErr.
type reloadRecorder struct {
	last      config.Config
	reloadErr error
}

func (c *reloadRecorder) Reload(_ context.Context, next config.Config) error {
	if c.reloadErr == nil {
		c.last = next
	}
	return c.reloadErr
}
