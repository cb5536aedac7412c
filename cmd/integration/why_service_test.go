package integration

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// runUntilOutput repeats a command until its output contains want.
func runUntilOutput(t *testing.T, want string, args ...string) call {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); ; cli.Pause(t.Context(), cli.RetryInterval) {
		got := run(t, "", nil, args...)
		if strings.Contains(got.out, want) {
			return got
		}
		if time.Now().After(deadline) {
			t.Fatalf("g2g %v: no %q in\n%s%s", args, want, got.out, got.err)
		}
	}
}

// startPaths starts four nodes: relay, the providers db and edge, and a caller that has a forward for each way in which
// a path can fail. Each service is named after its outcome. edge advertises a closed port, so it is reached only through
// relay. startPaths returns the data directories of the caller and of db, and the relay.
func startPaths(t *testing.T) (caller, db string, relay *node.Node) {
	t.Helper()
	backend := ownListener(t)
	closed := closedPort(t)
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
	}()
	everyone, someoneElse := node.Allow(config.AnyMember), node.Allow(clitest.FakeID(1))
	tcp := func(service, address string, allow node.AllowList) config.Rule {
		return config.Rule{Service: service, Address: address, Protocol: config.ProtocolTCP, Allow: allow}
	}
	listening := backend.Addr().String()
	anyPort := "127.0.0.1:0"
	nodes := nodetest.Start(t, 4, func(i int, cfg *node.Config, opt *node.Options) {
		cfg.Name = []string{"relay", "db", "caller", "edge"}[i]
		cfg.Relay.Offer = i == 0
		opt.NoAdmin = false
		switch cfg.Name {
		case "db":
			cfg.Routes = []config.Rule{
				tcp("works", listening, everyone), tcp("denies", listening, someoneElse), tcp("untrusted", listening, everyone), tcp("stopped", closed, everyone),
				tcp("mismatch", listening, everyone), tcp("unforwarded", listening, everyone), tcp("db", listening, everyone),
			}
		case "edge":
			cfg.Routes, cfg.Gossip.Advertise = []config.Rule{tcp("relayed", listening, everyone)}, []string{closed}
		case "caller":
			cfg.Forwards = []config.Rule{
				tcp("works", anyPort, everyone), tcp("denies", anyPort, everyone), tcp("untrusted", anyPort, someoneElse), tcp("stopped", anyPort, everyone),
				{Service: "mismatch", Address: anyPort, Allow: everyone}, tcp("missing", anyPort, everyone), tcp("relayed", anyPort, everyone),
			}
		}
	})
	caller, db = filepath.Dir(nodes[2].Info().Admin), filepath.Dir(nodes[1].Info().Admin)
	if err := errors.Join(os.Chmod(caller, 0o700), os.Chmod(db, 0o700)); err != nil { // or doctor would always find a problem
		t.Fatal(err)
	}
	// Wait until the caller can reach both providers.
	for _, service := range []string{"works", "relayed"} {
		runUntilOutput(t, "passes", "why", service, "--dir", caller)
	}
	return caller, db, nodes[0]
}

// For each forward of startPaths, g2g why names the step that fails and the fix, and doctor reports the same cause.
func TestWhyAndDoctorNameTheCause(t *testing.T) {
	testenv.Long(t)
	caller, db, relay := startPaths(t)
	t.Run("a call", func(t *testing.T) { testDeniedCallIsVisible(t, caller) })
	t.Run("arguments", func(t *testing.T) { testWhyArguments(t, caller, db) })

	// Stopping the relay breaks the path to edge, which provides the service relayed.
	if err := relay.Close(); err != nil {
		t.Fatal(err)
	}
	runUntilOutput(t, "has no working relay", "why", "relayed", "--dir", caller)
	found, code := runDoctor(t, caller)
	if code != cli.ExitUnhealthy {
		t.Errorf("doctor on the caller: exit %d (want %d)", code, cli.ExitUnhealthy)
	}
	for _, c := range []struct {
		service              string
		cause                health.Cause
		step, advice, doctor string
	}{
		{"works", "", "passes  both allow lists", "", "ok forward 1 provider available for works"},
		{"denies", health.CauseDenied, "provider's allow list: this node is not", "on db, run g2g route allow denies g2gn1_", "problem forward denies: denied (db)"},
		{"untrusted", health.CauseExcluded, "this node's allow list:", "this node: g2g forward allow untrusted g2gn1_", "problem forward untrusted: excluded (db)"},
		{"stopped", health.CauseBackend, "backend:", "on db, run g2g why --service stopped", "problem forward stopped: backend (db)"},
		{"mismatch", health.CauseProtocol, "protocol:", "--protocol tcp --replace", "problem forward mismatch: protocol (db)"},
		{"missing", health.CauseNoProvider, "finding a provider:", "g2g route add", "warning forward missing: no_provider"},
		{"relayed", health.CauseRelay, "relay:", "start a relay for edge", "problem forward relayed: relay (edge)"},
	} {
		t.Run(c.service, func(t *testing.T) {
			clitest.WantContains(t, found, c.doctor)
			got := run(t, "", nil, "why", c.service, "--dir", caller)
			clitest.WantContains(t, got.out, c.step)
			clitest.WantContains(t, got.err, c.advice)
			var view struct {
				OK       bool
				Forwards []api.ForwardView
			}
			if err := json.Unmarshal([]byte(run(t, "", nil, "why", c.service, "-o", "json", "--dir", caller).out), &view); err != nil {
				t.Fatal(err)
			}
			if works := c.cause == ""; view.OK != works || (got.code == 0) != works || view.Forwards[0].Checks[0].Cause != c.cause {
				t.Errorf("got exit %d and %+v, want cause %q", got.code, view, c.cause)
			}
		})
	}
	if found, code = runDoctor(t, db); code != cli.ExitUnhealthy || !strings.Contains(found, "problem route") {
		t.Errorf("doctor next to the stopped backend: exit %d (want %d)\n%s", code, cli.ExitUnhealthy, found)
	}
}

