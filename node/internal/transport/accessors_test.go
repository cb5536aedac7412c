package transport

import (
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// Drop closes the connections to a peer, which fails its calls.
func (p *Pool) Drop(id pki.ID) { p.Keep(func(other pki.ID) bool { return other != id }) }

// Len returns the number of peers in the pool.
func (p *Pool) Len() int { return len(p.Clients()) }

// Close closes all connections of a node, including their streams, and returns their number.
func (r *Registry) Close(id pki.ID) int {
	return r.end(func(c *connection) bool { return c.claims.ID == id })
}

// Counts holds the numbers of open connections, of distinct nodes that they lead to, and of calls
// refused so far.
type Counts struct {
	Inbound, Outbound, Peers int
	Refused                  uint64
}

func (r *Registry) Counts() Counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := Counts{Refused: r.refused.Load()}
	for id, conns := range r.peers {
		inbound := lists.Count(conns, func(c *connection) bool { return c.inbound })
		counts.Inbound += inbound
		counts.Outbound += len(conns) - inbound
		if !id.IsZero() { // otherwise, they are registrations
			counts.Peers++
		}
	}
	return counts
}

// GateCounts holds the number of connections in each state of a gate, and of those that it has dropped.
type GateCounts struct {
	Unknown, Known, Proven int
	Dropped                uint64
}

func (g *Gate) Counts() GateCounts {
	g.mu.Lock()
	defer g.mu.Unlock()
	return GateCounts{Unknown: len(g.unknown), Known: len(g.known), Proven: g.proven, Dropped: g.dropped}
}
