package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// visit dials a service in a goroutine of its own.
func (n *Node) visit(v gossip.Visit) {
	m := n.member.Load()
	if !n.workers.begin() {
		n.machine.VisitFailed(time.Now(), v.Address, "too many calls in flight")
		return
	}
	if v.Register {
		n.tasks.Go(func() {
			defer n.workers.end()
			n.visitAcceptor(m, v)
		})
		return
	}
	n.tasks.Go(func() {
		who, resp, err := n.visitAt(m, v)
		n.workers.end()
		n.post(func(now time.Time, machine *gossip.Machine) {
			if err != nil {
				machine.VisitFailed(now, v.Address, err.Error())
				if transport.LeafRefused(err) {
					machine.LeafRefused(now)
				}
				return
			}
			machine.Visited(now, v.Address, who, resp)
		})
	})
}

// visitAcceptor asks at a Registration port which member is there, and has the machine join it.
func (n *Node) visitAcceptor(m *member, v gossip.Visit) {
	contact, err := n.acceptorAt(v.Address, v.Timeout, m.genesis.Network().Pin())
	if err != nil {
		n.log.Debug("failed to reach a registration address from the join token", "address", v.Address, "error", err)
		return
	}
	n.post(func(now time.Time, machine *gossip.Machine) {
		machine.Introduce(now, contact.ID, []*view.Contact{contact})
	})
}

func (n *Node) acceptorAt(address string, limit time.Duration, network pki.Pin) (*view.Contact, error) {
	conn, leaf, err := n.dialRegistration(context.Background(), address, network)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	welcome, err := transport.Peek(ctx, conn, leaf, network)
	return welcome.Contact, err
}

// seedsEvery is the minimum time between two checks for new seed addresses.
const seedsEvery = 500 * time.Millisecond

// keepSeeds hands the seed addresses to the writer if they have changed. A failure to save them is
// not fatal, and the node tries again.
func (n *Node) keepSeeds() {
	if seeds := n.machine.Seeds(); !slices.Equal(seeds, n.seeds) {
		n.seeds, n.disk.next().seeds = seeds, seeds
		n.advanceWriter()
	}
}

// visitAt introduces this node to whoever stands behind a service, unless that is this very node.
func (n *Node) visitAt(m *member, v gossip.Visit) (who pki.ID, resp gossip.JoinResponse, err error) {
	addresses, err := n.names.behind(context.Background(), v.Address) // which the end of the node ends
	if err != nil {
		return pki.ID{}, resp, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), v.Timeout)
	defer cancel()
	conn, who, err := n.meet(ctx, m, addresses)
	if onlyHome(err) {
		return n.ID(), resp, nil
	}
	if err != nil {
		return pki.ID{}, resp, err
	}
	defer func() { _ = conn.Close() }()
	answer, err := transport.Ask(ctx, conn, m.gate, v.Request)
	if err != nil {
		return pki.ID{}, resp, err
	}
	resp, ok := answer.(gossip.JoinResponse)
	if !ok {
		return pki.ID{}, resp, fmt.Errorf("unexpected response %T to a join request", answer)
	}
	return who, resp, nil
}

// errHome says that a visit came back to this very node.
var errHome = errors.New("the address points to this node itself")

// onlyHome tells whether each address that was tried led to this very node.
func onlyHome(err error) bool {
	all, ok := errors.AsType[interface {
		error
		Unwrap() []error
	}](err)
	return ok && !slices.ContainsFunc(all.Unwrap(), func(err error) bool { return !errors.Is(err, errHome) })
}

// meet finds another member at one of several addresses. One that leads home is as good as none.
func (n *Node) meet(ctx context.Context, m *member, addresses []string) (*grpc.ClientConn, pki.ID, error) {
	type host struct {
		conn *grpc.ClientConn
		id   pki.ID
	}
	config := transport.PoolConfig{Source: doors{n}, Registry: m.registry, Dial: n.opt.Dial}
	found, err := transport.First(ctx, addresses, func(ctx context.Context, address string) (host, error) {
		conn, who, err := transport.Visit(ctx, config, address)
		if err == nil && who == n.ID() {
			_ = conn.Close()
			err = errHome
		}
		return host{conn, who}, err
	}, func(h host) { _ = h.conn.Close() })
	return found.conn, found.id, err
}
