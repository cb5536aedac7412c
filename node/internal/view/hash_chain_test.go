package view

import (
	"bytes"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// HashChain.Link matches a reference hash chain that is computed link by link.
func TestEveryLinkLeadsToTheAnchor(t *testing.T) {
	const incarnation = 3
	id := identity(1).ID()
	top := bytes.Repeat([]byte{7}, 16) // the random input, which becomes the last link
	l := testutil.Must(NewHashChain(bytes.NewReader(top), id, incarnation))
	link := Link(top)
	for k := uint64(HashChainLength); k > 0; k-- {
		if got := l.Link(k); got != link {
			t.Fatalf("link %d is not the hash of link %d", k, k+1)
		}
		link = link.next(id, incarnation)
	}
	if link != l.Anchor() {
		t.Error("link 1 hashed once is not the anchor")
	}
	for _, k := range []uint64{1, 63, 64, 65, 4095, HashChainLength} { // at the ends and around a checkpoint
		if l.Link(k).steps(id, incarnation, k) != l.Anchor() {
			t.Errorf("link %d hashed %d times is not the anchor", k, k)
		}
	}
	_, err := NewHashChain(bytes.NewReader(top[:15]), id, incarnation)
	if err == nil || err.Error() != "generate heartbeat hash chain: unexpected EOF" {
		t.Errorf("NewLadder with too few random bytes: got error %v, want an unexpected EOF", err)
	}
}

// Each case passes one heartbeat to an entry that holds heartbeat 5 of record 1.
func TestHeartbeatVerdicts(t *testing.T) {
	g := newNetwork()
	w, other := g.writer(1, pki.Server), g.writer(2, pki.Server)
	restarted := g.writer(1, pki.Server)
	restarted.nextIncarnation()
	wrongLink := w.heartbeat(6)
	wrongLink.Link[0] ^= 1
	pastEnd := w.heartbeat(HashChainLength)
	pastEnd.Sequence++
	shifted := Heartbeat{Sequence: 7, Link: w.hashChain.Link(6)}
	for _, c := range []struct {
		name      string
		id        pki.ID
		low       uint16 // sequence number of the heartbeat's member record
		heartbeat Heartbeat
		want      HeartbeatVerdict
	}{
		{"next", w.id.ID(), 1, w.heartbeat(6), Advanced},
		{"last of the hash chain", w.id.ID(), 1, w.heartbeat(HashChainLength), Advanced},
		{"same", w.id.ID(), 1, w.heartbeat(5), Known},
		{"older", w.id.ID(), 1, w.heartbeat(4), Known},
		{"none", w.id.ID(), 1, Heartbeat{}, Known},
		{"past the end of the hash chain", w.id.ID(), 1, pastEnd, Known},
		{"wrong link", w.id.ID(), 1, wrongLink, FalseLink},
		{"link of another sequence", w.id.ID(), 1, shifted, FalseLink},
		{"of another peer", w.id.ID(), 1, other.heartbeat(6), FalseLink},
		{"of another incarnation", w.id.ID(), 1, restarted.heartbeat(6), FalseLink},
		{"of another record with the same chain", w.id.ID(), 2, w.heartbeat(6), Advanced},
		{"of another record, too far ahead to try", w.id.ID(), 2, w.heartbeat(6 + maxTrialSteps), Unheld},
		{"of another record with another chain", w.id.ID(), 2, restarted.heartbeat(6), Unheld},
		{"of a peer that is not held", other.id.ID(), 1, other.heartbeat(6), Unheld},
	} {
		v := New(pki.ID{})
		record := w.memberRecord(1)
		put(t, v, start, record)
		expectHeartbeat(t, v, start, record, w.heartbeat(5), Revived)
		now := start.Add(time.Second)
		if got := v.Advance(now, c.id, c.low, c.heartbeat); got != c.want {
			t.Errorf("%s: Advance = %d, want %d", c.name, got, c.want)
		}
		e := v.Get(w.id.ID())
		if advanced := e.Seen.Equal(now); advanced != (c.want == Advanced) || e.HeartbeatSequence < 5 {
			t.Errorf("%s: the entry is at heartbeat %d, seen at %s; want it updated only if the verdict is Advanced",
				c.name, e.HeartbeatSequence, e.Seen.Sub(start))
		}
	}
}

// Replaying the record and all heartbeats of a dropped peer does not make it alive. Only a new heartbeat does.
func TestReplayedHeartbeatsDoNotRevivePeer(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	v := New(pki.ID{})
	c := w.memberRecord(1)
	put(t, v, start, c)
	for k := range uint64(9) {
		want := Advanced
		if k == 0 {
			want = Revived // the first heartbeat of an unheard peer
		}
		expectHeartbeat(t, v, start, c, w.heartbeat(k+1), want)
	}

	// An hour later, the peer is dropped, and its record and heartbeats 1 to 9 are replayed.
	now := start.Add(time.Hour)
	v.Drop(c.ID)
	put(t, v, now, c)
	for k := range uint64(9) {
		expectHeartbeat(t, v, now, c, w.heartbeat(k+1), Known)
	}
	v.Expire(now)
	if e := v.Get(c.ID); e.State != Unheard {
		t.Errorf("state after the replay = %s, want Unheard", e.State)
	}
	expectHeartbeat(t, v, now, c, w.heartbeat(10), Revived)
}

// Heartbeats are verified against the anchor of the current record. A peer that publishes two anchors for one incarnation
// therefore cannot make the members that relay its heartbeats look like forgers.
func TestHeartbeatsVerifyAgainstCurrentAnchor(t *testing.T) {
	g := newNetwork()
	// twin has the same identity and incarnation as w, but another hash chain.
	w, twin := g.writer(1, pki.Server), g.writer(1, pki.Server)
	twin.hashChain = testutil.Must(NewHashChain(bytes.NewReader(make([]byte, 16)), twin.id.ID(), twin.incarnation))
	v := New(pki.ID{})
	put(t, v, start, w.memberRecord(1))
	expectHeartbeat(t, v, start, w.memberRecord(1), w.heartbeat(5), Revived)

	// A record with the other anchor restarts verification, so heartbeat 1 is new after heartbeat 5.
	put(t, v, start, twin.memberRecord(2))
	expectHeartbeat(t, v, start, twin.memberRecord(2), twin.heartbeat(1), Advanced)

	// The tombstone holds twin's heartbeat 1, which does not apply to the first anchor.
	v.Drop(w.id.ID())
	put(t, v, start, w.memberRecord(3))
	expectHeartbeat(t, v, start, w.memberRecord(3), w.heartbeat(1), Revived)
}
