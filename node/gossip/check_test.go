package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// size counts what a message carries.
func size(m Message) (n int) {
	contacts, beats := carried(m)
	n = len(contacts) + len(beats)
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

func carried(m Message) (contacts []*view.Contact, beats []IndexedBeat) {
	switch m := m.(type) {
	case JoinRequest:
		return []*view.Contact{m.Contact}, nil
	case JoinResponse:
		return append([]*view.Contact{m.Contact}, m.Contacts...), nil
	case ExchangeRequest:
		return nil, m.Beats
	case ExchangeResponse:
		return m.Contacts, m.Beats
	case PushRequest:
		return m.Contacts, m.Beats
	case HintResponse:
		return m.Contacts, m.Beats
	case ProbeResponse:
		if m.Contact != nil {
			contacts = []*view.Contact{m.Contact}
		}
		if m.Beat.Sequence > 0 {
			beats = []IndexedBeat{m.Beat}
		}
		return contacts, beats
	}
	return nil, nil
}

// told is the signature that a message carries.
func told(m Message) *view.Summary {
	switch m := m.(type) {
	case ExchangeRequest:
		return m.Summary
	case ExchangeResponse:
		return m.Summary
	}
	return nil
}

// checkMessage holds what leaves a machine to the bounds that wire has, to invariant 3 of Machine, and to the modes: nobody but
// itself tells of a client-mode member.
func (tn *testNode) checkMessage(m Message) {
	t := tn.nw.t
	contacts, beats := carried(m)
	for _, c := range contacts {
		if c.ID == tn.ID() && c.Sequence > tn.disk.Own.Sequence {
			t.Fatalf("%s tells its sequence %d, saved is %d", tn.name, c.Sequence, tn.disk.Own.Sequence)
		}
		if c.Mode == pki.Client && c.ID != tn.ID() {
			t.Fatalf("%s passes on a client-mode member", tn.name)
		}
		if c.NotAfter < tn.nw.now.Unix() {
			t.Fatalf("%s passes on a contact past its life", tn.name)
		}
	}
	bound, places := 0, 0
	if s := told(m); s != nil {
		tn.signaturesSent++
		if s.ID != tn.ID() {
			t.Fatalf("%s tells the signature of another", tn.name)
		}
	}
	switch m := m.(type) {
	case JoinResponse:
		bound = 1 + MaxIntroduced
	case JoinRequest:
		bound = 1
	case ExchangeRequest:
		places = len(m.Digest)
		if len(m.Digest) > MaxDigest {
			t.Fatalf("%s sends a digest of %d", tn.name, len(m.Digest))
		}
	case ExchangeResponse:
		bound, places = MaxContacts, MaxDigest+len(m.Contacts)
	case PushRequest:
		bound, places = MaxPushed, len(m.Contacts)
	case ProbeResponse:
		bound, places = 1, 1
	case HintRequest:
		if len(m.Hints) > MaxHints {
			t.Fatalf("%s sends %d hints", tn.name, len(m.Hints))
		}
	case HintResponse:
		bound, places = MaxContacts, MaxHints+len(m.Contacts)
	case PullRequest:
		if len(m.Versions) > tokens.MaxNominations {
			t.Fatalf("%s sends %d versions", tn.name, len(m.Versions))
		}
	case PullResponse:
		if len(m.Nominations) > tokens.MaxBatch {
			t.Fatalf("%s sends %d nominations", tn.name, len(m.Nominations))
		}
	}
	if len(contacts) > bound || len(beats) > MaxBeats {
		t.Fatalf("%s sends %d contacts and %d beats in a %T", tn.name, len(contacts), len(beats), m)
	}
	seen := map[int]bool{}
	for _, b := range beats {
		if b.Index < 0 || b.Index >= places || seen[b.Index] || b.Sequence == 0 || b.Sequence > view.LadderLength {
			t.Fatalf("%s sends beat %d at place %d of %d in a %T", tn.name, b.Sequence, b.Index, places, m)
		}
		seen[b.Index] = true
	}
}

// A version is what must never go back.
type version struct{ contact, incarnation, beat uint64 }

// checkInvariants holds a machine to what must be so at any time, whatever breaks around it.
func (tn *testNode) checkInvariants() {
	t, nw := tn.nw.t, tn.nw
	if len(tn.active.ids) > MaxActive || len(tn.outbox.pending) > maxPending || len(tn.cache.entries) > MaxReserve {
		t.Fatalf("%s: %d active, %d pending, %d in reserve", tn.name, len(tn.active.ids), len(tn.outbox.pending), len(tn.cache.entries))
	}
	if bound := 3*(view.MaxServers+view.MaxClients) + MaxReserve; len(tn.peerStates) > bound || len(tn.calls) > bound {
		t.Fatalf("%s: %d attempts and %d calls are remembered", tn.name, len(tn.peerStates), len(tn.calls))
	}
	for _, e := range tn.view.Entries() {
		old, is := tn.seen[e.ID], version{e.Sequence, e.Incarnation, e.BeatSequence}
		if old == is && nw.scheduled%16 > 0 {
			continue // its age is looked at now and then
		}
		if is.contact < old.contact || is.incarnation < old.incarnation || is.incarnation == old.incarnation && is.beat < old.beat {
			t.Fatalf("%s: %s goes back from %+v to %+v", tn.name, e.Name, old, is)
		}
		tn.seen[e.ID] = is
		if e.BeatSequence == 0 || e.State == view.Unheard || !nw.strict {
			continue // an unheard peer is as old as its contact, and passed on to nobody
		}
		made, ok := nw.heartbeatTimes[heartbeatKey{e.ID, e.Incarnation, e.BeatSequence}]
		if age, truth := e.Age(nw.now), nw.now.Sub(made); !ok || age > truth || age < truth-20*time.Second {
			t.Fatalf("%s: beat %d of %s is %s old, the truth is %s (made: %t)", tn.name, e.BeatSequence, e.Name, age, truth, ok)
		}
	}
}
