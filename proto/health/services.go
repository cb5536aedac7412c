package health

import "github.com/g2g-net/g2g/proto/adminpb"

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
