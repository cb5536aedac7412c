package integration

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	dbRoute    = "[[route]]\nservice = 'db'\nbackend = '127.0.0.1:1' # keep\nallow = ['*']\n"
	webRoute   = "[[route]]\nservice = 'web'\nbackend = '127.0.0.1:2'\n"
	shellRoute = "[[route]]\nservice = 'shell'\nbackend = '127.0.0.1:22'\nprotocol = 'tcp'\nallow = ['*']\n"
	drainKey   = "drain = true\n"
)

// drainEdits returns the cases of TestRuleEdits for draining routes.
func drainEdits() []ruleEdit {
	const both = dbRoute + drainKey + webRoute + drainKey
	return []ruleEdit{
		{dbRoute + webRoute, "route drain db", 0, dbRoute + drainKey + webRoute, "takes effect when it starts"},
		{dbRoute + drainKey + webRoute, "route drain --all", 0, both, ""},
		{both, "route drain web --undo", 0, dbRoute + drainKey + webRoute, ""},
		{both, "route drain --all --undo -o json", 0, dbRoute + webRoute, "[]"},
		{"", "route drain --all -q", 0, "", "has no routes"},
		{dbRoute, "route drain db web", cli.ExitNobody, "", `no route for "web"`},
		{dbRoute, "route drain", cli.ExitUsage, "", "missing SERVICE"},
		{dbRoute, "route drain db --all", cli.ExitUsage, "", "cannot be combined"},
		{dbRoute, "route drain db --timeout -1s", cli.ExitUsage, "", "negative"},

		// Without a session, a route for logins drains with a warning.
		{shellRoute, "route drain --all -q", 0, shellRoute + drainKey, "shell refuses new logins"},

		// Other commands keep the key.
		{dbRoute + drainKey, "route add db --backend 127.0.0.1:1 --allow * -q", 0, "", "still draining"},
		{dbRoute + drainKey, "route add db --replace --no-health-check", 0, dbRoute + drainKey + "health_check = false\n", "still draining"},
		{webRoute + drainKey, "route allow web $A", 0, webRoute + drainKey + "allow = [\"$A\"]\n", ""},
		{dbRoute + drainKey, "config unset log.level", 0, "", ""},
	}
}

// A drainNode has a route for db. After a reload, it answers with the snapshot that afterReload has changed.
type drainNode struct {
	*clitest.FakeNode
	origin      string // of its routes, if that is not the file
	rejection   error
	waiting     []*adminpb.WaitingSessions // until the reload, which ends them
	afterReload func(self *adminpb.Self, polls int32) error

	reloaded atomic.Bool
	polls    atomic.Int32
}

func (n *drainNode) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	setting := &adminpb.Setting{Key: "route", Live: true, Origin: "file g2g.toml:1"}
	if n.origin != "" {
		setting.Origin = n.origin
	}
	return &adminpb.ConfigResponse{Reloadable: true, Settings: []*adminpb.Setting{setting}}, nil
}

func (n *drainNode) Reload(context.Context, *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	n.reloaded.Store(n.rejection == nil)
	return &adminpb.ReloadResponse{}, n.rejection
}

func (n *drainNode) Show(context.Context, *adminpb.ShowRequest) (*adminpb.Snapshot, error) {
	s := clitest.FakeSnapshot()
	s.Self.Offers = []*adminpb.Offer{{Service: "db"}, {Service: "in.Process"}}
	s.Self.Routes = []*adminpb.ProxyRule{{Service: "db", Protocol: "grpc", Health: health.Healthy}}
	if !n.reloaded.Load() {
		s.Self.WaitingSessions = n.waiting
		return s, nil
	}
	return s, n.afterReload(s.Self, n.polls.Add(1))
}

func (n *drainNode) CheckService(ctx context.Context, _ *adminpb.FindRequest) (*adminpb.Snapshot, error) {
	return n.Show(ctx, nil)
}

// drainingWith returns an afterReload function for a route that drains, and has a call to a replaced backend for the given
// number of polls. The calls of a forward for the same service never end.
func drainingWith(busyPolls int32) func(*adminpb.Self, int32) error {
	return func(self *adminpb.Self, polls int32) error {
		self.Routes[0].Drain = true
		self.ServiceStats = []*adminpb.ServiceStats{{Service: "db", Side: "client", Running: 7}, {Service: "db", Side: "server"}}
		if polls <= busyPolls {
			self.ServiceStats[1].Running = 1
		}
		return nil
	}
}

