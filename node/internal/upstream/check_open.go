package upstream

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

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
