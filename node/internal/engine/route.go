package engine

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// A Peer is a node to which a query can be forwarded. Peers come from the local node's query order.
type Peer struct {
	ID   pki.ID
	Rank int           // index of its latency group (0 is the farthest), or latency.Unmeasured
	RTT  time.Duration // estimated RTT; zero if not measured
	P99  time.Duration // 99th percentile RTT

	Name     string
	Tags     []string      // as KEY=VALUE
	Standing bool          // whether it joined with a standing token
	Active   bool          // whether the local node gossips with it directly
	Skip     fanout.Reason // if not zero, why the local node must not query it
}

func (p Peer) member(why fanout.Reason) fanout.Member {
	return fanout.Member{ID: p.ID, Name: p.Name, Reason: why}
}

// A Neighborhood is what a node knows about the other members. It must not be modified.
type Neighborhood struct {
	Peers    []Peer // the live server-mode peers, starting with the query order
	Whole    bool   // the network appears to be no larger than the node's view
	Isolated bool   // the node knows that other members exist but has no link to any
}

// An Overlay is a [Carrier] that can send a query to every member. With any other Carrier, an
// [Engine] samples the network, and its results have Unknown coverage.
type Overlay interface {
	// Neighborhood returns the node's current peers. It may block until ctx is done.
	Neighborhood(ctx context.Context) (*Neighborhood, error)
}

// route sends the first requests: to a sample of the peers, directly to every member of a small
// network, or to the active peers.
func (w *work) route() {
	// A refused query is not relayed, unless it only lacks a signature, which other nodes may not need.
	if w.refusal != nil && !errors.Is(w.refusal, ErrUnsigned) {
		w.roster.partial = true
		return
	}
	overlay, ok := w.engine.cfg.Carrier.(Overlay)
	exhaustive := w.req.All || w.req.Name == findQuery
	if !ok || !exhaustive {
		w.sample()
		return
	}
	neighborhood, err := overlay.Neighborhood(w.ctx)
	if err != nil {
		w.roster.partial = true
		return
	}
	w.roster.opaque = w.local && neighborhood.Isolated
	if w.local && w.req.All && neighborhood.Whole && len(neighborhood.Peers) <= MaxDirect {
		w.askDirectly(neighborhood)
	} else {
		w.flood(neighborhood)
	}
}

// askDirectly sends the query to every peer. The request lists these peers, so they forward it only
// to neighbors that this node does not know or cannot reach.
func (w *work) askDirectly(neighborhood *Neighborhood) {
	w.req.Direct = append(make([]uint64, 0, 1+len(neighborhood.Peers)), w.engine.cfg.ID.Prefix())
	for _, p := range neighborhood.Peers {
		if p.Skip == 0 {
			w.req.Direct = append(w.req.Direct, p.ID.Prefix())
		}
	}
	slices.Sort(w.req.Direct)
	for _, p := range neighborhood.Peers {
		w.reach(p)
	}
}

// flood sends the query to every active peer that does not get it from the originating node.
func (w *work) flood(neighborhood *Neighborhood) {
	if w.req.Name == findQuery && w.req.Hops == MaxHops {
		return // the edge of the search
	}
	// In a small network, the first hop also checks the originating node's list against its own.
	checksDirectList := neighborhood.Whole && w.req.Hops == 1 && len(w.req.Direct) > 0
	for _, p := range neighborhood.Peers {
		_, direct := slices.BinarySearch(w.req.Direct, p.ID.Prefix())
		switch {
		case direct || p.ID == w.from: // it gets the query from the originating node, or sent it here
		case p.Active:
			w.reach(p)
		case w.local && w.req.All:
			// The peer counts as missed until the flood reaches it. Otherwise askMissed queries it directly.
			w.miss(p, max(p.Skip, fanout.NotRelayed))
			w.spare = append(w.spare, p)
		case checksDirectList:
			w.miss(p, max(p.Skip, fanout.NotRelayed))
		}
	}
}

// askMissed sends the query directly to up to MaxDirect peers in w.spare that the flood did not reach.
func (w *work) askMissed() {
	for _, p := range w.spare {
		if !w.roster.reached(p.ID) && w.instead < MaxDirect && w.reach(p) {
			w.instead++
		}
	}
	w.spare = nil
}

// reach sends the query to p if possible, and otherwise records why not.
func (w *work) reach(p Peer) (sent bool) {
	switch {
	case p.Skip != 0:
		w.miss(p, p.Skip)
	case w.req.Hops == MaxHops || !w.send(p):
		w.miss(p, fanout.NotRelayed)
	default:
		return true
	}
	return false
}

// sample sends the query to the first Fanout peers of the rotated query order.
func (w *work) sample() {
	w.sampling, w.roster.opaque = true, true
	if w.req.Hops == MaxHops {
		return
	}
	for _, p := range w.engine.cfg.Carrier.Peers() {
		if p.ID != w.from && p.ID != w.engine.cfg.ID {
			w.spare = append(w.spare, p)
		}
	}
	w.spare = w.engine.rotated(w.spare)
	for range w.req.Fanout {
		w.askNext()
	}
}

// askNext sends a sampling query to the next peer that can answer in time. It reports false if
// there is none, or if twice the fan-out has been tried.
func (w *work) askNext() bool {
	for len(w.spare) > 0 && w.asked < 2*w.req.Fanout {
		p := w.spare[0]
		w.spare = w.spare[1:]
		if w.send(p) {
			return true
		}
	}
	return false
}

// fallBack makes a sampling query try another peer.
func (w *work) fallBack() {
	if w.sampling && w.ctx.Err() == nil && w.askNext() {
		w.instead++
	}
}

// rotate returns the order starting at a random pair of latency groups, so that nodes that ask only
// a few peers still use every group.
func rotate(peers []Peer, random *rand.Rand) []Peer {
	places := lists.Map(peers, func(p Peer) latency.Position[Peer] { return latency.Position[Peer]{Peer: p, Group: p.Rank} })
	return lists.Map(latency.RotateOrder(places, random), func(p latency.Position[Peer]) Peer { return p.Peer })
}
