package core

import (
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A RuleStatus is a route or forward in effect.
type RuleStatus struct {
	config.Rule
	Running int // calls or tunnels in flight

	// Health is "healthy", "failing", "unhealthy" or "unchecked" for a route, and Error is why the
	// last check failed.
	Health, Error string

	// Bound is the address that a forward listens on, and Providers counts the members that it can use.
	Bound     string
	Providers int

	// Checks says why a forward is failing, with the verdict first, and is nil otherwise. It is a
	// pointer so that a RuleStatus is comparable.
	Checks *[]health.Check

	// Fallback says why a forward in connection mode passes on single calls instead.
	Fallback string

	// InUse lists the providers that get a forward's calls, and Denied the callers that a route has
	// recently denied. Both hold space-separated IDs.
	InUse, Denied string

	// MostlyErrors is true if over half of at least ten recent calls ended with an error other than a cancellation.
	MostlyErrors bool

	Reason reason.Code // of Error
}

// ServiceStats counts the calls or tunnels of one service since its first rule was added.
type ServiceStats struct {
	Service string
	Side    string // "server" for a route or Go service, "client" for a forward
	Calls   uint64 // including those that were refused
	Running int
	Denied  uint64            // by this node's allow list
	Refused uint64            // of a forward: denied by the provider's allow list
	Errors  map[string]uint64 // by the name of the gRPC status code

	// Latency is a cumulative histogram of Timed calls, by upper bound in seconds. It covers the whole
	// of a gRPC call, and the time to connect of a tunnel.
	Latency    map[float64]uint64
	Timed      uint64
	LatencySum time.Duration

	// Methods counts the gRPC calls that have ended, sorted by method and code.
	Methods []MethodCalls

	// MostlyErrors is as in RuleStatus, but also for a Go service, which has no rule. Only the side "server" has it.
	MostlyErrors bool

	// BalancedTunnels counts the running tunnels of a route whose callers had another provider to choose.
	BalancedTunnels int
}

// MethodCalls counts the calls to one method that ended with one status code.
type MethodCalls struct {
	Method string // as in "/shop.Cart/Get", or "other" for calls whose method is not tracked
	Code   string // the name of the gRPC status code
	Calls  uint64
}

// WaitingSessions are the open calls and tunnels to one service on a connection that has no path to its peer at the moment.
type WaitingSessions struct {
	Peer     pki.ID
	Name     string    // of the peer; empty if it is not known
	Side     string    // "client" if this node is the caller, and "server" if the peer is
	Service  string    // empty on a caller's connection that several services share
	Sessions int       // the number of calls and tunnels
	Since    time.Time // when the last byte arrived
	Until    time.Time // when they fail
}

// An Unlisted is a route, forward or handler that lacks an allow list.
type Unlisted struct {
	Setting string // the key of the rule's tables in g2g.toml
	Rule    string // names the rule, as in "the route for pkg.Search"
	Command string // gives the rule a list
}
