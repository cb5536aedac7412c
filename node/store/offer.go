package store

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// This file answers offers. See "Offer" in docs/internals/protocol.md.

// rangeName combines the number of a range with the rest of its hash.
func rangeName(keyRange, hash uint64) uint64 { return rangeStart(keyRange) | hash>>keyRangeBits }

var errSuspect = errors.New("the stored samples may be damaged")

// Examine answers the questions of a member's offer. It also returns by how many samples the items can exceed the
// capacity, for which the caller should find spares before it calls [Samples.Keep].
func (s *Samples) Examine(now time.Time, from pki.ID, o transfers.Offer) (r transfers.Receipt, excess int, err error) {
	if s.suspect.Load() {
		return transfers.Receipt{}, 0, errSuspect
	}
	if o.IsProbe() {
		s.mu.Lock()
		s.acceptProbe(now, from, o)
		s.mu.Unlock()
	}

	r.Held = make([]bool, len(o.Ranges)+len(o.Samples))
	err = s.inspect("answer offer", now, func(t *sampleTx) error {
		for i, name := range o.Ranges {
			r.Held[i] = name == rangeName(rangeOf(name), t.rangeHashes().ranges[rangeOf(name)])
		}
		for i, prefix := range o.Samples {
			key, _ := t.find(prefix)
			r.Held[len(o.Ranges)+i] = key != nil
		}
		for _, value := range slices.Concat(o.Ranges, o.Samples) {
			s.share.promise(rangeOf(value))
		}

		r.Scarce = t.dropsSecondCopies()
		r.ManifestHash = t.index.ManifestHash
		r.SampleHash = t.index.SampleHash
		excess = max(0, lists.Count(o.Items, isSampleItem)-max(0, t.capacity-t.stat.Count))
		return nil
	})
	return r, excess, err
}

// acceptProbe prepares the store for a member that is about to rely on its copies. The store must not drop them on the
// word of members that have stopped, which the sender may have noticed first. The caller holds s.mu.
func (s *Samples) acceptProbe(now time.Time, from pki.ID, o transfers.Offer) {
	if o.Leaving {
		s.share.dismiss(from)
		s.share.noteLeave(now, from)
	}
	for id := range s.share.running {
		if slices.Contains(o.Absent, id.Prefix()) {
			s.share.doubt(id)
		}
	}
}

func isSampleItem(item []byte) bool {
	return len(item) > 0 && (item[0] == itemSample || item[0] == itemLabeled)
}

func isOfferItem(item []byte) bool {
	return isSampleItem(item) || (len(item) > 0 && (item[0] == itemManifest || item[0] == itemColumns))
}

// Keep stores the items of an offer, and returns the value of [transfers.Receipt.Accepted]. A full store accepts them outside its
// share too, in place of spare samples. As a last resort, that can be a second copy, because the offered one
// is the last. If any item is malformed, Keep stores nothing and returns ErrItems.
func (s *Samples) Keep(now time.Time, o transfers.Offer) (accepted bool, took Accepted, err error) {
	if slices.ContainsFunc(o.Items, func(item []byte) bool { return !isOfferItem(item) }) {
		return false, Accepted{}, fmt.Errorf("an offer has an item of another kind: %w", ErrItems)
	}
	a, err := parseAnswer(o.Items)
	if err != nil {
		return false, Accepted{}, err
	}

	witnesses := safeWitnesses
	if o.LastResort {
		witnesses = minWitnesses
	}
	if o.Leaving {
		defer s.OutdateCensus()
	}
	const what = "store offered data"
	took, err = s.store(what, now, func(t *sampleTx, took *Accepted) error {
		dropSpare := func([]byte) (bool, error) {
			dropped, err := t.evict(1, witnesses)
			return dropped > 0, err
		}
		if err := t.accept(now, a, dropSpare, took); err != nil {
			return err
		}
		accepted, err = t.hasAll(a)
		return err
	})

	// A disputed manifest may still override a purge, so its samples are not known to be deleted.
	isSettled := err == nil && len(took.Disputes) == 0 && !took.NoRoom
	return accepted && isSettled, took, err
}

// hasAll reports whether the store holds each sample of an answer, or knows that it was deleted.
func (t *sampleTx) hasAll(a answer) (bool, error) {
	for _, e := range a.entries {
		deleted := e.version < t.version(e.key) && isTombstone(t.version(e.key))
		if e.labeled {
			m, err := t.manifest(e.label.origin)
			if err != nil {
				return false, err
			}
			deleted = e.label.serial < m.Version && !m.Live.Has(e.label.serial)
		}
		if !deleted && !t.holds(e.key) {
			return false, nil
		}
	}
	return true, nil
}
