package view

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// An ID's hash depends on the salt, and two IDs that collide under one salt do not collide under another.
func TestSaltedHashCollisionsDependOnSalt(t *testing.T) {
	r := seeded(1)
	ids := make([]pki.ID, 20_000)
	for i := range ids {
		ids[i] = randomID(r)
	}
	var collisions [][2]pki.ID
	for salt := range uint64(4) {
		seen := map[uint32]pki.ID{}
		for _, id := range ids {
			h := SaltedHash(salt, id)
			if other, ok := seen[h]; ok {
				collisions = append(collisions, [2]pki.ID{id, other})
			}
			seen[h] = id
		}
	}
	if len(collisions) > 4 { // 20,000^2 / 2 / 2^32 = 0.05 are expected in each round
		t.Errorf("got %d collisions among %d IDs, want at most 4", len(collisions), len(ids))
	}
	for _, pair := range collisions {
		if SaltedHash(77, pair[0]) == SaltedHash(77, pair[1]) { // 77 is a salt that the search did not use
			t.Error("two IDs collide under two salts")
		}
	}
	if SaltedHash(1, ids[0]) == SaltedHash(2, ids[0]) {
		t.Error("an ID has the same hash under two salts")
	}
}

func randomID(r *rand.Rand) (id pki.ID) {
	for i := range id {
		id[i] = byte(r.Uint32())
	}
	return id
}

// A peerCase describes one peer in two views: that of the responder, which builds the delta, and that of the caller, which
// sends the digest.
type peerCase struct {
	responderRecord, callerRecord       uint64 // sequence numbers of the member record; 0 for none
	responderHeartbeat, callerHeartbeat uint64 // sequence numbers of the heartbeat
	state                               State  // at the responder
	client                              bool
	byNotice                            bool // the responder has a leave only as a notice, so its record does not say so
	callerSawLeave                      bool
}

// lacks is the reference rule for what the responder sends about the peer: "record" (its member record), "heartbeat" (its
// heartbeat) or nothing.
func (c peerCase) lacks() string {
	switch {
	case c.responderRecord == 0 || c.client || c.state == Dead || c.state == Unheard:
		return ""
	case c.state == Left && (c.callerRecord == 0 || c.byNotice || c.callerSawLeave):
		return ""
	case c.callerRecord < c.responderRecord:
		return "record"
	case c.callerRecord == c.responderRecord && c.responderHeartbeat > c.callerHeartbeat && c.state != Left:
		return "heartbeat"
	}
	return ""
}

// With limits too high to matter, Delta matches the reference rule for random sets of peers.
func TestDelta(t *testing.T) {
	g := newNetwork()

	// List the combinations of versions and states. Sequences near MaxUint32 wrap around in a digest.
	var cases []peerCase
	for _, responderRecord := range []uint64{0, 5, math.MaxUint32, math.MaxUint32 + 2} {
		for _, callerRecord := range []uint64{0, 4, 5, 6, math.MaxUint32, math.MaxUint32 + 1, math.MaxUint32 + 2} {
			apart := max(responderRecord, callerRecord) - min(responderRecord, callerRecord)
			if responderRecord != 0 && callerRecord != 0 && apart > math.MaxInt32 {
				continue // too far apart for serial number arithmetic
			}
			for state := Unheard; state <= Left; state++ {
				for _, heartbeats := range [][2]uint64{{0, 0}, {1, 0}, {2, 2}, {2, 3}} {
					cases = append(cases, peerCase{
						responderRecord: responderRecord, callerRecord: callerRecord, responderHeartbeat: heartbeats[0], callerHeartbeat: heartbeats[1],
						state: state, client: len(cases)%5 == 0,
					})
				}
			}
		}
	}
	writers := make([]*writer, 60)
	for i := range writers {
		writers[i] = g.writer(i, pki.Server)
	}

	// Each round gives every peer a random case, and compares the delta with the reference rule.
	r := seeded(2)
	for range 100 {
		peers := map[pki.ID]peerCase{}
		responder, caller := New(pki.ID{1}), New(pki.ID{2})
		for _, w := range writers {
			c := cases[r.IntN(len(cases))]
			if c.state == Left {
				c.byNotice = r.IntN(3) == 0
				c.callerSawLeave = r.IntN(3) == 0
			}
			peers[w.id.ID()] = c
			c.fill(w, responder, caller)
		}
		salt := r.Uint64()
		own := &MemberRecord{ID: pki.ID{2}, Sequence: 9}
		digest, held, _ := caller.Digest(salt, own, 3, MaxDigest, nil, nil)
		got := summarizeDelta(responder.Read(salt, digest).Delta(start, nil, 1000, 1000, 1<<20, r.IntN(60)), held)
		for id, c := range peers {
			if want := c.lacks(); got[id] != want {
				t.Errorf("%+v: the delta has %q, want %q", c, got[id], want)
			}
		}
	}
}

