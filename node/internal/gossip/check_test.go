package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// size returns the number of items that a message carries, for the trace.
func size(m Message) (n int) {
	memberRecords, heartbeats := carried(m)
	n = len(memberRecords) + len(heartbeats)
	switch m := m.(type) {
	case ExchangeRequest:
		n += len(m.Digest)
	case PullRequest:
		n += len(m.Versions)
	case PullResponse:
		n += len(m.Nominations)
	}
	return n
}

// carried returns the member records and heartbeats in a message.
func carried(m Message) (memberRecords []*view.MemberRecord, heartbeats []IndexedHeartbeat) {
	switch m := m.(type) {
	case JoinRequest:
		return []*view.MemberRecord{m.MemberRecord}, nil
	case JoinResponse:
		return append([]*view.MemberRecord{m.MemberRecord}, m.MemberRecords...), nil
	case ExchangeRequest:
		return nil, m.Heartbeats
	case ExchangeResponse:
		return m.MemberRecords, m.Heartbeats
	case PushRequest:
		return m.MemberRecords, m.Heartbeats
	case HintResponse:
		return m.MemberRecords, m.Heartbeats
	case ProbeResponse:
		if m.MemberRecord != nil {
			memberRecords = []*view.MemberRecord{m.MemberRecord}
		}
		if m.Heartbeat.Sequence > 0 {
			heartbeats = []IndexedHeartbeat{m.Heartbeat}
		}
		return memberRecords, heartbeats
	}
	return nil, nil
}

// carriedNotices returns the leave notices in a message.
func carriedNotices(m Message) []view.LeaveNotice {
	switch m := m.(type) {
	case ExchangeResponse:
		return m.LeaveNotices
	case PushRequest:
		return m.LeaveNotices
	case HintResponse:
		return m.LeaveNotices
	}
	return nil
}

// carriedSummary returns the data signature in a message, or nil.
func carriedSummary(m Message) *view.Summary {
	switch m := m.(type) {
	case ExchangeRequest:
		return m.Summary
	case ExchangeResponse:
		return m.Summary
	}
	return nil
}

// checkMessage stops the test if an outgoing message exceeds the limits that package wire enforces, or has a
// member record of this node that is not saved yet. Nor may it pass on an expired member record, that of a
// client, or another node's data signature. A client may get its own record back, which shows it what its server holds.
func (tn *testNode) checkMessage(to pki.ID, m Message) {
	t := tn.nw.t
	memberRecords, heartbeats := carried(m)
	for _, c := range memberRecords {
		if c.ID == tn.ID() && c.Sequence > tn.disk.Own.Sequence {
			t.Fatalf("%s sends its member record %d, but has saved only %d", tn.name, c.Sequence, tn.disk.Own.Sequence)
		}
		if c.Mode == pki.Client && c.ID != tn.ID() && c.ID != to {
			t.Fatalf("%s passes on the member record of the client %s", tn.name, c.Name)
		}
		if c.NotAfter < tn.nw.now.Unix() {
			t.Fatalf("%s passes on the expired member record of %s", tn.name, c.Name)
		}
	}
	maxRecords, indexLimit := 0, 0
	if s := carriedSummary(m); s != nil {
		tn.signaturesSent++
		if s.ID != tn.ID() {
			t.Fatalf("%s sends the data signature of another node, %s", tn.name, s.ID.Short())
		}
	}
	switch m := m.(type) {
	case JoinResponse:
		maxRecords = 1 + MaxIntroduced
	case JoinRequest:
		maxRecords = 1
	case ExchangeRequest:
		indexLimit = len(m.Digest)
		if len(m.Digest) > MaxDigest {
			t.Fatalf("%s sends a digest of %d entries, want at most %d", tn.name, len(m.Digest), MaxDigest)
		}
	case ExchangeResponse:
		maxRecords, indexLimit = MaxMemberRecords, MaxDigest+len(m.MemberRecords)
	case PushRequest:
		maxRecords, indexLimit = MaxPushed, len(m.MemberRecords)
	case ProbeResponse:
		maxRecords, indexLimit = 1, 1
	case HintRequest:
		if len(m.Hints) > MaxHints {
			t.Fatalf("%s sends %d hints, want at most %d", tn.name, len(m.Hints), MaxHints)
		}
	case HintResponse:
		maxRecords, indexLimit = MaxMemberRecords, MaxHints+len(m.MemberRecords)
	case PullRequest:
		if len(m.Versions) > records.MaxNominations {
			t.Fatalf("%s sends %d versions, want at most %d", tn.name, len(m.Versions), records.MaxNominations)
		}
	case PullResponse:
		if len(m.Nominations) > records.MaxNominationBatch {
			t.Fatalf("%s sends %d nominations, want at most %d", tn.name, len(m.Nominations), records.MaxNominationBatch)
		}
	}
	if notices := len(carriedNotices(m)); notices > MaxLeaveNotices {
		t.Fatalf("%s sends %d leave notices in a %T, want at most %d", tn.name, notices, m, MaxLeaveNotices)
	}
	if len(memberRecords) > maxRecords || len(heartbeats) > MaxHeartbeats {
		t.Fatalf("%s sends %d member records and %d heartbeats in a %T, want at most %d and %d",
			tn.name, len(memberRecords), len(heartbeats), m, maxRecords, MaxHeartbeats)
	}
	seen := map[int]bool{}
	for _, b := range heartbeats {
		if b.Index < 0 || b.Index >= indexLimit || seen[b.Index] || b.Sequence == 0 || b.Sequence > view.HashChainLength {
			t.Fatalf("%s sends an invalid or duplicate heartbeat in a %T: sequence %d at index %d of %d",
				tn.name, m, b.Sequence, b.Index, indexLimit)
		}
		seen[b.Index] = true
	}
}

