package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// anyService is the name of an HTTP proxy's rule for the services that have no rule of their own on its port.
const anyService = "*"

// maxLabel is the length limit of one part of a host name.
const maxLabel = 63

// maxSocketPath limits a Unix socket's path, in bytes. Every system allows that many.
const maxSocketPath = 103

var (
	socketPath = regexp.MustCompile(`^/[^,=?%#:[:cntrl:]]*[^,=?%#:[:cntrl:] /]$`)
	socketMode = regexp.MustCompile(`^0?[67][0-7][0-7]$`)
)

// Check returns p with its address in canonical form, or an error if p is not a valid rule.
func (kind RuleKind) Check(p Rule) (Rule, error) {
	if kind != Route && kind != Forward {
		return Rule{}, fmt.Errorf("unknown kind of rule %q", kind)
	}
	p = kind.clean(p)
	if reason := kind.check(p).reason; reason != "" {
		return Rule{}, errors.New(reason)
	}
	return p, nil
}

// check returns the first problem of p by itself, if it has one.
func (kind RuleKind) check(p Rule) problem {
	return cmp.Or(
		kind.checkService(p),
		kind.checkOptions(p),
		p.checkProtocol(),
		p.checkMemberAddress(),
		p.checkHold(),
		blame(allowKey, reasonOf(p.Allow.Validate())),
		p.checkSources(),
		p.checkSocketMode(),
		blame(kind.addressKey(), kind.checkAddress(p)),
		p.checkText(),
	)
}

// checkService checks that p names a service that a route can offer, or that a forward can reach.
func (kind RuleKind) checkService(p Rule) problem {
	switch {
	case kind == Forward:
		return blame(serviceKey, p.checkSelector())
	case p.Protocol == ProtocolHTTPProxy:
		return problem{protocolKey, "only a forward can use http-proxy; the routes that it reaches use tcp"}
	case strings.Contains(p.Service, "?"):
		return problem{serviceKey, "service name " + quoted(p.Service) + ": only a forward can select peers by tag"}
	}
	_, err := pki.ParseSelector(p.Service)
	return blame(serviceKey, reasonOf(err))
}

// checkSelector returns why the service of a forward, with its optional tags, is invalid, or "".
func (p Rule) checkSelector() string {
	name, tags, _ := strings.Cut(p.Service, "?")
	isProxy := p.Protocol == ProtocolHTTPProxy
	if name == anyService {
		if !isProxy {
			return `the service "*" requires --protocol http-proxy or protocol = "http-proxy"`
		}
		_, err := pki.ParseTags(tags)
		return reasonOf(err)
	}
	if _, err := pki.ParseSelector(p.Service); err != nil {
		return err.Error()
	}
	isLabel := name == strings.ToLower(name) && !strings.Contains(name, ".") && len(name) <= maxLabel
	if isProxy && !isLabel {
		return fmt.Sprintf("a host name cannot select a service with dots, capitals or more than %d characters; use a tcp forward", maxLabel)
	}
	return ""
}

// checkOptions checks the policy of p, and that it sets only the options that its kind has.
func (kind RuleKind) checkOptions(p Rule) problem {
	switch {
	case p.Local && p.alwaysLocal():
		return problem{localKey, p.localDoesNotApply()}
	case p.Pick != "" && kind == Route:
		return problem{pickKey, "unsupported pick value " + quoted(p.Pick)}
	case p.Pick != "" && p.Pick != PickNear && p.Pick != PickOrder:
		return problem{pickKey, "pick must be near or order, not " + quoted(p.Pick)}
	}
	for _, option := range p.options() {
		if _, isSet := option.get(); isSet && !kind.has(option) {
			return problem{option.name, option.name + " does not apply to this kind of rule"}
		}
	}
	return problem{}
}

func (p Rule) localDoesNotApply() string {
	return fmt.Sprintf("local does not apply to %s, whose forwards always include this node's own route", p.Protocol)
}

