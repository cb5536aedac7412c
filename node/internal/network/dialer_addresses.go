package network

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// Intervals at which this host's addresses are listed. Losing an address makes calls fail, so only
// a new address has to wait for the longer one.
const (
	interfacesEvery        = 3 * time.Second
	interfacesAfterFailure = time.Second
)

// ownAddresses tracks the gossip addresses in the node's member record.
type ownAddresses struct {
	advertised []string
	hosts      []netip.Addr // the host's addresses, including those that may still return
	missed     time.Time    // when one of hosts was first found missing; zero if none is missing
	checkAt    time.Time    // when to list the host's addresses next
	listed     time.Time    // when the host's addresses were last listed
}

// callFailed brings the next check of the host's addresses forward, because the failed call may have used an
// address that is gone.
func (a *ownAddresses) callFailed() {
	if soon := a.listed.Add(interfacesAfterFailure); soon.Before(a.checkAt) {
		a.checkAt = soon
	}
}

// GossipAddresses returns the addresses to advertise for a gossip port that is bound to an address.
func (d *Dialer) GossipAddresses(cfg *config.Config, bound string) []string {
	return advertisedAddresses(cfg.Gossip.Advertise, bound, d.Hosts)
}

// RecordAddresses returns the gossip addresses for a member record with the given settings. It lists
// the host's addresses again only if gossip.advertise changes. Any other change is left to
// checkAddresses, which also reconnects and reports it. It runs in the event loop.
func (d *Dialer) RecordAddresses(cfg *config.Config, m *core.Member) []string {
	if d.addresses.advertised != nil && slices.Equal(cfg.Gossip.Advertise, d.Settings().Gossip.Advertise) {
		return d.addresses.advertised
	}
	return d.GossipAddresses(cfg, m.GossipAddress)
}

// RegisterAddresses returns the addresses that a token should carry for listeners that are not
// advertised yet.
func (d *Dialer) RegisterAddresses(p core.Listeners) []string {
	cfg, bound := d.Settings(), p.Gossip.Addr().String()
	return RegisterAddresses(d.GossipAddresses(cfg, bound), len(cfg.Gossip.Advertise) > 0, bound, p.Register.Addr().String())
}

// SetAdvertised records the gossip addresses in the member record. It runs in the event loop.
func (d *Dialer) SetAdvertised(cfg *config.Config, m *core.Member, addresses []string) {
	d.addresses.advertised = addresses
	if m.Listening() {
		registration := RegisterAddresses(addresses, len(cfg.Gossip.Advertise) > 0, m.GossipAddress, m.RegisterAddress)
		d.registration.Store(&registration)
	}
}

// TokenAddresses returns the addresses of a member's own registration port.
func (d *Dialer) TokenAddresses() []string {
	if addresses := d.registration.Load(); addresses != nil {
		return *addresses
	}
	return nil
}

// TokenPort returns the port in the first of the [Dialer.TokenAddresses]. It returns 0 if the host of that
// address is not advertised, because relayed members combine the port with an advertised host. It runs in
// the event loop.
func (d *Dialer) TokenPort() uint16 {
	host, digits, _ := net.SplitHostPort(cmp.Or(d.TokenAddresses()...)) // both are empty if there is no address
	if !slices.ContainsFunc(d.addresses.advertised, func(a string) bool { return strings.HasPrefix(a, net.JoinHostPort(host, "")) }) {
		return 0
	}
	port, _ := strconv.ParseUint(digits, 10, 16)
	return uint16(port)
}

// RedialAll replaces the connections to all peers. Calls in flight finish on the old ones.
func (d *Dialer) RedialAll() {
	if m := d.Self.Member(); m != nil {
		for _, c := range m.Pool.Clients() {
			m.Pool.Redial(c.ID)
		}
	}
}

// checkAddresses replaces the connections from an address that the host has lost, and advertises its
// addresses if they have changed. A host that has lost all of them keeps the old ones, which may return.
func (d *Dialer) checkAddresses(now time.Time, machine *gossip.Machine) {
	own := &d.addresses
	if now.Before(own.checkAt) {
		return
	}
	own.checkAt = now.Add(interfacesEvery)
	own.listed = now

	m := d.Self.Member()
	cfg := d.Settings()
	hosts := d.Hosts()
	if len(hosts) == 0 {
		return
	}
	if slices.ContainsFunc(hosts, func(a netip.Addr) bool { return !slices.Contains(own.hosts, a) }) {
		m.Registry.RetryWaiting(pki.ID{})
	}
	d.dropLost(now, m, hosts)

	if !m.Listening() || len(cfg.Gossip.Advertise) > 0 {
		return
	}
	addresses := d.GossipAddresses(cfg, m.GossipAddress)
	if slices.Equal(addresses, own.advertised) {
		return
	}

	own.advertised = addresses
	if err := d.Advertise(now, machine); err != nil {
		d.Log.Error("failed to advertise new addresses", "error", err)
		return
	}
	d.Events.Emit(gossip.Event{Kind: gossip.KindAddress, Severity: gossip.Info,
		Detail: "advertised addresses changed to " + strings.Join(addresses, ", ")})
}

