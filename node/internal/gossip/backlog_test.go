package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A member is starved of CPU time: it makes no heartbeats and finishes no handshakes. The others declare it dead. The
// rate of their dials does not grow with their number, and they reach the member again as soon as it recovers.
func TestBackloggedMemberIsDialedRarely(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const members, window = 64, time.Minute
	nw := convergedNetwork(t, 1, members, 20*time.Second)
	starved, others := nw.nodes[members-1], nw.nodes[:members-1]
	starved.overwhelmed = true
	starved.nextHeartbeat = time.Time{}
	nw.waitFor(time.Minute, allListAs(starved, view.Dead, others...))

	nw.advance(window / 2) // lets the waits grow
	starved.called = 0
	nw.advance(window)
	// The spacing leaves out MaxActive members, and is random.
	if most := 2 * int(window/backlogSpacing); starved.called > most {
		t.Errorf("got %d dials in %s, want at most %d", starved.called, window, most)
	}

	starved.overwhelmed = false
	starved.nextHeartbeat = nw.now
	starved.step(func() {})
	nw.waitFor(30*time.Second, allListAs(starved, view.Alive, others...))
	for _, tn := range others {
		if tn.backlogged(nw.now, starved.ID()) {
			t.Errorf("%s still postpones its dials after the recovery", tn.name)
		}
	}
}

// A member that is suspended finishes no handshakes either. It sends nothing that would refute the first probes, so
// its verdict is not delayed.
func TestBacklogDelaysNoFirstVerdict(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const members = 64
	nw := convergedNetwork(t, 1, members, 20*time.Second)
	suspended := nw.nodes[members-1]
	suspended.overwhelmed = true
	nw.partitioned = func(caller, _ *testNode) bool { return caller == suspended }
	nw.waitFor(7*time.Second, allListAs(suspended, view.Dead, nw.nodes[:members-1]...))
}

// In a small network, an unfinished handshake postpones nothing.
func TestSmallNetworkIgnoresBacklog(t *testing.T) {
	nw, a, b := convergedPair(t)
	a.noteBacklog(nw.now.Add(-10*time.Second), b.ID())
	a.noteBacklog(nw.now, b.ID())
	if a.backlogged(nw.now, b.ID()) {
		t.Error("the next dial is postponed")
	}
}
