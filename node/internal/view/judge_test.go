package view

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// There is one case for each way in which a member record can relate to the view. Judge is called twice, because it must not
// modify the view.
func TestMemberRecordVerdicts(t *testing.T) {
	g := newNetwork()
	w, self := g.writer(1, pki.Server), g.writer(2, pki.Server)

	// These functions change a record. Its sequence number is the first argument of memberRecord.
	otherPayload := func(c *MemberRecord) { c.NotAfter++ } // different content with the same sequence
	restarted := func(c *MemberRecord) { c.Incarnation++ }
	minEpoch := func(n uint64) func(*MemberRecord) { return func(c *MemberRecord) { c.MinEpoch = n } }
	expiresAt := func(at time.Time) func(*MemberRecord) { return func(c *MemberRecord) { c.NotAfter = at.Unix() } }

	// These functions prepare the view: it holds record 10, has dropped that record, or has used up the rate limit.
	held := func(v *View) { put(t, v, start, w.memberRecord(10, restarted, minEpoch(5))) }
	dropped := func(v *View) { held(v); v.Drop(w.id.ID()) }
	burst := func(v *View) {
		for i := range uint64(recordBurst) {
			put(t, v, start, w.memberRecord(10+i, restarted, minEpoch(5)))
		}
	}
	for _, c := range []struct {
		name         string
		before       func(*View)
		after        time.Duration // the time that passes before Judge is called
		memberRecord *MemberRecord
		want         Verdict
	}{
		{"first of a peer", nil, 0, w.memberRecord(1), Newer},
		{"own", nil, 0, self.memberRecord(99), Own},
		{"expired, within the tolerance", nil, 0, w.memberRecord(1, expiresAt(start.Add(-pki.Tolerance))), Newer},
		{"expired", nil, 0, w.memberRecord(1, expiresAt(start.Add(-pki.Tolerance-time.Second))), Old},
		{"held: same", held, 0, w.memberRecord(10, restarted, minEpoch(5)), Same},
		{"held: higher sequence", held, 0, w.memberRecord(11, restarted, minEpoch(5)), Newer},
		{"held: lower sequence", held, 0, w.memberRecord(9, restarted, minEpoch(5)), Old},
		{"held: higher sequence, earlier incarnation", held, 0, w.memberRecord(11, minEpoch(5)), Old},
		{"held: higher sequence, lower epoch", held, 0, w.memberRecord(11, restarted, minEpoch(4)), Newer},
		{"held: equal sequence, other bytes", held, 0, w.memberRecord(10, restarted, minEpoch(5), otherPayload), Conflict},
		{"held: same, but expired", held, 80 * time.Hour, w.memberRecord(10, restarted, minEpoch(5)), Old},
		{"dropped: the same may come back", dropped, 0, w.memberRecord(10, restarted, minEpoch(5)), Newer},
		{"dropped: lower sequence", dropped, 0, w.memberRecord(9, restarted, minEpoch(5)), Old},
		{"dropped: earlier incarnation", dropped, 0, w.memberRecord(11, minEpoch(5)), Old},
		{"dropped: lower epoch", dropped, 0, w.memberRecord(11, restarted, minEpoch(4)), Newer},
		{"dropped: higher sequence", dropped, 0, w.memberRecord(11, restarted, minEpoch(6)), Newer},
		{"after a burst", burst, 0, w.memberRecord(20, restarted, minEpoch(5)), Hasty},
		{"after a burst, almost in time", burst, recordSpacing - 1, w.memberRecord(20, restarted, minEpoch(5)), Hasty},
		{"after a burst, in time", burst, recordSpacing, w.memberRecord(20, restarted, minEpoch(5)), Newer},
	} {
		v := New(self.id.ID())
		if c.before != nil {
			c.before(v)
		}
		for range 2 {
			if got := v.Judge(start.Add(c.after), c.memberRecord); got != c.want {
				t.Errorf("%s: Judge = %s, want %s", c.name, got, c.want)
			}
		}
	}
}