// testDeniedCallIsVisible connects to the forward whose provider denies the caller. The denial must then appear in
// forward list, status and catalog, without making the node unready.
func testDeniedCallIsVisible(t *testing.T, caller string) {
	var forwards []api.ForwardView
	if err := json.Unmarshal([]byte(run(t, "", nil, "forward", "list", "-o", "json", "--dir", caller).out), &forwards); err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(forwards, func(f api.ForwardView) bool { return f.Service == "denies" })
	if conn, err := net.Dial("tcp", forwards[i].Listen); err == nil { // the denial can reset the connection before Dial returns
		defer conn.Close()
	}
	const message = "this node is not in the provider's allow list"
	runUntilOutput(t, "denied (db): "+message, "forward", "list", "--dir", caller)
	clitest.WantContains(t, run(t, "", nil, "status", "--dir", caller).out, "a forward is failing: denies: denied (db): "+message)
	if got := run(t, "", nil, "catalog", "denies", "--dir", caller); got.code != cli.ExitNobody || !strings.Contains(got.out, "denied: "+message) {
		t.Errorf("catalog: got %+v, want exit %d with the expected output", got, cli.ExitNobody)
	}
	if got := run(t, "", nil, "wait", "--for", "ready", "--dir", caller); got.code != 0 {
		t.Errorf("the node must stay ready: got %+v, want exit %d", got, 0)
	}
}

// testWhyArguments checks how g2g why interprets its argument on the caller and on the provider. db is the name of both
// a peer and a service.
func testWhyArguments(t *testing.T, caller, db string) {
	for _, c := range []struct {
		dir, args, want string
		code            int
	}{
		{caller, "db", "position", 0}, // the peer takes precedence
		{caller, "--service db", "g2g forward add db --protocol tcp", cli.ExitUnhealthy},
		{caller, "unforwarded", "none on this node", cli.ExitUnhealthy},
		{caller, "unknown", `no peer matches "unknown"`, cli.ExitNobody},
		{caller, "--service unknown", "no member provides", cli.ExitUnhealthy},
		{caller, "--service 1/2", "", cli.ExitUsage},
		{db, "works", "backend  ok", 0},
		{db, "stopped", "start the backend", cli.ExitUnhealthy},
	} {
		got := run(t, "", nil, append([]string{"why", "--dir", c.dir}, strings.Fields(c.args)...)...)
		if got.code != c.code || !strings.Contains(got.out+got.err, c.want) {
			t.Errorf("g2g why %s: got %+v, want exit %d with the expected output", c.args, got, c.code)
		}
	}
}

// The catalog shows a backend as down as soon as the node knows, even before the node has advertised that.
func TestCatalogShowsOwnFailedBackend(t *testing.T) {
	s := clitest.FakeSnapshot()
	s.Self.Offers = []*adminpb.Offer{{Service: "db", Protocol: "tcp", Health: health.Unchecked}}
	s.Self.Routes = []*adminpb.ProxyRule{{Service: "db", Protocol: "tcp", Health: "failing", Error: "connection refused"}}
	dir := serveSnapshot(t, s)
	if got := run(t, "", nil, "catalog", "db", "--dir", dir); got.code != cli.ExitNobody {
		t.Errorf("catalog: got %+v, want exit %d", got, cli.ExitNobody)
	}
	clitest.WantContains(t, run(t, "", nil, "status", "--dir", dir).out, "backend is unhealthy: db (connection refused)")
}

// A checkingNode answers every test of a service with its snapshot.
type checkingNode struct{ *clitest.FakeNode }

func (n checkingNode) CheckService(ctx context.Context, _ *adminpb.FindRequest) (*adminpb.Snapshot, error) {
	return n.Show(ctx, nil)
}

