package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// Six nodes start with only their own admission and one seed address, at which HAProxy balances round-robin over their gossip
// ports. They must find each other. None may list itself or advertise the balancer's address, although every seed connection
// comes from there. HAProxy checks the monitoring ports, and uses only ready nodes.
func TestHAProxy(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "bash", "haproxy", "sleep", "timeout")
	l := newLab(t, 6)
	sites := l.sites()
	network(t, sites)
	balancer := l.add()
	seedAddress := balancer.ip + ":7401"
	// Stop the nodes and clear their address caches, so that only the seed address can bring them together again.
	var backends []string
	for _, s := range sites {
		s.stop()
		clearAddressCache(t, s.dir)
		backends = append(backends, fmt.Sprintf("server %s %s:7401 check port 7403 inter 200ms", s.name, l.hosts[len(backends)].ip))
	}
	balancer.haproxy(seedAddress, backends)
	began := time.Now()
	for _, s := range sites {
		s.start("--seed", seedAddress, "--monitor", ":7403")
	}
	discoveryTime := startAwait(t, sites, "alive==5", clitest.Timeout)(began)
	await(t, sites, "converged")
	for _, s := range sites {
		checkBehindBalancer(t, s, seedAddress, balancer.ip)
	}
	t.Logf("six nodes listed each other %s after the first start, through the seed address %s",
		discoveryTime.Round(time.Millisecond), seedAddress)
}

// clearAddressCache removes all peer addresses from the data directory of a stopped node.
func clearAddressCache(t *testing.T, dir string) {
	t.Helper()
	d, err := store.Open(dir)
	if err == nil {
		err = d.Save(store.Changes{AddressCacheChanged: true})
	}
	if err == nil {
		err = d.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// haproxy runs HAProxy on the host until the test ends, and returns once it listens.
func (h *host) haproxy(bind string, servers []string) {
	h.t.Helper()
	file := filepath.Join(h.t.TempDir(), "haproxy.cfg")
	config := "global\n\tmaxconn 1000\ndefaults\n\tmode tcp\n\ttimeout connect 1s\n\ttimeout client 1m\n\ttimeout server 1m\n" +
		"listen mesh\n\tbind " + bind + "\n\tbalance roundrobin\n\toption httpchk GET /readyz\n\t" + strings.Join(servers, "\n\t") + "\n"
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		h.t.Fatal(err)
	}
	words := append(h.enter(), "haproxy", "-db", "-f", file)
	c := exec.Command(words[0], words[1:]...)
	bench.KillWithParent(c)
	var output strings.Builder
	c.Stdout, c.Stderr = &output, &output
	if err := c.Start(); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait() // it was killed
		if h.t.Failed() {
			h.t.Logf("haproxy: %s", output.String())
		}
	})
	host, port, _ := strings.Cut(bind, ":")
	// Wait until the port accepts a connection.
	h.sh("timeout 20 bash -c 'until (exec 3<>/dev/tcp/" + host + "/" + port + ") 2>/dev/null; do sleep 0.05; done'")
}

// checkBehindBalancer checks that the node does not take the balancer's IP address for a member's, and that it has reached a
// member through the seed address.
func checkBehindBalancer(t *testing.T, s *site, seedAddress, balancerIP string) {
	t.Helper()
	p := s.snapshot()
	for _, peer := range p.Peers {
		if peer.ID == p.Self.ID {
			t.Errorf("%s lists itself", s.name)
		}
		if strings.Contains(strings.Join(peer.Addresses, " "), balancerIP+":") {
			t.Errorf("%s lists the balancer as an address of %s: %v", s.name, peer.Name, peer.Addresses)
		}
	}
	if advertised := p.Self.Status.Advertised; len(advertised) != 1 || strings.HasPrefix(advertised[0], balancerIP+":") {
		t.Errorf("%s advertises %v, want only its own address", s.name, advertised)
	}
	var seen []api.SeedView
	s.ask(func(ctx context.Context, c *api.Client) error {
		for { // the latest connection to the seed may not have succeeded yet
			list, err := c.Seeds(ctx)
			if err != nil {
				return fmt.Errorf("services %+v: %w", seen, err)
			}
			if slices.ContainsFunc(list, func(v api.SeedView) bool {
				return v.Address == seedAddress && v.Visits > 0 && v.Error == ""
			}) {
				return nil
			}
			seen = list
			cli.Pause(ctx, time.Second)
		}
	})
}
