package config

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

// MaxRoutes and MaxForwards are the maximum numbers of route rules and forward rules (see
// [Passage]). The node advertises the service name of each route rule to its peers, as part of its
// member record.
const (
	MaxRoutes   = 64
	MaxForwards = 64
)

// Valid values for [Passage.Pick], the load balancing policy of a forward rule.
const (
	PickNear  = "near"  // balance calls across the nearest latency group that responds
	PickOrder = "order" // send each call to the first matching peer in the query order
)

// A Passage is a proxy rule, which corresponds to one [[route]] or [[forward]] table in g2g.toml.
// A route rule proxies calls from other members to a local gRPC backend. A forward rule proxies
// calls from a local port to other members. In both cases, the local connection is plaintext.
//
// As a string, a rule is written as service=address or service=address?pick=order.
type Passage struct {
	// Service is the full name of the gRPC service. In a forward rule, the name can be followed by
	// tags that select peers, as in pkg.Search?zone=eu. See [pki.Selector] for the syntax.
	Service string

	// Address is a host:port address. In a route rule, it is the address of the backend. In a
	// forward rule, it is the local address to listen on.
	Address string

	// Pick is the load balancing policy, either [PickNear] (the default) or [PickOrder]. It applies
	// only to forward rules.
	Pick string
}

func (p Passage) text() string {
	text := p.Service + "=" + p.Address
	if p.Pick != "" {
		text += pickMark + p.Pick
	}
	return text
}

// parsePassage reads what text wrote. Whether the parts keep the rules is for Validate.
func parsePassage(text string) (Passage, bool) {
	service, rest, ok := strings.Cut(text, "=")
	address, pick, _ := strings.Cut(rest, pickMark)
	if i := strings.LastIndex(address, "="); i >= 0 && strings.Contains(service, "?") { // its tags have = within, the address has none
		service, address = service+"="+address[:i], address[i+1:]
	}
	return Passage{Service: service, Address: address, Pick: pick}, ok
}

// serviceKey is the first key of each [[route]] and [[forward]], pickKey one that a forward may have.
const (
	serviceKey = "service"
	pickKey    = "pick"
	pickMark   = "?" + pickKey + "="
)

const passageRule = `up to 64 tables. "service" is a full gRPC service name, such as pkg.Service. The protobuf ` +
	`packages g2g and g2g.* are reserved. `

const (
	routeRule = passageRule + `Each service can have only one route. "backend" is a host:port address. ` + addressRule

	forwardRule = passageRule + `To select peers by tag, write pkg.Service?zone=eu. "listen" is a loopback ` +
		`address, such as 127.0.0.1:9100 or [::1]:9100. Each forward rule needs its own address. Port 0 picks a ` +
		`free port. "pick" is optional and must be "near" or "order"`
)

// clean gives the address its one spelling. A forward listens on localhost by its IPv4 address.
func (p Passage) clean(k Key) Passage {
	p.Address = pki.CleanAddress(p.Address)
	if port, ok := strings.CutPrefix(p.Address, "localhost:"); ok && k.Path == "forward" {
		p.Address = "127.0.0.1:" + port
	}
	return p
}

// checkSelector refuses what is no service with tags.
func checkSelector(text string) error {
	_, err := pki.ParseSelector(text)
	return err
}

// checkPassage says why a text is no passage whose service and address are good and that picks in one of these ways; empty when it is one.
func checkPassage(checkService func(string) error, checkAddress func(string) string, picks ...string) func(string) string {
	return func(text string) string {
		p, ok := parsePassage(text)
		if !ok {
			return "not in service=host:port format" // cannot happen: texts come from a Passage
		}
		if err := checkService(p.Service); err != nil {
			return err.Error()
		}
		if p.Pick != "" && !slices.Contains(picks, p.Pick) {
			return "unsupported pick value " + quoted(p.Pick)
		}
		return checkAddress(p.Address)
	}
}

// checkLoopback says why text is no address that this host alone can reach; empty when it is one. Whoever reaches a plaintext port
// of a node calls as that node, so one that other hosts reach would hand out membership.
func checkLoopback(text string) string {
	host, _, reason := splitAddress(text)
	if reason != "" {
		return reason
	}
	ip, err := netip.ParseAddr(host)
	if err != nil || !ip.IsLoopback() {
		return "not a loopback address, so other hosts could make calls with this node's identity"
	}
	return ""
}

// crossRoutes refuses two backends for one service, and a backend that is a forward of this node, which could send a call round
// for ever.
func crossRoutes(k Key, c Config) (faults []fault) {
	for i, r := range c.Routes {
		for _, other := range c.Routes[:i] {
			if other.Service == r.Service {
				faults = append(faults, k.fault(i, r.text(), "the service already has a route"))
			}
		}
		for _, f := range c.Forwards {
			if meet(r.Address, f.Address) {
				faults = append(faults, k.fault(i, r.text(), "the backend is one of this node's forwards, which could create a loop"))
			}
		}
	}
	return faults
}

// crossForwards refuses one port for two services.
func crossForwards(k Key, c Config) (faults []fault) {
	for i, f := range c.Forwards {
		for _, other := range c.Forwards[:i] {
			if meet(f.Address, other.Address) {
				faults = append(faults, k.fault(i, f.text(), "another forward already uses this port"))
			}
		}
	}
	return faults
}

// meet tells whether two addresses are one port of this host. Port 0 is a new one each time.
func meet(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a) // both were checked
	hostB, portB, _ := net.SplitHostPort(b)
	if portA != portB || portA == "0" {
		return false
	}
	return hostA == hostB || hostA == "localhost" || hostB == "localhost"
}
