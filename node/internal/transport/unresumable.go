package transport

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// This file limits the silence of connections that end with their sockets: those of gossip, of callers that are not
// patient, and to peers that serve no applications.

// closeAbandoned closes the inbound connections that have not answered gRPC's ping by patience.Limit. It spares
// those of a caller that has been heard long after they fell silent, because TCP may still be backing off
// after an outage.
func (r *Registry) closeAbandoned(now time.Time) {
	r.end(func(c *connection) bool {
		silentSince := time.Unix(0, c.lastRead.Load())
		// Only a server of applications needs this check, and silence proves nothing once gRPC has stopped pinging.
		if c.load == nil || c.calls().resumable != nil || now.Sub(silentSince) < patience.Limit || now.After(c.pingedUntil) {
			return false
		}
		heardSince := lastRead(r.peers[c.claims.ID]).Sub(silentSince) >= patience.Ping+patience.PingTimeout
		return !heardSince || now.Sub(silentSince) >= patience.ResumeLimit
	})
}

// CloseSilent closes the inbound connections that have had calls in flight but no traffic during the last count
// invocations of CloseSilent. Callers ping while they have calls, so such a caller is gone. gRPC does not notice that,
// because a server stops sending its own pings when a connection reaches its maximum age.
func (r *Registry) CloseSilent(count int32) int {
	return r.end(func(c *connection) bool { return c.resumable == nil && c.busy() && c.silent.Add(1) > count })
}

// AbortUnresumable is like [Registry.AbortPatient] for a node that has only been silent for long. It spares the resumable
// connections, which may be held for longer.
func (r *Registry) AbortUnresumable(id pki.ID) {
	r.abortPatient(id, func(c *connection) bool { return c.resumable == nil })
}
