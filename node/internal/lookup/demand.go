package lookup

import (
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/wire"
)

const (
	// MaxBusyProviders replaces MaxProviders for a service whose providers are all busy.
	MaxBusyProviders = 64

	busyPins  = gossip.MaxPinned * 3 / 4 // shared by all such services, so that others keep their pins
	busyLife  = 3 * time.Minute          // how long Widen has an effect
	busyPause = time.Minute              // replaces refreshPause while Widen is being called
)

// Widen makes Maintain keep another MaxProviders matches of l, up to MaxBusyProviders, until busyLife
// after the last call. It does not block.
func (f *Finder) Widen(l wire.Lookup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.targets[key(l)]
	if t == nil || l.Peer != "" {
		return // the view holds the whole network, or only one member can match
	}
	if !t.busy() {
		t.wanted = MaxProviders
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

func (t *target) busy() bool { return time.Since(t.widened) < busyLife }

// quota returns how many matches of l to keep, and a channel that is closed when that may have grown.
func (f *Finder) quota(l wire.Lookup) (int, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.target(key(l))
	if t == nil || !t.busy() {
		return MaxProviders, f.raised
	}
	sharing := 1
	for _, other := range f.targets {
		if other != t && other.busy() {
			sharing++
		}
	}
	return max(MaxProviders, min(t.wanted, busyPins/sharing)), f.raised
}
