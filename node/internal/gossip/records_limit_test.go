package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A member whose records exceed the rate limit stays alive, also if it starts a new hash chain meanwhile.
func TestHeartbeatsOutliveRateLimitedRecords(t *testing.T) {
	const interval = 200 * time.Millisecond
	// newChainAt is the index of the member record that starts a new hash chain, or -1 for none.
	for name, newChainAt := range map[string]int{"one hash chain": -1, "a new hash chain": 22} {
		t.Run(name, func(t *testing.T) {
			nw := newNetwork(t, 1)
			nw.startServers(3)
			busy := nw.nodes[0].admitMember("busy", pki.Server)
			for _, tn := range nw.nodes {
				tn.kill()
				tn.interval = interval
				tn.start()
			}
			nw.advance(30 * time.Second)
			for _, tn := range nw.nodes {
				tn.events = nil
			}
			for change := range 50 {
				publish := busy.publish
				if change == newChainAt {
					publish = busy.newIncarnation
				}
				busy.step(func() { testutil.NoError(t, publish(nw.now)) })
				nw.advance(interval)
			}
			nw.expectNoVerdicts()
		})
	}
}

// A heartbeat that names another member record may belong to another hash chain. It raises no alarm,
// and still counts toward the hash budget of its message.
func TestUnverifiableHeartbeatsAreBounded(t *testing.T) {
	const steps = 256 // hashes that each unverifiable heartbeat costs
	nw, a, b := convergedPair(t)
	nw.strict = true // an alarm fails the test
	c := a.fakeMember(1)
	b.putMember(c, view.Alive)
	// heardAfter pushes that many unverifiable heartbeats to b, followed by a new, valid one of a. It reports whether
	// b has accepted the valid one.
	heardAfter := func(unverifiable int) bool {
		a.step(func() { a.timerHeartbeat(nw.now) })
		req := PushRequest{MemberRecords: []*view.MemberRecord{c, a.MemberRecord()}}
		for range unverifiable {
			req.Heartbeats = append(req.Heartbeats, IndexedHeartbeat{RecordSequence: uint16(c.Sequence) + 1, Heartbeat: view.Heartbeat{Sequence: steps}})
		}
		req.Heartbeats = append(req.Heartbeats, indexed(1, a.MemberRecord(), a.Heartbeat(nw.now)))
		b.step(func() { b.Receive(nw.now, a.ID(), req) })
		return b.view.Get(a.ID()).HeartbeatSequence == a.heartbeat.Sequence
	}
	if !heardAfter(1) {
		t.Error("one unverifiable heartbeat hid a valid one")
	}
	if heardAfter(maxHashes / steps) {
		t.Error("unverifiable heartbeats did not use up the hash budget")
	}
}
