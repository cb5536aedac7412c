package core

import (
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// ownRank puts the node itself in a latency group of its own, nearer than any peer's.
	ownRank = math.MaxInt32

	// ownAddress is never dialed. It only appears in gRPC's errors.
	ownAddress = "this node"
)

// An ownState is the node itself, as a provider for its own forwards. It is published with each order.
type ownState struct {
	record  *view.MemberRecord // nil before the first order
	place   gossip.Place
	evicted string // why the node is no longer a member, if it is not
}

func (o ownState) isMember() bool { return o.record != nil && o.evicted == "" }

func ownStateOf(now time.Time, machine *gossip.Machine) ownState {
	c := machine.MemberRecord()
	return ownState{record: c, evicted: machine.Evicted(now), place: gossip.Place{
		ID: c.ID, Name: c.Name, Rank: ownRank, Addresses: []string{ownAddress}, Serves: c.Serves, Offers: c.AllOffers(), Tags: pki.TagMap(c.Tags),
	}}
}

// describes reports whether o is up to date with the node's member record.
func (o ownState) describes(c *view.MemberRecord) bool {
	if o.record == nil || o.record == c {
		return o.record == c
	}
	sameRun := o.record.Run() == c.Run() && o.record.Chain.Hash() == c.Chain.Hash()
	return sameRun && o.record.Name == c.Name && slices.Equal(o.record.Addresses, c.Addresses) &&
		slices.Equal(o.record.Tags, c.Tags) && slices.Equal(o.record.AllOffers(), c.AllOffers())
}

// Providers returns the published order, and the node as a provider, which is never part of the order. Own is nil unless the
// node is a server-mode member, and must not be modified.
func (s *Self) Providers() (peers upstream.Snapshot, own *gossip.Place) {
	published := s.order.now.Load()
	if published.own.isMember() && published.own.record.Mode == pki.Server {
		own = &published.own.place
	}
	return published, own
}

// AsCaller returns the node as the caller of its own routes, or the zero Member if it is not a member. It does not block.
func (s *Self) AsCaller() pki.Member {
	m := s.Member()
	if m == nil || !s.order.now.Load().own.isMember() || s.CheckMembership(m.Chain()) != nil {
		return pki.Member{}
	}
	return pki.Member{ID: s.ID(), Chain: m.Chain()}
}
