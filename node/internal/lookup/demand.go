package lookup

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/wire"
)

const (
	// MaxBusyProviders replaces MaxProviders for a service whose providers are all busy.
	MaxBusyProviders = 64

	busyPins  = gossip.MaxPinned * 3 / 4 // shared by all such services, so that others keep their pins
	busyLife  = 3 * time.Minute          // how long Widen has an effect
	busyPause = time.Minute              // replaces refreshPause while Widen is being called

	// A node whose providers are all farther than farRTT searches for others after firstFarPause. The
	// pause doubles up to refreshPause.
	farRTT        = 10 * time.Millisecond
	firstFarPause = 2 * time.Second
)

// Widen makes Maintain keep another MaxProviders matches of l, up to MaxBusyProviders, until busyLife
// after the last call. A client calls it once a second while all of its providers are busy. It does not block.
func (f *Finder) Widen(l wire.Lookup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.laneOf(l).targets[key(l)]
	if t == nil || l.Peer != "" {
		return // the view holds the whole network, or only one member can match
	}
	if !t.busy() {
		t.wanted = MaxProviders
		t.next = time.Now()
	}
	t.widened = time.Now()
	if time.Until(t.next) > busyPause {
		t.next = t.widened.Add(busyPause)
	}
	if t.wanted < MaxBusyProviders {
		t.wanted += MaxProviders
		close(f.raised)
		f.raised = make(chan struct{})
	}
}

// busy reports whether Widen has been called for the target within busyLife.
func (t *target) busy() bool { return time.Since(t.widened) < busyLife }

// quota returns how many matches of l to keep, and a channel that is closed when that may have grown.
func (f *Finder) quota(l wire.Lookup) (int, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l.Peer != "" { // a search for a second match would ask the whole network in vain
		return 1, f.raised
	}
	t := f.target(l)
	if t == nil || !t.busy() {
		return MaxProviders, f.raised
	}
	busyTargets := 1
	for _, other := range f.services.targets {
		if other != t && other.busy() {
			busyTargets++
		}
	}
	return max(MaxProviders, min(t.wanted, busyPins/busyTargets)), f.raised
}

// An exploration is a series of searches for nearer providers.
type exploration struct {
	lookup wire.Lookup // excludes the providers seen so far, or those that left the view would be found again
	pause  time.Duration
	last   time.Time
}

// explore searches for about MaxProviders providers that e has not seen, if e's pause has passed. That can take one
// search per provider, because each search ends at its first answer. It returns the time until the next exploration is
// due.
func (f *Finder) explore(ctx context.Context, e *exploration, have int) time.Duration {
	f.excludeListed(ctx, &e.lookup)
	if time.Since(e.last) >= e.pause {
		for found := 0; found < MaxProviders; found += max(1, f.excludeListed(ctx, &e.lookup)) {
			if _, err := f.extend(ctx, e.lookup, have); err != nil {
				break
			}
		}
		e.pause = min(2*e.pause, refreshPause)
		e.last = time.Now()
	}
	return e.pause - time.Since(e.last)
}

// excludeListed excludes the matches in the view from l, and returns their number.
func (f *Finder) excludeListed(ctx context.Context, l *wire.Lookup) int {
	s, err := f.directory.peers.Get(ctx)
	if err != nil {
		return 0 // the node has stopped or ctx is done
	}
	listed := f.directory.candidates(s, *l)
	for _, e := range listed {
		exclude(l, e.MemberRecord)
	}
	return len(listed)
}
