package node

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/view"
)

// Intervals at which this host's addresses are listed. Losing an address makes calls fail, so only
// a new address has to wait for the longer one.
const (
	interfacesEvery        = 3 * time.Second
	interfacesAfterFailure = time.Second
)

// insideOnly are interfaces by which this host speaks to its own containers and virtual machines. Their addresses are the same on many hosts, so
// that who dials one finds itself.
var insideOnly = regexp.MustCompile(`^(docker|podman|cni|cbr|lxcbr|lxdbr|incusbr|virbr|vboxnet|vmnet|veth|cali|kube-ipvs|vEthernet \()|^br-[0-9a-f]{12}$`)

// A link is an interface with its addresses.
type link struct {
	name  string
	works bool
	ips   []netip.Addr
}

// hostsOf are the global unicast addresses that others may reach, IPv4 first: those of links that lead outside and work, or, where there is none,
// of any. It tells which of both.
func hostsOf(links []link) (hosts []netip.Addr, leadOutside bool) {
	var outside, all []netip.Addr
	for _, l := range links {
		for _, ip := range l.ips {
			if !ip.IsGlobalUnicast() {
				continue
			}
			all = append(all, ip)
			if l.works && !insideOnly.MatchString(l.name) {
				outside = append(outside, ip)
			}
		}
	}
	leadOutside = len(outside) > 0
	if !leadOutside {
		outside = all
	}
	slices.SortStableFunc(outside, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return outside[:min(len(outside), view.MaxAddresses)], leadOutside
}

// systemLinks are those of this host.
func systemLinks() (links []link) {
	interfaces, _ := net.Interfaces() // without them loopback is what is left
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		links = append(links, link{i.Name, i.Flags&(net.FlagUp|net.FlagRunning) == net.FlagUp|net.FlagRunning, ipsOf(addresses)})
	}
	return links
}

func ipsOf(addresses []net.Addr) (ips []netip.Addr) {
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, p.Addr().Unmap())
		}
	}
	return ips
}

// lastHosts are hostsOf the links of a host that changes.
type lastHosts struct {
	ips         []netip.Addr
	leadOutside bool
}

// look brings them up to date. Those that lead outside stay until others do: a host that loses its network is still better found where it was than
// at the address of its bridge for containers.
func (h *lastHosts) look(links []link) {
	if ips, leadOutside := hostsOf(links); leadOutside || !h.leadOutside {
		h.ips, h.leadOutside = ips, leadOutside
	}
}

// systemHosts gives the lastHosts of this host. To look at each link costs much where there are hundreds, so that is done only when the
// addresses of all have changed.
func systemHosts() func() []netip.Addr {
	var mu sync.Mutex
	var seen []netip.Addr
	var hosts lastHosts
	return func() []netip.Addr {
		mu.Lock()
		defer mu.Unlock()
		addresses, _ := net.InterfaceAddrs()
		if now := ipsOf(addresses); !slices.Equal(now, seen) {
			seen = now
			hosts.look(systemLinks())
		}
		return hosts.ips
	}
}

// ownAddresses are those at which the peers were told to find this node.
type ownAddresses struct {
	told   []string
	lookAt time.Time // when it is seen next whether this host has others
	listed time.Time // when that was last checked
}

// callFailed brings the next check forward, because the call may have used an address that is gone.
func (a *ownAddresses) callFailed() {
	if soon := a.listed.Add(interfacesAfterFailure); soon.Before(a.lookAt) {
		a.lookAt = soon
	}
}

// moveIfMust tells the peers where this node is, if that has changed since they were told. One that has lost all its addresses waits for others.
func (n *Node) moveIfMust(now time.Time) {
	n.addresses.listed = now
	m, cfg := n.member.Load(), *n.cfg.Load()
	if m.gossipAt == "" || len(cfg.Gossip.Advertise) > 0 || len(n.opt.hosts()) == 0 {
		return
	}
	s := n.settings(m, cfg)
	if slices.Equal(s.Addresses, n.addresses.told) {
		return
	}
	gone := slices.ContainsFunc(n.addresses.told, func(a string) bool { return !slices.Contains(s.Addresses, a) })
	n.addresses.told = s.Addresses
	for _, c := range m.pool.Clients() {
		if gone { // connections from that address are dead, which TCP finds out late
			m.pool.Redial(c.ID)
		}
	}
	if err := n.machine.Configure(now, s); err != nil {
		n.log.Error("failed to advertise new addresses", "error", err)
		return
	}
	m.tokensCarry(s.Addresses)
	n.events.tell(gossip.Notice{Kind: gossip.KindAddress, Severity: gossip.Info,
		Detail: "advertised addresses changed to " + strings.Join(s.Addresses, ", ")})
}
