package members

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

const (
	// Each lookup of a listed ID involves the whole network, and any nominator can cause one by signing
	// a record. After listedBurst lookups, there is one per listedSpacing.
	listedBurst, listedSpacing = 16, 10 * time.Second

	// A lookup that did not reach every member is repeated after a pause that doubles within these bounds.
	firstListedRetry, lastListedRetry = 10 * time.Second, time.Hour

	listedLookupTime = 20 * time.Second
)

// Hooks wakes [Evictor.WatchListed] when the revocation records change.
func (e *Evictor) Hooks() core.Hooks {
	return core.Hooks{Effects: func(_ *gossip.Machine, effects gossip.Effects) {
		if effects.Trust {
			e.ListsChanged()
		}
	}}
}

// ListsChanged wakes [Evictor.WatchListed]. It does not block.
func (e *Evictor) ListsChanged() { base.TrySend(e.wake, struct{}{}) }

// WatchListed collects the admissions of the IDs in this node's allow lists, until the node stops.
// A list refuses an evicted ID that has joined again only with proof that the ID used the evicted
// chain, and this node may never have seen it do so.
func (e *Evictor) WatchListed() {
	ctx := e.Life.Context()
	checked := map[pki.ID]int64{} // the result of doubts at the last complete lookup
	var retry <-chan time.Time
	for pause := firstListedRetry; ; {
		select {
		case <-e.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
		if e.lookUpListed(ctx, checked) {
			retry, pause = nil, firstListedRetry
		} else {
			retry, pause = time.After(pause), min(2*pause, lastListedRetry)
		}
	}
}

// lookUpListed asks the network for the admissions of each listed ID whose value from doubts differs from the one
// in checked. It updates checked for each lookup that all members answered, and reports whether all were complete.
func (e *Evictor) lookUpListed(ctx context.Context, checked map[pki.ID]int64) (complete bool) {
	listed := e.Listed()
	if len(listed) == 0 || e.Self.Trust().Revocations.IsEmpty() {
		return true
	}

	var doubtful map[pki.ID]int64
	if e.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
		m.SetListed(listed)
		doubtful = doubts(now, m, listed)
	}) != nil {
		return false
	}

	complete = true
	for id, doubt := range doubtful {
		if checked[id] == doubt {
			continue
		}
		if e.lookups.Wait(ctx) != nil {
			return false
		}

		lookupCtx, cancel := context.WithTimeout(ctx, listedLookupTime)
		found := e.AskAdmissions(lookupCtx, id.String(), nil)
		cancel()

		used := slices.DeleteFunc(found.Records, func(r records.Admission) bool { return !r.Used() })
		err := e.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
			m.RecordAdmissions(now, used[:min(len(used), records.MaxAdmissions/16)])
		})
		if err == nil && found.Gap == "" && len(found.Missed) == 0 {
			checked[id] = doubt
		} else {
			complete = false
		}
	}
	return complete
}

// doubts returns the listed IDs that may have been evicted with a chain that this node does not know.
// The value for an ID changes when there is a new reason to ask.
func doubts(now time.Time, m *gossip.Machine, listed []pki.ID) map[pki.ID]int64 {
	facts := m.Facts(now, nil)

	// The times of the oldest and the newest eviction, and of the newest one that names each ID.
	oldest := now.UnixMilli()
	var newest int64
	evictedAt := map[pki.ID]int64{}
	for _, s := range facts.Existing {
		if at := allow.SignedAt(s.Revocation); s.Out {
			oldest = min(oldest, at)
			newest = max(newest, at)
			evictedAt[s.Node] = max(evictedAt[s.Node], at)
		}
	}

	joinedAt := map[pki.ID]int64{} // in Unix seconds, the earliest admission of each ID that is proven to be used
	for _, r := range facts.Admissions {
		if id, at := r.Chain.Subject().ID(), r.Chain.IssuedAt(); r.Used() && (joinedAt[id] == 0 || at < joinedAt[id]) {
			joinedAt[id] = at
		}
	}

	doubtful := map[pki.ID]int64{}
	for _, id := range listed {
		switch {
		case joinedAt[id] == 0: // no chain of this ID is known, so any eviction may concern it
			doubtful[id] = newest
		case evictedAt[id] != 0:
			doubtful[id] = evictedAt[id]
		case joinedAt[id] >= oldest/1000: // it joined after an eviction, whose time is in milliseconds
			doubtful[id] = 1 // it may have had another chain before; later evictions cannot change that
		}
	}
	return doubtful
}