// fill adds the peer to both views, bypassing Judge.
func (c peerCase) fill(w *writer, responder, caller *View) {
	mode := pki.Server
	if c.client {
		mode = pki.Client
	}
	add := func(v *View, sequence, heartbeat uint64, state State) {
		e, _ := v.Put(start, w.memberRecord(sequence, func(record *MemberRecord) {
			record.Mode = mode
			record.Left = state == Left && !c.byNotice
		}))
		e.HeartbeatSequence = heartbeat
		v.setState(e, state)
	}
	if c.responderRecord > 0 {
		add(responder, c.responderRecord, c.responderHeartbeat, c.state)
	}
	switch {
	case c.callerRecord == 0:
	case c.callerSawLeave:
		add(caller, c.callerRecord, c.callerHeartbeat, Left)
	default:
		add(caller, c.callerRecord, c.callerHeartbeat, Alive)
	}
}

// summarizeDelta returns what d contains for each peer, in the terms of peerCase.lacks. held lists the entries of the
// digest. A heartbeat that does not match the record sent with it yields a text that no rule expects.
func summarizeDelta(d Delta, held []*Entry) map[pki.ID]string {
	contents := map[pki.ID]string{}
	for i, b := range d.Heartbeats {
		if place := d.Places[i]; place < len(held) {
			contents[held[place].ID] = "heartbeat"
		} else if c := d.MemberRecords[place-len(held)]; b.Sequence == 0 || uint64(d.Low[i]) != c.Sequence&0xffff {
			contents[c.ID] = fmt.Sprintf("heartbeat %d of low %d with record %d", b.Sequence, d.Low[i], c.Sequence)
		}
	}
	for _, c := range d.MemberRecords {
		contents[c.ID] += "record"
	}
	return contents
}

// A delta respects its limits and rotates through the missing records. Among heartbeats that are equally far ahead of the
// digest, it lists the freshest first.
func TestDeltaIsBounded(t *testing.T) {
	g := newNetwork()
	responder, caller := New(pki.ID{1}), New(pki.ID{2})

	// The responder knows 40 peers, heard a second apart. The caller has the records of 20, but no heartbeats.
	for i := range 40 {
		w := g.writer(i, pki.Server)
		for _, v := range []*View{responder, caller}[:1+i%2] {
			put(t, v, start, w.memberRecord(1))
		}
		expectHeartbeat(t, responder, start.Add(time.Duration(i)*time.Second), w.memberRecord(1), w.heartbeat(1), Revived)
	}

	const salt, maxHeartbeats, maxRecords = 7, 10, 3
	digest, held, _ := caller.Digest(salt, &MemberRecord{ID: pki.ID{2}}, 0, MaxDigest, nil, nil)
	sent := map[pki.ID]bool{}
	for scanStart := range 40 {
		d := responder.Read(salt, digest).Delta(start.Add(time.Minute), nil, maxHeartbeats, maxRecords, 1<<20, scanStart)
		if len(d.MemberRecords) != maxRecords || len(d.Heartbeats) != maxHeartbeats || len(d.Places) != maxHeartbeats || len(d.Low) != maxHeartbeats {
			t.Fatalf("got %d records and %d heartbeats, want 3 and 10", len(d.MemberRecords), len(d.Heartbeats))
		}
		for _, c := range d.MemberRecords {
			sent[c.ID] = true
		}
		// The first heartbeats accompany the records. The others must be sorted.
		for i := maxRecords; i < maxHeartbeats-1; i++ {
			if a, b := responder.Get(held[d.Places[i]].ID), responder.Get(held[d.Places[i+1]].ID); a.Seen.Before(b.Seen) {
				t.Error("an older heartbeat precedes a fresher one")
			}
		}
	}
	if len(sent) != 20 {
		t.Errorf("40 deltas contained %d distinct records, want 20", len(sent))
	}
	if d := responder.Read(salt, digest).Delta(start, nil, 0, maxRecords, 1<<20, 0); len(d.Heartbeats)+len(d.MemberRecords) > 0 {
		t.Error("a delta with a limit of 0 heartbeats is not empty")
	}
}

