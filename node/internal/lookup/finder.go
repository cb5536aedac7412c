package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Limits on the searches that a node starts. Searches for members and for services each have their own.
const (
	SearchRate  = 10 // per second
	SearchBurst = 32
	MaxTargets  = 256 // that are being searched for or have a cached result

	// A search that found nothing is not repeated for firstPause. The pause doubles with each
	// further one, up to MissPause, or up to refreshPause if some providers are known.
	firstPause   = time.Second
	MissPause    = 15 * time.Second
	refreshPause = 10 * time.Minute

	// pinRefresh is how often the providers of a service in use are pinned again.
	pinRefresh = gossip.PinLife / 4
)

// Errors of a search that did not find a member that responds.
var (
	ErrNotFound     = errors.New("no member matches")
	ErrInconclusive = errors.New("part of the network could not be searched")
	ErrUnresponsive = errors.New("it does not respond to this node")
	ErrBusy         = errors.New("too many lookups are in progress")
)

// A Finder looks up members for one node. It is safe for concurrent use.
type Finder struct {
	directory *Directory
	engine    *engine.Engine
	loop      Loop
	partial   atomic.Bool // see Partial

	remembered remembered
	recalling  chan struct{} // holds a value for each running recall
	inUse      inUse

	mu                sync.Mutex
	members, services lane
	raised            chan struct{} // closed and replaced when Widen raises a quota
}

// A lane holds the limits and the state of one kind of search, so that a node that looks up thousands of names still
// finds its services at once.
type lane struct {
	starts  *rate.Limiter
	targets map[string]*target // guarded by Finder.mu
}

func newLane() lane {
	return lane{starts: rate.NewLimiter(SearchRate, SearchBurst), targets: map[string]*target{}}
}

// laneOf returns the lane for a lookup.
func (f *Finder) laneOf(l wire.Lookup) lane {
	if l.Service == "" {
		return f.members
	}
	return f.services
}

// A target is the state that all searches for the same thing share.
type target struct {
	done  chan struct{} // closed when the running search ends; nil if there is none
	err   error         // why the last search failed
	had   int           // how many matches the node had then
	pause time.Duration
	next  time.Time // no new search before this, unless a match is lost

	widened time.Time // last call of Widen
	wanted  int       // how many matches to keep since then
}

// NewFinder returns a finder that sends its lookups through engine.
func NewFinder(d *Directory, engine *engine.Engine, loop Loop) *Finder {
	return &Finder{
		directory: d, engine: engine, loop: loop,
		members: newLane(), services: newLane(), recalling: make(chan struct{}, maxRecalling), raised: make(chan struct{}),
	}
}

// Find returns server-mode members that match l and respond, and pins them in the view. It searches
// the network only if the view has none, and the last match for a name or ID does not respond. A failed search is
// cached, and concurrent calls share one. It returns ErrBusy if other lookups keep displacing a match from the view.
func (f *Finder) Find(ctx context.Context, l wire.Lookup) ([]*view.MemberRecord, error) {
	var searchErr error
	for {
		// Check the view even after a failed search, because gossip may have brought a match.
		found, err := f.listed(ctx, l)
		if len(found) > 0 {
			if l.Peer != "" {
				f.remembered.put(l.Peer, found[0])
				f.clearFailure(l)
			}
			return found, nil
		}
		if errors.Is(err, errDisplaced) {
			return nil, err // the view had a match, whatever the search says
		}
		if err := cmp.Or(searchErr, err); err != nil {
			return nil, err
		}
		_, searchErr = f.extend(ctx, l, 0)
	}
}

// Expect makes the next lookup of a member's ID try its record, even if a search has just failed.
func (f *Finder) Expect(c *view.MemberRecord) {
	l := wire.Lookup{Peer: c.ID.String()}
	f.remembered.put(l.Peer, c)
	f.clearFailure(l)
}

// clearFailure discards the cached failure of a search for a member that has since responded. The failure would
// otherwise apply again as soon as other lookups displace the member.
func (f *Finder) clearFailure(l wire.Lookup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if t := f.laneOf(l).targets[key(l)]; t != nil {
		t.pause = 0
		t.next = time.Now()
	}
}

