package config

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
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

// Valid values for [Rule.Protocol].
const (
	ProtocolGRPC      = "grpc"       // proxy each call to one gRPC service
	ProtocolGRPCApp   = "grpc-app"   // proxy each call to any service of one gRPC server
	ProtocolTCP       = "tcp"        // tunnel each connection
	ProtocolHTTPProxy = "http-proxy" // in a forward: tunnel each request to the TCP service that its host names
)

// To add a protocol:
//
//  1. Add a constant above, and its checks in rule_check.go.
//  2. Advertise it in the member record (node/internal/services/offers.go), and recognize it in upstream.OfferProtocol.
//     Every bit of view.OfferFlags is taken, so it needs an unused combination or a new field. A node that does not know
//     the protocol must not mistake the offer for another.
//  3. In package proxy, add the caller's end to Forwards.serve, and the provider's to Routes.Handle.
//  4. Name it in cmd/internal/routes/rule_options.go. Review each use of Rule.TCP and ProtocolTCP in cmd, where any other
//     protocol counts as gRPC.
//  5. Describe it in docs/internals/protocol.md.

// BalanceConnection is the value of [Rule.Balance] that selects connection mode.
const BalanceConnection = "connection"

// A RuleKind is the name of a list of proxy rules in g2g.toml.
type RuleKind string

// The kinds of proxy rules.
const (
	Route   RuleKind = "route"
	Forward RuleKind = "forward"
)

// Rules returns c.Routes or c.Forwards.
func (c Config) Rules(kind RuleKind) []Rule {
	if kind == Route {
		return c.Routes
	}
	return c.Forwards
}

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

// Socket returns the path in an address of the form unix:/path, or "" for a TCP address. On Windows, the path can start
// with a drive letter, and is returned with forward slashes.
func (p Rule) Socket() string {
	// If only digits follow, as in unix:9000, the address is a host named unix and a port.
	if rest, ok := strings.CutPrefix(p.Address, "unix:"); ok && strings.Trim(rest, "0123456789") != "" {
		return path.Clean(filepath.ToSlash(rest))
	}
	return ""
}

// Networks returns the entries of Sources. An entry that is not valid contains no address.
func (p Rule) Networks() (networks []netip.Prefix) {
	for entry := range strings.FieldsSeq(p.Sources) {
		network, _ := netip.ParsePrefix(entry)
		if ip, err := netip.ParseAddr(entry); err == nil && ip.Zone() == "" {
			network = netip.PrefixFrom(ip, ip.BitLen())
		}
		networks = append(networks, network)
	}
	return networks
}

// MemberPort returns the port of a forward that listens on members:PORT, or "" for any other address.
func (p Rule) MemberPort() string {
	if port, ok := strings.CutPrefix(p.Address, "members:"); ok {
		return port
	}
	return ""
}

// alwaysLocal reports whether a forward with the protocol of p includes this node's own route in any case. Such a rule
// must not even say local = false, which would promise what does not hold. A Rule cannot record that, so the parsers
// check it.
func (p Rule) alwaysLocal() bool {
	return p.Protocol == ProtocolGRPCApp || p.Protocol == ProtocolHTTPProxy
}

// The keys of [[route]] and [[forward]] tables.
const (
	serviceKey       = "service"
	backendKey       = "backend"
	listenKey        = "listen"
	pickKey          = "pick"
	protocolKey      = "protocol"
	allowKey         = "allow"
	proxyProtocolKey = "proxy_protocol"
	memberAddressKey = "member_address"
	holdKey          = "hold"
	sourcesKey       = "sources"
	socketModeKey    = "socket_mode"
	balanceKey       = "balance"
	localKey         = "local"
)

// options returns a key for each field of p but Service and Address, in the order in which they are written. The file
// and the text form both follow this table.
//
// Sources and Drain are keys of a rule, not settings of their own, so that a release that does not know them
// rejects the rule. It would ignore the variable of an unknown setting, and so start an unguarded forward or serve
// a drained route.
//
// The protocol is never inferred from a name, because a misspelled service would then expose a whole backend.
func (p *Rule) options() []tableKey {
	return []tableKey{
		{name: pickKey, field: &p.Pick, only: Forward},
		{name: protocolKey, field: &p.Protocol},
		{name: allowKey, field: &p.Allow},
		{name: proxyProtocolKey, field: &p.ProxyProtocol, only: Route},
		{name: memberAddressKey, field: &p.MemberAddress, only: Route},
		{name: holdKey, field: &p.Hold, only: Route},
		{name: "health_check", field: (*negated)(&p.NoHealthCheck), only: Route},
		{name: "wait", field: &p.Wait, only: Forward},
		{name: sourcesKey, field: (*wordList)(&p.Sources), only: Forward},
		{name: socketModeKey, field: &p.SocketMode, only: Forward},
		{name: balanceKey, field: &p.Balance},
		{name: localKey, field: &p.Local, only: Forward},
		{name: "drain", field: &p.Drain, only: Route},
	}
}