// If not all heartbeats fit, a delta holds the responder's own, and then those that are furthest ahead of the digest in
// time, whatever their number, their arrival or their owner's declared period.
func TestDeltaPrefersHeartbeatsFurthestAhead(t *testing.T) {
	g := newNetwork()
	self := g.writer(0, pki.Server)
	responder, caller := New(self.id.ID()), New(pki.ID{2})
	now := start.Add(time.Minute)

	own := OwnEntry(self.memberRecord(1), self.heartbeat(2), now.Add(-time.Second))
	put(t, caller, start, own.MemberRecord)
	expectHeartbeat(t, caller, start, own.MemberRecord, self.heartbeat(1), Revived)
	want := []pki.ID{own.ID}

	// The caller has the first heartbeat of each peer.
	for i, peer := range []struct {
		newer                   uint64 // how many heartbeats have followed
		interval, declared, ago time.Duration
	}{
		{newer: 1, interval: 10 * time.Second, declared: 10 * time.Second, ago: 4 * time.Second},
		{newer: 6, interval: time.Second, declared: time.Second, ago: 3 * time.Second},
		{newer: 40, interval: 100 * time.Millisecond, declared: 100 * time.Millisecond, ago: 2 * time.Second},
		{newer: 2, interval: time.Second, declared: time.Hour, ago: 0},
	} {
		w := g.writer(1+i, pki.Server)
		c := w.memberRecord(1, func(c *MemberRecord) { c.Period = peer.declared })
		latest := now.Add(-peer.ago)
		first := latest.Add(-time.Duration(peer.newer) * peer.interval)
		for _, v := range []*View{responder, caller} {
			put(t, v, start, c)
			expectHeartbeat(t, v, first, c, w.heartbeat(1), Revived)
		}
		expectHeartbeat(t, responder, latest, c, w.heartbeat(1+peer.newer), Advanced)
		want = append(want, c.ID)
	}

	const salt = 7
	digest, held, _ := caller.Digest(salt, &MemberRecord{ID: pki.ID{2}}, 0, MaxDigest, nil, nil)
	for maxHeartbeats := range want {
		var got []pki.ID
		for _, position := range responder.Read(salt, digest).Delta(now, &own, maxHeartbeats, 0, 0, 0).Places {
			got = append(got, held[position].ID)
		}
		if !slices.Equal(got, want[:maxHeartbeats]) {
			t.Errorf("with space for %d heartbeats, got those of %v, want %v", maxHeartbeats, got, want[:maxHeartbeats])
		}
	}
}

// A delta includes the responder's own record like any other, even after it left, but no expired record. A caller that
// reports an older version of its own record receives the stored one, even if it is considered dead.
func TestDeltaIncludesOwnRecords(t *testing.T) {
	g := newNetwork()
	responder, caller := g.writer(1, pki.Server), g.writer(2, pki.Server)
	v := New(responder.id.ID())
	put(t, v, start, caller.memberRecord(5))
	v.setState(v.Get(caller.id.ID()), Dead)
	for _, c := range []struct {
		now    time.Time
		own    *MemberRecord
		digest []Version // a Version is {hash, record, heartbeat}; the first one is that of the sender
		want   string    // the owners of the records, in any order: "own" is the responder, "asker" the caller
	}{
		{start, responder.memberRecord(9), nil, "own"},
		{start, responder.memberRecord(9, left), nil, "own"},
		{start.Add(73 * time.Hour), responder.memberRecord(9), nil, ""}, // records expire after 72 hours
		{start, responder.memberRecord(9), []Version{{SaltedHash(0, caller.id.ID()), 5, 0}}, "own"},
		{start, responder.memberRecord(9), []Version{{SaltedHash(0, caller.id.ID()), 4, 0}}, "own asker"},
		// The responder's record is up to date, and the dead peer is not the sender, because it is not first.
		{start, responder.memberRecord(9), []Version{{SaltedHash(0, responder.id.ID()), 9, 1}, {SaltedHash(0, caller.id.ID()), 4, 0}}, ""},
	} {
		own := OwnEntry(c.own, responder.heartbeat(1), start)
		d := v.Read(0, c.digest).Delta(c.now, &own, 9, 9, 1<<20, 0)
		var got []string
		for _, sent := range d.MemberRecords {
			got = append(got, map[pki.ID]string{responder.id.ID(): "own", caller.id.ID(): "asker"}[sent.ID])
		}
		slices.Sort(got)
		if strings.Join(got, " ") != c.want && strings.Join(got, " ") != strings.Join(reversed(c.want), " ") {
			t.Errorf("the delta has the records %q, want %q", got, c.want)
		}
	}
}

// reversed returns the words of s in reverse order.
func reversed(s string) []string {
	words := strings.Fields(s)
	slices.Reverse(words)
	return words
}

