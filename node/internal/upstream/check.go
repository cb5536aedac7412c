package upstream

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	maxChecks  = 8               // providers in one result
	searchTime = 2 * time.Second // to find a provider beyond the view
	probeTime  = 5 * time.Second // to connect to a provider and get its answer
)

// An Origin says who wants a test. A provider connects to a TCP backend only for an operator.
type Origin uint8

// The origins.
const (
	ByNode Origin = iota
	ByOperator
)

// Check tests the path for an operator, and remembers the result. It returns nil if ctx ends first.
func (u *Upstream) Check(ctx context.Context) []health.Check {
	if checks := u.test(ctx, ByOperator); checks != nil {
		return u.remember(checks)
	}
	return nil
}

// test tests the path to each provider concurrently. It returns nil if ctx ends first.
func (u *Upstream) test(ctx context.Context, origin Origin) []health.Check {
	if u.Name() == AnyService {
		return []health.Check{{Time: time.Now(), Message: "the rule is for every service; test one with g2g why SERVICE"}}
	}

	if len(u.Providers().Usable()) == 0 { // connecting makes the node search for providers beyond its view
		if conn, err := u.config.Network.Connect(u.selection(ForTest)); err == nil {
			defer conn.Close()
			searching, cancel := context.WithTimeout(ctx, searchTime)
			defer cancel()
			inflight.AwaitConnection(searching, conn)
		}
	}

	usable, checks := u.survey(u.config.Peers(ctx))
	probed := make([]health.Check, min(len(usable), maxChecks))
	var probes sync.WaitGroup
	for i := range probed {
		probes.Go(func() { probed[i] = u.probe(ctx, usable[i], origin) })
	}
	probes.Wait()

	if len(usable) > 0 {
		u.testOpen(ctx, probed, true, origin)
	} else { // only then does the balancer stay connected to providers that are out of the query order
		u.testOpen(ctx, checks, false, origin)
	}

	if ctx.Err() != nil {
		return nil
	}
	return append(probed, checks...)
}

// probe tests the path to one provider over a new connection.
func (u *Upstream) probe(ctx context.Context, p gossip.Place, origin Origin) health.Check {
	a := new(inflight.Attempt)
	err := u.sendProbe(ctx, p, a, origin)
	if !a.Handed() { // the provider may have withdrawn the service since the survey
		_, checks := u.survey(nil)
		if i := slices.IndexFunc(checks, func(c health.Check) bool { return c.Provider == p.ID.String() }); i >= 0 {
			return checks[i]
		}
	}

	cause := u.causeOf(a, err)
	switch {
	case cause != "": // reported below
	case err == nil:
		return checkOf(p, "", "")
	case !a.Handed():
		cause = health.CauseUnreachable
	default:
		cause = health.CauseBackend
	}
	return u.failedAt(p, cause, err)
}

// sendProbe tests the path to p over a new connection, and returns nil if the provider accepts the test.
func (u *Upstream) sendProbe(ctx context.Context, p gossip.Place, a *inflight.Attempt, origin Origin) error {
	only := u.selection(ForTest)
	only.Searches = nil
	only.Filter.Peer = p.ID
	conn, err := u.config.Network.Connect(only)
	if err != nil {
		return err
	}
	defer conn.Close()
	return u.sendProbeOver(ctx, conn, a, origin)
}

// sendProbeOver is like sendProbe for an existing connection.
func (u *Upstream) sendProbeOver(ctx context.Context, conn *grpc.ClientConn, a *inflight.Attempt, origin Origin) error {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	return u.config.Probe(inflight.WithAttempt(ctx, a), conn, u.Name(), u.filter.Protocol, origin)
}

// testOpen repeats the test of each unreachable provider over the connection that carries the forward's calls, and amends
// the checks of those that pass. A direct connection outlives the relay that is needed to make another. If dialed is set,
// the checks hold the errors of failed dials.
//
// The repeated test counts in the balancer's total of calls, but not in its error rates. It does not use a connection that
// the balancer has given up, so sessions there can work while their provider is reported as unreachable.
// It takes up to probeTime more, and can also use the connection on which an HTTP proxy port would send a new call.
func (u *Upstream) testOpen(ctx context.Context, checks []health.Check, dialed bool, origin Origin) {
	conn := u.openConn()
	if conn == nil {
		return
	}

	var providers []pki.ID
	for _, p := range u.Providers().Usable() {
		providers = append(providers, p.ID)
	}

	unreachable := map[pki.ID]*health.Check{}
	for i, c := range checks {
		id, err := pki.ParseID(c.Provider)
		noConnection := c.Cause == health.CauseUnreachable || c.Cause == health.CauseRelay
		if err == nil && noConnection && len(unreachable) < maxChecks {
			unreachable[id] = &checks[i]
			providers = append(providers, id)
		}
	}

	var probes sync.WaitGroup
	for id, c := range unreachable {
		probes.Go(func() {
			if u.worksOver(ctx, conn, id, providers, origin) {
				u.markOpen(c, dialed)
			}
		})
	}
	probes.Wait()
}

// openConn returns the load-balanced connection if it is connected to a provider, and otherwise nil.
func (u *Upstream) openConn() *grpc.ClientConn {
	u.mu.Lock()
	conn := u.made
	u.mu.Unlock()
	if conn == nil {
		return u.lent
	}
	if conn.GetState() != connectivity.Ready {
		return nil
	}
	return conn
}

// worksOver reports whether one of the providers accepts a test over conn now.
func (u *Upstream) worksOver(ctx context.Context, conn *grpc.ClientConn, id pki.ID, providers []pki.ID, origin Origin) bool {
	// The balancer avoids the providers that have refused a call, but still picks one of them if it has no other.
	others := slices.DeleteFunc(slices.Clone(providers), func(other pki.ID) bool { return other == id })
	a := &inflight.Attempt{Refused: others, Test: true}
	err := u.sendProbeOver(ctx, conn, a, origin)
	return err == nil && a.Peer() == id
}

// markOpen records in c that the open connection to its provider works.
func (u *Upstream) markOpen(c *health.Check, dialed bool) {
	carried := "calls"
	if u.tunnels() {
		carried = "sessions"
	}
	message := "open connections work and carry new " + carried + " too, but new connections to the provider cannot be made"
	if dialed {
		message += ": " + c.Message
	}
	c.OpenWorks = true
	c.Message = message
}
