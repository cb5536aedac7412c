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
	n.local.openedAdmin(path)
	s := admin.NewServer(doors{n}, n.events.ring, n.past, n.log)
	n.tasks.Go(func() { n.served("admin", s.Serve(listener)) })
	return s, nil
}

// Turn grows with every turn of the loop.
func (n doors) Turn() uint64 { return n.work.turns.Load() }

// Picture is what the node knows now.
func (n *Node) Picture(ctx context.Context) (admin.Picture, error) {
	p := admin.Picture{
		ID: n.ID(), Name: n.cfg.Load().Name, Version: n.opt.Version, Started: n.started, Now: time.Now(), AdminAddress: n.Info().Admin,
		Leaving: n.life.asked(),
	}
	p.TakeRate, p.GiveRate = n.trade.taken.Rate(p.Now), n.trade.given.Rate(p.Now)
	p.Tags = n.listTags()
	p.DataReceived = n.dir.Samples().Received()
	if err := n.disk.err(); err != nil {
		p.DiskError = err.Error()
	}
	m, err := n.membership()
	if errors.Is(err, ErrNoNetwork) {
		return p, nil
	}
	if err != nil {
		return admin.Picture{}, fmt.Errorf("look at the node: %w", err)
	}
	p.Genesis, p.Chain, p.GossipAddress, p.RegisterAddress = m.genesis, *m.chain.Load(), m.gossipAt, m.registerAt
	s, err := n.snapshot(ctx)
	if err != nil {
		return admin.Picture{}, fmt.Errorf("look at the node: %w", err)
	}
	p.Gossip, p.Leaf, p.Leaves = &s, n.leaf.Load().Claims, map[pki.ID]pki.LeafClaims{}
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

// Nominate makes a token of this node. What the request leaves open is as with g2g nominate: good for one joiner in server mode, for half an hour.
func (n *Node) Nominate(ctx context.Context, req gossip.NominateRequest) (token pki.Token, nomination pki.Nomination, err error) {
	m, err := n.membership()
	if err != nil {
		return token, nomination, fmt.Errorf("nominate: %w", err)
	}
	if hosts := m.tokenHosts.Load(); len(req.Addresses) == 0 && hosts != nil {
		req.Addresses = *hosts
	}
	req.Mode = cmp.Or(req.Mode, pki.Server)
	req.Life = cmp.Or(req.Life, FirstTokenLife)
	req.Uses = cmp.Or(req.Uses, 1)
	var verdict error
	if err := n.do(ctx, func(now time.Time, m *gossip.Machine) {
		verdict = n.durably(func() (err error) { token, nomination, err = m.Nominate(now, req); return err })
	}); err != nil {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	if verdict != nil {
		return pki.Token{}, pki.Nomination{}, also{verdict, ErrRefused}
	}
	return token, nomination, nil
}

// ErrNoService is an address that is none of this node's added services. Nothing was changed.
var ErrNoService = errors.New("no such service was added here")

// Services lists this node's shared addresses, and those that peers name.
func (n *Node) Services(ctx context.Context) (list []gossip.Service, err error) {
	if _, err := n.membership(); err != nil {
		return nil, fmt.Errorf("services: %w", err)
	}
	err = n.do(ctx, func(_ time.Time, m *gossip.Machine) { list = m.Services() })
	return list, err
}

// AddService makes an address one of this node's services, for good. One that it is already changes nothing.
func (n *Node) AddService(ctx context.Context, address string) error {
	_, err := n.changeServices(ctx, func(now time.Time, m *gossip.Machine) (bool, error) { return m.AddService(now, address) })
	return err
}

// RemoveService undoes AddService. One of the configuration stays (ErrNoService).
func (n *Node) RemoveService(ctx context.Context, address string) error {
	changed, err := n.changeServices(ctx, func(now time.Time, m *gossip.Machine) (bool, error) { return m.RemoveService(now, address) })
	if err == nil && !changed {
		return fmt.Errorf("remove service %q: %w: %w", address, admin.ErrInvalid, ErrNoService)
	}
	return err
}

func (n *Node) changeServices(ctx context.Context, change func(time.Time, *gossip.Machine) (bool, error)) (changed bool, err error) {
	if _, err := n.membership(); err != nil {
		return false, fmt.Errorf("services: %w", err)
	}
	var fault error
	err = n.do(ctx, func(now time.Time, m *gossip.Machine) {
		fault = n.durably(func() (err error) { changed, err = change(now, m); return err })
	})
	return changed, firstOf(err, fault)
}
