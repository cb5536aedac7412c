package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A clusterPod is a member with the addresses that the generated manifest gives it.
type clusterPod struct {
	*site
	host *host
}

// addPod adds a pod, which advertises the addresses in outside after its own. Each cluster hands out the same addresses and
// DNS names.
func (r *natRouter) addPod(name string, outside ...string) clusterPod {
	r.t.Helper()
	h := r.addHost()
	h.withoutDNS()
	addresses := append([]string{h.ip + ":7401", fmt.Sprintf("g2g-%d.g2g.default.svc:7401", r.hosts-1)}, outside...)
	s := h.site(name)
	s.flags = []string{"--advertise", strings.Join(addresses, ",")}
	return clusterPod{s, h}
}

// withoutDNS leaves the host with a route to the lab only, so that lookups fail at once.
func (h *host) withoutDNS() {
	h.t.Helper()
	h.sh("ip route add 10.77.0.0/16 $(ip route show default | cut -d' ' -f2-5); ip route del default")
}

// addNodePort forwards a port of the cluster to the first pod, and returns its address.
func (r *natRouter) addNodePort(nodePort, port int) string {
	r.t.Helper()
	r.sh(fmt.Sprintf(`
		nft add rule ip nat pre iifname wan0 tcp dport %d dnat to %s.2:%d
		nft add element ip nat forwarded { %[3]d }`, nodePort, r.subnet, port))
	return fmt.Sprintf("%s:%d", r.ip, nodePort)
}

// joinAt joins with a token that the nominator issues for the given registration address, and starts the node.
func (s *site) joinAt(nominator *site, address string, nominateFlags ...string) {
	s.t.Helper()
	token := nominator.run("nominate", append(nominateFlags, "-q", "--at", address)...)
	s.run("join", append([]string{token, "-q", "--name", s.name}, s.flags...)...)
	s.start()
}

// provide routes a service that has the pod's name, and answers each connection with that name.
func (p clusterPod) provide() {
	p.t.Helper()
	l, err := listenOn(p.host, "127.0.0.1:9000")
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_, _ = io.WriteString(conn, p.name)
			_ = conn.Close()
		}
	}()
	p.admin("route", "add", p.name, "--protocol", "tcp", "--backend", l.Addr().String(), "--allow", "*")
}

// admin runs a g2g command on the pod's node, and fails the test if the command fails.
func (p clusterPod) admin(args ...string) {
	p.t.Helper()
	if out, err := p.command("g2g", append(args, "--dir", p.dir)...).CombinedOutput(); err != nil {
		p.t.Fatalf("%s: g2g %v: %v: %s", p.name, args, err, out)
	}
}

// calls adds a forward for each provider, and returns once all have answered.
func (p clusterPod) calls(providers ...clusterPod) {
	p.t.Helper()
	for i, to := range providers {
		address := fmt.Sprint("127.0.0.1:", 9100+i)
		p.admin("forward", "add", to.name, "--protocol", "tcp", "--listen", address, "--allow", "*")
		pollUntil(p.t, 2*clitest.Timeout, func() error {
			conn, err := dialOn(p.host)(context.Background(), "tcp", address)
			if err != nil {
				return err
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
			if got, err := io.ReadAll(conn); string(got) != to.name {
				return fmt.Errorf("%s calls %s: got %q, %w", p.name, to.name, got, err)
			}
			return nil
		})
	}
}

// TestTwoClusters connects two clusters with the same pod addresses through one reachable member:
//
//	a0, a1 - NAT -+- NAT - b0, b1, client
//	              +- vm
func TestTwoClusters(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	// The reachable member, or hub, is either the VM or the pod a0, whose gossip port is then exposed as a node port.
	for _, through := range []string{"vm", "a0"} {
		t.Run(through, func(t *testing.T) {
			parallel(t)
			l := newLab(t, 1)
			a, b := l.addNAT("10.244.0"), l.addNAT("10.244.0")
			register := a.addNodePort(30402, 7402)
			var outside []string
			if through == "a0" {
				outside = []string{a.addNodePort(30401, 7401)}
			}
			a0, a1, b0, b1 := a.addPod("a0", outside...), a.addPod("a1"), b.addPod("b0"), b.addPod("b1")
			vm, client := clusterPod{l.hosts[0].site("vm"), l.hosts[0]}, b.addPod("client")
			client.flags = nil // without --advertise
			vm.host.withoutDNS()

			a0.found()
			a0.start()
			startMembers(a0.site, a1.site)
			hub := a0
			if through == "vm" {
				vm.joinAt(a0.site, register) // no other port of the cluster is open
				a0.awaitRelay(vm.site)
				hub, register = vm, net.JoinHostPort(vm.host.ip, "7402")
			}
			b0.joinAt(hub.site, register)
			b1.joinAt(hub.site, register)
			client.joinAt(hub.site, register, "--mode", "client")
			for _, p := range []clusterPod{a0, a1, b0, b1} {
				p.provide()
			}
			a0.calls(b0, b1)
			a1.calls(b0, b1)
			b0.calls(a0, a1)
			b1.calls(a0, a1)
			client.calls(a0, a1, b0)
			if through == "vm" {
				vm.calls(a0, a1, b0, b1)
			}
			// The pods without an exposed port use the hub as their relay, and never another member.
			for _, p := range []clusterPod{a1, b0, b1} {
				p.awaitRelay(hub.site)
				for _, e := range p.events("relay") {
					if name, ok := strings.CutPrefix(e.Detail, "now reachable through relay "); ok && name != hub.name {
						t.Errorf("%s took %s as a relay", p.name, name)
					}
				}
			}
		})
	}
}
