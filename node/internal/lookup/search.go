package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
)

// rings are the radius and the budget of each step of a search.
var rings = []struct {
	radius int
	budget time.Duration
}{
	{1, 400 * time.Millisecond}, {2, 700 * time.Millisecond}, {3, time.Second}, {engine.MaxHops, 3 * time.Second},
}

const (
	// A first search that relays throttled is repeated after retryPause, which doubles, for
	// retryTime. They throttle when many nodes search at once, and those that succeed can answer the
	// others.
	retryPause = 100 * time.Millisecond
	retryTime  = 3 * time.Second

	// A node that has some providers does not flood for more if another node did within quietTime.
	quietTime = 30 * time.Second

	// maxStale is how often a search continues after it has found only outdated records, or
	// members that do not respond.
	maxStale = 3
)

// search looks for a match that is not in the view yet, and pins it. With optional set, the node can do without one.
// With retry set, a search that is not optional is repeated for up to retryTime while relays throttle it.
func (f *Finder) search(ctx context.Context, l wire.Lookup, optional, retry bool) error {
	// A search follows even a recall that was displaced, because the member may have moved.
	var recallErr error
	if !optional {
		var recalled bool
		recalled, recallErr = f.recall(ctx, l)
		if recalled {
			return nil
		}
	}

	if !f.laneOf(l).awaitTurn(ctx) {
		return cmp.Or(recallErr, ErrBusy)
	}

	began := time.Now()
	for pause := retryPause; ; pause *= 2 {
		err := f.widen(ctx, l, optional)
		if optional || !retry || !errors.Is(err, errThrottled) || time.Since(began)+pause > retryTime {
			return err
		}
		if !sleep(ctx, pause/2+rand.N(pause)) {
			return ctx.Err()
		}
	}
}

// awaitTurn waits until a search may start. It reports false at once if that would take over half of the time that ctx
// has left, because a search that starts just before its deadline uses up a turn and still fails.
func (ln lane) awaitTurn(ctx context.Context) bool {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	return ln.starts.Wait(ctx) == nil
}

// errThrottled is a search that a relay throttled or that missed a node.
var errThrottled = fmt.Errorf("%w; try again", ErrInconclusive)

// widen searches one ring after another until it has pinned a match that responds. It repeats a ring whose matches were
// all outdated or unresponsive, without those matches, up to maxStale times in all.
func (f *Finder) widen(ctx context.Context, l wire.Lookup, optional bool) error {
	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return err
	}

	l.Signed = true
	known := []*view.MemberRecord{s.Self.MemberRecord}
	for _, e := range s.Entries {
		// A named member that has not answered may be found again, so that the error does not deny that it exists.
		if l.Peer == "" || e.State != view.Unheard {
			known = append(known, e.MemberRecord)
		}
	}
	known = f.matching(l, known)

	var silent *view.MemberRecord // a match that did not respond
	var coverage fanout.Coverage
	for ringIndex, stale := 0, 0; ringIndex < len(rings) && stale <= maxStale; {
		// An optional search does not flood the network if another node has just done so.
		if optional && ringIndex > 0 && f.directory.throttle.flooded(key(l), quietTime) {
			break
		}

		var found []*view.MemberRecord
		if found, coverage, err = f.ask(ctx, l, known, ringIndex); err != nil {
			return err
		}
		if len(found) == 0 {
			ringIndex++
			continue
		}

		known = append(known, found...)
		stale++ // counts unless one of these matches responds
		// Other nodes may report an old record that matches. Drop it if this node has a newer one.
		found = slices.DeleteFunc(found, func(c *view.MemberRecord) bool {
			e, listed := s.Get(c.ID)
			return listed && e.Sequence > c.Sequence
		})

		live, err := f.confirm(ctx, found)
		if len(f.matching(l, live)) > 0 {
			return nil
		}
		if err != nil {
			return err
		}
		if len(found) > 0 && len(live) == 0 {
			silent = found[0]
		}
	}

	if !optional && f.anyDropped(ctx, f.directory.candidates(s, l)) {
		return errDisplaced
	}
	return searchError(silent, coverage)
}

// anyDropped reports whether one of the entries is no longer in the view. A search excludes the matches in the view, so
// its failure does not show that such a member is absent.
func (f *Finder) anyDropped(ctx context.Context, entries []Entry) bool {
	if len(entries) == 0 {
		return false
	}

	var dropped bool
	err := f.loop(ctx, func(_ time.Time, m *gossip.Machine) {
		dropped = slices.ContainsFunc(entries, func(e Entry) bool { return m.Held(e.ID) == nil })
	})
	return err == nil && dropped
}

// searchError returns the error of a search that has pinned no match that responds. Silent is a match that did not
// respond, or nil.
func searchError(silent *view.MemberRecord, coverage fanout.Coverage) error {
	switch {
	case silent != nil:
		return unresponsive(silent)
	case coverage == fanout.Partial:
		return errThrottled
	case coverage == fanout.Unknown:
		return fmt.Errorf("%w because this node is isolated", ErrInconclusive)
	}
	return ErrNotFound
}

// ask searches one ring for matches other than the known ones.
func (f *Finder) ask(ctx context.Context, l wire.Lookup, known []*view.MemberRecord, ring int) ([]*view.MemberRecord, fanout.Coverage, error) {
	exclude(&l, known...)
	question, err := wire.EncodeLookup(l)
	if err != nil {
		return nil, 0, ErrNotFound // no member can have an invalid name, service or tag
	}
	result, err := f.engine.Find(ctx, question, rings[ring].radius, rings[ring].budget)
	if errors.Is(err, fanout.ErrBusy) {
		return nil, 0, ErrBusy
	}
	var found []*view.MemberRecord
	for _, a := range result.Answers {
		if r, ok := f.directory.read(l, a); ok {
			found = append(found, r.MemberRecord)
		}
	}
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	return found[:min(len(found), MaxProviders)], result.Coverage, err
}

// exclude keeps member records from matching l. Beyond the limit, it drops the oldest exclusions.
func exclude(l *wire.Lookup, records ...*view.MemberRecord) {
	known := slices.Clip(l.Known) // copies of l share the array
	for _, c := range records {
		known = append(known, wire.Version{Node: c.ID.Prefix(), Sequence: c.Sequence})
	}
	l.Known = known[max(0, len(known)-wire.MaxKnown):]
}

// sleep reports false if ctx is done before d has passed.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
