package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const (
	// maxEvictorLead is how far a purge may be postdated, so that it follows an eviction whose signer's clock is ahead
	// of this node's. Peers ignore a purge that is dated a day ahead.
	maxEvictorLead = 12 * time.Hour

	// maxOverrides limits the manifests in one answer that can dispute a purge. The next round brings the others again.
	maxOverrides = 16

	// maxPendingPurges limits the purges from peers that wait for their origins to be evicted. Peers send the others again.
	maxPendingPurges = 1024

	// maxPurgeDelay limits the growing delay between two checks of a pending purge, each of which can ask all members.
	maxPurgeDelay = time.Minute

	// maxLookup limits how long one such check delays the transfers.
	maxLookup = 10 * time.Second

	// purgeRetention is how long a purge stays pending after a peer last sent it. A node asks its peers at least hourly.
	purgeRetention = 2 * time.Hour
)

// Purge deletes the samples of an evicted or expired origin, here and on all members. This node must have the
// authority to evict the origin, unless founderSignature is the result of [pki.SignPurge].
func (r *Replicator) Purge(ctx context.Context, origin pki.ID, founderSignature []byte) (removed int, err error) {
	if err := r.checkCanPurge(ctx); err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}
	ended, err := r.AuthorizePurge(ctx, origin, founderSignature)
	if err != nil {
		return 0, fmt.Errorf("purge data: %w", err)
	}

	now := time.Now()
	if ended.After(now) && ended.Sub(now) < maxEvictorLead {
		now = ended // a purge stands only if it is dated after the eviction
	}
	removed, err = r.Dir.Samples().Purge(now, origin)
	return removed, orBusy(err)
}

// checkCanPurge returns an error if no peer would learn of a purge on this node.
func (r *Replicator) checkCanPurge(ctx context.Context) error {
	m, err := r.Self.Require()
	if err != nil {
		return err
	}
	s, err := r.Self.Snapshot(ctx)
	if err != nil {
		return err
	}
	if s.Evicted != "" {
		return core.NotMember(s.Evicted)
	}

	if _, replicates := r.currentSource().(sampleSource); !replicates || !m.Listening() {
		return fmt.Errorf("%w: this node does not replicate samples, so no peer would learn of the purge; "+
			`use a server-mode node with signature.source = "data" and a data.rate above 0`, core.ErrInvalid)
	}
	return nil
}

// A pendingPurge is a peer's purge of an origin that is not known to have been evicted or to have expired. It can
// arrive before the eviction does.
type pendingPurge struct {
	dispute  store.Dispute
	received time.Time // most recently
	due      time.Time // when to check the origin again
	delay    time.Duration
}

// acceptDisputes queues the new purges of an answer, and decides on the manifests that would override a purge. The
// latter cannot wait, because the next answer may bring their samples.
func (f *fetcher) acceptDisputes(ctx context.Context, disputes []store.Dispute) {
	overrides := 0
	for _, d := range disputes {
		if !d.IsPurge() {
			overrides++
			if overrides <= maxOverrides {
				f.resolve(ctx, d) // after a failure, the next round brings the manifest again
			}
			continue
		}

		p := f.purges[d.Origin()]
		if p == nil && len(f.purges) < maxPendingPurges {
			p = &pendingPurge{delay: pollEvery}
			f.purges[d.Origin()] = p
		}
		if p != nil {
			p.dispute = d
			p.received = time.Now()
		}
	}
}

// applyPurges checks the pending purges that are due. It stops after pollEvery, so that transfers continue.
func (f *fetcher) applyPurges(ctx context.Context) {
	deadline := time.Now().Add(pollEvery)
	for origin, p := range f.purges {
		now := time.Now()
		if now.After(deadline) {
			return
		}
		if now.Before(p.due) {
			continue
		}

		obsolete, _ := f.Dir.Samples().IsObsolete(p.dispute) // resolve reports a damaged store
		if obsolete || now.Sub(p.received) > purgeRetention || f.resolve(ctx, p.dispute) {
			delete(f.purges, origin)
			continue
		}

		p.due = time.Now().Add(p.delay)
		if p.delay < maxPurgeDelay && 2*p.delay >= maxPurgeDelay {
			f.warn("ignoring a purge of the samples of a node that is still a member", "origin", origin.Short(),
				"hint", "evict that node to delete its samples, or start it to restore them on all members")
		}
		p.delay = min(2*p.delay, maxPurgeDelay)
	}
}

// resolve has the store decide a dispute, and reports whether it has done so for an origin that is proven to be a
// former member.
func (f *fetcher) resolve(ctx context.Context, d store.Dispute) (ended bool) {
	lookupCtx, cancel := context.WithTimeout(ctx, maxLookup)
	defer cancel()
	end, err := f.EndOf(lookupCtx, d.Origin())

	// Deleting samples needs proof. Less is enough to keep a purge, which a later round can still override.
	if err == nil && (end.Proven || !d.IsPurge()) {
		_, err = f.Dir.Samples().Resolve(time.Now(), d, end.At)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, store.ErrLoading) {
		f.warn("failed to apply a purge from a peer", "origin", d.Origin().Short(), "error", err)
	}
	return err == nil && end.Proven
}