// Lacks is true only if the digest lists a newer record, or an unknown peer while the view has capacity for it.
func TestLacks(t *testing.T) {
	g := newNetwork()
	w, self, unknown := g.writer(1, pki.Server), g.writer(2, pki.Server), g.writer(3, pki.Server)
	v := New(self.id.ID())
	put(t, v, start, w.memberRecord(math.MaxUint32)) // the view's only record
	version := func(w *writer, sequence uint32) Version { return Version{SaltedHash(3, w.id.ID()), sequence, 0} }
	for _, c := range []struct {
		digest []Version
		want   bool
	}{
		{nil, false},
		{[]Version{version(w, math.MaxUint32)}, false},
		{[]Version{version(w, math.MaxUint32-1)}, false},
		{[]Version{version(w, 0)}, true},                                 // one ahead, after wrapping around
		{[]Version{version(w, 1<<31-2)}, true},                           // the furthest ahead that serial number arithmetic allows
		{[]Version{version(w, 1<<31-1)}, false},                          // one further counts as behind
		{[]Version{version(w, math.MaxUint32), version(self, 1)}, false}, // the local node is not an unknown peer
		{[]Version{version(unknown, 1)}, true},
		{[]Version{version(w, math.MaxUint32), version(w, math.MaxUint32)}, false}, // nor is a repeated one
	} {
		if got := v.Read(3, c.digest).Lacks(); got != c.want {
			t.Errorf("Lacks for digest %v = %t, want %t", c.digest, got, c.want)
		}
	}

	// Fill the view.
	for i := range MaxServers {
		v.Put(start, fakeRecord(i, g.chain, start))
	}
	if v.Read(3, []Version{version(unknown, 1)}).Lacks() {
		t.Error("Lacks = true for an unknown peer although the view is full")
	}
}

// Records that exceed the byte limit are left out, and the delta sets More.
func TestDeltaIsBoundedInBytes(t *testing.T) {
	g := newNetwork()
	v := New(pki.ID{1})

	// The view holds five live peers, whose records have the same size.
	size := 0
	for i := range 5 {
		w := g.writer(i, pki.Server)
		c := w.memberRecord(1)
		c.Envelope.Payload = make([]byte, 1000)
		v.Put(start, c)
		size = c.Size()
		if size < 1000 {
			t.Fatalf("Size = %d, want at least the 1000 bytes of the payload", size)
		}
		v.Advance(start, c.ID, uint16(c.Sequence), w.heartbeat(1))
		if _, _, ok := v.Revive(start, c.ID); !ok {
			t.Fatal("Revive failed after a heartbeat")
		}
	}
	for want := range 6 {
		maxBytes := want*size + size - 1 // one byte short of another record
		d := v.Read(1, []Version{{Hash: 1}}).Delta(start, nil, 10, 10, maxBytes, 2)
		if len(d.MemberRecords) != want || d.More != (want < 5) {
			t.Errorf("got %d records, want %d; More = %t, want true only if some were left out", len(d.MemberRecords), want, d.More)
		}
	}
}

// LimitUnknown caps the records of peers that the digest does not list. Updates to listed peers are still sent.
func TestDeltaLimitsUnknownPeers(t *testing.T) {
	g, v := newNetwork(), New(pki.ID{1})
	known := g.writer(0, pki.Server)
	newer := known.memberRecord(2)
	put(t, v, start, newer)
	expectHeartbeat(t, v, start, newer, known.heartbeat(1), Revived)
	for i := range 3 {
		w := g.writer(1+i, pki.Server)
		put(t, v, start, w.memberRecord(1))
		expectHeartbeat(t, v, start, w.memberRecord(1), w.heartbeat(1), Revived)
	}

	// The digest lists an older record of the known peer, and none of the three others.
	r := v.Read(7, []Version{{Hash: SaltedHash(7, newer.ID), RecordSequence: 1}})
	if d := r.Delta(start, nil, 9, 9, 1<<20, 0); len(d.MemberRecords) != 4 {
		t.Errorf("without a limit: got %d records, want 4", len(d.MemberRecords))
	}
	for n := range 3 {
		r.LimitUnknown(n)
		d := r.Delta(start, nil, 9, 9, 1<<20, 0)
		if len(d.MemberRecords) != 1+n || !slices.Contains(d.MemberRecords, newer) || d.More {
			t.Errorf("LimitUnknown(%d): got %d records and More = %t, want the updated record, that many unknown ones and false",
				n, len(d.MemberRecords), d.More)
		}
	}
}

// An attacker sends a digest whose hashes all collide in the index. Each insertion stops after maxProbes steps, so most of
// them are not indexed. Well-spread hashes are all indexed.
func TestCollidingDigestHashesHaveBoundedCost(t *testing.T) {
	v := New(pki.ID{})
	// The first spacing is odd, which spreads the hashes over all slots. The second is the number of slots.
	for _, apart := range []uint32{2654435761, 1 << 13} {
		digest := make([]Version, MaxDigest)
		for i := range digest {
			digest[i].Hash = uint32(i) * apart
		}
		colliding := apart == 1<<13
		keys := v.Read(1, digest).index.keys
		if (colliding && keys > 2*maxProbes) || (!colliding && keys != len(digest)) {
			t.Errorf("hashes %d apart: %d of %d were indexed, want all if they are spread and at most 2*maxProbes if they collide",
				apart, keys, len(digest))
		}
	}
}
