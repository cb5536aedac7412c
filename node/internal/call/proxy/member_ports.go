package proxy

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/call/memberaddr"
	"github.com/g2g-net/g2g/node/internal/call/upstream"
	"github.com/g2g-net/g2g/node/internal/conn/handover"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// verifyWait limits how long a connection waits until the holder of its address is verified. It covers a catch-up of 10 s,
// followed by a lookup of 5 s.
const verifyWait = 20 * time.Second

// memberPorts holds the listeners of a forward on members:PORT, one at the address of each holder. It also listens at
// [memberaddr.ForChecks], which leads nowhere, but keeps a server from binding the wildcard address while there is no holder.
type memberPorts struct {
	key       string
	port      uint16
	listen    func(network, address string) (net.Listener, error)
	listeners *listenerSet

	mu        sync.Mutex
	rule      config.Passage     // of the latest assignment, if there was one
	holders   memberaddr.Holders // likewise
	addresses map[netip.Addr]*memberPort
	excess    []memberaddr.Assignment // beyond memberaddr.MaxListeners
	assigned  chan struct{}           // closed and replaced by each assignment
	tunnels   map[*memberTunnel]struct{}
	lastUsed  time.Time // when a tunnel last ended
}

// A memberPort is one address of a forward on members:PORT.
type memberPort struct {
	memberaddr.Assignment
	bindErr error
	failure health.Check // of the latest connection; zero if that has opened
}

// A memberTunnel is an open connection to an address.
type memberTunnel struct {
	address netip.Addr
	end     context.CancelFunc
}

// newMemberPorts takes over the first listener of a port, and those that the previous program has handed over.
func newMemberPorts(key string, first net.Listener, c ForwardsConfig) *memberPorts {
	m := &memberPorts{
		key: key, port: addrPortOf(first.Addr()).Port(), listen: c.Listen, listeners: newListenerSet(first),
		assigned: make(chan struct{}), tunnels: map[*memberTunnel]struct{}{},
	}
	for l := c.Handover.TakeListener(key); l != nil; l = c.Handover.TakeListener(key) {
		m.listeners.add(l)
	}
	return m
}

// handOver keeps the listeners for the next program. They share one key, because each knows its address.
func (m *memberPorts) handOver(set *handover.Set) {
	kept := map[netip.Addr]net.Listener{}
	m.listeners.release(func(address netip.Addr, l net.Listener) { kept[address] = l })

	set.KeepListener(m.key, kept[memberaddr.ForChecks]) // first, as newMemberPorts expects
	for address, l := range kept {
		if address != memberaddr.ForChecks {
			set.KeepListener(m.key, l)
		}
		_ = l.Close() // in case it could not be kept
	}
}

// MemberLists holds the allow lists of the forwards on members:PORT, each with its parsed form.
type MemberLists map[config.AllowList]allow.List

// MemberLists returns the lists that are in effect.
func (f *Forwards) MemberLists() MemberLists {
	all := MemberLists{}
	for _, e := range *f.entries.Load() {
		if e.port.members != nil {
			up := e.upstreams.Current()
			all[up.Allow] = up.Filter().Allow
		}
	}
	return all
}

// AssignAddresses gives the forwards on members:PORT the holders of their allow lists. It reports false if an address
// could not be bound, which the next call tries again. Calls must not overlap.
func (f *Forwards) AssignAddresses(holders map[config.AllowList]memberaddr.Holders) (bound bool) {
	bound = true
	for _, e := range *f.entries.Load() {
		rule := e.upstreams.Current().Passage
		if ofList, known := holders[rule.Allow]; known && e.port.members != nil {
			bound = e.port.members.assign(rule, ofList) && bound
		}
	}
	return bound
}

// MembersUsedSince reports whether a forward on members:PORT has had a connection since the given time.
func (f *Forwards) MembersUsedSince(since time.Time) bool {
	return slices.ContainsFunc(*f.entries.Load(), func(e entry) bool { return e.port.members != nil && e.port.members.usedSince(since) })
}

func (m *memberPorts) usedSince(since time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.tunnels) > 0 || m.lastUsed.After(since)
}

// assign replaces the addresses, and reports whether all of them could be bound.
func (m *memberPorts) assign(rule config.Passage, holders memberaddr.Holders) (bound bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if rule == m.rule && maps.Equal(holders, m.holders) {
		return m.bind()
	}
	m.rule = rule
	m.holders = holders

	// Without the option local, the node's own address is left to its server.
	isServed := func(a memberaddr.Assignment) bool { return rule.Local || a.Contested() || !a.Holders[0].Self }
	all := lists.Filter(memberaddr.Assign(holders), isServed)
	count := min(len(all), memberaddr.MaxListeners)

	previous := m.addresses
	m.addresses = make(map[netip.Addr]*memberPort, count)
	for _, a := range all[:count] {
		m.addresses[a.Address] = &memberPort{Assignment: a}
		if old := previous[a.Address]; old != nil {
			m.addresses[a.Address].failure = old.failure
		}
	}
	m.excess = all[count:]
	close(m.assigned)
	m.assigned = make(chan struct{})

	// The member that a connection has reached may be the newer of the two, if this node did not know of the other.
	for t := range m.tunnels {
		if p := m.addresses[t.address]; p != nil && p.Contested() {
			t.end()
		}
	}
	return m.bind()
}

// bind listens on the addresses that have one holder, and on no others. The caller holds the lock.
func (m *memberPorts) bind() (bound bool) {
	wanted := func(address netip.Addr) bool {
		p := m.addresses[address]
		return address == memberaddr.ForChecks || (p != nil && !p.Contested())
	}
	m.listeners.retain(wanted)

	bound = true
	for address, p := range m.addresses {
		if !wanted(address) || m.listeners.has(address) {
			continue
		}
		var l net.Listener
		if l, p.bindErr = m.listen("tcp", netip.AddrPortFrom(address, m.port).String()); p.bindErr != nil {
			bound = false
			continue
		}
		m.listeners.add(l)
	}
	return bound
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
