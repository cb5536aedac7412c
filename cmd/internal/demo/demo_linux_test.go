package demo

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/tui"
	"github.com/g2g-net/g2g/tui/ptytest"
)

// onTerminal runs a demo of two nodes with its dashboard. The channel receives its result.
func onTerminal(t *testing.T, net *demoNet) (*ptytest.Terminal, <-chan error) {
	t.Helper()
	t.Setenv("TMPDIR", testenv.ShortTempDir(t))
	term := ptytest.Open(t, 120, 36)
	connect := func(opt *tui.Options, dir string) {
		opt.Dial = api.Console{Dir: dir}.Dial
		opt.ParseFilter = api.DashboardFilter
		opt.ASCII = false
	}
	d := &demo{a: cli.NewApp(term.Inner, term.Inner, io.Discard, nil), net: net, size: 2, connect: connect}

	ended := make(chan error, 1)
	go func() { ended <- d.run(t.Context(), false) }()
	return term, ended
}

// The dashboard opens before any node has joined, and reports no failure on the way to a working service.
func TestDashboardShowsTheNetworkForming(t *testing.T) {
	net := newDemoNet(1, 1)
	net.setCut(1, true)
	term, ended := onTerminal(t, net)
	term.Until(`\A[^✗]*0 peers alive`, time.Minute)

	net.setCut(1, false)
	term.Until(`\A[^✗]*calls node-2`, time.Minute)
	term.Type("q")
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// If a node cannot join, the dashboard closes and the demo returns the error.
func TestFailedJoinEndsTheDashboard(t *testing.T) {
	testenv.Long(t)
	net := newDemoNet(1, 1)
	net.setCut(1, true)
	_, ended := onTerminal(t, net)
	if err := <-ended; err == nil || !strings.HasPrefix(err.Error(), "node-2: ") {
		t.Errorf("got error %v, want one about node-2", err)
	}
}
