package health

import (
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The health of a service's backend.
const (
	Healthy   = "healthy"
	Unchecked = "unchecked"
	Unhealthy = "unhealthy"
)

// Offers returns the services that a peer provides. Older nodes report only their names.
func Offers(p *adminpb.Peer) []*adminpb.Offer {
	offers := p.GetOffers()
	if len(offers) == 0 {
		for _, name := range p.GetServes() {
			offers = append(offers, &adminpb.Offer{Service: name, Protocol: "grpc", Health: Unchecked})
		}
	}
	return offers
}

// OfProvider returns the health of a provider: that of its backend, or the state of its node if the
// node is not alive and reachable.
func OfProvider(state string, unreachable bool, o *adminpb.Offer) string {
	switch {
	case state != "alive":
		return state
	case unreachable:
		return "unreachable"
	}
	return o.GetHealth()
}

// Available reports whether calls can go to a provider with the given health.
func Available(health string) bool { return health == Healthy || health == Unchecked }

// Down reports whether a route's backend is known to be down. For a TCP route, one failed connection is
// enough, because that failure has already affected a client or a test.
func Down(route *adminpb.ProxyRule) bool {
	connectionFailed := route.GetProtocol() == "tcp" && route.GetError() != ""
	return route.GetHealth() == Unhealthy || connectionFailed
}

// OwnOffers returns the services of the local node. A route that drains or whose backend is down is unhealthy
// even before the node has advertised that.
func OwnOffers(self *adminpb.Self) []*adminpb.Offer {
	offers := slices.Clone(self.GetOffers())
	for i, o := range offers {
		withdrawn := slices.ContainsFunc(self.GetRoutes(), func(r *adminpb.ProxyRule) bool {
			refuses := r.GetDrain() || Down(r)
			return r.GetService() == o.GetService() && refuses
		})
		if withdrawn {
			offers[i] = &adminpb.Offer{Service: o.GetService(), Protocol: o.GetProtocol(), Health: Unhealthy}
		}
	}
	return offers
}