// keys returns the keys of a table of the given kind, bound to the fields of p.
func (p *Rule) keys(kind RuleKind) []tableKey {
	required := []tableKey{{name: serviceKey, field: &p.Service}, {name: kind.addressKey(), field: &p.Address}}
	return append(required, lists.Filter(p.options(), kind.has)...)
}

// has reports whether rules of this kind have an option.
func (kind RuleKind) has(option tableKey) bool { return option.only == "" || option.only == kind }

func (kind RuleKind) addressKey() string {
	if kind == Route {
		return backendKey
	}
	return listenKey
}

// clean returns p with its address and sources in canonical form. For a forward, localhost becomes its IPv4 address.
func (kind RuleKind) clean(p Rule) Rule {
	p.Sources = strings.Join(slices.Sorted(strings.FieldsSeq(p.Sources)), " ")
	if isAbsoluteSocket(p.Socket()) {
		p.Address = "unix:" + p.Socket()
	}
	p.Address = pki.CleanAddress(p.Address)
	if port, ok := strings.CutPrefix(p.Address, "localhost:"); ok && kind == Forward {
		p.Address = "127.0.0.1:" + port
	}
	return p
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

// text returns p as an item of G2G_ROUTE or G2G_FORWARD, which is also how the admin API reports it.
func (p Rule) text() string {
	text := p.Service + "=" + strings.ReplaceAll(p.Address, "?", "%3F")
	separator := "?"
	for _, option := range p.options() {
		if texts, isSet := option.get(); isSet {
			text += separator + option.name + "=" + strings.Join(lists.Map(texts, escapeOption), "+")
			separator = "&"
		}
	}
	return text
}

// escapeOption escapes a value for the query part of a rule's text. It keeps * and : readable, and writes a space as
// %20 because + separates the values of a list.
func escapeOption(value string) string {
	if value == "" {
		return "%22%22" // keeps an empty entry invalid; it would otherwise read as an empty list
	}
	return strings.NewReplacer("%2A", "*", "%3A", ":", "+", "%20").Replace(url.QueryEscape(value))
}

// parseRule is the inverse of text. It checks only the syntax.
func parseRule(text string) (Rule, error) {
	service, address, ok := strings.Cut(text, "=")
	if !ok {
		return Rule{}, errors.New("not in service=host:port format")
	}
	var p Rule
	if bare, options, found := strings.CutLast(address, "?"); found && startsWithOption(options) {
		if err := p.parseOptions(options); err != nil {
			return Rule{}, err
		}
		address = bare
	}
	if tags, bare, found := strings.CutLast(address, "="); found && strings.Contains(service, "?") { // tags contain = too
		service, address = service+"="+tags, bare
	}
	p.Service, p.Address = service, address
	return p, nil
}

func startsWithOption(query string) bool {
	name, _, _ := strings.Cut(query, "=")
	return findKey(new(Rule).options(), name).field != nil
}

// parseOptions sets the options in a query of the form name=value+value&name=value.
func (p *Rule) parseOptions(query string) error {
	options := p.options()
	seen := map[string]bool{}
	for pair := range strings.SplitSeq(query, "&") {
		name, list, ok := strings.Cut(pair, "=")
		if !ok || seen[name] {
			return fmt.Errorf("option %s must appear once, as name=value", quoted(name))
		}
		seen[name] = true

		option := findKey(options, name)
		if option.field == nil {
			names := lists.Map(options, func(option tableKey) string { return option.name })
			return errors.New("unknown option " + quoted(name) + suggestion(name, names))
		}

		var texts []string
		for escaped := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == '+' }) {
			text, err := url.QueryUnescape(escaped)
			if err != nil {
				return err
			}
			texts = append(texts, text)
		}
		if err := option.set(texts); err != nil {
			return err
		}
	}

	if seen[localKey] && p.alwaysLocal() {
		return errors.New(p.localDoesNotApply())
	}
	return nil
}
