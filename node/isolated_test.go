package node

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// The fault: the link of a node goes down, or all others have moved, and its log says nothing. It says so once, and why, and once that it is over.
func TestIsolatedNodeSaysWhy(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		var down atomic.Bool
		n := w.joinerWith(1, f, func(a *actor) {
			dial := a.dial
			a.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if down.Load() {
					return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ENETUNREACH}
				}
				return dial(ctx, address)
			}
		})
		w.allAlive(10*time.Second, []*actor{f, n}, 1)
		down.Store(true)
		n.self.Member().Registry.CloseAll()
		f.kill()
		w.pass(5 * time.Minute)
		down.Store(false)
		w.pass(5 * time.Minute)
		f.start()
		w.allAlive(returnLimit, []*actor{f, n}, 1)
		w.until(10*time.Second, "it says that it is over", func() bool { return len(n.notices(gossip.KindIsolated)) == 3 })
		told := n.notices(gossip.KindIsolated)
		contains(t, errors.New(told[0]), "cannot reach any peer: Error while dialing: dial tcp: network is unreachable; check this machine's network connection")
		contains(t, errors.New(told[1]), "g2g seeds add")
		contains(t, errors.New(told[2]), "reconnected to a peer")
		haltAll([]*actor{f, n})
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

// Behind an MTU black hole, both a join and an isolated member name the MTU. Both recover with the
// link.
func TestMTUBlackHoleIsNamed(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		var narrow atomic.Bool
		behindLink := func(a *actor) {
			dial := a.dial
			a.dial = func(ctx context.Context, address string) (net.Conn, error) {
				c, err := dial(ctx, address)
				if err != nil || !narrow.Load() {
					return c, err
				}
				return &narrowConn{Conn: c}, nil
			}
		}
		f := w.founder(behindLink)
		n := w.joinerWith(1, f, behindLink)
		w.allAlive(10*time.Second, []*actor{f, n}, 1)
		n.halt()
		narrow.Store(true)
		n.start()

		_, _, err := n.dialer.DialRegistration(w.t.Context(), f.token(gossip.NominateRequest{Mode: pki.Server}).Addresses[0], pki.Pin{})
		if !errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrCrowded) {
			t.Errorf("a join would be retried or reported as refused: %v", err)
		}
		contains(t, err, "TCP connected, but the TLS handshake timed out")
		contains(t, err, "MTU")

		w.until(20*time.Second, "it reports its isolation", func() bool { return len(n.notices(gossip.KindIsolated)) > 0 })
		contains(t, errors.New(n.notices(gossip.KindIsolated)[0]),
			"cannot reach any peer: "+transport.ErrHandshakeTimeout.Error()+"; if the peers are running, check the path MTU "+
				"with ping -M do -s 1472 HOST, and lower this machine's MTU if only smaller packets get through")
		narrow.Store(false)
		w.allAlive(returnLimit, []*actor{f, n}, 1)
		haltAll([]*actor{f, n})
	})
}
