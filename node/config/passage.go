package config

import (
	"cmp"
	"errors"
	"fmt"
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

// Valid values for [Passage.Protocol].
const (
	ProtocolGRPC = "grpc" // proxy each call
	ProtocolTCP  = "tcp"  // tunnel each connection
)

// BalanceConnection is the value of [Passage.Balance] that selects connection mode.
const BalanceConnection = "connection"

// A Passage is a route or forward: a proxy rule that corresponds to one [[route]] or [[forward]]
// table in g2g.toml. A route rule passes calls or connections from other members to a local
// backend. A forward rule passes them from a local port to other members. In both cases, the local
// connection is plaintext.
//
// As a string, a rule is written as service=address, optionally followed by its other keys, as in
// service=address?protocol=tcp&allow=ID+ID.
type Passage struct {
	// Service is the full name of a gRPC service, or the name chosen for a TCP service, which can
	// contain hyphens. In a forward rule, the name can be followed by tags that select peers, as in
	// pkg.Search?zone=eu. See [pki.ParseSelector] for the syntax.
	Service string

	// Address is host:port or unix:/path. In a route rule, it is the address of the backend. In a
	// forward rule, it is the local address to listen on.
	Address string

	// Pick is the load balancing policy, either [PickNear] (the default) or [PickOrder]. It applies
	// only to forward rules.
	Pick string

	// Protocol is [ProtocolGRPC] (the default) or [ProtocolTCP].
	Protocol string

	// Allow lists the members that may call a route, or that may provide the service of a forward.
	// TCP rules require it.
	Allow AllowList

	// ProxyProtocol makes a TCP route start each backend connection with a PROXY protocol v2 header.
	ProxyProtocol bool

	// NoHealthCheck stops a route from checking its backend, so that it is always advertised.
	NoHealthCheck bool

	// Wait makes a forward hold calls and connections until a provider is available.
	Wait bool

	// Sources lists the IP addresses and CIDR networks that may connect to a forward, separated by
	// spaces. A forward on another address than loopback requires it.
	Sources string

	// SocketMode is the permissions of a forward's Unix socket, in octal. The default is "0600".
	SocketMode string

	// Balance is "call" (the default) or [BalanceConnection], with which a gRPC forward passes on whole
	// client connections, and a gRPC route accepts them as well as single calls.
	Balance string
}

// TCP reports whether the rule tunnels TCP connections.
func (p Passage) TCP() bool { return p.Protocol == ProtocolTCP }

// Name returns the service name without its tags.
func (p Passage) Name() string {
	name, _, _ := strings.Cut(p.Service, "?")
	return name
}

const (
	passageRule = `up to 64 tables. "service" is a full gRPC service name, such as pkg.Service, or any name of that ` +
		`form for a TCP service. A TCP service name of up to 60 characters can also contain hyphens. ` +
		`The protobuf packages g2g and g2g.* are reserved. "protocol" is "grpc" (the default) ` +
		`or "tcp". "allow" lists up to 256 entries, each role:NAME, a node ID or "*", and is required for TCP. ` +
		`"balance" (gRPC only) is "call" (the default) or "connection". `

	routeRule = passageRule + `Each service can have only one route. "proxy_protocol" (TCP only) and "health_check" ` +
		`are true or false. "backend" is unix:/path or a host:port address. ` + addressRule

	forwardRule = passageRule + `To select peers by tag, write pkg.Service?zone=eu. "listen" is unix:/path, or an ` +
		`IP address and a port, such as 127.0.0.1:9100. Any address but loopback requires "sources", a list of IP addresses ` +
		`and CIDR networks. "socket_mode" is a string such as "0660". Forwards that balance calls can share an address. Port 0 picks a ` +
		`free port. "pick" is "near" or "order", and "wait" is true or false`
)

// clean canonicalizes the address. For a forward, localhost becomes its IPv4 address.
func (p Passage) clean(k Key) Passage {
	p.Sources = strings.Join(slices.Sorted(strings.FieldsSeq(p.Sources)), " ")
	if strings.HasPrefix(p.Address, "unix:/") {
		p.Address = "unix:" + p.Socket()
	}
	p.Address = pki.CleanAddress(p.Address)
	if port, ok := strings.CutPrefix(p.Address, "localhost:"); ok && k.Path == "forward" {
		p.Address = "127.0.0.1:" + port
	}
	return p
}

// checkSelector returns an error unless text is a service name with optional tags.
func checkSelector(text string) error {
	_, err := pki.ParseSelector(text)
	return err
}

// checkRouteService returns an error unless text is a service name without tags.
func checkRouteService(text string) error {
	if strings.Contains(text, "?") {
		return errors.New("service name " + quoted(text) + ": only a forward can select peers by tag")
	}
	return checkSelector(text)
}

// checkPassage returns a check for rules that may have the given options.
func checkPassage(checkService func(string) error, checkAddress func(Passage) string, options []string) func(string) string {
	return func(text string) string {
		p, err := parsePassage(text)
		if err == nil {
			err = cmp.Or(checkService(p.Service), p.checkOptions(options), p.checkLocal())
		}
		if err != nil {
			return err.Error()
		}
		if p.Socket() != "" {
			return ""
		}
		return checkAddress(p)
	}
}

// checkOptions returns an error if p sets an option that is not in valid, has an invalid value, or conflicts with its
// protocol.
func (p Passage) checkOptions(valid []string) error {
	if p.Pick != "" && !slices.Contains(valid, pickKey) {
		return errors.New("unsupported pick value " + quoted(p.Pick))
	}
	if p.Pick != "" && p.Pick != PickNear && p.Pick != PickOrder {
		return errors.New("pick must be near or order, not " + quoted(p.Pick))
	}
	for _, o := range p.options() {
		if !slices.Contains(valid, o.name) {
			return fmt.Errorf("%s does not apply to this kind of rule", o.name)
		}
	}
	switch {
	case p.Protocol != "" && p.Protocol != ProtocolGRPC && !p.TCP():
		return errors.New("unsupported protocol " + quoted(p.Protocol) + ", expected grpc or tcp")
	case !p.TCP() && strings.Contains(p.Name(), "-"):
		return errors.New(`a gRPC service name cannot contain hyphens; for a TCP service, use --protocol tcp or protocol = "tcp"`)
	case p.TCP() && !p.Allow.IsSet():
		return errors.New(`TCP requires allow, with role:NAME, node IDs, or "*" for every member`)
	case p.Balance != "" && p.Balance != "call" && p.Balance != BalanceConnection:
		return errors.New("balance must be call or connection, not " + quoted(p.Balance))
	case p.Balance != "" && p.TCP():
		return errors.New("balance requires gRPC; a TCP rule always carries whole connections")
	case p.ProxyProtocol && !p.TCP():
		return errors.New("proxy_protocol requires TCP; a gRPC backend receives the caller's ID as metadata")
	}
	return p.Allow.Validate()
}

func checkBackend(p Passage) string { return checkAddress(p.Address) }

// checkForwardPort returns why a forward cannot listen on its TCP address, or "". Anyone who can reach
// its plaintext port calls as the node, so a port open to all hosts would give away its membership.
func checkForwardPort(p Passage) string {
	host, _, reason := splitAddress(p.Address)
	switch ip, err := netip.ParseAddr(cmp.Or(host, "::")); {
	case reason != "":
		return reason
	case err != nil:
		return "not a loopback address or another IP address"
	case !ip.IsLoopback() && p.Sources == "":
		return "not a loopback address, so other hosts could make calls with this node's identity; list the networks that may " +
			`connect with --source 172.17.0.0/16 or sources = ["172.17.0.0/16"]`
	}
	return checkListen(p.Address)
}

// crossRoutes rejects two backends for one service, and a backend that is one of this node's
// forwards, which could make a call loop forever.
func crossRoutes(k Key, c Config) (violations []violation) {
	for i, r := range c.Routes {
		for _, other := range c.Routes[:i] {
			if other.Service == r.Service {
				violations = append(violations, k.violation(i, r.text(), "the service already has a route"))
			}
		}
		for _, f := range c.Forwards {
			if samePort(r.Address, f.Address) {
				violations = append(violations, k.violation(i, r.text(), "the backend is one of this node's forwards, which could create a loop"))
			}
		}
	}
	return violations
}

// crossForwards rejects rules that cannot share their port.
func crossForwards(k Key, c Config) (violations []violation) {
	for i, f := range c.Forwards {
		for _, other := range c.Forwards[:i] {
			switch {
			case !samePort(f.Address, other.Address):
			case f.TCP() || other.TCP():
				violations = append(violations, k.violation(i, f.text(), "another forward already uses this port, and a TCP forward cannot share one"))
			case f.Balance == BalanceConnection || other.Balance == BalanceConnection:
				violations = append(violations, k.violation(i, f.text(), "another forward already uses this port, and one that balances connections cannot share it"))
			case f.Name() == other.Name():
				violations = append(violations, k.violation(i, f.text(), "another forward already uses this port for the service"))
			case f.Sources != other.Sources || f.SocketMode != other.SocketMode:
				violations = append(violations, k.violation(i, f.text(), "another forward uses this port with different sources or socket_mode"))
			}
		}
	}
	return violations
}

// crossProxy rejects a memory limit that a single call could exceed.
func crossProxy(k Key, c Config) []violation {
	p := c.Proxy.WithDefaults()
	if least := 4 * (p.MaxMessage + p.Window); p.Memory < least {
		return []violation{k.violation(0, p.Memory.String(),
			fmt.Sprintf("proxy.max_message and proxy.window require at least %s", least))}
	}
	return nil
}

// samePort reports whether two addresses are the same port on this host. Port 0 never is, because it picks a free
// port. The order matters: only a can be "localhost", and only b counts as a wildcard that covers loopback addresses.
func samePort(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a) // both were checked
	hostB, portB, _ := net.SplitHostPort(b)
	if portA != portB || portA == "0" {
		return false
	}
	ipA, _ := netip.ParseAddr(hostA)
	ipB, _ := netip.ParseAddr(cmp.Or(hostB, "::"))
	if hostA == hostB {
		return true
	}
	if hostA == "localhost" {
		return ipB.IsLoopback() || ipB.IsUnspecified()
	}
	return ipA.IsLoopback() && ipB.IsUnspecified()
}