// Maintain keeps the nearest MaxProviders matches of l in the view until ctx is done, or more after
// Widen. It calls ready as soon as there is one, or when it is clear that there is none. Changed must
// return a channel that is closed when the node's peers next change.
func (f *Finder) Maintain(ctx context.Context, l wire.Lookup, changed func() <-chan struct{}, ready func()) {
	defer f.inUse.set(&l, nil)
	nearer := exploration{lookup: l, pause: firstFarPause, last: time.Now()}
	for ctx.Err() == nil {
		var raised <-chan struct{}
		change := changed()
		wait := pinRefresh
		undecided := false // whether there is a match is unknown, because other lookups displaced it

		s, err := f.directory.peers.Get(ctx)
		if err == nil {
			f.partial.Store(!s.Whole)
		}

		// A view that holds the whole network already has every match.
		if err == nil && !s.Whole {
			var quota int
			quota, raised = f.quota(l)
			nearest := f.nearest(s, l, quota)
			if len(nearest) > 0 { // otherwise, the previous ones may return
				f.inUse.set(&l, nearest)
			}

			live, err := f.confirm(ctx, nearest) // other than errDisplaced, an error means that the node has stopped or ctx is done
			found := f.matching(l, live)
			if len(found) > 0 {
				ready()
			} else if f.probeLost(ctx, s, l) {
				wait = lostProbe
			}

			switch {
			case len(found) == 0 && errors.Is(err, errDisplaced):
				undecided = true
			case len(found) < quota:
				next, err := f.extend(ctx, l, len(found)) // the pause covers any error
				undecided = len(found) == 0 && errors.Is(err, errDisplaced)
				wait = min(wait, time.Until(next))
			case l.Peer == "" && peersOf(s)[found[0].ID].RTT > farRTT: // even the nearest match is far away
				wait = min(wait, f.explore(ctx, &nearer, len(found)))
			}
		}

		if undecided {
			wait = retryPause
		} else {
			ready()
		}
		select {
		case <-change:
		case <-raised:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// listed pins up to MaxProviders matches in the view, and returns those that respond.
func (f *Finder) listed(ctx context.Context, l wire.Lookup) ([]*view.MemberRecord, error) {
	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return nil, err
	}
	live, err := f.confirm(ctx, f.nearest(s, l, MaxProviders))
	return f.matching(l, live), err
}

// matching returns the member records that match l.
func (f *Finder) matching(l wire.Lookup, records []*view.MemberRecord) []*view.MemberRecord {
	return lists.Filter(records, func(c *view.MemberRecord) bool { return f.directory.matches(l, c) })
}

// nearest returns up to limit live matches in the view, nearest group first.
func (f *Finder) nearest(s *ViewSnapshot, l wire.Lookup, limit int) []*view.MemberRecord {
	members := lists.Map(f.directory.candidates(s, l), func(e Entry) *view.MemberRecord { return e.MemberRecord })
	if len(members) > 1 {
		peers := peersOf(s)
		members = latency.NearestFirst(members, func(c *view.MemberRecord) int { return peers[c.ID].Rank })
	}
	return members[:min(len(members), limit)]
}

// peersOf returns the peers of a snapshot, which have RTTs and ranks, by ID.
func peersOf(s *ViewSnapshot) map[pki.ID]engine.Peer {
	peers := make(map[pki.ID]engine.Peer, len(s.Peers))
	for _, p := range s.Peers {
		peers[p.ID] = p
	}
	return peers
}

// extend searches for one more match than the node has, which is the number have. It starts no search if one is running
// or ended recently. It returns the time from which another search is worthwhile. A nil error means that the caller
// should check the view again.
func (f *Finder) extend(ctx context.Context, l wire.Lookup, have int) (next time.Time, err error) {
	f.mu.Lock()
	t := f.target(l)
	switch {
	case t == nil:
		f.mu.Unlock()
		return time.Now().Add(firstPause), ErrBusy
	case t.done != nil: // wait for the running search instead
		done := t.done
		f.mu.Unlock()
		select {
		case <-done:
			return time.Now(), nil
		case <-ctx.Done():
			return time.Now(), ctx.Err()
		}
	case have >= t.had && time.Now().Before(t.next): // no match was lost, so the cached result stands
		defer f.mu.Unlock()
		return t.next, t.err
	case have != t.had:
		t.pause = 0
	}
	t.done = make(chan struct{})
	firstTry := t.pause == 0
	f.mu.Unlock()

	optional := have > 0
	err = f.search(ctx, l, optional, firstTry)

	f.mu.Lock()
	defer f.mu.Unlock()
	close(t.done)
	t.done = nil
	if ctx.Err() != nil {
		return time.Now(), ctx.Err()
	}
	if errors.Is(err, errDisplaced) {
		t.err = err // for awaitRunning
		t.next = time.Now()
		return time.Now().Add(firstPause), err
	}
	t.record(err, have)
	return t.next, err
}

// record caches the outcome of a search that started when the node had the given number of matches.
func (t *target) record(err error, have int) {
	t.err, t.had = err, have
	if err == nil {
		t.pause, t.next = 0, time.Now()
		return
	}
	limit := MissPause
	if have > 0 {
		limit = refreshPause
	}
	t.pause = min(max(firstPause, 2*t.pause), limit)
	t.next = time.Now().Add(t.pause - rand.N(t.pause/4))
}

// target returns the state for a lookup, or nil if its lane is full. The caller holds the lock.
func (f *Finder) target(l wire.Lookup) *target {
	targets := f.laneOf(l).targets
	t := targets[key(l)]
	if t != nil {
		if t.done == nil && time.Since(t.next) > refreshPause {
			t.pause = 0 // nobody has asked for a long time
		}
		return t
	}
	if len(targets) >= MaxTargets {
		maps.DeleteFunc(targets, func(_ string, t *target) bool { return t.done == nil })
	}
	if len(targets) >= MaxTargets {
		return nil
	}
	t = &target{}
	targets[key(l)] = t
	return t
}

// unresponsive returns the error for a match that was not seen to respond.
func unresponsive(c *view.MemberRecord) error {
	if err := c.CheckRelease(); err != nil { // the machine has refused to pin it
		return fmt.Errorf("%w; until then, %w", err, ErrUnresponsive)
	}
	return fmt.Errorf("found %s (%s) at %v, but %w", c.Name, c.ID.Short(), c.Addresses, ErrUnresponsive)
}
