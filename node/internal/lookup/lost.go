package lookup

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
)

// lostProbe is the interval between probes of the failed providers of a service that has no other.
const lostProbe = time.Second

// Partial reports whether the view lacked part of the network when Maintain last checked. It does not block.
func (f *Finder) Partial() bool { return f.partial.Load() }

// Replace searches for another match of l as if the view had none, and returns when the search has ended. It is for a
// caller whose providers take no calls, which the view can take seconds to show. Searches are shared and cached as in
// Find.
func (f *Finder) Replace(ctx context.Context, l wire.Lookup) {
	if f.awaitRunning(ctx, l) {
		return
	}
	// A failed search that began before the loss was optional, so it may have covered only the active peers.
	_, _ = f.extend(ctx, l, 0) // the caller sees the result in the query order
}

// awaitRunning waits for the running search for l, and reports whether there was one and it found a match.
func (f *Finder) awaitRunning(ctx context.Context, l wire.Lookup) bool {
	f.mu.Lock()
	t := f.target(l)
	if t == nil || t.done == nil {
		f.mu.Unlock()
		return false
	}
	done := t.done
	f.mu.Unlock()

	select {
	case <-done:
	case <-ctx.Done():
		return false
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	return t.err == nil
}

// probeLost probes up to MaxProviders matches of l that have recently died, left or become unreachable, and reports
// whether there are any. Searches exclude them, and gossip is slow to bring news of a member that few active peers list.
func (f *Finder) probeLost(ctx context.Context, s *ViewSnapshot, l wire.Lookup) bool {
	lost := lists.Filter(s.Entries, func(e Entry) bool {
		unreachable := e.Unreachable && !e.State.Fallen()
		failed := e.State == view.Dead || unreachable
		mayRestart := e.State == view.Left && !s.Whole // gossip brings a return to a whole view
		return (failed || mayRestart) && e.Age < view.Forget && f.directory.matches(l, e.MemberRecord)
	})
	if len(lost) == 0 {
		return false
	}

	err := f.loop(ctx, func(now time.Time, m *gossip.Machine) {
		for _, e := range lost[:min(len(lost), MaxProviders)] {
			m.Await(now, e.ID)
		}
	})
	return err == nil
}
