package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// This file supports drivers that save in the background and defer the effects that depend on it.

// MaxTokenChanges limits the changes to nominations and claims in a merged [Save]. All other changes
// replace their predecessors, or are limited by the machine.
const MaxTokenChanges = 1024

// Merge adds later changes to s, so that writing s has the same result as writing each in turn. If
// it returns false, s is unusable and the driver must write [Machine.Saved] instead.
func (s *Save) Merge(later Save) bool {
	if len(s.DropNominations) > 0 && len(later.Nominations)+len(later.Claims) > 0 {
		return false // the store applies drops last, so they would undo a later put of the same token
	}

	s.Nominations = append(s.Nominations, later.Nominations...)
	s.DropNominations = append(s.DropNominations, later.DropNominations...)
	s.Claims = append(s.Claims, later.Claims...)

	if later.Own != nil {
		s.Own = later.Own
	}
	if later.AddressCacheChanged {
		s.AddressCache, s.AddressCacheChanged = slices.Clone(later.AddressCache), true // the machine reuses its slice
	}
	if later.AddedSeedsChanged {
		s.AddedSeeds, s.AddedSeedsChanged = later.AddedSeeds, true
	}

	s.Update(later)
	s.HeardChanged = s.HeardChanged || later.HeardChanged
	for kind, changed := range later.Changed {
		s.Changed[kind] = s.Changed[kind] || changed
	}
	if later.Admissions.Rewrite || s.Admissions.IsZero() {
		s.Admissions = later.Admissions
	} else {
		s.Admissions.Records = append(s.Admissions.Records, later.Admissions.Records...)
	}

	return len(s.Nominations)+len(s.DropNominations)+len(s.Claims) <= MaxTokenChanges
}

// Withheld identifies records that this node has signed but not saved yet. No peer may receive them.
// The zero value is empty.
type Withheld struct {
	keys [NumRecordKinds][]uint64
}

// Add withholds the records that an operation signed, given its effects. The driver must also defer
// the operation's sends for which [Send.CarriesRecords] is true.
func (w *Withheld) Add(e Effects) {
	w.add(Nominations, lists.Map(e.Save.Nominations, nominationKey))
	for kind := range NumRecordKinds {
		w.add(kind, e.signed.keys[kind])
	}
}

func (w *Withheld) add(kind RecordKind, keys []uint64) { w.keys[kind] = append(w.keys[kind], keys...) }

// Filter returns a request or response without the withheld records.
func (w *Withheld) Filter(msg Message) Message {
	switch m := msg.(type) {
	case PullRequest:
		m.Offered = m.Offered.without(w)
		return m
	case PullResponse:
		m.Records = m.without(w)
		return m
	case PushRequest:
		if len(m.Broadcasts) > 0 {
			m.Hashes = w.alter(m.Hashes)
		}
		return m
	case ExchangeRequest:
		m.Hashes = w.alter(m.Hashes)
		return m
	case ExchangeResponse:
		m.Hashes = w.alter(m.Hashes)
		return m
	}
	return msg
}

// alter changes the hashes of the tables that hold withheld records. A peer whose pull brings nothing
// waits a minute unless the hash changes, so the hash must change when the records become available.
func (w *Withheld) alter(h Hashes) Hashes {
	for kind := range h {
		h[kind] += uint64(len(w.keys[kind]))
	}
	return h
}

// omit returns a copy of records without those that have the given keys. It does not modify records, which several
// calls may share.
func omit[R any](records []R, keys []uint64, key func(R) uint64) []R {
	return slices.DeleteFunc(slices.Clone(records), func(r R) bool { return slices.Contains(keys, key(r)) })
}

// CarriesRecords reports whether the request pushes or offers signed records.
func (s Send) CarriesRecords() bool {
	switch req := s.Request.(type) {
	case PushRequest:
		return !req.IsZero()
	case PullRequest:
		return !req.Offered.IsZero()
	}
	return false
}

// RestartCall records that the driver makes a call only now, so that the delay does not count
// toward the peer's response time.
func (m *Machine) RestartCall(now time.Time, call uint64) {
	if c := m.calls[call]; c != nil {
		c.begun = now
	}
}
