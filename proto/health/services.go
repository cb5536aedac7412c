package health

import (
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// The health of a service's backend.
const (
	Healthy   = "healthy"
	Unchecked = "unchecked"
	Unhealthy = "unhealthy"
)

// Offers returns the services that a peer provides. The snapshot of a very large network has only their names.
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

// BackendAdvice returns what to do about a route whose backend fails.
func BackendAdvice(route *adminpb.ProxyRule) string {
	is := func(code reason.Code) bool { return code.Explains(reason.Code(route.GetReason()), route.GetError()) }
	switch {
	case is(reason.NotServing):
		return "the backend is running, but reports that it is not ready; check its log"
	case is(reason.NotGRPC):
		// A port mapping whose container is down also accepts connections and closes them.
		return "the backend does not speak plaintext gRPC; if it should, check its address and its log; " + tcpAdvice(route)
	case is(reason.CheckTimeout):
		return "the backend does not answer; check its load and its log, and restart it if it hangs"
	case is(reason.ConnectTimeout):
		return "the backend does not answer; check its address, its host and any firewall, and restart it if it hangs"
	case is(reason.MemberPort):
		return "start the backend; if it reports that its address is in use, it binds the wildcard address, which overlaps the " +
			"forward on members:PORT: make it bind only " + route.GetAddress()
	}
	return "start the backend or correct its address"
}

// tcpAdvice returns how to make a gRPC route carry any protocol.
func tcpAdvice(route *adminpb.ProxyRule) string {
	advice := "for TLS or a protocol other than gRPC, run g2g route add " + route.GetService() + " --protocol tcp --replace"
	if mayLackAllowList(route) {
		advice += " --allow MEMBER"
	}
	return advice
}

// mayLackAllowList reports whether a change of a rule's protocol may need --allow. Only grpc works without an allow
// list, and a rule without one reports "*".
func mayLackAllowList(rule *adminpb.ProxyRule) bool {
	return rule.GetProtocol() == "grpc" && slices.Equal(rule.GetAllow(), []string{"*"})
}
