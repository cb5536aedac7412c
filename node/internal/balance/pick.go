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

// none reports whether the call neither has a provider nor waits for one.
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
		p.widen(now, 2*demand) // twice the demand, because other callers use the same providers
	}

	c.skipDraining = true
	d := p.pickByHealth(now, c)
	if d.none() {
		// A draining provider says why the call fails, or has just resumed.
		c.skipDraining = false
		d = p.pickByHealth(now, c)
	}
	if d.none() && len(c.Refused) > 0 {
		// Try a provider that has already refused the call, so that the caller gets that provider's own error.
		d = p.lastResort(now, p.groups, &Call{Only: c.Only})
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

// pickByHealth decides about a call among the healthy providers, and then among the unhealthy ones if the call allows that.
func (p *Policy) pickByHealth(now time.Time, c *Call) Decision {
	d := p.pickFrom(now, c, p.groups)
	if d.none() && c.Standby {
		d = p.pickFrom(now, c, p.standby)
	}
	return d
}

// skips reports whether the present pick leaves v out.
func (c *Call) skips(v *Provider) bool {
	isOther := !c.Only.IsZero() && v.ID != c.Only
	return isOther || (c.skipDraining && v.Draining) || slices.Contains(c.Refused, v.ID)
}

// pickFrom decides about a call, starting from the first of the groups that has a connected provider. On the way, it
// asks for connections to nearer groups. If no group has a connected provider, the call waits or gets a last resort.
func (p *Policy) pickFrom(now time.Time, c *Call, groups [][]*Provider) Decision {
	var connecting time.Time // when the latest connection attempt in the groups so far began
	for i, group := range groups {
		o := p.offer(now, c, group)
		burst := o.best != nil && o.best.lane(c.method).running > 0 && p.inBurst(now, c, o.best.lane(c.method).began)

		// Each new call adds a connection, except the first: a program that makes one call needs only one.
		furtherCall := c.Waiting.IsZero() && (p.calls > 0 || p.waiting > 1)
		noneReady := o.best == nil && now.Sub(o.connecting) >= HeadStart
		wantsConnection := furtherCall || burst || noneReady
		if o.idle != nil && now.Sub(connecting) >= HeadStart && wantsConnection {
			p.connect(now, o.idle)
			o.connecting = now
		}

		connecting = latest(connecting, o.connecting)
		if o.best == nil {
			continue
		}

		// A burst waits for the pending connections, so that its calls do not all stay at the first provider.
		if burst && c.hold(now, connecting).Wait {
			return c.hold(now, connecting)
		}
		// It also waits at startup, until the providers and their RTTs are known. A pool of long-lived calls would
		// otherwise stay wherever it went first.
		if (p.Starting || p.measuring) && p.running > 0 && p.inBurst(now, c, p.lastCall) && c.hold(now, p.started).Wait {
			return c.hold(now, p.started)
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

// inBurst reports whether a call may be held as part of a burst. That requires a call that is not urgent and has a
// choice of providers, that may last long because its method is not known to be unary, and that arrived within burstGap
// of otherBegan.
func (p *Policy) inBurst(now time.Time, c *Call, otherBegan time.Time) bool {
	hasChoice := !p.Ordered && c.Only.IsZero()
	return hasChoice && !c.Urgent && !c.method.timed() && c.arrived(now).Sub(otherBegan) < burstGap
}

// arrived returns when the call was first picked for.
func (c *Call) arrived(now time.Time) time.Time {
	if c.Waiting.IsZero() {
		return now
	}
	return c.Waiting
}

// hold returns the decision to wait for something that began at since, such as a connection attempt. The wait ends
// MaxHold after since or after the arrival of the call, whichever is earlier.
func (c *Call) hold(now, since time.Time) Decision {
	if c.arrived(now).Before(since) {
		since = c.arrived(now)
	}
	return Decision{Wait: now.Sub(since) < MaxHold, Until: since.Add(MaxHold)}
}

// lastResort picks the connected provider whose turn is oldest, even if it is ejected or failing. It also asks for one
// more connection, for which the call waits if no provider is connected.
func (p *Policy) lastResort(now time.Time, groups [][]*Provider, c *Call) (d Decision) {
	var unconnected *Provider // the provider to connect to, or to wait for
	for _, group := range groups {
		for _, v := range group {
			switch {
			case v.state == Down || c.skips(v):
			case v.state != Ready:
				headStartOver := unconnected != nil && unconnected.state == Connecting && now.Sub(unconnected.since) >= HeadStart
				if unconnected == nil || headStartOver {
					unconnected = v
				}
			case d.Provider == nil || v.turn < d.Provider.turn:
				d.Provider = v
			}
		}
	}
	if unconnected != nil && unconnected.state == Idle {
		p.connect(now, unconnected)
	}
	if d.Provider == nil && unconnected != nil {
		return Decision{Wait: true, Until: now.Add(HeadStart)}
	}
	return d
}
