package integration

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// forwardFailure returns the cause of the failure that the node's only forward reports, or "" if it reports none.
func (tn *testNode) forwardFailure() health.Cause {
	if checks := tn.adminSnapshot().Forwards[0].Checks; checks != nil {
		return (*checks)[0].Cause
	}
	return ""
}

// expectChecks tests the path to each provider of a service, and checks the causes of failure in the order of the report.
// An empty cause stands for a provider that works.
func (tn *testNode) expectChecks(service string, want ...health.Cause) {
	tn.nw.t.Helper()
	_, forwards, err := tn.parts.Services.Check(context.Background(), service)
	if err != nil || len(forwards) != 1 || len(*forwards[0].Checks) != len(want) {
		tn.nw.t.Fatalf("Check = %+v, %v; want one forward with %d checks", forwards, err, len(want))
	}
	for i, c := range *forwards[0].Checks {
		if c.Cause != want[i] || c.Cause == "" && c.Message != "" {
			tn.nw.t.Errorf("provider %d: got %+v, want the cause %q", i, c, want[i])
		}
	}
}

// A forward reports why its calls fail until the cause is gone, a call succeeds or its rule changes. An error from the
// application itself is not such a failure. The provider is p.far, and the forward is on p.own.
func TestForwardRemembersItsFailure(t *testing.T) {
	testenv.Medium(t)
	runProxy(t, func(p *proxyFixture) {
		expect := func(when string, want health.Cause) {
			t.Helper()
			if got := p.own.forwardFailure(); got != want {
				t.Errorf("%s: got the cause %q, want %q", when, got, want)
			}
		}
		// deny empties the provider's allow list, and makes one call that it denies.
		deny := func() {
			p.far.allow()
			p.expectCall(p.conn, codes.PermissionDenied)
			expect("after a denial", health.CauseDenied)
		}
		p.backend.unavailable.Store(true)
		p.expectCall(p.conn, codes.Unavailable)
		expect("after an error of the application", "")
		p.backend.unavailable.Store(false)

		if got := p.own.adminSnapshot().Forwards[0].InUse; got != p.far.ID().String() {
			t.Errorf("providers in use: got %q, want %s", got, p.far.ID())
		}

		deny()
		if got := p.far.adminSnapshot().Routes[0].Denied; got != p.own.ID().String() {
			t.Errorf("denied callers: got %q, want %s", got, p.own.ID())
		}
		if findings := admin.Findings(p.own.adminSnapshot()); len(findings) != 1 || findings[0].GetKind() != "forward" || findings[0].GetUnready() {
			t.Errorf("got findings %v, want one about the forward that leaves the node ready", findings)
		}

		// Without calls, the cause remains, but the finding and the lists of recent peers expire.
		p.advance(10 * time.Minute)
		expect("while the denial lasts", health.CauseDenied)
		if ids := p.own.adminSnapshot().Forwards[0].InUse + p.far.adminSnapshot().Routes[0].Denied; ids != "" {
			t.Errorf("after ten minutes without calls, the rules still report %q", ids)
		}
		if own, far := p.own.serviceStats(), p.far.serviceStats(); own.Refused != 1 || own.Denied != 0 || own.Calls != 2 || far.Denied != 1 || far.Calls != 2 {
			t.Errorf("want 2 calls on each side, with 1 refused at the caller and denied at the provider\ncaller: %+v\nprovider: %+v",
				own, far)
		}
		if findings := admin.Findings(p.own.adminSnapshot()); len(findings) > 0 {
			t.Errorf("after minutes without calls: got findings %v, want none", findings)
		}
		p.expectCall(p.conn, codes.PermissionDenied)
		if findings := admin.Findings(p.own.adminSnapshot()); len(findings) != 1 {
			t.Errorf("after another denied call: got findings %v, want one", findings)
		}
		p.far.allow(p.own)
		p.waitFor(31*time.Second, "the failure ends without a call", func() bool { return p.own.forwardFailure() == "" })

		deny()
		p.far.allow(p.own)
		p.expectCall(p.conn, codes.OK)
		expect("after a call", "")

		deny()
		p.own.allow(p.far)
		expect("after a change of the rule", "")

		// The forward's own list excludes the provider.
		p.own.allow()
		p.expectCall(p.conn, codes.PermissionDenied)
		expect("with an empty list", health.CauseExcluded)
		p.own.allow(p.own)
		p.expectCall(p.conn, codes.PermissionDenied)
		expect("with another list", health.CauseExcluded)
	})
}

// A check reports a cause for each provider: none, a denial, a stopped backend or an unreachable node. It sends no call to
// the backend, and one working provider keeps the forward from reporting a failure.
func TestCheckTestsEachProvider(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		second := p.joinServer(2, p.far, routing(p.backend))
		defer second.stop()
		p.waitFor(10*time.Second, "both provide it", func() bool { return len(p.own.Serving(backendName)) == 2 })
		p.own.expectChecks(backendName, "", "")
		p.far.allow() // the first provider denies everyone from now on
		p.own.expectChecks(backendName, "", health.CauseDenied)
		if cause, calls := p.own.forwardFailure(), p.backend.all(); cause != "" || len(calls) > 0 {
			t.Errorf("the forward fails with %q, and the backend got %q; want neither", cause, calls)
		}
		p.backend.close()
		p.own.expectChecks(backendName, health.CauseBackend, health.CauseDenied)
		p.backend.open(p.testNetwork, p.backend.at)
		second.kill()
		p.advance(30 * time.Second)
		p.own.expectChecks(backendName, health.CauseDenied, health.CauseUnreachable)
		second.start()
	})
}

// A check of a Go service observes its allow list, and does not count as a call.
func TestCheckOfGoService(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		provider := nw.startFounder(withEcho, func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) { o.Allow = map[string]node.AllowList{"test.Echo": node.Allow()} }
		})
		caller := nw.joinServer(1, provider)
		nw.waitFor(10*time.Second, "the service is known", func() bool { return len(caller.Serving("test.Echo")) == 1 })
		caller.expectChecks("test.Echo", health.CauseDenied)
		if err := provider.SetAllow("test.Echo", node.Allow(config.AnyMember)); err != nil {
			t.Fatal(err)
		}
		caller.expectChecks("test.Echo", "")
		if stats := provider.serviceStats(); stats.Calls+stats.Denied != 0 {
			t.Errorf("got stats %+v, want checks not to count as calls", stats)
		}
	})
}

// After the only relay is killed, a check from one edge blames the relay for the other edge, and reports the relay node
// itself as unreachable. Both edges are behind NAT, so the provider cannot report the loss of its relay to the caller.
func TestCheckThroughADeadRelay(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 2, func(n *natNetwork) {
		n.public[0].kill()
		n.advance(time.Second)
		n.edges[0].expectChecks("test.Echo", health.CauseRelay, health.CauseUnreachable)
	})
}
