package e2e

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// An echoTunnel leads from the caller to an echo server on the edge's host.
type echoTunnel struct {
	*twoNATs
	address string
}

// startEcho starts the nodes and an echo server.
func (n *twoNATs) startEcho() echoTunnel {
	n.t.Helper()
	l, port := n.edge.host.listen()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	n.start()
	return echoTunnel{n, n.tunnel(port)}
}

// relayedShare echoes data in a session, and returns the fraction of it that the relay counted. The data travels in both
// directions, so a fully relayed session counts twice its size.
func (e echoTunnel) relayedShare(session net.Conn) float64 {
	e.t.Helper()
	const size = 128 << 10
	before := e.relay.relayedBytes()
	if err := echoRandom(session, size); err != nil {
		e.t.Fatal(err)
	}
	return float64(e.relay.relayedBytes()-before) / (2 * size)
}

// openDirect opens a session, and uses it until its bytes bypass the relay. It fails the test if they never do.
func (e echoTunnel) openDirect() net.Conn {
	e.t.Helper()
	session := e.openEcho(e.address)
	e.awaitDirect(session)
	return session
}

// awaitDirect uses a session until its bytes bypass the relay.
func (e echoTunnel) awaitDirect(session net.Conn) {
	e.t.Helper()
	pollUntil(e.t, clitest.Timeout, func() error {
		if share := e.relayedShare(session); share > 0.05 {
			return fmt.Errorf("%.0f%% of the bytes are relayed:\n%s", 100*share, e.caller.run("why", e.edge.name))
		}
		return nil
	})
}

// awaitWhy waits until the caller's g2g why prints a text about the edge, ignoring the layout.
func (e echoTunnel) awaitWhy(want string) {
	e.t.Helper()
	pollUntil(e.t, clitest.Timeout, func() error {
		if out := e.caller.run("why", e.edge.name); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			return fmt.Errorf("g2g why does not print %q:\n%s", want, out)
		}
		return nil
	})
}

// checkStaysRelayed checks that a session still works through the relay once g2g why gives the reason.
func (e echoTunnel) checkStaysRelayed(reason string) {
	e.t.Helper()
	session := e.openEcho(e.address)
	e.awaitWhy(reason)
	if share := e.relayedShare(session); share < 0.5 { // the counter can lag behind the last write
		e.t.Errorf("only %.0f%% of the bytes are relayed", 100*share)
	}
}

// awaitClosed waits until the other end closes or resets an idle connection.
func awaitClosed(t *testing.T, conn net.Conn) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(clitest.Timeout))
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal("the session is still open")
	}
}

// awaitNoSessions waits until the host has no open connection on loopback, where tunnels begin and end.
func (h *host) awaitNoSessions() {
	h.t.Helper()
	pollUntil(h.t, clitest.Timeout, func() error {
		out, err := h.shell("ss -Htn state established dst 127.0.0.1").Output()
		if len(out) > 0 {
			return fmt.Errorf("sessions are still open:\n%s", out)
		}
		return err
	})
}

// A session between two NATs that has left the relay keeps working after the relay is killed.
func TestDirectSessionSurvivesItsRelay(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	e := newTwoNATs(t).startEcho()
	session := e.openDirect()
	e.awaitWhy("path direct")

	// Kill the relay, and wait until both ends have noticed.
	e.relay.kill()
	awaitEvent(e.edge.site, "relay", "lost relay")
	await(t, []*site{e.caller.site}, "peer:relay=dead")
	pollUntil(t, clitest.Timeout, func() error {
		if p := e.caller.pathTo(e.edge.site); len(p.Relays) > 0 {
			return fmt.Errorf("the edge still has relays: %+v", p)
		}
		return nil
	})
	if err := echoRandom(session, 1<<20); err != nil {
		t.Fatal(err)
	}
}

