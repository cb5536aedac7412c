package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// refusalPause is the least time between the searches that one provider causes by failing calls while it looks healthy.
const refusalPause = 15 * time.Second

// A replacement is the state of a policy's searches for a provider beyond the view. Each loss of the last provider causes
// one search, so the calls to a service that stays without providers do not wait.
//
// The policy detects the loss, because it learns of a drain or a closed connection seconds before the view does.
type replacement struct {
	request        func()    // asks the resolver for a search, without blocking
	started, ended int       // searches
	since          time.Time // when the last one started
	armed          bool      // a provider could take calls since the last search started
}

func (r *replacement) running() bool { return r.started > r.ended }

// offers reports whether the provider is in the query order, healthy, reachable and not draining. The caller holds
// policy.mu.
func (b *branch) offers() bool {
	return b.provider.Usable() && !b.provider.Draining && !b.policy.doubt.LastResort
}

// seekReplacement starts a search if the last provider has just been lost, not counting those that have refused a call.
// It reports whether none is left and a search is running. The caller holds p.mu.
func (p *policy) seekReplacement(now time.Time, refused []pki.ID) bool {
	if p.source == nil || !p.source.Partial() {
		return false
	}

	r := &p.replacement
	left := false
	for _, b := range p.order {
		if b.offers() && !b.provider.Ejected() && !slices.Contains(refused, b.peer.ID) {
			left = true
			r.armed = r.armed || now.Sub(b.causedSearch) >= refusalPause
			if r.armed {
				break
			}
		}
	}
	if left {
		return false
	}

	if r.armed && !r.running() {
		for _, b := range p.order {
			if b.offers() {
				b.causedSearch = now
			}
		}
		r.armed = false
		r.started++
		r.since = now
		r.request()
	}
	return r.running()
}

// awaitsReplacement reports whether a call must wait for a search. The wait ends before the call's deadline, so that the
// caller gets the reason instead of a timeout. The caller holds p.mu.
func (p *policy) awaitsReplacement(ctx context.Context, now time.Time, c *call) bool {
	var refused []pki.ID
	if c.attempt != nil {
		refused = c.attempt.Refused
	}
	if !p.seekReplacement(now, refused) {
		return false
	}

	until := patience.HoldUntil(p.replacement.since, inflight.Deadline(ctx))
	if !now.Before(until) {
		return false
	}
	p.wakeAt(until)
	return true
}

// retryAfterSearch lets a call that its last provider has refused be repeated, if a search may find another. The caller
// holds p.mu.
func (p *policy) retryAfterSearch(now time.Time, a *inflight.Attempt, refusing pki.ID) {
	if p.seekReplacement(now, append(slices.Clip(a.Refused), refusing)) {
		a.More.Store(true)
	}
}
