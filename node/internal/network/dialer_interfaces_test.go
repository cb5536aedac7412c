package network

import (
	"net"
	"net/netip"
	"slices"
	"testing"
)

func ips(texts ...string) (out []netip.Addr) {
	for _, t := range texts {
		out = append(out, netip.MustParseAddr(t))
	}
	return out
}

// Addresses that every host has, or that no other host can reach, are advertised only if there are no others.
func TestHostsOf(t *testing.T) {
	lo := link{"lo", true, ips("127.0.0.1", "::1")}
	docker := link{"docker0", true, ips("172.17.0.1")}
	for _, c := range []struct {
		name  string
		links []link
		want  []netip.Addr
	}{
		{"nothing but loopback", []link{lo}, nil},
		{"IPv4 comes first", []link{lo, {"eth0", true, ips("fe80::1", "fd00::2", "10.0.0.2")}}, ips("10.0.0.2", "fd00::2")},
		{"bridges for containers", []link{
			lo, docker, {"br-0123456789ab", true, ips("172.18.0.1")}, {"virbr0", true, ips("192.168.122.1")}, {"eth0", true, ips("10.0.0.2")},
		}, ips("10.0.0.2")},
		{"a router's bridge", []link{{"br-lan", true, ips("192.168.1.1")}, docker}, ips("192.168.1.1")},
		{"an unplugged cable", []link{{"eth0", false, ips("10.0.0.2")}, {"wlan0", true, ips("10.0.1.2")}}, ips("10.0.1.2")},
		{"WSL 2", []link{{"lo", true, ips("127.0.0.1", "10.255.255.254")}, {"eth0", true, ips("172.28.54.51")}}, ips("172.28.54.51")},
		{"a routed host", []link{{"lo", true, ips("127.0.0.1", "10.1.0.7")}, docker}, ips("10.1.0.7")},
		{"WSL's address on a real network", []link{{"eth0", true, ips("10.255.255.254")}, docker}, ips("10.255.255.254")},
		{"a Mac with a VM", []link{{"bridge100", true, ips("192.168.64.1")}, {"bridge0", true, ips("10.0.0.2")}}, ips("10.0.0.2")},
		{"containers alone", []link{lo, docker}, ips("172.17.0.1")},
	} {
		if got, _ := hostsOf(c.links); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// A host that loses its network keeps its address, although its container bridge still works. A host that never had
// another address advertises the bridge's.
func TestAddressIsKeptWhenNetworkIsLost(t *testing.T) {
	docker := link{"docker0", true, ips("172.17.0.1")}
	eth := func(works bool, ip string) link { return link{"eth0", works, ips(ip)} }
	var h lastHosts
	for i, c := range []struct {
		links []link
		want  string
	}{
		{[]link{docker}, "172.17.0.1"},                       // there has never been another address
		{[]link{docker, eth(true, "10.0.0.2")}, "10.0.0.2"},  // the network appears
		{[]link{docker}, "10.0.0.2"},                         // its interface is removed
		{[]link{docker, eth(false, "10.0.0.2")}, "10.0.0.2"}, // the interface returns, but is down
		{nil, "10.0.0.2"},                                    // no interface is left
		{[]link{docker, eth(true, "10.3.0.2")}, "10.3.0.2"},  // the host joins another network
	} {
		h.update(c.links)
		if !slices.Equal(h.ips, ips(c.want)) {
			t.Errorf("step %d: got %v, want %s", i, h.ips, c.want)
		}
	}
}

// A link that goes up or down is noticed although the addresses stay the same. Container interfaces cause no inspection.
func TestLinkStateChangesWithoutTheAddresses(t *testing.T) {
	var eth, veth net.Flags
	inspections := 0 // counts the calls that list the links
	hosts := watchHosts(func() ([]net.Addr, error) { return nil, nil }, func() ([]net.Interface, error) {
		return []net.Interface{{Name: "wlan0", Flags: working}, {Name: "eth0", Flags: eth}, {Name: "veth1", Flags: veth}}, nil
	}, func() []link {
		inspections++
		return []link{{"wlan0", true, ips("10.0.1.2")}, {"eth0", eth == working, ips("10.0.0.2")}}
	})
	for _, c := range []struct {
		name               string
		eth, veth          net.Flags
		hosts, inspections int // the wanted number of addresses, and of inspections so far
	}{
		{"no carrier yet", net.FlagUp, 0, 1, 1},
		{"the link comes up", working, 0, 2, 2},
		{"a container starts", working, working, 2, 2},
		{"the cable is pulled", net.FlagUp, working, 1, 3},
	} {
		eth, veth = c.eth, c.veth
		if got := hosts(); len(got) != c.hosts || inspections != c.inspections {
			t.Errorf("%s: got %v after %d inspections, want %d hosts after %d", c.name, got, inspections, c.hosts, c.inspections)
		}
	}
}

// unusable distinguishes an address whose link is down from one that no link has, and omits one that works.
func TestAddressOfALinkThatIsDownMayReturn(t *testing.T) {
	up, unplugged, gone := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.1.1"), netip.MustParseAddr("10.0.2.1")
	links := []link{{"eth0", true, []netip.Addr{up}}, {"eth1", false, []netip.Addr{unplugged}}}
	removed, down := unusable(links, []netip.Addr{up, unplugged, gone})
	if !slices.Equal(removed, []netip.Addr{gone}) || !slices.Equal(down, []netip.Addr{unplugged}) {
		t.Errorf("got %v removed and %v down, want %s and %s", removed, down, gone, unplugged)
	}
}