// A version holds a peer's counters, which must never decrease.
type version struct{ memberRecord, incarnation, heartbeat uint64 }

// checkInvariants stops the test if the machine violates an invariant that holds under any fault: its state is
// bounded, no peer's version decreases, and heartbeat ages are close to the true ones.
func (tn *testNode) checkInvariants() {
	t, nw := tn.nw.t, tn.nw
	if len(tn.active.ids) > MaxActive || len(tn.outbox.pending) > maxPending || len(tn.cache.entries) > MaxCachedAddresses {
		t.Fatalf("%s has %d active peers, %d pending pushes and %d cached addresses, want at most %d, %d and %d",
			tn.name, len(tn.active.ids), len(tn.outbox.pending), len(tn.cache.entries), MaxActive, maxPending, MaxCachedAddresses)
	}
	if bound := 3*(view.MaxServers+view.MaxClients) + MaxCachedAddresses; len(tn.peerStates) > bound || len(tn.calls) > bound {
		t.Fatalf("%s has %d peer states and %d calls, want at most %d of each", tn.name, len(tn.peerStates), len(tn.calls), bound)
	}
	for _, e := range tn.view.Entries() {
		old, current := tn.seen[e.ID], version{e.Sequence, e.Incarnation, e.HeartbeatSequence}
		if old == current && nw.scheduled%16 > 0 {
			continue // the age of an unchanged entry is checked only occasionally
		}
		heartbeatDecreased := current.incarnation == old.incarnation && current.heartbeat < old.heartbeat
		if current.memberRecord < old.memberRecord || current.incarnation < old.incarnation || heartbeatDecreased {
			t.Fatalf("%s: the version of %s decreased from %+v to %+v", tn.name, e.Name, old, current)
		}
		tn.seen[e.ID] = current
		if e.HeartbeatSequence == 0 || e.State == view.Unheard || e.Left || !nw.strict {
			continue // the age of a peer that is unheard or has left may be that of its member record
		}
		produced, ok := nw.heartbeatTimes[heartbeatKey{e.ID, e.Incarnation, e.HeartbeatSequence}]
		if age, trueAge := e.Age(nw.now), nw.now.Sub(produced); !ok || age > trueAge || age < trueAge-20*time.Second {
			t.Fatalf("%s: heartbeat %d of %s has the age %s, want %s or up to 20s less (was produced: %t)",
				tn.name, e.HeartbeatSequence, e.Name, age, trueAge, ok)
		}
	}
}
