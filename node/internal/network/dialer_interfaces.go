package network

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/node/internal/view"
)

// internalInterface matches the interfaces to a host's own containers and virtual machines. Many
// hosts have the same addresses there, so a peer that dialed one would reach itself. macOS numbers such
// bridges from bridge100; bridge0 joins its Thunderbolt ports.
var internalInterface = regexp.MustCompile(`^(docker|podman|cni|cbr|lxcbr|lxdbr|incusbr|virbr|vboxnet|vmnet|veth|cali|kube-ipvs|vEthernet \()|^br-[0-9a-f]{12}$|^bridge1\d\d$`)

// wslResolver is on the loopback interface of every WSL 2 machine. Other addresses there are
// external, because hosts in routed networks keep theirs on that interface.
var wslResolver = netip.MustParseAddr("10.255.255.254")

// working is the set of flags of an interface that is enabled and has a carrier.
const working = net.FlagUp | net.FlagRunning

// A link is a network interface with its addresses.
type link struct {
	name  string
	works bool
	ips   []netip.Addr
}

// hostsOf returns the global unicast addresses of the working external links, IPv4 first. If there
// are none, it returns those of all links, and external is false.
func hostsOf(links []link) (hosts []netip.Addr, external bool) {
	var reachable, all []netip.Addr
	for _, l := range links {
		for _, ip := range l.ips {
			if !ip.IsGlobalUnicast() {
				continue
			}
			all = append(all, ip)
			isWSLResolver := l.name == "lo" && ip == wslResolver
			internal := isWSLResolver || internalInterface.MatchString(l.name)
			if l.works && !internal {
				reachable = append(reachable, ip)
			}
		}
	}
	external = len(reachable) > 0
	if !external {
		reachable = all
	}
	slices.SortStableFunc(reachable, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return reachable[:min(len(reachable), view.MaxAddresses)], external
}

// systemLinks returns this host's interfaces. On Linux, that takes a netlink socket, which is why the systemd unit
// allows AF_NETLINK.
func systemLinks() (links []link) {
	interfaces, _ := net.Interfaces() // on failure, the node advertises loopback
	for _, i := range interfaces {
		addresses, _ := i.Addrs()
		links = append(links, link{i.Name, i.Flags&working == working, ipsOf(addresses)})
	}
	return links
}

// unusable sorts out the addresses in ips that cannot be used: removed has those that no link has, and down
// those whose link is down. An address of a working link is in neither list, even if hostsOf omits it.
func unusable(links []link, ips []netip.Addr) (removed, down []netip.Addr) {
	for _, ip := range ips {
		has := func(l link) bool { return slices.Contains(l.ips, ip) }
		switch {
		case slices.ContainsFunc(links, func(l link) bool { return l.works && has(l) }): // still usable
		case slices.ContainsFunc(links, has):
			down = append(down, ip)
		default:
			removed = append(removed, ip)
		}
	}
	return removed, down
}

func ipsOf(addresses []net.Addr) (ips []netip.Addr) {
	for _, a := range addresses {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			ips = append(ips, p.Addr().Unmap())
		}
	}
	return ips
}

// lastHosts is the latest usable result of hostsOf.
type lastHosts struct {
	ips      []netip.Addr
	external bool
}

// update stores the addresses of links, but keeps earlier external addresses until other external ones replace
// them. A host that loses its network is more likely to return at its old address than to be reachable at its
// container bridge.
func (h *lastHosts) update(links []link) {
	if ips, external := hostsOf(links); external || !h.external {
		h.ips, h.external = ips, external
	}
}

// SystemHosts returns a function that lists the addresses at which others can reach this host. It
// inspects the interfaces, which can be hundreds, only when the addresses or the working external links change.
func SystemHosts() func() []netip.Addr {
	return watchHosts(net.InterfaceAddrs, net.Interfaces, systemLinks)
}

// watchHosts implements SystemHosts with the given system calls. The function links is the expensive one.
func watchHosts(addrs func() ([]net.Addr, error), interfaces func() ([]net.Interface, error), links func() []link) func() []netip.Addr {
	var mu sync.Mutex
	var seen []netip.Addr
	var seenUp []net.Interface
	var hosts lastHosts
	return func() []netip.Addr {
		mu.Lock()
		defer mu.Unlock()
		addresses, _ := addrs()
		up, _ := interfaces()
		up = slices.DeleteFunc(up, func(i net.Interface) bool { return i.Flags&working != working || internalInterface.MatchString(i.Name) })
		current := ipsOf(addresses)
		sameName := func(a, b net.Interface) bool { return a.Name == b.Name }
		if !slices.Equal(current, seen) || !slices.EqualFunc(up, seenUp, sameName) {
			seen, seenUp = current, up
			hosts.update(links())
		}
		return hosts.ips
	}
}
