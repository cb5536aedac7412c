package balance

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Limits on connections.
const (
	// HeadStart is how long a provider may take to connect before the next one is tried in parallel.
	// gRPC uses the same delay between the addresses of one target.
	HeadStart = 250 * time.Millisecond

	// MinWidth providers of a group share the calls, and up to MaxWidth under load. They are the first in the order
	// given to [Policy.Set], so a rebuilt query order draws them again.
	MinWidth = 4
	MaxWidth = 64

	widthLife  = 30 * time.Second       // how long a width outlasts the load that needed it
	reviewTime = 100 * time.Millisecond // between updates of what fades with time
)

// A State is the state of the connection to a provider.
type State int

// The states.
const (
	Idle State = iota
	Connecting
	Ready
	Down
)

// A Target is what the node knows about a provider.
type Target struct {
	ID        pki.ID
	Tier      int           // the same within a latency group; lower is preferred
	RTT       time.Duration // zero until the provider is in a latency group
	Unhealthy bool          // it has withdrawn the service

	// BackendDown means that it still advertises a TCP service whose backend is down, and needs probes to find the recovery.
	BackendDown bool
}

// A Provider is the policy's state for one peer. A change of its Target must be followed by [Policy.Set].
type Provider struct {
	Target

	// Draining means that the provider has said on its connection that it refuses new calls. It then ranks below the
	// unhealthy providers, because what the node knows of those may be out of date.
	Draining bool

	state  State
	since  time.Time // when state last changed
	wanted bool      // the driver has yet to connect

	running int
	turn    uint64  // the number of its latest call
	lanes   []*lane // by method.index; nil if the method was never called there

	breaker     breaker
	errors      int       // in a row, of any method
	brokenUntil time.Time // see brokenStreak
	usage       usage

	slowStart slowStart
	listed    bool // Policy.Set has seen it
	withdrawn bool // it was unhealthy at the latest Policy.Set
	wasDown   bool // BackendDown at the latest Policy.Set
}

// State returns the state of the connection.
func (v *Provider) State() State { return v.state }

// SetState records the state of the connection.
func (v *Provider) SetState(now time.Time, s State) {
	if s != v.state {
		v.state, v.since = s, now
	}
	if s == Down { // its node may be restarting
		v.startSlowly()
	}
}

// Usable reports whether the provider is healthy and not known to be unreachable.
func (v *Provider) Usable() bool { return !v.Unhealthy && v.state != Down }

// A Policy balances the calls of one client. It is not safe for concurrent use. The zero value has no providers.
type Policy struct {
	// Ordered makes each call go to the first provider that accepts it, whatever its load.
	Ordered bool

	// Starting means that the node had just started when the policy did, so it may not have known all providers.
	Starting bool

	providers []*Provider
	groups    [][]*Provider // the healthy providers, by tier
	standby   [][]*Provider // the unhealthy ones, as one group
	started   time.Time     // when the first provider was listed
	measuring bool          // there is a choice of providers, and some have no RTT yet
	methods   map[string]*method
	untimed   method // stands for all methods beyond MaxMethods

	calls    uint64 // that have begun
	running  int
	waiting  int // calls that wait for a connection; an estimate, because a canceled one goes unnoticed
	waitedAt time.Time
	wanted   bool // some provider may be wanted

	width     int
	widenedAt time.Time
	reviewed  time.Time
	overflow  overflow
	lastCall  time.Time

	// Scratch space.
	members []*Provider
	sums    []tally
}

// Set replaces the providers. They must be sorted by tier, with the unhealthy ones last.
func (p *Policy) Set(now time.Time, providers []*Provider) {
	p.providers = providers
	p.groups = nil
	p.standby = nil
	if p.started.IsZero() && len(providers) > 0 {
		p.started = now
	}
	p.measuring = len(providers) > 1 && slices.ContainsFunc(providers, func(v *Provider) bool { return v.RTT == 0 && !v.Unhealthy })
	// Split the providers into runs of one tier. The unhealthy ones at the end form the standby group.
	groupStart := 0
	for i, v := range providers {
		p.noteListed(now, v)
		v.noteBackend(now)
		switch {
		case v.Unhealthy:
			p.standby = [][]*Provider{providers[groupStart:]}
		case i+1 == len(providers) || providers[i+1].Tier != v.Tier || providers[i+1].Unhealthy:
			p.groups = append(p.groups, providers[groupStart:i+1])
			groupStart = i + 1
		}
	}
}

// State returns the best state among the healthy providers.
func (p *Policy) State() State {
	best := Down
	for _, v := range p.providers {
		if v.Usable() && (best == Down || v.state > best) {
			best = v.state
		}
	}
	return best
}

