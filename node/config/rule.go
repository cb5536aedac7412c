package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// MaxRoutes and MaxForwards are the maximum numbers of route rules and forward rules (see
// [Rule]). The node advertises the service name of each route rule to its peers, as part of its
// member record.
const (
	MaxRoutes   = 64
	MaxForwards = 64
)

// Valid values for [Rule.Pick], the load balancing policy of a forward rule.
const (
	PickNear  = "near"  // balance calls across the nearest latency group that responds
	PickOrder = "order" // send each call to the first matching peer in the query order
)

// BalanceConnection is the value of [Rule.Balance] that selects connection mode.
const BalanceConnection = "connection"

// A Rule is a route or forward: a proxy rule that corresponds to one [[route]] or [[forward]]
// table in g2g.toml. A route rule passes calls or connections from other members to a local
// backend. A forward rule passes them from a local port to other members. In both cases, the local
// connection is plaintext.
//
// As a string, a rule is written as service=address, optionally followed by its other keys, as in
// service=address?protocol=tcp&allow=ID+ID.
type Rule struct {
	// Service is the full name of a gRPC service, or the name chosen for a gRPC application or a TCP
	// service, which can contain hyphens. With [ProtocolHTTPProxy], "*" stands for every TCP service.
	// In a forward rule, the name can be followed by tags that select peers, as in pkg.Search?zone=eu.
	// See [pki.ParseSelector] for the syntax.
	Service string

	// Address is host:port or unix:/path. In a route rule, it is the address of the backend. In a
	// forward rule, it is the local address to listen on. There, members:PORT stands for the member address of each
	// member in Allow, which leads only to that member. It requires [ProtocolTCP], and a list without "*".
	Address string

	// Pick is the load balancing policy, either [PickNear] (the default) or [PickOrder]. It applies
	// only to forward rules.
	Pick string

	// Protocol is [ProtocolGRPC] (the default), [ProtocolGRPCApp], [ProtocolTCP] or [ProtocolHTTPProxy].
	Protocol string

	// Allow lists the members that may call a route, or that may provide the service of a forward.
	// Every rule needs one. A [ProtocolGRPC] rule without it passes validation, so that the node starts, but serves no one.
	Allow AllowList

	// ProxyProtocol makes a TCP route start each backend connection with a PROXY protocol v2 header.
	ProxyProtocol bool

	// NoHealthCheck stops a route from checking or testing its backend, so that it is always advertised.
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

	// Local lets a forward use this node's own route for the service, and prefer it to other members.
	// Forwards with [ProtocolGRPCApp] or [ProtocolHTTPProxy] always do, and must not set it.
	Local bool

	// Drain makes a route refuse new calls and connections, so that callers use other providers. Those in flight
	// continue for as long as they last. For two seconds, it still accepts the calls that a caller may be unable to repeat.
	Drain bool

	// MemberAddress makes a TCP route connect to its backend from a loopback address that is derived from the caller's
	// ID, instead of from 127.0.0.1. The address does not authenticate the caller. The backend must have an IPv4
	// loopback address, and the node must not have a custom dialer.
	MemberAddress bool

	// Hold is how long the sessions of a TCP route wait for a caller that has fallen silent, such as a sleeping laptop,
	// and how long that caller waits for the route. Zero selects 70 seconds, which is also the least. The most is 12
	// hours. The backend's connection stays open meanwhile, together with any locks that it holds.
	Hold time.Duration
}

// TCP reports whether the rule has [ProtocolTCP].
func (p Rule) TCP() bool { return p.Protocol == ProtocolTCP }

// Name returns the service name without its tags.
func (p Rule) Name() string {
	name, _, _ := strings.Cut(p.Service, "?")
	return name
}

const (
	ruleHelp = `up to 64 tables. "protocol" is "grpc" (the default) for one gRPC service, "grpc-app" for all services of ` +
		`a gRPC server, or "tcp". For "grpc", "service" is the full name of the gRPC service, such as pkg.Service. Otherwise, ` +
		`it is any name of that form, and can also contain hyphens if it has at most 60 characters. ` +
		`The protobuf packages g2g and g2g.* are reserved. "allow" lists up to 256 entries, each role:NAME, a node ID or "*" ` +
		`for every member. A rule without it serves no one. "balance" (gRPC only) is "call" (the default) or "connection". `

	routeRule = ruleHelp + `Each service can have only one route. "proxy_protocol", "member_address" (both TCP only) ` +
		`and "health_check" are true or false. "hold" (TCP only) is a duration from "70s" to "12h". "backend" is unix:/path or a host:port address. ` + addressRule

	forwardRule = ruleHelp + `A forward can also have the protocol "http-proxy", with the service "*" or the lowercase ` +
		`name of a TCP service without dots. To select peers by tag, write pkg.Service?zone=eu. "listen" is unix:/path, or an ` +
		`IP address and a port, such as 127.0.0.1:9100, or for "tcp", members:PORT. Any address but loopback requires "sources", a list of IP addresses ` +
		`and CIDR networks. "socket_mode" is a string such as "0660". Forwards can share an address if all have "http-proxy", or ` +
		`if all have "grpc" and balance calls. Port 0 picks a free port. "pick" is "near" or "order". "wait" and "local" ` +
		`("grpc" and "tcp" only) are true or false`
)