// checkProtocol checks that p has a known protocol, and a name and options that fit it.
func (p Rule) checkProtocol() problem {
	protocol := cmp.Or(p.Protocol, ProtocolGRPC)
	switch protocol {
	case ProtocolGRPC:
		if strings.Contains(p.Name(), "-") {
			return problem{serviceKey, `a gRPC service name cannot contain hyphens; for all services of a gRPC server, use --protocol grpc-app, ` +
				`and for a TCP service, use --protocol tcp or protocol = "tcp"`}
		}
	case ProtocolTCP, ProtocolGRPCApp, ProtocolHTTPProxy:
		if !p.Allow.IsSet() {
			return problem{protocolKey, `the rule requires allow, with role:NAME, node IDs, or "*" for every member`}
		}
	default:
		return problem{protocolKey, "unsupported protocol " + quoted(protocol) + ", expected grpc, grpc-app, tcp or http-proxy"}
	}

	tunnels := protocol == ProtocolTCP || protocol == ProtocolHTTPProxy
	switch {
	case p.Balance != "" && p.Balance != "call" && p.Balance != BalanceConnection:
		return problem{balanceKey, "balance must be call or connection, not " + quoted(p.Balance)}
	case p.Balance != "" && tunnels:
		return problem{balanceKey, "balance requires gRPC; a TCP rule always carries whole connections"}
	case p.ProxyProtocol && !tunnels:
		return problem{proxyProtocolKey, "proxy_protocol requires TCP; a gRPC backend receives the caller's ID as metadata"}
	}
	return problem{}
}

// checkMemberAddress checks that p can connect from a member address, if it asks for one.
func (p Rule) checkMemberAddress() problem {
	backend, _ := netip.ParseAddrPort(pki.CleanAddress(p.Address)) // a name or a socket gives the zero value
	switch {
	case !p.MemberAddress:
	case !p.TCP():
		return problem{memberAddressKey, "member_address requires TCP; a gRPC backend receives the caller's ID as metadata"}
	case !backend.Addr().Is4() || !backend.Addr().IsLoopback():
		return problem{backendKey, "member_address requires a backend with an IPv4 loopback address, such as 127.0.0.1:22"}
	}
	return problem{}
}

// checkHold checks that the hold of p is in range, and that its protocol can use it.
func (p Rule) checkHold() problem {
	switch {
	case p.Hold == 0:
	case !p.TCP():
		return problem{holdKey, "hold requires TCP; gRPC calls wait 70s for a silent peer"}
	case p.Hold < patience.Limit || p.Hold > patience.MaxHold:
		return problem{holdKey, fmt.Sprintf("hold must be from 70s to %s, or 0 for the default of 70s, not %s",
			formatDuration(patience.MaxHold), formatDuration(p.Hold))}
	}
	return problem{}
}

// checkSources checks the networks that may connect to a forward.
func (p Rule) checkSources() problem {
	entries := strings.Fields(p.Sources)
	if p.Sources != "" && len(entries) == 0 { // it would pass for the list that a public address requires
		return problem{sourcesKey, "sources must not be empty"}
	}
	for i, network := range p.Networks() {
		if !network.IsValid() || network.Addr().Is4In6() {
			return problem{sourcesKey, "source " + quoted(entries[i]) +
				" is not an IP address or a network such as 172.17.0.0/16; zones and IPv4-mapped addresses are not allowed"}
		}
		if network != network.Masked() {
			return problem{sourcesKey, fmt.Sprintf("source %s is ambiguous; write %s for one host, or %s for the whole network",
				network, network.Addr(), network.Masked())}
		}
	}
	return problem{}
}

// checkSocketMode checks the permissions of a forward's Unix socket.
func (p Rule) checkSocketMode() problem {
	if p.SocketMode != "" && (p.Socket() == "" || !socketMode.MatchString(p.SocketMode)) {
		return problem{socketModeKey, "socket_mode requires a unix: address, and octal permissions that let the owner read and write, such as 0660"}
	}
	return problem{}
}