// TestStates walks one peer through every state.
func TestStates(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	v := New(pki.ID{})
	c := w.memberRecord(1)
	now := start
	expectState := func(want State, reason string) {
		t.Helper()
		e := v.Get(c.ID)
		if e == nil || e.State != want || e.Reason != reason {
			t.Fatalf("got entry %+v, want state %s and reason %q", e, want, reason)
		}
	}
	// wait advances the clock, and returns the peers that expire.
	wait := func(d time.Duration) []pki.ID {
		now = now.Add(d)
		return v.Expire(now)
	}

	// The peer is unheard until its first heartbeat.
	put(t, v, now, c)
	expectState(Unheard, "")
	if gone := wait(UnheardLife); len(gone) > 0 {
		t.Errorf("Expire dropped an unheard peer too early: %v", gone)
	}
	expectHeartbeat(t, v, now, c, w.heartbeat(1), Revived)
	expectState(Alive, "")
	wait(time.Hour)
	expectState(Alive, "") // the view does not detect staleness itself

	// Only SetLate ends the state Late; a heartbeat does not.
	v.SetLate(now, c.ID, true)
	expectState(Late, "")
	expectHeartbeat(t, v, now, c, w.heartbeat(2), Advanced)
	expectState(Late, "")
	v.SetLate(now, c.ID, false)
	expectState(Alive, "")

	// Only a newer heartbeat revives a dead peer.
	v.Convict(now, c.ID, "stalled")
	expectState(Dead, "stalled")
	expectHeartbeat(t, v, now, c, w.heartbeat(2), Known)
	expectState(Dead, "stalled")
	expectHeartbeat(t, v, now, c, w.heartbeat(3), Revived)
	expectState(Alive, "")
	v.Convict(now, c.ID, "silent")
	expectState(Dead, "silent")

	// After a leave, it takes a newer record to bring the peer back.
	c = w.memberRecord(2, left)
	put(t, v, now, c)
	expectState(Left, "")
	expectHeartbeat(t, v, now, c, w.heartbeat(4), Known)
	expectState(Left, "")
	w.nextIncarnation()
	c = w.memberRecord(3)
	put(t, v, now, c)
	expectState(Unheard, "")
	expectHeartbeat(t, v, now, c, w.heartbeat(1), Revived)
	expectState(Alive, "")

	// A peer that left and an unheard peer expire.
	put(t, v, now, w.memberRecord(4, left))
	wait(Forget)
	expectState(Left, "")
	wait(1)
	if v.Get(c.ID) != nil {
		t.Error("a peer that left is still listed after Forget")
	}
	put(t, v, now, w.memberRecord(5))
	wait(UnheardLife + 1)
	if v.Get(c.ID) != nil {
		t.Error("an unheard peer is still listed after UnheardLife")
	}
}

// Two nodes with the same identity publish conflicting records. Views keep the same one, in whichever order they receive
// them.
func TestConflictingRecordsSettleInAnyOrder(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	// All three records have sequence 7. a and b differ in their payload, and later in its incarnation too.
	a := w.memberRecord(7)
	b := w.memberRecord(7, func(c *MemberRecord) { c.NotAfter++ })
	w.nextIncarnation()
	later := w.memberRecord(7)
	for _, pair := range [][2]*MemberRecord{{a, b}, {a, later}, {b, later}} {
		var kept [2]*MemberRecord // by the record that arrived first
		for i := range pair {
			v := New(pki.ID{})
			put(t, v, start, pair[i])
			other := pair[1-i]
			if v.Judge(start, other) == Conflict {
				v.Settle(start, other)
			}
			kept[i] = v.Get(a.ID).MemberRecord
			expectHeartbeat(t, v, start, kept[i], Heartbeat{}, Known)
		}
		if kept[0] != kept[1] {
			t.Errorf("one view keeps %s, the other %s", kept[0].Envelope.Payload, kept[1].Envelope.Payload)
		}
	}

	// A record from a later incarnation wins, and brings its hash chain with it.
	v := New(pki.ID{})
	put(t, v, start, a)
	expectHeartbeat(t, v, start, a, Heartbeat{}, Known)
	v.Settle(start, later)
	expectHeartbeat(t, v, start, later, w.heartbeat(1), Revived) // heartbeats verify against the kept record
}

// The view remembers a peer's minimum epoch after dropping the peer, so its revoked certificates stay revoked.
func TestMinEpochs(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	v := New(pki.ID{})
	put(t, v, start, w.memberRecord(1, func(c *MemberRecord) { c.MinEpoch = 8 }))
	v.Drop(w.id.ID())
	if got := v.MinEpochs(); len(got) != 1 || got[w.id.ID()] != 8 {
		t.Errorf("MinEpochs after the drop = %v, want only the peer's epoch 8", got)
	}
	put(t, v, start, w.memberRecord(2, func(c *MemberRecord) { c.MinEpoch = 9 }))
	if got := v.MinEpochs(); len(got) != 1 || got[w.id.ID()] != 9 {
		t.Errorf("MinEpochs after the peer returned = %v, want only the peer's epoch 9", got)
	}
}

// A dead peer that is kept for longer than Forget is left out of digests. Otherwise, members that have already forgotten it
// would request its record.
func TestDigestOmitsDeadPeersKeptPastForget(t *testing.T) {
	w := newNetwork().writer(1, pki.Server)
	v := New(pki.ID{})
	v.Keep(time.Hour)
	c := w.memberRecord(1)
	put(t, v, start, c)
	expectHeartbeat(t, v, start, c, w.heartbeat(1), Revived)
	v.Convict(start, c.ID, "silent")
	for _, after := range []struct {
		time             time.Duration
		listed, inDigest bool
	}{
		{Forget, true, true},
		{Forget + time.Second, true, false},
		{time.Hour, true, false},
		{time.Hour + time.Second, false, false},
	} {
		v.Expire(start.Add(after.time))
		digest, _, _ := v.Digest(1, fakeRecord(0, w.chain, start), 0, MaxDigest, nil, nil)
		listed := v.Get(c.ID) != nil
		inDigest := len(digest) == 2 // the local node is always in it
		if listed != after.listed || inDigest != after.inDigest {
			t.Errorf("after %s: got listed %t and in the digest %t, want %t and %t",
				after.time, listed, inDigest, after.listed, after.inDigest)
		}
	}
	if lost := v.Lost(); len(lost) != 1 || lost[0].ID != c.ID || len(v.Lost()) > 0 {
		t.Errorf("Lost = %v, want the expired peer, reported only once", lost)
	}
}
