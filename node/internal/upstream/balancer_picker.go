package upstream

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

var lastHeader = metadata.Pairs(inflight.Last, "true")

// Pick chooses the connection for a call. It does not allocate, except to present credentials.
func (p *policy) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	c := newCall(info)
	r, err := p.assign(c, info)
	if err != nil {
		c.release()
		return r, err
	}
	c.link.begin()
	c.presented = c.link.present(&r)
	r.Done = c.done
	if c.attempt != nil {
		c.attempt.Picked(c.link.peer)
	}
	return r, nil
}

// assign sets the link of a call, or returns why the call must wait or fail.
func (p *policy) assign(c *call, info balancer.PickInfo) (r balancer.PickResult, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	if p.awaitsReplacement(info.Ctx, now, c) {
		return r, balancer.ErrNoSubConnAvailable
	}

	a := c.attempt
	if a != nil {
		c.Refused = a.Refused
		c.Only = a.Only
		c.Standby = !a.Waits
		c.Waiting = a.Waiting
		if !a.Failed.IsZero() {
			c.Refused = append(slices.Clip(c.Refused), a.Failed)
		}
	} else if p.rules.State() != balance.Ready {
		// Without an attempt, nothing shows whether the call has waited before, so assume that it has.
		c.Waiting = now
	}

	d := p.rules.Pick(now, &c.Call)
	if d.Wait && inflight.DueWithin(info.Ctx, 2*balance.MaxHold) {
		// The deadline is near, so pick again without holding the call for more connections.
		c.Urgent = true
		d = p.rules.Pick(now, &c.Call)
	}
	p.followUp(now)

	d = p.hold(info.Ctx, now, c, d)
	if d.Wait {
		p.wakeAt(d.Until)
		if a != nil {
			a.Waiting = c.Waiting
		}
		return r, balancer.ErrNoSubConnAvailable
	}
	if d.Provider == nil {
		return r, p.failures()
	}

	b := p.branches[d.Provider.ID]
	if r, err = b.picker.Pick(info); err != nil {
		p.rules.Finish(now, &c.Call, balance.Unsent)
		return r, err
	}
	c.link = b.link

	if a != nil {
		// Let the caller know whether another provider is left, in case this one refuses the call.
		healthyLeft, unhealthyLeft := p.rules.Alternatives(d.Provider, a.Refused)
		a.Waiting = time.Time{}
		a.Observer = b
		a.Probe.Store(d.Provider.Ejected())
		a.More.Store(healthyLeft || unhealthyLeft)
		a.Last.Store(!healthyLeft)
		// The header makes a route wait longer for its backend. It would only slow down a call to a Go service.
		if !healthyLeft && (a.Forward != nil || b.peer.route) {
			r.Metadata = lastHeader
		}
	}
	return r, nil
}

// followUp starts the connections and the search that a pick has asked for. The caller holds p.mu.
func (p *policy) followUp(now time.Time) {
	if p.rules.Wants() {
		p.reconcileAsyncLocked()
	}
	if p.rules.NeedsMore(now) && now.Sub(p.widened) >= time.Second {
		p.widened = now
		p.source.Widen()
	}
}

// maxNamed limits the peers that an error names.
const maxNamed = 4

// failures returns an error that explains why no healthy peer is connected. The caller holds p.mu.
func (p *policy) failures() error {
	if p.none != nil {
		return p.none
	}
	var texts []string
	for _, b := range p.order {
		if !b.peer.Unhealthy {
			texts = append(texts, fmt.Sprintf("%s (%s): %v", b.peer.name, b.peer.ID.Short(), cmp.Or(b.err, errors.New("no connection"))))
		}
	}
	if more := len(texts) - maxNamed; more > 0 {
		texts = append(texts[:maxNamed], fmt.Sprintf("%d more", more))
	}
	return errors.New("no peer that serves this service is reachable: " + strings.Join(texts, "; "))
}