// checkAddress returns why p cannot dial or listen on its address, or "".
func (kind RuleKind) checkAddress(p Rule) string {
	switch {
	case p.Socket() != "":
		return p.checkSocket()
	case kind == Route:
		return checkAddress(p.Address)
	}
	return p.checkForwardPort()
}

// checkSocket returns why p cannot use its Unix socket, or "".
func (p Rule) checkSocket() string {
	switch socket := p.Socket(); {
	case p.Sources != "":
		return "sources does not apply to a Unix socket; use socket_mode"
	case len(socket) > maxSocketPath:
		return fmt.Sprintf("the socket's path is too long: %d bytes (limit %d)", len(socket), maxSocketPath)
	case !isAbsoluteSocket(socket):
		return `the socket's path must be absolute, as in unix:/run/app.sock, and must not contain any of ",=?%#:"`
	}
	return ""
}

// isAbsoluteSocket reports whether the path of a socket is absolute, and fits in G2G_FORWARD and in a gRPC target.
func isAbsoluteSocket(socket string) bool {
	return socketPath.MatchString(socket[len(filepath.VolumeName(socket)):])
}

// checkForwardPort returns why a forward cannot listen on its TCP address, or "". Anyone who can reach
// its plaintext port calls as the node, so a port open to all hosts would give away its membership.
func (p Rule) checkForwardPort() string {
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

// checkMembers returns why a forward cannot listen on members:PORT, or "".
func (p Rule) checkMembers() string {
	switch _, everyone := p.Allow.IDs(); {
	case !p.TCP():
		return `members:PORT requires TCP; use --protocol tcp or protocol = "tcp"`
	case p.MemberPort() == "0":
		return "members:PORT requires a port other than 0, because it must be the same on every machine"
	case everyone:
		return `members:PORT requires roles or IDs in allow; with "*", any member could block another's address`
	case p.Sources != "":
		return "sources does not apply to members:PORT, which only this host can reach"
	case p.Pick != "":
		return "pick does not apply to members:PORT, where each address leads to one member"
	}
	return ""
}

// checkText checks that the tags of an otherwise valid rule do not read as its options, as they do in a.B?x=y?allow=z.
// The clients of the admin API, which receive the rule as text, would misread it.
func (p Rule) checkText() problem {
	if strings.Count(p.Service, "?") < 2 {
		return problem{}
	}
	if parsed, _ := parseRule(p.text()); parsed.Service != p.Service {
		return problem{serviceKey, `a tag's value has "?" before the name of an option, which is ambiguous; write the "?" as %3F`}
	}
	return problem{}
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

// sharingConflict returns why forward f cannot use the port of another forward, or "".
func sharingConflict(f, other Rule) string {
	switch {
	case f.TCP() || other.TCP():
		return "another forward already uses this port, and a TCP forward cannot share one"
	case f.Protocol == ProtocolGRPCApp || other.Protocol == ProtocolGRPCApp:
		return "another forward already uses this port, and a grpc-app forward cannot share one"
	case (f.Protocol == ProtocolHTTPProxy) != (other.Protocol == ProtocolHTTPProxy):
		return "another forward already uses this port, and an http-proxy forward can share one only with others of its kind"
	case f.Balance == BalanceConnection || other.Balance == BalanceConnection:
		return "another forward already uses this port, and one that balances connections cannot share it"
	case f.Name() == other.Name():
		return "another forward already uses this port for the service"
	case f.Sources != other.Sources || f.SocketMode != other.SocketMode:
		return "another forward uses this port with different sources or socket_mode"
	}
	return ""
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

// memberRange holds the member addresses.
var memberRange = netip.MustParsePrefix("127.128.0.0/9")

// mayListenAt reports whether p is a forward on members:PORT that listens on the node's own member address, and backend
// may be that address.
func (p Rule) mayListenAt(backend string) bool {
	address, _ := netip.ParseAddrPort(backend) // a name or a socket gives the zero value
	return p.Local && memberRange.Contains(address.Addr()) && strconv.Itoa(int(address.Port())) == p.MemberPort()
}