// Alternatives reports whether a healthy provider is left if chosen also refuses a call, and
// whether there is an unhealthy one. A provider whose TCP backend is down counts as unhealthy, even if it is advertised.
func (p *Policy) Alternatives(chosen *Provider, refused []pki.ID) (healthy, unhealthy bool) {
	unhealthy = p.standby != nil
	for _, v := range p.providers {
		switch {
		case v == chosen || !v.Usable() || v.Draining || slices.Contains(refused, v.ID):
		case v.breaker.backendDown():
			unhealthy = true
		default:
			return true, unhealthy
		}
	}
	return false, unhealthy
}

// Prepare asks for one working connection although no call may be waiting. Unless start is set, it
// only continues an attempt that has begun. It returns when to call it again, or the zero time.
func (p *Policy) Prepare(now time.Time, start bool) time.Time {
	trying := func(v *Provider) bool { return v.state == Connecting || v.state == Down }
	if p.State() == Ready {
		return time.Time{}
	}
	if !start && !slices.ContainsFunc(p.providers, trying) {
		return time.Time{}
	}
	for _, v := range p.providers {
		if v.state == Idle && !v.Unhealthy {
			p.connect(now, v)
		}
		if end := v.since.Add(HeadStart); v.state == Connecting && now.Before(end) {
			return end
		}
	}
	return time.Time{}
}

// connect asks the driver for a connection to v; see [Policy.TakeWanted].
func (p *Policy) connect(now time.Time, v *Provider) {
	v.SetState(now, Connecting)
	v.wanted, p.wanted = true, true
}

// Wants reports whether [Policy.TakeWanted] may return a provider.
func (p *Policy) Wants() bool { return p.wanted }

// TakeWanted returns the providers that the driver must connect to. Their state is already Connecting.
func (p *Policy) TakeWanted() (wanted []*Provider) {
	for _, v := range p.providers {
		if v.wanted {
			v.wanted = false
			wanted = append(wanted, v)
		}
	}
	p.wanted = false
	return wanted
}

// Spare returns the providers whose connections may be closed once they are unused. It keeps up to MinWidth working
// connections in the nearest tier that has one, and the unfinished attempts to the providers listed before those. If
// no connection works, nothing is spare.
func (p *Policy) Spare() (spare []*Provider) {
	kept, keptTier := 0, 0
	for _, v := range p.providers {
		sharesLoad := kept < MinWidth && v.Tier == keptTier && !v.Unhealthy
		switch {
		case v.state == Ready && !v.breaker.ejected() && (kept == 0 || sharesLoad):
			kept++
			keptTier = v.Tier
		case kept > 0 || v.state == Ready:
			spare = append(spare, v)
		}
	}
	if kept == 0 {
		return nil
	}
	return spare
}

// NeedsMore reports whether all known providers are busy, or calls overflow.
func (p *Policy) NeedsMore(now time.Time) bool {
	return !p.Ordered && (p.running > len(p.providers) || p.overflow.active(now))
}

// widen spreads calls over at least width providers of a group for a while.
func (p *Policy) widen(now time.Time, width int) {
	if width = min(width, MaxWidth); width >= p.width {
		p.width, p.widenedAt = width, now
	}
}

// review lets old observations fade, and resets the width and the count of waiting calls once they are out of date. It
// runs at most once per reviewTime.
func (p *Policy) review(now time.Time, m *method) {
	p.fadeFailures(now, m)
	elapsed := now.Sub(p.reviewed)
	if elapsed < reviewTime {
		return
	}
	if now.Sub(p.widenedAt) > widthLife {
		p.width = MinWidth
	}
	if now.Sub(p.waitedAt) > MaxHold {
		p.waiting = 0
	}
	p.fadeUsage(elapsed)
	p.reviewed = now
}

// A moment is a time, with the number of a method's calls that had begun by then.
type moment struct {
	at    time.Time
	calls uint64
}

// Observations age more slowly below fullRate calls per second, by up to maxSlowdown. A light caller
// would otherwise spend most of its calls on finding out what it already knew.
const (
	fullRate    = 20
	maxSlowdown = 5
)

// since returns the age of an earlier observation, in seconds. That is the elapsed time if there were at least
// fullRate calls per second, and down to 1/maxSlowdown of it with fewer calls.
func (m moment) since(earlier moment) float64 {
	seconds := m.at.Sub(earlier.at).Seconds()
	return max(0, min(seconds, max(float64(m.calls-earlier.calls)/fullRate, seconds/maxSlowdown)))
}
