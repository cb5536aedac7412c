package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A timedCall is the outcome of one call.
type timedCall struct {
	began, ended time.Time
	err          error
}

// A pacedCaller makes calls at a fixed rate, without waiting for earlier ones.
type pacedCaller struct {
	conn    *grpc.ClientConn
	rate    int // per second
	calls   []*timedCall
	pending sync.WaitGroup
}

// run starts calls at the caller's rate for the duration d. Their outcomes can be read after pending.Wait.
func (p *pacedCaller) run(d time.Duration) {
	interval := time.Second / time.Duration(p.rate)
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for began, made := time.Now(), time.Duration(0); made < d; <-ticker.C {
		for ; made < min(d, time.Since(began)); made += interval {
			c, request := new(timedCall), wrapperspb.UInt64(uint64(len(p.calls)))
			p.calls = append(p.calls, c)
			p.pending.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), clitest.Timeout)
				defer cancel()
				c.began = time.Now()
				c.err = p.conn.Invoke(ctx, countMethod, request, new(wrapperspb.UInt64Value))
				c.ended = time.Now()
			})
		}
	}
}

// TestRelayKilledUnderLoad kills the relay that carries 500 calls a second to a member with two
// relays. The member's own address refuses connections, which peers must not take for its death.
func TestRelayKilledUnderLoad(t *testing.T) {
	testenv.Long(t)
	victim, survivor := newSite(t, "relay-a"), newSite(t, "relay-b")
	edge, near := newUnreachableSite(t, "edge"), newNonRelaySite(t, "near")
	network(t, []*site{victim, survivor, near, edge})
	edge.awaitRelay(victim)
	edge.awaitRelay(survivor)
	backend := newCountingBackend(t)
	caller := pacedCaller{conn: dialGRPC(t, connect(edge, near, "grpc", "lab.Tallied", backend.at)), rate: 500}
	if testenv.Race {
		caller.rate = 50
	}
	pingAll(near, edge)

	// Find out which relay carries the calls, and make that one the victim.
	survivorLead := survivor.relayedBytes() - victim.relayedBytes()
	caller.run(2 * time.Second)
	if survivor.relayedBytes()-victim.relayedBytes() > survivorLead {
		victim, survivor = survivor, victim
	}
	checkNeverDead(t, victim, survivor, near, edge)
	bytesBeforeKill := survivor.relayedBytes()

	caller.run(500 * time.Millisecond)
	killed := time.Now()
	if err := victim.process.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	callsBeforeKill := len(caller.calls)
	caller.run(6 * time.Second) // longer than it takes to detect a silent peer
	caller.pending.Wait()

	checkFailover(t, caller.calls, killed)
	for id := range caller.calls {
		if n := backend.arrived(uint64(id)); n > 1 {
			t.Errorf("call %d reached the backend %d times", id, n)
		}
	}
	// The survivor must have carried at least half of the later calls. A call and its answer take well over 50 bytes, and
	// gossip alone takes far less.
	if got, want := survivor.relayedBytes()-bytesBeforeKill, 50*int64(len(caller.calls)-callsBeforeKill)/2; got < want {
		t.Errorf("%s relayed %d bytes after the kill, want at least %d", survivor.name, got, want)
	}
	await(t, []*site{survivor, near, edge}, "peer:"+victim.name+"=dead")
	awaitEvent(edge, "relay", "lost relay "+victim.name)
	checkNeverDead(t, survivor, near, edge)
}

// checkFailover checks that calls failed only around the time of the kill, and that new ones soon succeeded.
func checkFailover(t *testing.T, calls []*timedCall, killed time.Time) {
	t.Helper()
	const limit = 2 * time.Second
	var failedInFlight, failedSoonAfter, unexpected int
	var slowest time.Duration
	recovery := clitest.Timeout
	for id, c := range calls {
		// Both times are relative to the kill.
		began, ended := c.began.Sub(killed), c.ended.Sub(killed)
		switch {
		case c.err == nil:
			slowest = max(slowest, ended-began)
			if began > 0 {
				recovery = min(recovery, ended)
			}
		case ended < 0 || began > limit || status.Code(c.err) != codes.Unavailable:
			unexpected++
			if unexpected <= 5 {
				t.Errorf("call %d, from %s to %s after the kill: %v", id, began, ended, c.err)
			}
		case began <= 0:
			failedInFlight++
		default:
			failedSoonAfter++
		}
	}
	t.Logf("%d calls: %d failed in flight, %d failed that began within %s of the kill, %d failed otherwise",
		len(calls), failedInFlight, failedSoonAfter, limit, unexpected)
	t.Logf("the first new call succeeded %s after the kill; the slowest successful call took %s",
		recovery.Round(time.Millisecond), slowest.Round(time.Millisecond))
	if recovery > limit {
		t.Errorf("no new call succeeded within %s of the kill", limit)
	}
}
