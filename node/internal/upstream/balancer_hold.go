package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// minConnect is how long a patient call waits for a connection even if its deadline is near. The dial of any
// other caller fails after this time.
const minConnect = time.Second

// hold revises the decision d for a call that got no provider, while no healthy provider is connected. The call waits
// for a silent provider only if the node expects that provider back. The wait ends before the call's deadline, so that
// the caller gets the reason instead of a timeout. The zero Decision fails the call. The caller holds p.mu.
func (p *policy) hold(ctx context.Context, now time.Time, c *call, d balance.Decision) balance.Decision {
	if d.Provider != nil || p.rules.State() == balance.Ready {
		return d
	}

	switch {
	case p.doubt.Awaited && c.attempt != nil:
		// A provider is expected back, so the call waits whatever d says.
	case p.doubt.LastResort:
		// Only unreachable providers are listed, and the call does not wait for them.
		return balance.Decision{}
	case !d.Wait || p.caller == patience.Impatient || c.attempt == nil:
		// Only the wait of a patient caller is limited here, and only an attempt records when the wait began.
		return d
	}

	if c.Waiting.IsZero() {
		c.Waiting = now
	}
	until := patience.HoldUntil(c.Waiting, inflight.Deadline(ctx))
	if earliestEnd := c.Waiting.Add(minConnect); !p.doubt.Awaited && until.Before(earliestEnd) {
		until = earliestEnd
	}
	if !now.Before(until) {
		return balance.Decision{}
	}

	if d.Until.IsZero() || until.Before(d.Until) {
		d.Until = until
	}
	d.Wait = true
	return d
}

// Alternative implements [patience.Owner].
func (b *branch) Alternative() pki.ID {
	p := b.policy
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.order, func(other *branch) bool { return other.peer.ID != b.peer.ID && other.provider.Usable() })
	if i < 0 || p.doubt.LastResort {
		return pki.ID{}
	}
	return p.order[i].peer.ID
}

// Redial implements [patience.Owner].
func (b *branch) Redial() { b.reconnect() }

// owner returns the owner of the branch's connections, or nil unless the caller is patient.
func (b *branch) owner() patience.Owner {
	if b.policy.caller == patience.Impatient {
		return nil
	}
	return b
}
