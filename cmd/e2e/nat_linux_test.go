package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node with default settings is behind a NAT that forwards port 7401, and its private address is unreachable from outside. It
// learns its external address from peers, has a peer verify it, advertises it, and is reached there. A second node, without a
// port forward, must not advertise its external address.
func TestAddressTranslation(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l := newLab(t, 2)
	sites := l.sites()
	network(t, sites)
	l.blackhole("192.168.0.0/16")

	// inner is in 192.168.1.0/24, behind the router outer, which forwards the gossip port.
	outer := l.add()
	inner := outer.behind(1, true).site("inner")
	inner.join(sites[0])
	began := time.Now()
	inner.start()
	external := outer.ip + ":7401"
	awaitEvent(inner, "address", "now advertising "+external+", which a peer confirmed is reachable")
	t.Logf("it advertises %s %s after its start", external, time.Since(began).Round(time.Millisecond))
	await(t, append(slices.Clone(sites), inner), "alive==2")
	checkAdvertised(t, inner, "192.168.1.2:7401", external)
	sites[1].stop()
	sites[1].start() // after a restart, this peer has no connection to inner
	took := await(t, append(slices.Clone(sites), inner), "alive==2")
	t.Logf("the network converged %s after a peer's restart", took)
	took = sites[1].awaitPing("inner")
	t.Logf("it was pinged from the other side after %s", took)

	// hidden is in 192.168.2.0/24, with neither a port forward nor a relay.
	hidden := l.add().behind(2, false).site("hidden")
	hidden.env = append(hidden.env, "G2G_RELAY_USE=none")
	hidden.join(sites[0])
	hidden.start()
	await(t, append(slices.Clone(sites), hidden), "alive==3")
	await(t, sites, "peer:hidden=unreachable")
	checkAdvertised(t, hidden, "192.168.2.2:7401")
}

// behind adds a host with the address 192.168.subnet.2, for which h acts as a NAT router. If forwarded is true, h forwards its
// port 7401 to that host.
func (h *host) behind(subnet int, forwarded bool) *host {
	h.t.Helper()
	inner := newHost(h.t)
	inner.ip = fmt.Sprintf("192.168.%d.2", subnet)
	forward := ""
	if forwarded {
		forward = "iifname wan0 tcp dport 7401 dnat to " + inner.ip
	}
	h.need("set up NAT", fmt.Sprintf(`
		echo 1 >/proc/sys/net/ipv4/ip_forward
		ip link add lan0 type veth peer name wan0 netns %[2]d
		ip addr add 192.168.%[1]d.1/24 dev lan0
		ip link set lan0 up
		nft -f - <<-END
			table ip lab {
				chain out { type nat hook postrouting priority srcnat; oifname wan0 masquerade; }
				chain in { type nat hook prerouting priority dstnat; %[3]s; }
			}
		END`, subnet, inner.id, forward))
	inner.sh(fmt.Sprintf(`
		ip addr add %[2]s/24 dev wan0
		ip link set wan0 up
		ip route add default via 192.168.%[1]d.1`, subnet, inner.ip))
	return inner
}

// awaitEvent waits until the node has emitted an event of the given kind whose detail contains the text.
func awaitEvent(s *site, kind, detail string) {
	s.t.Helper()
	s.ask(func(ctx context.Context, c *api.Client) error {
		err := c.Events(ctx, 10*time.Minute, true, func(e api.EventView) error {
			if e.Kind == kind && strings.Contains(e.Detail, detail) {
				return api.ErrMet
			}
			return nil
		})
		if errors.Is(err, api.ErrMet) {
			return nil
		}
		return fmt.Errorf("event %s %q: %w", kind, detail, err)
	})
}

func checkAdvertised(t *testing.T, s *site, want ...string) {
	t.Helper()
	if got := s.snapshot().Self.Status.Advertised; !slices.Equal(got, want) {
		t.Errorf("%s advertises %v, want %v", s.name, got, want)
	}
}
