package integration

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A node's link goes down, and later its only peer stays down. The node reports its isolation once for each cause, and
// once more when it has reconnected.
func TestIsolatedNodeSaysWhy(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		var linkDown atomic.Bool
		n := nw.joinServer(1, founder, func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if linkDown.Load() {
					return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ENETUNREACH}
				}
				return dial(ctx, address)
			}
		})
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n}, 1)

		// For five minutes, the node's link is down. For five more, only its peer is.
		linkDown.Store(true)
		n.parts.Self.Member().Registry.CloseAll()
		founder.kill()
		nw.advance(5 * time.Minute)
		finding := admin.Findings(n.adminSnapshot())[0]
		expectErrorContains(t, errors.New(finding.GetLastError()), "network is unreachable")
		expectErrorContains(t, errors.New(finding.GetAdvice()), "check this machine's network connection")
		linkDown.Store(false)
		nw.advance(5 * time.Minute)
		founder.start()
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{founder, n}, 1)
		nw.waitFor(10*time.Second, "the node reports that it has reconnected", func() bool {
			return len(n.eventDetails(gossip.KindIsolated)) == 3
		})
		events := n.eventDetails(gossip.KindIsolated)
		expectErrorContains(t, errors.New(events[0]), "cannot reach any peer: Error while dialing: dial tcp: network is unreachable; check this machine's network connection")
		expectErrorContains(t, errors.New(events[1]), "g2g seeds add")
		expectErrorContains(t, errors.New(events[2]), "reconnected to a peer")
		stopAll([]*testNode{founder, n})
	})
}

// A narrowConn loses every write that does not fit in a packet of 1300 bytes, and all that follow.
type narrowConn struct {
	net.Conn
	stuck atomic.Bool
}

func (c *narrowConn) Write(b []byte) (int, error) {
	if len(b) > 1300 || c.stuck.Load() {
		c.stuck.Store(true)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Behind a link that silently drops large packets, both the error of a join and the event of an isolated member name the
// MTU. The member reconnects once the link is repaired.
func TestMTUBlackHoleIsNamed(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var narrow atomic.Bool
		behindLink := func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				c, err := dial(ctx, address)
				if err != nil || !narrow.Load() {
					return c, err
				}
				return &narrowConn{Conn: c}, nil
			}
		}
		founder := nw.startFounder(behindLink)
		n := nw.joinServer(1, founder, behindLink)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n}, 1)
		n.stop()
		narrow.Store(true)
		n.start()

		_, _, err := n.parts.Dialer.DialRegistration(nw.t.Context(),
			founder.newToken(node.NominateRequest{Mode: pki.Server}).Addresses[0], pki.Pin{})
		if !errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrCrowded) {
			t.Errorf("DialRegistration: got %v, want ErrUnreachable and not ErrCrowded", err)
		}
		expectErrorContains(t, err, "TCP connected, but the TLS handshake timed out")
		expectErrorContains(t, err, "MTU")

		nw.waitFor(20*time.Second, "it reports its isolation", func() bool { return len(n.eventDetails(gossip.KindIsolated)) > 0 })
		expectErrorContains(t, errors.New(n.eventDetails(gossip.KindIsolated)[0]),
			"cannot reach any peer: "+transport.ErrHandshakeTimeout.Error()+"; if the peers are running, check the path MTU with ping ")
		narrow.Store(false)
		nw.waitForAlivePeers(rejoinTimeout, []*testNode{founder, n}, 1)
		stopAll([]*testNode{founder, n})
	})
}
