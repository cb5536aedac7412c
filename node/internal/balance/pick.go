package balance

import (
	"slices"
	"time"
)

const (
	// MaxHold is how long a burst waits for more providers.
	MaxHold = time.Second

	burstGap = 100 * time.Millisecond // calls that are further apart are not a burst
)

// A Decision is the result of [Policy.Pick]. The zero value means that no provider can take the call.
type Decision struct {
	Provider *Provider

	// Wait means that the call must pick again when the providers or their connections change, and at
	// Until unless that is zero.
	Wait  bool
	Until time.Time
}

func (d Decision) none() bool { return d.Provider == nil && !d.Wait }

// Pick chooses the provider for a call. If it returns one, [Policy.Finish] must follow. The driver must
// check [Policy.Wants] in any case.
func (p *Policy) Pick(now time.Time, c *Call) Decision {
	c.method = p.method(c.Method)
	p.review(now, c.method)
	if !c.Waiting.IsZero() {
		p.waiting = max(0, p.waiting-1)
	}
	if demand := p.running + p.waiting + 1; demand > MinWidth {
		p.widen(now, 2*demand) // other callers use the same providers
	}
	d := p.pickFrom(now, c, p.groups)
	if d.none() && c.Standby {
		d = p.pickFrom(now, c, p.standby)
	}
	if d.none() && len(c.Refused) > 0 { // the caller needs a provider's own reason
		d = p.lastResort(now, p.groups, &Call{})
	}
	if d.Provider != nil {
		p.begin(now, c, d.Provider)
	} else if d.Wait {
		p.waiting++
		p.waitedAt = now
		if c.Waiting.IsZero() {
			c.Waiting = now
		}
	}
	return d
}

// pickFrom starts from the first group that has a connected provider. On the way, it connects to the
// providers that are preferred to that one.
func (p *Policy) pickFrom(now time.Time, c *Call, groups [][]*Provider) Decision {
	var connecting time.Time
	for i, group := range groups {
		o := p.offer(now, c, group)
		burst := o.best != nil && o.best.lane(c.method).running > 0 && p.inBurst(now, c, o.best.lane(c.method).began)
		another := c.Waiting.IsZero() && (p.calls > 0 || p.waiting > 1) // a program that makes one call needs one connection
		noneReady := o.best == nil && now.Sub(o.connecting) >= HeadStart
		wantsConnection := another || burst || noneReady
		if o.idle != nil && now.Sub(connecting) >= HeadStart && wantsConnection {
			p.connect(now, o.idle)
			o.connecting = now
		}
		connecting = latest(connecting, o.connecting)
		if o.best == nil {
			continue
		}
		if burst && c.hold(now, connecting).Wait {
			return c.hold(now, connecting)
		}
		if (p.Starting || p.measuring) && p.running > 0 && p.inBurst(now, c, p.lastCall) && c.hold(now, p.started).Wait {
			return c.hold(now, p.started) // a pool that opens at startup would stay wherever it went
		}
		if p.Ordered || o.best.breaker.ejected() {
			return Decision{Provider: o.best}
		}
		return Decision{Provider: p.nearestThatCan(now, c, o, groups[i:])}
	}
	switch {
	case connecting.IsZero():
		return p.lastResort(now, groups, c)
	case now.Sub(connecting) < HeadStart:
		return Decision{Wait: true, Until: connecting.Add(HeadStart)}
	}
	return Decision{Wait: true, Until: now.Add(MaxHold)} // a pause or a penalty may end first
}

// inBurst reports whether a call may last long, and arrived just after another began at the given time.
func (p *Policy) inBurst(now time.Time, c *Call, other time.Time) bool {
	return !p.Ordered && !c.Urgent && !c.method.timed() && c.arrived(now).Sub(other) < burstGap
}

func (c *Call) arrived(now time.Time) time.Time {
	if c.Waiting.IsZero() {
		return now
	}
	return c.Waiting
}

// hold makes a call wait for something that began at the given time, unless either is older than MaxHold.
func (c *Call) hold(now, since time.Time) Decision {
	if c.arrived(now).Before(since) {
		since = c.arrived(now)
	}
	return Decision{Wait: now.Sub(since) < MaxHold, Until: since.Add(MaxHold)}
}

// lastResort takes the ejected and failing providers in turn.
func (p *Policy) lastResort(now time.Time, groups [][]*Provider, c *Call) (d Decision) {
	var next *Provider // not connected
	for _, group := range groups {
		for _, v := range group {
			switch {
			case v.state == Down || slices.Contains(c.Refused, v.ID):
			case v.state != Ready:
				headStartOver := next != nil && next.state == Connecting && now.Sub(next.since) >= HeadStart
				if next == nil || headStartOver {
					next = v
				}
			case d.Provider == nil || v.turn < d.Provider.turn:
				d.Provider = v
			}
		}
	}
	if next != nil && next.state == Idle {
		p.connect(now, next)
	}
	if d.Provider == nil && next != nil {
		return Decision{Wait: true, Until: now.Add(HeadStart)}
	}
	return d
}
