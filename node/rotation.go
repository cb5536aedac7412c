package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// A leaf is renewed a little before two thirds of its life: from rotateFrom of it, rotateSpread more at most. So a healthy one never
// has less than a third left, 8 h of 24 h.
const (
	rotateFrom   = 0.56
	rotateSpread = 0.10
)

// A renewal says when a leaf is renewed. Its times have no monotonic reading, which stands still while a machine sleeps: certificates
// begin and end by the calendar.
type renewal struct {
	begins time.Time // the leaf's life
	at     time.Time
}

// renewalOf renews a leaf after a part of its life, drawn so that not all nodes do it at once.
func renewalOf(now time.Time, leaf pki.LeafClaims, life time.Duration, drawn byte) renewal {
	part := rotateFrom + rotateSpread*float64(drawn)/255
	return renewal{begins: leaf.NotBefore, at: now.Round(0).Add(time.Duration(float64(life) * part))}
}

// due tells whether the leaf is to be renewed: it is old enough, or the clock was set back to before its life.
func (r renewal) due(now time.Time) bool { return !now.Before(r.at) || now.Before(r.begins) }

// rotate begins a new epoch with a new leaf. Connections that are open keep the old one until they are renewed.
func (n *Node) rotate(now time.Time) error {
	n.renewal = renewal{begins: now.Round(0), at: now.Round(0).Add(time.Minute)} // when it is tried again, if this fails
	if _, err := n.machine.Rotate(now); err != nil {
		n.log.Error("failed to rotate certificate", "error", err)
		return fmt.Errorf("renew certificate: %w", err)
	}
	n.turn(nil) // saves the epoch, then mints its certificate
	return n.fatal
}

// renew mints the leaf of the machine's epoch, if it is another than the leaf's in use: after a rotation, or after peers told this
// node, in a restored backup, of a later epoch than it knew.
func (n *Node) renew(now time.Time) {
	m, leaf, epoch := n.member.Load(), n.leaf.Load(), n.machine.Epoch()
	if m == nil || leaf == nil || leaf.Claims.Epoch == epoch {
		return
	}
	if err := n.mint(now, m.genesis, *m.chain.Load(), epoch); err != nil {
		n.log.Error("failed to create certificate", "error", err)
		return
	}
	n.events.tell(gossip.Notice{Kind: gossip.KindRotated, Severity: gossip.Info,
		Detail: fmt.Sprintf("new certificate, epoch %d", epoch)})
}

// mint makes the leaf of an epoch and sets the time of its renewal.
func (n *Node) mint(now time.Time, genesis pki.Genesis, chain pki.Chain, epoch uint64) error {
	leaf, err := pki.MintLeaf(n.opt.Random, n.identity, genesis.Network(), chain, epoch, now, n.cfg.Load().Leaf.Life)
	if err != nil {
		return err
	}
	n.leaf.Store(leaf)
	var b [1]byte
	if _, err := n.opt.Random.Read(b[:]); err != nil {
		return err
	}
	n.renewal = renewalOf(now, leaf.Claims, n.cfg.Load().Leaf.Life, b[0])
	return nil
}

// Rotate replaces the node's TLS certificate immediately.
//
// If revoke is true, Rotate also revokes all of the node's earlier certificates, and peers reject
// those certificates even on established connections. Use this if a certificate's key has leaked.
// Before it revokes them, the node uses the new certificate to reconnect to the peers in its
// connection pool, so that it stays connected.
func (n *Node) Rotate(ctx context.Context, revoke bool) (admin.Rotated, error) {
	m, err := n.membership()
	if err != nil {
		return admin.Rotated{}, fmt.Errorf("rotate: %w", err)
	}
	var fault error
	err = n.do(ctx, func(now time.Time, _ *gossip.Machine) { fault = n.rotate(now) })
	if err = firstOf(err, fault); err == nil {
		err = n.flush(ctx)
	}
	if err != nil {
		return admin.Rotated{}, fmt.Errorf("rotate: %w", err)
	}
	out := admin.Rotated{Leaf: n.leaf.Load().Claims}
	if !revoke {
		return out, nil
	}
	out.Redialled = n.redial(ctx, m)
	err = n.durably(ctx, n.do, func(now time.Time, machine *gossip.Machine) error {
		err := machine.RevokeLeaves(now)
		out.MinEpoch = machine.Contact().MinEpoch
		return err
	})
	if err != nil {
		return admin.Rotated{}, fmt.Errorf("rotate: revoke earlier certificates: %w", err)
	}
	return out, nil
}

func firstOf(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

// redial makes a new handshake with every peer of the client set, and counts those that answered over it.
func (n *Node) redial(ctx context.Context, m *member) int {
	ctx, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
	defer cancel()
	var answered atomic.Int64
	var wait sync.WaitGroup
	for _, c := range m.pool.Clients() {
		m.pool.Redial(c.ID)
		wait.Go(func() {
			if _, err := n.pingOnce(ctx, m, c.ID); err == nil {
				answered.Add(1)
			}
		})
	}
	wait.Wait()
	return int(answered.Load())
}

// pingOnce times one call to a peer of the view.
func (n *Node) pingOnce(ctx context.Context, m *member, id pki.ID) (time.Duration, error) {
	var addresses []string
	if err := n.do(ctx, func(_ time.Time, machine *gossip.Machine) { addresses = machine.Addresses(id) }); err != nil {
		return 0, err
	}
	conn, err := m.pool.Conn(id, addresses)
	if err != nil {
		return 0, err
	}
	rtt, err := transport.Ping(ctx, conn)
	return rtt, m.pool.WithHandshakeError(id, err)
}

// Ping measures the round-trip time (RTT) to a peer, making count attempts. After each attempt, it
// passes the RTT or the error to the callback tell. If tell returns an error, Ping stops and
// returns that error.
//
// Ping first makes one extra call to establish the connection. That call is not reported to tell.
// If it fails, Ping returns [ErrUnreachable]. Like [Node.Dial], Ping finds peers beyond the view.
func (n *Node) Ping(ctx context.Context, id pki.ID, count int, tell func(time.Duration, error) error) error {
	m, err := n.membership()
	if err != nil {
		return fmt.Errorf("ping: %w", err)
	}
	if _, err := n.resolve(ctx, id.String()); errors.Is(err, ErrUnreachable) {
		return fmt.Errorf("ping: %w", err)
	}
	if _, err := n.pingOnce(ctx, m, id); err != nil {
		return also{fmt.Errorf("ping: %w: %s", ErrUnreachable, plain(err)), err}
	}
	for range count {
		call, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
		rtt, err := n.pingOnce(call, m, id)
		cancel()
		if err := n.tellTrip(tell, rtt, err); err != nil {
			return err
		}
	}
	return nil
}