// A session becomes direct even if both routers answer an unexpected SYN with a reset instead of dropping it.
func TestDirectThroughRoutersThatReset(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := newTwoNATs(t)
	n.delayAll(100 * time.Millisecond) // the SYNs must cross in transit, also on a busy machine
	for _, r := range []*natRouter{n.caller.router, n.edge.router} {
		r.need("reject packets", "nft insert rule ip nat input iifname wan0 meta l4proto tcp reject with tcp reset")
	}
	n.startEcho().openDirect()
}

// Evicting the caller closes its direct session at both ends, although the relay no longer carries that session.
func TestDirectSessionEndsWithEviction(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	e := newTwoNATs(t).startEcho()
	session, began := e.openDirect(), time.Now()
	e.relay.run("evict", e.caller.snapshot().Self.ID, "--yes")
	awaitClosed(t, session)
	e.edge.host.awaitNoSessions()
	t.Logf("the session ended %s after g2g evict began", time.Since(began).Round(time.Millisecond))
}

// When either host moves behind another NAT, a direct session continues, and becomes direct again.
func TestDirectSessionFollowsAHostThatMoves(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, mode := range []string{"server", "client"} {
		t.Run(mode+"-mode caller", func(t *testing.T) {
			parallel(t)
			n := newTwoNATs(t)
			n.callerMode = mode
			e := n.startEcho()
			session := e.openDirect()
			for i, mover := range []natSite{n.edge, n.caller} {
				router, began := n.addNAT(fmt.Sprint("192.168.", 3+i)), time.Now()
				mover.host.sh("ip link delete eth0")
				router.attach(mover.host)
				e.awaitDirect(session)
				t.Logf("the %s moved: the session was direct again after %s", mover.name, time.Since(began).Round(time.Millisecond))
			}

			_ = session.Close()
			n.edge.host.awaitNoSessions()
		})
	}
}

// Routers that choose a random port for each connection allow no direct connection. The session stays on the relay, and g2g
// why gives that reason.
func TestRandomPortsStayRelayed(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := newTwoNATs(t)
	for _, r := range []*natRouter{n.caller.router, n.edge.router} {
		r.sh("nft insert rule ip nat post oifname wan0 masquerade fully-random")
	}
	n.startEcho().checkStaysRelayed("the routers did not allow a direct connection")
}

// A node with an outbound proxy stays on the relay and never bypasses its proxy, although the routers would allow a direct
// connection.
func TestNodeWithProxyStaysRelayed(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "tinyproxy")
	t.Parallel()
	for _, name := range []string{"caller", "edge"} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			n := newTwoNATs(t)
			s := map[string]natSite{"caller": n.caller, "edge": n.edge}[name]
			proxy := s.router.addHost()
			proxy.background("cd " + t.TempDir() + "; echo 'Port 3128' >conf; exec tinyproxy -d -c conf")
			pollUntil(t, clitest.Timeout, func() error { return proxy.shell("ss -Htln | grep -q :3128").Run() })
			s.env = append(s.env, "G2G_OUTBOUND_PROXY=http://"+proxy.ip+":3128")
			// Count the packets that the node sends straight to the lab's public addresses.
			s.router.sh("nft add rule ip nat forward ip saddr " + s.host.ip + " ip daddr 198.51.100.0/24 counter")

			n.startEcho().checkStaysRelayed("uses an outbound proxy")
			if out, err := s.router.shell("nft list chain ip nat forward").Output(); !strings.Contains(string(out), "packets 0 ") {
				t.Errorf("the %s bypassed its proxy: %v\n%s", name, err, out)
			}
		})
	}
}

// If the caller, the relay or the edge runs the previous release, sessions still become direct. The upgrade step of .ci/run sets
// BASELINE_BINARY to that release.
func TestOldVersionConnectsDirectly(t *testing.T) {
	old := os.Getenv("BASELINE_BINARY")
	if old == "" {
		t.Skip("BASELINE_BINARY is not set")
	}
	for _, name := range []string{"caller", "relay", "edge"} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			n := newTwoNATs(t)
			map[string]*site{"caller": n.caller.site, "relay": n.relay, "edge": n.edge.site}[name].binary = old
			n.startEcho().openDirect()
		})
	}
}
