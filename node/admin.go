package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/pki"
)

// serveAdmin opens the admin socket, if there shall be one.
func (n *Node) serveAdmin() (*grpc.Server, error) {
	if n.opt.NoAdmin {
		return nil, nil
	}
	listener, path, err := admin.Listen(n.dir.Path())
	if err != nil {
		return nil, err
	}
	n.adminPath.Store(&path)
	s := admin.NewServer(doors{n}, n.events.ring, n.past, n.log)
	n.tasks.Go(func() { n.served("admin", s.Serve(listener)) })
	return s, nil
}

// Turn grows with every turn of the loop.
func (n doors) Turn() uint64 { return n.work.turns.Load() }

// Picture returns a snapshot of the node's state.
func (n *Node) Picture(ctx context.Context) (admin.Picture, error) {
	p := admin.Picture{
		ID: n.ID(), Name: n.cfg.Load().Name, Version: n.opt.Version, Started: n.started, Now: time.Now(), AdminAddress: n.Info().Admin,
		Leaving: n.life.asked(),
	}
	p.TakeRate, p.GiveRate = n.trade.taken.Rate(p.Now), n.trade.given.Rate(p.Now)
	p.Tags = n.listTags()
	n.services.describe(&p)
	p.DataReceived = n.dir.Samples().Received()
	p.DiskDelay = n.disk.latency.worst(p.Now)
	if err := n.disk.err(); err != nil {
		p.DiskError = err.Error()
	}
	m, err := n.membership()
	if errors.Is(err, ErrNoNetwork) {
		return p, nil
	}
	if err != nil {
		return admin.Picture{}, fmt.Errorf("read node state: %w", err)
	}
	p.Genesis, p.Chain, p.GossipAddress, p.RegisterAddress = m.genesis, *m.chain.Load(), m.gossipAt, m.registerAt
	s, err := n.snapshot(ctx)
	if err != nil {
		return admin.Picture{}, fmt.Errorf("read node state: %w", err)
	}
	p.Gossip, p.Leaf, p.Leaves = &s, n.leaf.Load().Claims, map[pki.ID]pki.LeafClaims{}
	n.describeRelays(m, &p)
	for _, peer := range s.Peers {
		if leaf, ok := m.registry.Leaf(peer.ID); ok {
			p.Leaves[peer.ID] = leaf
		}
	}
	return p, nil
}

// snapshot is what the machine knows now. An order that waits is published with it: who sees a peer here finds it there.
func (n *Node) snapshot(ctx context.Context) (s gossip.Snapshot, err error) {
	err = n.do(ctx, func(now time.Time, m *gossip.Machine) { s, n.order.at = m.Snapshot(now), time.Time{} })
	return s, err
}

// Nominate issues a token with which other nodes can join the network. It returns the secret token
// and its public record. The defaults match "g2g nominate": the token admits one node in server
// mode and expires after 30 minutes.
//
// A standing (reusable) token cannot be limited to one node or to a number of uses. If req.Standing
// is set, req.For and req.Uses must keep their default values, or Nominate returns [ErrInvalid].
func (n *Node) Nominate(ctx context.Context, req gossip.NominateRequest) (token pki.Token, nomination pki.Nomination, err error) {
	if req.Standing && (req.Uses > 1 || !req.For.IsZero()) {
		return token, nomination, fmt.Errorf(
			"nominate: %w: a standing token cannot be limited to one node or to a number of uses", ErrInvalid)
	}
	m, err := n.membership()
	if err != nil {
		return token, nomination, fmt.Errorf("nominate: %w", err)
	}
	if len(req.Addresses) == 0 {
		req.Addresses = n.tokenAddresses(ctx, m)
	}
	req.Mode = cmp.Or(req.Mode, pki.Server)
	req.Life = cmp.Or(req.Life, FirstTokenLife)
	req.Uses = cmp.Or(req.Uses, 1)
	var verdict error
	err = n.durably(ctx, n.do, func(now time.Time, m *gossip.Machine) error {
		token, nomination, verdict = m.Nominate(now, req)
		return verdict
	})
	switch {
	case verdict != nil || errors.Is(err, ErrNoRoom):
		return pki.Token{}, pki.Nomination{}, also{err, ErrRefused}
	case err != nil:
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	return token, nomination, nil
}

// ErrNoService is returned by [Node.RemoveService] if the seed address is not one that was added
// with [Node.AddService].
var ErrNoService = errors.New("not a seed address that was added to this node at run time")

// Services returns seed addresses, which nodes dial to discover each other. The list includes both
// the seed addresses of this node and those that its peers advertise. To find the peers that serve
// a gRPC service, use [Node.Serving].
func (n *Node) Services(ctx context.Context) (list []gossip.Service, err error) {
	if _, err := n.membership(); err != nil {
		return nil, fmt.Errorf("list seed addresses: %w", err)
	}
	err = n.do(ctx, func(_ time.Time, m *gossip.Machine) { list = m.Services() })
	return list, err
}

// AddService adds a seed address (host:port), which persists across restarts. Adding an address
// that is already present has no effect.
func (n *Node) AddService(ctx context.Context, address string) error {
	_, err := n.changeServices(ctx, func(now time.Time, m *gossip.Machine) (bool, error) { return m.AddService(now, address) })
	return err
}

// RemoveService removes a seed address that was added with [Node.AddService]. It returns
// [ErrNoService] for any other address, including one from the configuration.
func (n *Node) RemoveService(ctx context.Context, address string) error {
	changed, err := n.changeServices(ctx, func(now time.Time, m *gossip.Machine) (bool, error) { return m.RemoveService(now, address) })
	if err == nil && !changed {
		return fmt.Errorf("remove seed address %q: %w: %w", address, admin.ErrInvalid, ErrNoService)
	}
	return err
}

func (n *Node) changeServices(ctx context.Context, change func(time.Time, *gossip.Machine) (bool, error)) (changed bool, err error) {
	if _, err := n.membership(); err != nil {
		return false, fmt.Errorf("update seed addresses: %w", err)
	}
	err = n.durably(ctx, n.do, func(now time.Time, m *gossip.Machine) (err error) {
		changed, err = change(now, m)
		return err
	})
	return changed, err
}
