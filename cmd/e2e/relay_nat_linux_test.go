package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A natRouter is a home router. It masquerades outbound connections from its LAN and silently drops
// inbound ones, except on forwarded ports.
type natRouter struct {
	*host
	subnet string // the first three octets of the LAN's addresses
	hosts  int
}

// addNAT adds a router with the given LAN, such as "192.168.1". Several routers can have the same LAN.
func (l *lab) addNAT(subnet string) *natRouter {
	l.t.Helper()
	l.router.sh("ip route replace blackhole 192.168.0.0/16") // without a route, callers would get a quick ICMP error
	r := &natRouter{host: l.add(), subnet: subnet}
	r.need("set up NAT on a bridge", fmt.Sprintf(`
		echo 1 >/proc/sys/net/ipv4/ip_forward
		ip link add lan0 type bridge
		ip addr add %[1]s.1/24 dev lan0
		ip link set lan0 up
		nft -f - <<-END
			table ip nat {
				set forwarded { type inet_service; }
				chain pre { type nat hook prerouting priority dstnat; iifname wan0 tcp dport @forwarded dnat to %[1]s.2; }
				chain post { type nat hook postrouting priority srcnat; oifname wan0 masquerade; }
				chain input { type filter hook input priority 0; iifname wan0 drop; }
				chain forward {
					type filter hook forward priority 0;
					iifname wan0 ct direction original tcp dport @forwarded accept
					iifname wan0 ct direction original drop
				}
			}
		END`, subnet))
	return r
}

// addHost adds a host to the LAN. Forwarded ports lead to the first one.
func (r *natRouter) addHost() *host {
	r.t.Helper()
	return r.attach(newHost(r.t))
}

// attach connects a host to the LAN, by a new device eth0.
func (r *natRouter) attach(h *host) *host {
	r.t.Helper()
	r.hosts++
	h.ip = fmt.Sprintf("%s.%d", r.subnet, r.hosts+1)
	r.sh(fmt.Sprintf(`
		ip link add port%[1]d type veth peer name eth0 netns %[2]d
		ip link set port%[1]d master lan0 up`, r.hosts, h.id))
	h.sh(fmt.Sprintf(`
		ip addr add %s/24 dev eth0
		ip link set eth0 up
		ip route add default via %s.1`, h.ip, r.subnet))
	return h
}

// startMembers joins the sites with tokens from a running member, and starts them.
func startMembers(nominator *site, sites ...*site) {
	nominator.t.Helper()
	for _, s := range sites {
		s.join(nominator)
		s.start()
	}
}

// checkRelayed checks that from reaches to through the relay, and that to has no other.
func checkRelayed(t *testing.T, from, to, relay *site) {
	t.Helper()
	pollUntil(t, clitest.Timeout, func() error {
		if err := from.ping(to); err != nil {
			return err
		}
		if p := from.pathTo(to); p.Via != relay.name {
			return fmt.Errorf("%s reaches %s by %+v, want through %s", from.name, to.name, p, relay.name)
		}
		return nil
	})
	for _, e := range to.events("relay") {
		if name, ok := strings.CutPrefix(e.Detail, "now reachable through relay "); ok && name != relay.name {
			t.Errorf("%s took %s as a relay", to.name, name)
		}
	}
}

// checkStable pings between the sites for longer than it takes to detect a silent peer. No ping may
// fail, and no site may ever have been marked dead.
func checkStable(t *testing.T, sites ...*site) {
	t.Helper()
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for round := range 6 {
		for i, from := range sites {
			// Each round moves on to the next of the other sites.
			to := sites[(i+1+round%(len(sites)-1))%len(sites)]
			if err := from.ping(to); err != nil {
				t.Fatal(err)
			}
		}
		<-ticker.C
	}
	await(t, sites, fmt.Sprintf("alive==%d", len(sites)-1))
	await(t, sites, "unreachable==0")
	checkNeverDead(t, sites...)
}

// checkQueryReachesAll runs a query from one site and expects an answer from each.
func checkQueryReachesAll(t *testing.T, from *site, sites ...*site) {
	t.Helper()
	var answers []struct {
		Name string `json:"name"`
	}
	from.decode(&answers, "query", "--require-answers", "--timeout", "30s")
	var got, want []string
	for _, a := range answers {
		got = append(got, a.Name)
	}
	for _, s := range sites {
		want = append(want, s.name)
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("a query from %s was answered by %v, want %v", from.name, got, want)
	}
}

// startBehindNATs starts a public member, and one member behind each of two routers, all with default
// settings. It returns once they have pinged each other.
func startBehindNATs(t *testing.T, l *lab, first, second *natRouter) (pub, a, b *site) {
	t.Helper()
	pub, a, b = l.add().site("pub"), first.addHost().site("a"), second.addHost().site("b")
	network(t, []*site{pub, a, b})
	began := time.Now()
	pingAll(pub, a, b)
	t.Logf("all members pinged each other %s after they listed each other", time.Since(began).Round(time.Millisecond))
	checkRelayed(t, a, b, pub)
	checkRelayed(t, b, a, pub)
	return pub, a, b
}

