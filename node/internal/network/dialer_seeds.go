package network

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Seeds returns the seed addresses of this node and its peers.
func (d *Dialer) Seeds(ctx context.Context) (list []gossip.SeedAddress, err error) {
	if _, err := d.Self.Require(); err != nil {
		return nil, fmt.Errorf("list seed addresses: %w", err)
	}
	err = d.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { list = m.SeedAddresses() })
	return list, err
}

// AddSeed adds a seed address and saves it.
func (d *Dialer) AddSeed(ctx context.Context, address string) error {
	_, err := d.changeSeeds(ctx, func(now time.Time, m *gossip.Machine) (bool, error) { return m.AddSeed(now, address) })
	return err
}

// RemoveSeed removes a seed address that AddSeed added.
func (d *Dialer) RemoveSeed(ctx context.Context, address string) error {
	changed, err := d.changeSeeds(ctx, func(now time.Time, m *gossip.Machine) (bool, error) { return m.RemoveSeed(now, address) })
	if err == nil && !changed {
		return fmt.Errorf("remove seed address %q: %w: %w", address, core.ErrInvalid, core.ErrNoService)
	}
	return err
}

// changeSeeds runs change in the event loop, and waits until the result is on disk.
func (d *Dialer) changeSeeds(ctx context.Context, change func(time.Time, *gossip.Machine) (bool, error)) (changed bool, err error) {
	if _, err := d.Self.Require(); err != nil {
		return false, fmt.Errorf("update seed addresses: %w", err)
	}
	err = d.Loop.Durably(ctx, d.Loop.Do, func(now time.Time, m *gossip.Machine) (err error) {
		changed, err = change(now, m)
		return err
	})
	return changed, err
}

// DialSeed dials a seed address, and returns the function that records the result in the machine;
// see [core.Network].
func (d *Dialer) DialSeed(visit gossip.Visit) core.LoopFunc {
	m := d.Self.Member()
	if visit.Register {
		return d.findAcceptor(m, visit)
	}
	peer, resp, err := d.greetSeed(m, visit)
	return func(now time.Time, machine *gossip.Machine) {
		if err == nil {
			machine.Visited(now, visit.Address, peer, resp)
			return
		}
		machine.VisitFailed(now, visit.Address, err.Error())
		if why, rejected := transport.Rejected(err); rejected && !peer.IsZero() {
			machine.Rejected(now, peer, why)
		}
		if transport.CertificateRefused(err) {
			machine.CertificateRefused(now)
		}
	}
}

// findAcceptor asks a registration port which member it belongs to. It returns the function that
// introduces that member to the machine, or reports the failure.
func (d *Dialer) findAcceptor(m *core.Member, v gossip.Visit) core.LoopFunc {
	record, err := d.acceptorAt(v.Address, v.Timeout, m.Genesis.Network().Pin())
	if err != nil {
		d.Log.Debug("failed to reach a registration address from the join token", "address", v.Address, "error", err)
		return func(now time.Time, machine *gossip.Machine) { machine.VisitFailed(now, v.Address, err.Error()) }
	}

	// A provisional record does not replace an outdated one in the view, so ask the member for its full record. If that
	// fails, the machine makes its own attempts, which also tell it why.
	if record.IsProvisional() && record.ID != d.Self.ID() {
		if resp, err := d.greetAcceptor(m, record, v); err == nil {
			return func(now time.Time, machine *gossip.Machine) { machine.Visited(now, v.Address, record.ID, resp) }
		}
	}
	return func(now time.Time, machine *gossip.Machine) {
		machine.Introduce(now, record.ID, []*view.MemberRecord{record})
	}
}

// greetAcceptor introduces this node to a member at the addresses in its record. It bypasses the pool, whose connection may
// still lead to the member's previous address.
func (d *Dialer) greetAcceptor(m *core.Member, record *view.MemberRecord, v gossip.Visit) (gossip.JoinResponse, error) {
	if err := d.Self.CheckMembership(record.Chain); err != nil {
		return gossip.JoinResponse{}, err
	}
	greet := func(_ context.Context, address string) (gossip.JoinResponse, error) {
		peer, resp, err := d.greetSeed(m, gossip.Visit{Address: address, Request: v.Request, Timeout: v.Timeout})
		if err == nil && peer != record.ID {
			err = core.ErrUnreachable
		}
		return resp, err
	}
	return transport.First(context.Background(), record.Addresses, greet, func(gossip.JoinResponse) {})
}

// acceptorAt returns the member record of the node whose registration port is at address.
func (d *Dialer) acceptorAt(address string, limit time.Duration, network pki.Pin) (*view.MemberRecord, error) {
	conn, cert, err := d.DialRegistration(context.Background(), address, network)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	welcome, err := transport.Peek(ctx, conn, cert, network)
	return welcome.MemberRecord, err
}

// greetSeed introduces this node to the member at a seed address, and returns that member's ID and response. If
// the address leads only to this node, it returns this node's own ID. The ID is also set if the request fails.
func (d *Dialer) greetSeed(m *core.Member, visit gossip.Visit) (peer pki.ID, resp gossip.JoinResponse, err error) {
	addresses, connect, err := d.route(context.Background(), visit.Address) // Close cancels the lookup
	if err != nil {
		return pki.ID{}, resp, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), visit.Timeout)
	defer cancel()
	conn, peer, err := d.firstPeer(ctx, m, addresses, connect)
	if onlySelf(err) {
		return d.Self.ID(), resp, nil
	}
	if err != nil {
		return pki.ID{}, resp, err
	}
	defer func() { _ = conn.Close() }()
	answer, err := transport.Ask(ctx, conn, m.Gate, visit.Request)
	if err != nil {
		return peer, resp, err
	}
	resp, ok := answer.(gossip.JoinResponse)
	if !ok {
		return pki.ID{}, resp, fmt.Errorf("unexpected response %T to a join request", answer)
	}
	return peer, resp, nil
}

// errSelf means that a seed address leads to this node itself.
var errSelf = errors.New("the address points to this node itself")

// onlySelf reports whether every address that was tried led to this node.
func onlySelf(err error) bool {
	all, ok := errors.AsType[interface {
		error
		Unwrap() []error
	}](err)
	return ok && !slices.ContainsFunc(all.Unwrap(), func(err error) bool { return !errors.Is(err, errSelf) })
}

// firstPeer connects to the first of the addresses at which another member answers.
func (d *Dialer) firstPeer(ctx context.Context, m *core.Member, addresses []string, connect transport.Dialer) (*grpc.ClientConn, pki.ID, error) {
	type host struct {
		conn *grpc.ClientConn
		id   pki.ID
	}
	pool := transport.PoolConfig{Source: d.Self, Registry: m.Registry, Dial: connect}
	found, err := transport.First(ctx, addresses, func(ctx context.Context, address string) (host, error) {
		conn, who, err := transport.Visit(ctx, pool, address)
		if errors.Is(err, pki.ErrStranger) {
			d.foreignSeed.Do(func() { d.Alerts.Warn("a seed address leads to a node outside this network", "error", err) })
		}
		if err == nil && who == d.Self.ID() {
			_ = conn.Close()
			err = errSelf
		}
		return host{conn, who}, err
	}, func(h host) { _ = h.conn.Close() })
	return found.conn, found.id, err
}