// clean canonicalizes the address. For a forward, localhost becomes its IPv4 address.
func (p Rule) clean(k Key) Rule {
	p.Sources = strings.Join(slices.Sorted(strings.FieldsSeq(p.Sources)), " ")
	if isAbsoluteSocket(p.Socket()) {
		p.Address = "unix:" + p.Socket()
	}
	p.Address = pki.CleanAddress(p.Address)
	if port, ok := strings.CutPrefix(p.Address, "localhost:"); ok && k.Path == "forward" {
		p.Address = "127.0.0.1:" + port
	}
	return p
}

// checkRule returns a check for rules that may have the given options.
func checkRule(checkService func(Rule) error, checkAddress func(Rule) string, options []string) func(string) string {
	return func(text string) string {
		p, err := parseRule(text)
		if err == nil {
			err = cmp.Or(checkService(p), p.checkOptions(options), p.checkLocal())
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
func (p Rule) checkOptions(valid []string) error {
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
	return cmp.Or(p.checkProtocol(), p.checkMemberAddress(), p.checkHold(), p.Allow.Validate())
}

// checkHold returns an error if p has a hold that is out of range, or that its protocol cannot use.
func (p Rule) checkHold() error {
	switch {
	case p.Hold == 0:
		return nil
	case !p.TCP():
		return errors.New("hold requires TCP; gRPC calls wait 70s for a silent peer")
	case p.Hold < patience.Limit || p.Hold > patience.MaxHold:
		return fmt.Errorf("hold must be from 70s to %s, or 0 for the default of 70s, not %s", formatDuration(patience.MaxHold), formatDuration(p.Hold))
	}
	return nil
}

// checkMemberAddress returns an error if p asks for a member address, and could not connect from one.
func (p Rule) checkMemberAddress() error {
	backend, _ := netip.ParseAddrPort(pki.CleanAddress(p.Address)) // a name or a socket gives the zero value
	switch {
	case !p.MemberAddress:
		return nil
	case !p.TCP():
		return errors.New("member_address requires TCP; a gRPC backend receives the caller's ID as metadata")
	case !backend.Addr().Is4() || !backend.Addr().IsLoopback():
		return errors.New("member_address requires a backend with an IPv4 loopback address, such as 127.0.0.1:22")
	}
	return nil
}

func checkBackend(p Rule) string { return checkAddress(p.Address) }

// checkForwardPort returns why a forward cannot listen on its TCP address, or "". Anyone who can reach
// its plaintext port calls as the node, so a port open to all hosts would give away its membership.
func checkForwardPort(p Rule) string {
	host, _, reason := splitAddress(p.Address)
	switch ip, err := netip.ParseAddr(cmp.Or(host, "::")); {
	case reason != "":
		return reason
	case p.MemberPort() != "":
		return p.checkMembers()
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
			if f.mayListenAt(r.Address) {
				violations = append(violations, k.violation(i, r.text(), "the forward on "+f.Address+
					" would listen on this node's member address itself; remove --local or local = true, or let the backend bind 127.0.0.1"))
			}
		}
	}
	return violations
}

// crossForwards rejects rules that cannot share their port.
func crossForwards(k Key, c Config) (violations []violation) {
	for i, f := range c.Forwards {
		for _, other := range c.Forwards[:i] {
			if reason := sharingConflict(f, other); reason != "" && samePort(f.Address, other.Address) {
				violations = append(violations, k.violation(i, f.text(), reason))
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

// samePort reports whether two addresses are the same socket or port on this host. Port 0 never is, because it
// picks a free port. The order matters: only a can be "localhost", and only b counts as a wildcard that covers
// loopback addresses.
func samePort(a, b string) bool {
	if (Rule{Address: a}).Socket() != "" {
		return a == b
	}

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