// TestRelayBehindNAT grows one network from three members to five:
//
//	a, neighbor - NAT -+- NAT - b
//	             pub  -+- NAT - guest
func TestRelayBehindNAT(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l := newLab(t, 0)
	home := l.addNAT("192.168.1")
	pub, a, b := startBehindNATs(t, l, home, l.addNAT("192.168.2"))

	// The guest can reach a, which must approve its token, only through the relay.
	neighbor, guest := home.addHost().site("neighbor"), l.addNAT("192.168.3").addHost().site("guest")
	startMembers(pub, neighbor)
	startMembers(a, guest)
	all := []*site{pub, a, b, neighbor, guest}
	neighbor.awaitRelay(pub)
	guest.awaitRelay(pub)
	pingAll(all...)
	checkStable(t, all...)

	// a and neighbor share a LAN, so they reach each other directly. Neither may use the other as its relay, because members
	// outside the LAN can reach neither.
	for _, pair := range [][2]*site{{a, neighbor}, {neighbor, a}} {
		if p := pair[0].pathTo(pair[1]); p.Via != "" {
			t.Errorf("%s reaches %s on the same LAN through %s", pair[0].name, pair[1].name, p.Via)
		}
		checkRelayed(t, guest, pair[0], pub)
	}
	checkRelayed(t, b, guest, pub)
	checkQueryReachesAll(t, pub, all...)
	checkQueryReachesAll(t, guest, all...)
}

// Two members behind different NATs have the same private address, so each reaches itself when it dials the other. They must
// still communicate through the relay, and never be marked dead.
func TestRelayWithSamePrivateAddress(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l := newLab(t, 0)
	pub, a, b := startBehindNATs(t, l, l.addNAT("192.168.1"), l.addNAT("192.168.1"))
	checkStable(t, pub, a, b)
	checkQueryReachesAll(t, a, pub, a, b)
}

// addIPv6 gives the lab's host i an IPv6 address and a default route.
func (l *lab) addIPv6(i int) {
	l.t.Helper()
	l.router.need("route IPv6", fmt.Sprintf(`
		echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
		ip addr add 2001:db8:%[1]d::1/64 dev v%[1]d nodad`, i+1))
	l.hosts[i].sh(fmt.Sprintf(`
		ip addr add 2001:db8:%[1]d::2/64 dev wan0 nodad
		ip -6 route add default via 2001:db8:%[1]d::1`, i+1))
	// The router forwards nothing until its link-local address has passed duplicate address detection.
	pollUntil(l.t, clitest.Timeout, func() error {
		return l.router.shell(fmt.Sprintf("ip -6 addr show dev v%d scope link -tentative | grep -q inet6", i+1)).Run()
	})
}

// A member with only IPv4 and a member with only IPv6 communicate through a relay that has both.
func TestRelayBetweenIPv4AndIPv6(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l := newLab(t, 3)
	l.addIPv6(0)
	l.addIPv6(2)
	l.hosts[2].sh("ip -4 addr flush dev wan0")
	dual, v4, v6 := l.hosts[0].site("dual"), l.hosts[1].site("v4"), l.hosts[2].site("v6")
	network(t, []*site{dual, v4, v6})
	checkRelayed(t, v4, v6, dual)
	checkRelayed(t, v6, v4, dual)
	checkStable(t, dual, v4, v6)
}

// A member behind NAT gives up its relay when its router starts to forward the gossip port, and takes a relay again when the
// forward is removed. A node checks for a new port forward only once a minute, so this test takes several minutes.
func TestRelayWhilePortForwardComesAndGoes(t *testing.T) {
	if testenv.ByTier(true, true, false) {
		t.Skip("takes several minutes: set TESTENV_TIER=soak")
	}
	parallel(t)
	l := newLab(t, 0)
	home := l.addNAT("192.168.1")
	pub, a, b := startBehindNATs(t, l, home, l.addNAT("192.168.2"))
	// awaitPath waits until b reaches a through the relay or directly, and checks the latest relay event of a.
	awaitPath := func(relayed bool, event string) {
		t.Helper()
		began := time.Now()
		pollUntil(t, 3*clitest.Timeout, func() error {
			if err := b.ping(a); err != nil {
				return err
			}
			if p := b.pathTo(a); (p.Via != "") != relayed || (len(p.Relays) > 0) != relayed {
				return fmt.Errorf("b reaches a by %+v, want relayed = %v", p, relayed)
			}
			return nil
		})
		t.Logf("%s after %s", event, time.Since(began).Round(time.Second))
		if events := a.events("relay"); !strings.Contains(events[len(events)-1].Detail, event) {
			t.Errorf("the last relay event is %q, want %q", events[len(events)-1].Detail, event)
		}
		pingAll(pub, a, b)
		checkStable(t, pub, a, b)
	}
	home.sh("nft add element ip nat forwarded { 7401 }")
	awaitPath(false, "peers can connect directly again")
	home.sh("nft flush set ip nat forwarded") // also cuts the open inbound connections
	awaitPath(true, "now reachable through relay pub")
}
