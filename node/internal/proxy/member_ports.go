package proxy

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/proto/health"
)

// memberPorts holds the listeners of a forward on members:PORT, one at the address of each holder. It also listens at
// [sockets.CheckAddress], which leads nowhere, but keeps a server from binding the wildcard address while there is no
// holder. A single wildcard listener would take the port from the server, and a transparent one would need privilege.
type memberPorts struct {
	key       string
	port      uint16
	listen    func(network, address string) (net.Listener, error)
	listeners *listenerSet

	mu        sync.Mutex
	rule      config.Rule     // of the latest assignment, if there was one
	holders   sockets.Holders // likewise
	addresses map[netip.Addr]*memberPort
	excess    []sockets.Assignment // beyond sockets.MaxMemberListeners
	assigned  chan struct{}        // closed and replaced by each assignment
	tunnels   map[*memberTunnel]struct{}
	lastUsed  time.Time // when a tunnel last ended
}

// A memberPort is one address of a forward on members:PORT.
type memberPort struct {
	sockets.Assignment
	bindErr error
	failure health.Check // of the latest connection; zero if that has opened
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
func (m *memberPorts) handOver(set *sockets.Handover) {
	kept := map[netip.Addr]net.Listener{}
	m.listeners.release(func(address netip.Addr, l net.Listener) { kept[address] = l })

	set.KeepListener(m.key, kept[sockets.CheckAddress]) // first, as newMemberPorts expects
	for address, l := range kept {
		if address != sockets.CheckAddress {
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
func (f *Forwards) AssignAddresses(holders map[config.AllowList]sockets.Holders) (bound bool) {
	bound = true
	for _, e := range *f.entries.Load() {
		rule := e.upstreams.Current().Rule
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
func (m *memberPorts) assign(rule config.Rule, holders sockets.Holders) (bound bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if rule == m.rule && maps.Equal(holders, m.holders) {
		return m.bind()
	}
	m.rule = rule
	m.holders = holders

	// Without the option local, the node's own address is left to its server.
	isServed := func(a sockets.Assignment) bool { return rule.Local || a.Contested() || !a.Holders[0].Self }
	all := lists.Filter(sockets.AssignAddresses(holders), isServed)
	count := min(len(all), sockets.MaxMemberListeners)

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
		return address == sockets.CheckAddress || (p != nil && !p.Contested())
	}
	m.listeners.retain(wanted)

	bound = true
	for address, p := range m.addresses {
		if !wanted(address) || m.listeners.has(address) {
			continue
		}
		l, err := m.listen("tcp", netip.AddrPortFrom(address, m.port).String())
		p.bindErr = err
		if err != nil {
			bound = false
			continue
		}
		m.listeners.add(l)
	}
	return bound
}