// dropLost replaces the connections from the addresses that are no longer in hosts, because TCP would take
// long to notice. If the host has gained an address, dropLost closes those connections at once. Otherwise, it
// first gives the lost addresses interfacesEvery to return, and spares the connections of patient callers
// if an address is lost only because its link is down.
func (d *Dialer) dropLost(now time.Time, m *core.Member, hosts []netip.Addr) {
	own := &d.addresses
	lost := slices.DeleteFunc(slices.Clone(own.hosts), func(a netip.Addr) bool { return slices.Contains(hosts, a) })
	if len(lost) > 0 {
		own.missed = cmp.Or(own.missed, now)
		// Redial only the affected peers, because other peers may have direct connections that cannot be replaced.
		defer redial(m, m.Registry.PeersFrom(lost))
		gained := len(hosts) > len(own.hosts)-len(lost)
		if !gained && now.Sub(own.missed) < interfacesEvery {
			return
		}
		removed, down := unusable(systemLinks(), lost)
		if gained {
			removed = append(removed, down...)
		}
		m.Registry.CloseFrom(removed)
		m.Registry.CloseImpatientFrom(down)
	}
	own.hosts, own.missed = slices.Clone(hosts), time.Time{}
}

func redial(m *core.Member, peers []pki.ID) {
	for _, id := range peers {
		m.Pool.Redial(id)
	}
}

// RegisterAddresses returns the registration addresses for the tokens of a node. Its ports are bound to
// gossip and register, and it advertises the given gossip addresses. Configured says whether those come
// from gossip.advertise.
//
// Usually, the result is each advertised host with the registration port. If the two ports are the same,
// it is the advertised addresses themselves, whose ports differ behind port forwarding. If the registration
// port is bound to a host of its own, the result has that address, and has the advertised hosts only if
// they are configured, as they are behind NAT.
func RegisterAddresses(advertised []string, configured bool, gossip, register string) (out []string) {
	if gossip == register {
		return slices.Clone(advertised[:min(len(advertised), pki.MaxTokenAddresses)])
	}

	registerHost, port, err := net.SplitHostPort(register)
	if err != nil {
		return nil
	}

	gossipHost, _, _ := net.SplitHostPort(gossip)
	hasOwnHost := registerHost != gossipHost && registerHost != "" && !net.ParseIP(registerHost).IsUnspecified()
	if hasOwnHost {
		if !configured {
			advertised = nil
		}
		advertised = append(slices.Clone(advertised[:min(len(advertised), pki.MaxTokenAddresses-1)]), register)
	}

	for _, a := range advertised {
		host, _, err := net.SplitHostPort(a)
		host, _, _ = strings.Cut(host, "%") // a zone means nothing on another machine
		address := net.JoinHostPort(host, port)
		if err == nil && !slices.Contains(out, address) && len(out) < pki.MaxTokenAddresses {
			out = append(out, address)
		}
	}
	return out
}

// PlannedAddresses returns the registration addresses of a node that is not running, or nil if a
// port is chosen only at startup.
func PlannedAddresses(cfg config.Config) []string {
	_, gossipPort, gossipErr := net.SplitHostPort(cfg.Gossip.Listen)
	_, registerPort, registerErr := net.SplitHostPort(cfg.Register.Listen)
	if gossipErr != nil || registerErr != nil || gossipPort == "0" || registerPort == "0" {
		return nil
	}
	bound := cfg.Gossip.Listen
	if bound[0] == ':' {
		bound = "0.0.0.0" + bound
	}
	advertised := advertisedAddresses(cfg.Gossip.Advertise, bound, SystemHosts())
	return RegisterAddresses(advertised, len(cfg.Gossip.Advertise) > 0, cfg.Gossip.Listen, cfg.Register.Listen)
}

// PlannedGossipAddresses returns the gossip addresses of a node that is not running. A free port and the IP
// address of a host name are known only at startup, so it uses the longest possible port and address for them.
func PlannedGossipAddresses(cfg config.Config) []string {
	host, port, _ := net.SplitHostPort(cfg.Gossip.Listen)
	if port == "0" {
		port = "65535"
	}
	host = cmp.Or(host, "::")
	if _, err := netip.ParseAddr(host); err != nil {
		host = "fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"
	}
	return advertisedAddresses(cfg.Gossip.Advertise, net.JoinHostPort(host, port), SystemHosts())
}

// advertisedAddresses returns the first of these that exists: the configured addresses, the bound
// address if it is specific, the host's addresses, or loopback.
func advertisedAddresses(configured []string, bound string, hosts func() []netip.Addr) []string {
	if len(configured) > 0 {
		return configured
	}
	a, err := netip.ParseAddrPort(bound)
	if err != nil {
		return nil
	}
	if ip := a.Addr().Unmap(); !ip.IsUnspecified() {
		return []string{netip.AddrPortFrom(ip.WithZone(""), a.Port()).String()}
	}
	all := hosts()
	if len(all) == 0 {
		all = []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	}
	return lists.Map(all, func(h netip.Addr) string { return netip.AddrPortFrom(h, a.Port()).String() })
}