// g2g why SERVICE shows how each balancer shares its calls among providers. It escapes a provider's name, and shows the
// ID of one that is not in the view.
func TestWhyShowsWhereCallsGo(t *testing.T) {
	// why runs g2g why db on a node with the given balancers. An empty listen address stands for a node without a
	// forward.
	why := func(listen, format string, balancers ...*adminpb.Balancer) call {
		s := clitest.FakeSnapshot()
		s.Peers[0].Group, s.Peers[0].LatencyMs, s.Peers[2].Name = "B", new(0.4), "d\x1b[31m"
		s.Self.Forwards = []*adminpb.ProxyRule{{Service: "db", Address: listen, Checks: []*adminpb.PathCheck{{ProviderId: clitest.FakeID(2)}}}}
		s.Self.Balancers = balancers
		fake := &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}
		clitest.ServeAdmin(t, fake, checkingNode{fake})
		return run(t, "", nil, "why", "db", "-o", format, "--dir", fake.Dir)
	}
	now := clitest.FakeSnapshot().GetTimeMs()
	busy := &adminpb.Balancer{
		Service: "db", Pick: "near", Calls: 900, LastCallMs: now + 1, Overflow: 0.25, OverflowCause: "busy", Others: 6, OmittedProviders: 2,
		Providers: []*adminpb.Balancer_Provider{
			{Id: clitest.FakeID(2), Condition: "busy", Share: 0.75, ResponseMs: 85, FailureRate: 0.001, ErrorRate: 0.02, Running: 4},
			{Id: clitest.FakeID(9), Share: 0.25},
		},
	}
	idle := &adminpb.Balancer{
		Service: "db?zone=eu", Pick: "order", Calls: 8, LastCallMs: now - 90_000, Idle: true, Others: 6,
		Providers: []*adminpb.Balancer_Provider{{Id: clitest.FakeID(4), Running: 8}},
	}
	const want = `
balancer  db, pick near (1 of 7)
calls     900, the latest 0ms ago
overflow  25% of calls go beyond the nearest group, which is busy
omitted   2 providers with the smallest share
PROVIDER        GROUP  RTT    SHARE  RESPONSE  FAILED  ERRORS  RUNNING  CONDITION
node-b          B      0.4ms  75%    85ms      <1%     2%      4        busy
g2gn1_beaaaaaa  -      -      25%    -         0%      0%      0        -

balancer  db?zone=eu, pick order (2 of 7)
calls     8, the latest 1m30s ago
PROVIDER   GROUP  RTT  SHARE  RESPONSE  FAILED  ERRORS  RUNNING  CONDITION
d\x1b[31m  -      -    -      -         -       -       8        -
`
	for listen, code := range map[string]int{"127.0.0.1:1": 0, "": cli.ExitUnhealthy} { // a Go client needs no forward
		if got := why(listen, "table", busy, idle); got.code != code || !strings.HasSuffix(got.out, want) {
			t.Errorf("forward %q: exit %d (want %d)\n%s", listen, got.code, code, got.out)
		}
	}
	clitest.WantContains(t, why("127.0.0.1:1", "jsonl", busy).out, `"ok":true`, `"overflow":0.25,"overflow_cause":"busy"`, `"response_ms":null`,
		`"name":"node-b","group":"B","latency_ms":0.4,"condition":"busy","share":0.75,"response_ms":85,"failure_rate":0.001,"running":4`)
	clitest.WantContains(t, why("127.0.0.1:1", "jsonl").out, `"balancers":[]`)
}

// A testedNode answers every test of a service with result.
type testedNode struct {
	*clitest.FakeNode
	result *adminpb.Snapshot
}

func (n testedNode) CheckService(context.Context, *adminpb.FindRequest) (*adminpb.Snapshot, error) {
	return n.result, nil
}

// A proxy's rule for all services is no failure in itself, and advice about a service that it covers names that rule.
func TestWhyOnAProxyForAllServices(t *testing.T) {
	wildcard := &adminpb.ProxyRule{
		Service: "*", Protocol: config.ProtocolHTTPProxy, Address: "127.0.0.1:1055", Checks: []*adminpb.PathCheck{{Message: "one by one"}},
	}
	why := func(service string, configured []*adminpb.ProxyRule, tested *adminpb.ProxyRule) call {
		before, after := clitest.FakeSnapshot(), clitest.FakeSnapshot()
		before.Self.Forwards = configured
		after.Self.Forwards = []*adminpb.ProxyRule{tested}
		fake := &clitest.FakeNode{Shows: []*adminpb.Snapshot{before}}
		clitest.ServeAdmin(t, fake, testedNode{fake, after})
		return run(t, "", nil, "why", "--service", service, "--dir", fake.Dir)
	}
	if got := why("*", []*adminpb.ProxyRule{wildcard}, wildcard); got.code != 0 || strings.Contains(got.out, "upgrade") {
		t.Errorf("got %+v, want success without advice to upgrade", got)
	}
	if got := why("*", nil, wildcard); got.code != cli.ExitNobody {
		t.Errorf("without a proxy: got %+v, want exit %d", got, cli.ExitNobody)
	}
	excluded := &adminpb.ProxyRule{
		Service: "web", Protocol: config.ProtocolHTTPProxy, Address: wildcard.Address,
		Checks: []*adminpb.PathCheck{{Cause: string(health.CauseExcluded), ProviderId: clitest.FakeID(2)}},
	}
	clitest.WantContains(t, why("web", []*adminpb.ProxyRule{wildcard}, excluded).err, "g2g forward allow "+cli.ShellWord("*"))
}
