package store

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Pulls collect witnesses at their own pace, and a member that stops revokes them all. A load and an offer need space at
// once, so they ask for witnesses themselves.

const (
	// minSpareWindow is the smallest number of samples for which a search for spares asks at a time.
	minSpareWindow = 256
	// maxSpareSearches is how often a search starts at most, if members keep stopping meanwhile.
	maxSpareSearches = 3
)

// FindSpares asks the running members about the least wanted received samples, until n of them have two witnesses or ctx
// ends. It returns how many it has found. A sample that it cannot find two witnesses for may still have gained one.
func (s *Samples) FindSpares(ctx context.Context, now time.Time, sender Sender, n int) (found int, err error) {
	return s.findSpares(ctx, now, sender, n, safeWitnesses)
}

// FindAnySpares is like [Samples.FindSpares], but is content with one witness.
func (s *Samples) FindAnySpares(ctx context.Context, now time.Time, sender Sender, n int) (found int, err error) {
	return s.findSpares(ctx, now, sender, n, minWitnesses)
}

// A spareSearch holds the state of findSpares.
type spareSearch struct {
	*fanOut
	s         *Samples
	now       time.Time
	witnesses int

	self    pki.ID
	ranges  []uint16 // those that remain, with the least wanted one last
	revoked uint64
}

func (s *Samples) findSpares(ctx context.Context, now time.Time, sender Sender, n, witnesses int) (found int, err error) {
	for range maxSpareSearches {
		search := &spareSearch{s: s, now: now, witnesses: witnesses}
		found, err = search.run(ctx, sender, n)
		if err != nil || search.isCurrent() {
			return found, err
		}
	}
	return 0, nil
}

// isCurrent reports whether the confirmations that the search has collected still count.
func (search *spareSearch) isCurrent() bool { return search.revoked == search.s.Revocations() }

func (search *spareSearch) run(ctx context.Context, sender Sender, n int) (found int, err error) {
	var known int
	search.revoked = search.s.Revocations()
	err = search.inspect(func(t *sampleTx) {
		sh := t.share()
		var members []pki.ID
		for id, m := range sh.running {
			if m.Offers {
				members = append(members, id)
			}
		}
		search.fanOut = newFanOut(sender, members)
		search.self = t.index.Owner
		search.ranges = slices.Clone(sh.preference.order[:t.lastPlace()+1])
		known = t.countSpares(search.witnesses, n)
	})
	if err != nil || known >= n {
		return known, err
	}

	// The window grows, so that a long run of samples without witnesses takes few round trips.
	for window := minSpareWindow; found < n && len(search.ranges) > 0; window *= 2 {
		more, err := search.next(ctx, n-found, window)
		found += more
		if err != nil || ctx.Err() != nil || !search.isCurrent() {
			return found, err
		}
	}
	return found, nil
}

func (search *spareSearch) inspect(f func(*sampleTx)) error {
	return search.s.inspect("look for spare samples", search.now, func(t *sampleTx) error {
		f(t)
		return nil
	})
}

// next examines the next ranges, and returns how many spares they have. It stops at the range in which it has seen the
// wanted number of spares, or that number of samples and a margin.
func (search *spareSearch) next(ctx context.Context, wanted, margin int) (found int, err error) {
	var pending []uint64
	err = search.inspect(func(t *sampleTx) {
		for len(search.ranges) > 0 && found < wanted && found+len(pending) < wanted+margin {
			last := len(search.ranges) - 1
			t.s.steps.Add(1) // keeps the heartbeats going
			t.eachInRange(uint64(search.ranges[last]), func(key, _ []byte) {
				if t.isSpare(key, search.witnesses) {
					found++
				} else if t.isReceived(key) {
					pending = append(pending, binary.BigEndian.Uint64(key))
				}
			})
			search.ranges = search.ranges[:last]
		}
	})
	if err != nil || found >= wanted {
		return found, err
	}

	unconfirmed := len(pending)
	search.exclude(search.failed)
	for rank := range searchDepth {
		betterMember := func(prefix uint64) pki.ID {
			if member := search.best(prefix, rank); outranks(member, search.self, rangeOf(prefix)) {
				return member
			}
			return pki.ID{}
		}
		pending = search.round(pending, betterMember, func(member pki.ID, prefixes []uint64) []uint64 {
			return search.confirm(ctx, member, prefixes)
		})
	}
	return found + unconfirmed - len(pending), nil
}

// confirm asks a member about samples, records its confirmations, and returns the samples that still lack a witness.
func (search *spareSearch) confirm(ctx context.Context, member pki.ID, prefixes []uint64) (remaining []uint64) {
	held, rest := search.ask(ctx, member, prefixes, aboutSamples)
	err := search.inspect(func(t *sampleTx) {
		t.acceptConfirmations(search.now, member, held, search.revoked)
		held = slices.DeleteFunc(held, func(prefix uint64) bool {
			t.s.steps.Add(1)
			key, _ := t.find(prefix)
			return key != nil && t.isSpare(key, search.witnesses)
		})
	})
	if err != nil { // the next use of the store reports it
		return prefixes
	}
	return append(rest, held...)
}
