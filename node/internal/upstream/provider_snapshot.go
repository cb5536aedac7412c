package upstream

import (
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// A Snapshot holds the members at one moment. Callers must not modify the results.
type Snapshot interface {
	// Order returns the available members, in query order.
	Order() []gossip.Place

	// Serving returns the result of [Serving] for the order. It may be cached, because the order can be long.
	Serving(selector string) []gossip.Place

	// LastResorts returns the members that are out of the order only because calls to them fail.
	LastResorts() []LastResort

	// Absent returns all servers that are out of the order but may return, which includes those that were stopped.
	Absent() []gossip.Place
}

// A LastResort is a peer that gets calls only if no provider in the query order can take them.
type LastResort struct {
	gossip.Place
	patience.Doubt
}

// Serving returns the query order of the peers that have a selector's tags and a healthy offer of its service, or nil if
// the selector is not valid.
func Serving(places []gossip.Place, selector string) []gossip.Place {
	want, err := pki.ParseSelector(selector)
	if err != nil {
		return nil
	}

	all := lists.Map(places, func(p gossip.Place) latency.Position[gossip.Place] {
		return latency.Position[gossip.Place]{Peer: p, Group: p.Rank}
	})
	serves := func(p gossip.Place) bool { return !Filter{Selector: want}.CheckRecord(p).Has(NotServing) }
	return lists.Map(latency.OrderOnly(all, serves), func(p latency.Position[gossip.Place]) gossip.Place { return p.Peer })
}

// WithSelf returns a snapshot that has the node itself in front of the members of s.
//
// The node is one more target of the balancer, because a shortcut around the balancer could not fail over.
func WithSelf(s Snapshot, own gossip.Place) Snapshot { return withSelf{s, own} }

type withSelf struct {
	Snapshot
	own gossip.Place
}

func (s withSelf) Order() []gossip.Place {
	return slices.Concat([]gossip.Place{s.own}, s.Snapshot.Order())
}

func (s withSelf) Serving(selector string) []gossip.Place {
	peers := s.Snapshot.Serving(selector)
	if name, _, _ := strings.Cut(selector, "?"); OfferOf(s.own, name).Name == "" { // spares most nodes the parsing
		return peers
	}

	want, err := pki.ParseSelector(selector)
	if err != nil || (Filter{Selector: want}).CheckRecord(s.own).Has(NotServing) {
		return peers
	}
	return slices.Concat([]gossip.Place{s.own}, peers)
}