func TestDrainOnARunningNode(t *testing.T) {
	undone := func(self *adminpb.Self, polls int32) error {
		if polls > 2 {
			return nil
		}
		return drainingWith(1000)(self, polls)
	}
	lateUpload := func(self *adminpb.Self, polls int32) error {
		self.Routes[0].Protocol = "grpc"
		return drainingWith(1000*min(polls/3, 1))(self, polls)
	}
	stops := func(*adminpb.Self, int32) error { return node.ErrStopped }
	backendDown := func(self *adminpb.Self, _ int32) error {
		self.Routes[0].Health, self.Routes[0].Error = "unhealthy", "connection refused"
		return nil
	}
	asleep := slices.Repeat([]*adminpb.WaitingSessions{{Name: "laptop", Side: "server", Service: "db", Sessions: 1, SilentMs: 80_000}}, 2)
	fallsAsleep := func(self *adminpb.Self, polls int32) error {
		if polls == 3 {
			self.WaitingSessions = asleep
		}
		return drainingWith(3)(self, polls)
	}
	invalid := status.Error(codes.Unknown, "g2g.toml:4: invalid")
	for _, c := range []struct {
		name, args string
		node       *drainNode
		code       int
		saved      bool
		says       string
	}{
		{"the last call ends", "db", &drainNode{afterReload: drainingWith(2)}, 0, true, "drained db: no call is left"},
		{"the last provider", "db -q", &drainNode{afterReload: drainingWith(0)}, 0, true, "no other available provider of db"},
		{"timeout", "db --timeout 1ms", &drainNode{afterReload: drainingWith(1000)}, cli.ExitTimeout, true, "calls left: 1 to db"},
		{"no wait", "db --timeout 0 -o jsonl", &drainNode{afterReload: drainingWith(1000)}, 0, true, `"running":1,"drain":true`},
		{"a stream begins late", "db --timeout 1ms", &drainNode{afterReload: lateUpload}, cli.ExitTimeout, true, "1 to db"},
		{"a caller is asleep", "db -q", &drainNode{waiting: asleep, afterReload: drainingWith(0)}, 0, true, "2 sessions of db from laptop"},
		{"a caller falls asleep", "db -q", &drainNode{afterReload: fallsAsleep}, 0, true, "2 sessions of db from laptop"},
		{"undone by another user", "db", &drainNode{afterReload: undone}, cli.ExitFailed, true, "the drain was undone"},
		{"the node stops", "db", &drainNode{afterReload: stops}, cli.ExitUnreachable, true, "may have ended calls"},
		{"undo too early", "db --undo -q", &drainNode{afterReload: backendDown}, 0, false, "gets no calls until its backend is up"},
		{"routes from a variable", "--all", &drainNode{origin: "env G2G_ROUTE"}, cli.ExitFailed, false, "come from env G2G_ROUTE"},
		{"a Go service", "db in.Process", &drainNode{}, cli.ExitNobody, false, "is a Go service"},
		{"a rejected file", "db", &drainNode{rejection: invalid}, cli.ExitFailed, false, "the node rejected the change"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.node.FakeNode = new(clitest.FakeNode)
			clitest.ServeAdmin(t, c.node.FakeNode, c.node)
			if err := clitest.WriteFile(c.node.Dir, config.FileName, dbRoute); err != nil {
				t.Fatal(err)
			}
			got := run(t, "", []string{"G2G_DIR=" + c.node.Dir}, strings.Fields("route drain "+c.args)...)
			if got.code != c.code || !strings.Contains(got.out+got.err, c.says) {
				t.Errorf("got %+v, want exit %d and %q", got, c.code, c.says)
			}
			want := dbRoute
			if c.saved {
				want += drainKey
			}
			if file, _ := os.ReadFile(filepath.Join(c.node.Dir, config.FileName)); string(file) != want {
				t.Errorf("got the file %q, want %q", file, want)
			}
		})
	}
}

func TestDrainRefusesRoutesFromTheEnvironmentOfAStoppedNode(t *testing.T) {
	got := run(t, "", []string{"G2G_DIR=" + testenv.ShortTempDir(t), "G2G_ROUTE=db=127.0.0.1:1"}, "route", "drain", "--all")
	if got.code != cli.ExitFailed || !strings.Contains(got.err, "come from G2G_ROUTE") {
		t.Errorf("got %+v, want exit %d and an error that names the variable", got, cli.ExitFailed)
	}
}

// A node that has lost its admin socket still takes calls, so saving the key is no success.
func TestDrainFailsIfTheNodeRunsButDoesNotAnswer(t *testing.T) {
	dir := testenv.ShortTempDir(t)
	held, err := store.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if err := clitest.WriteFile(dir, config.FileName, dbRoute); err != nil {
		t.Fatal(err)
	}
	got := run(t, "", []string{"G2G_DIR=" + dir}, "route", "drain", "--all")
	if got.code != cli.ExitUnreachable || !strings.Contains(got.err, "not in effect") {
		t.Errorf("got %+v, want exit %d and that the drain is not in effect", got, cli.ExitUnreachable)
	}
}
