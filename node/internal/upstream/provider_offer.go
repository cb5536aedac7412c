package upstream

import (
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// OfferProtocol returns the protocol of the route or service behind an offer.
func OfferProtocol(o view.Offer) string {
	switch {
	case o.Has(view.OfferApplication): // it has OfferTCP too
		return config.ProtocolGRPCApp
	case o.Has(view.OfferTCP):
		return config.ProtocolTCP
	}
	return config.ProtocolGRPC
}

// AnyService is the name of an HTTP proxy's rule for the services that have no rule of their own on its port.
const AnyService = "*"

// HealthService is the name of gRPC's health service.
const HealthService = "grpc.health.v1.Health"

// Auxiliary reports whether a service describes its server rather than doing a job of its own.
func Auxiliary(service string) bool {
	return service == HealthService || strings.HasPrefix(service, "grpc.reflection.")
}

// OfferOf returns a member's offer of a service, or the zero offer.
func OfferOf(p gossip.Place, service string) view.Offer {
	return lists.Find(p.Offers, func(o view.Offer) bool { return o.Name == service })
}

// PlaceOf returns a member that is not in the query order as a provider.
func PlaceOf(c *view.MemberRecord) gossip.Place {
	return gossip.Place{
		ID: c.ID, Name: c.Name, Rank: latency.Unmeasured, Addresses: c.Addresses, Relays: c.Relays,
		Serves: c.Serves, Offers: c.AllOffers(), Tags: pki.TagMap(c.Tags),
	}
}

// IncludesSelf reports whether a forward uses the node's own route. The protocols grpc and tcp need a setting for that, because
// a peer-to-peer program may rely on reaching another member.
func IncludesSelf(rule config.Rule) bool {
	return rule.Local || rule.Protocol == config.ProtocolGRPCApp || rule.Protocol == config.ProtocolHTTPProxy
}
