package proxy

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// verifyWait limits how long a connection waits until the holder of its address is verified. It covers a catch-up of 10 s,
// followed by a lookup of 5 s.
const verifyWait = 20 * time.Second

// A memberTunnel is an open connection to an address.
type memberTunnel struct {
	address netip.Addr
	end     context.CancelFunc
}

// carry runs the tunnel of a client to the holder of the address that it has dialed. It is otherwise like [forward.carry].
func (m *memberPorts) carry(ctx context.Context, f *forward, client *socket) error {
	// Register before choosing the member, so that no collision is missed in between.
	address := addrPortOf(client.conn.LocalAddr()).Addr()
	ctx, unregister := m.register(ctx, address)
	defer unregister()
	defer context.AfterFunc(ctx, client.close)()

	if !client.paused { // otherwise, the previous program has chosen the member
		err := m.dispatch(ctx, f, address, client)
		if errors.Is(err, errHandOver) {
			client.paused = true
			return nil
		}
		if err != nil || !client.paused {
			return err
		}
	}
	return f.carry(ctx, client, nil)
}

// dispatch is like [forward.dispatch] for the holder of an address.
func (m *memberPorts) dispatch(ctx context.Context, f *forward, address netip.Addr, client *socket) error {
	member, err := m.awaitHolder(ctx, f, address, client)
	if err != nil {
		return err
	}

	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)
	target, release := up.ForMember(member)
	client.connected = func(*upstream.Attempt) { m.noteResult(address, health.Check{}) }

	// A client that waits for its member does not fail, so its attempts count too.
	var failure health.Check
	noteFailure := func() {
		if checks := target.Failure(); checks != nil && !client.established {
			failure = (*checks)[0]
			m.noteResult(address, failure)
		}
	}
	err = f.through(target).dispatch(ctx, client, func(*upstream.Attempt, error) { noteFailure() })
	noteFailure()

	// After a failure to connect, the next client should not have to wait for gRPC's backoff.
	failedToConnect := failure.Cause == health.CauseUnreachable || failure.Cause == health.CauseRelay
	release(client.established || !failedToConnect)
	return err
}

// register returns a context that also ends when an address becomes contested.
func (m *memberPorts) register(ctx context.Context, address netip.Addr) (_ context.Context, unregister func()) {
	ctx, cancel := context.WithCancel(ctx)
	t := &memberTunnel{address: address, end: cancel}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.tunnels[t] = struct{}{}
	if p := m.addresses[address]; p != nil && p.Contested() {
		cancel()
	}
	return ctx, func() {
		cancel()
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.tunnels, t)
		m.lastUsed = time.Now()
	}
}

// awaitHolder returns the member to which an address leads, once that is verified. It returns errHandOver if the node
// restarts first.
func (m *memberPorts) awaitHolder(ctx context.Context, f *forward, address netip.Addr, client *socket) (pki.ID, error) {
	if err := f.network.CheckMembership(ctx); err != nil {
		return pki.ID{}, status.Error(codes.PermissionDenied, err.Error())
	}

	var restarting <-chan struct{}
	if client.restarting != nil {
		restarting = client.restarting.Done()
	}
	timeout := time.NewTimer(verifyWait)
	defer timeout.Stop()

	for {
		member, reassigned, err := m.holderOf(address, f.upstreams.Current().Allow)
		if reassigned == nil {
			return member, err
		}
		select {
		case <-reassigned:
		case <-restarting:
			return pki.ID{}, errHandOver
		case <-timeout.C:
			m.noteResult(address, unverified())
			return pki.ID{}, status.Errorf(codes.Unavailable, "%s: %s", address, unverifiedMessage)
		case <-ctx.Done():
			return pki.ID{}, status.FromContextError(ctx.Err()).Err()
		}
	}
}

// holderOf returns the member to which an address leads under an allow list. If that is not decided yet, it returns a
// channel that the next assignment closes.
func (m *memberPorts) holderOf(address netip.Addr, list config.AllowList) (_ pki.ID, reassigned <-chan struct{}, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch p := m.addresses[address]; {
	case m.rule.Allow != list:
		return pki.ID{}, m.assigned, nil
	case p == nil || p.Contested():
		return pki.ID{}, nil, status.Errorf(codes.Unavailable, "the address %s leads to no member", address)
	case !p.Holders[0].Verified:
		return pki.ID{}, m.assigned, nil
	default:
		return p.Holders[0].ID, nil, nil
	}
}

// noteResult records why the latest connection to an address has failed, or the zero check if it has not.
func (m *memberPorts) noteResult(address netip.Addr, failure health.Check) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.addresses[address]; p != nil {
		p.failure = failure
	}
}
