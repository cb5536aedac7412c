package core

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// SilentCaller is how long a peer with calls in flight may send nothing, not even a ping.
	SilentCaller = 2 * time.Minute

	// IdleConnection is how long an unused connection to a peer that is not active stays open. It is
	// longer than any call.
	IdleConnection = time.Minute

	// PeerPoll is how often a caller checks for something that peers are about to provide.
	PeerPoll = 10 * time.Millisecond
)

// SelfConfig lists what a Self needs.
type SelfConfig struct {
	Identity *pki.Identity
	Loop     *Loop
	Life     *Life
	Events   *EventLog

	// RecheckAccess ends the service calls that an eviction or the loss of a role forbids. It runs in the event loop.
	RecheckAccess func()
}

// Self is a node's own identity and membership. It implements [transport.Source], and its methods
// are safe for concurrent use.
type Self struct {
	SelfConfig
	certificate  atomic.Pointer[pki.Certificate]
	trust        atomic.Pointer[pki.Trust]
	history      atomic.Pointer[allow.History]
	member       atomic.Pointer[Member]
	memberRecord atomic.Pointer[view.MemberRecord]
	hosts        atomic.Pointer[map[netip.Addr]struct{}] // of the members, refreshed periodically
	order        publishedOrder
	silence      silence
	agreed       bool // see isComplete; owned by the event loop

	oldEpochs atomic.Pointer[map[pki.ID]uint64] // see gossip.Machine.OldEpochs

	roles             atomic.Pointer[publishedRoles] // never nil
	rolesSynchronized chan struct{}
	hold              hold
}

// NewSelf returns the state of a node that is not a member yet.
func NewSelf(cfg SelfConfig) *Self {
	s := &Self{SelfConfig: cfg, rolesSynchronized: make(chan struct{}), hold: hold{changed: make(chan struct{})}}
	s.roles.Store(&publishedRoles{})
	s.order.now.Store(newQueryOrder(nil))
	return s
}

// Hooks keeps the snapshots up to date. Other subsystems read them, so these hooks must come first.
func (s *Self) Hooks() Hooks {
	return Hooks{Deadline: s.deadline, Effects: s.publish, After: s.review, Periodic: s.sweep, Called: s.noteCall}
}

// deadline returns when the next order or urgent review is due, whichever is earlier, or zero if neither is.
func (s *Self) deadline() time.Time {
	order, review := s.order.deadline(), s.silence.deadline()
	reviewFirst := !review.IsZero() && review.Before(order)
	if order.IsZero() || reviewFirst {
		return review
	}
	return order
}

// ID returns the node's ID.
func (s *Self) ID() pki.ID { return s.Identity.ID() }

// Certificate returns the certificate in use.
func (s *Self) Certificate() *pki.Certificate { return s.certificate.Load() }

// SetCertificate replaces the certificate for future handshakes.
func (s *Self) SetCertificate(cert *pki.Certificate) { s.certificate.Store(cert) }

// Trust returns the data against which the certificates of peers are verified.
func (s *Self) Trust() *pki.Trust { return s.trust.Load() }

// MemberRecord returns the node's own member record.
func (s *Self) MemberRecord() *view.MemberRecord { return s.memberRecord.Load() }

// Member returns the node's membership, or nil if it has none.
func (s *Self) Member() *Member { return s.member.Load() }

// SetMember makes the node a member. It is called once.
func (s *Self) SetMember(m *Member) { s.member.Store(m) }

// Require returns the node's membership, or an error if it has none or has stopped.
func (s *Self) Require() (*Member, error) {
	if s.Life.Stopped.Reached() {
		return nil, ErrStopped
	}
	if m := s.Member(); m != nil {
		return m, nil
	}
	if !s.Life.Ready.Reached() {
		return nil, ErrNotRunning
	}
	return nil, ErrNoNetwork
}

// KnowsHost reports whether a member has recently had this IP address.
func (s *Self) KnowsHost(a netip.Addr) bool {
	hosts := s.hosts.Load()
	if hosts == nil || !a.IsValid() {
		return false
	}
	_, ok := (*hosts)[a]
	return ok
}

// OldRelease reports whether a certificate is known to belong to a node that runs a release before 0.8.
func (s *Self) OldRelease(certificate pki.CertificateClaims) bool {
	epochs := s.oldEpochs.Load()
	if epochs == nil {
		return false
	}
	latest, known := (*epochs)[certificate.ID]
	return known && certificate.Epoch <= latest
}

// publish updates the snapshots after a turn.
func (s *Self) publish(machine *gossip.Machine, effects gossip.Effects) {
	if effects.Roles {
		s.publishRoles(machine)
	}
	if effects.OldEpochs {
		s.oldEpochs.Store(new(machine.OldEpochs()))
	}
	if effects.Trust {
		s.history.Store(machine.EvictionHistory()) // first, so that no call sees new trust data with an old history
		s.trust.Store(machine.Trust())
		s.enforce(machine.Trust())
	}

	now := time.Now()
	// The events of this turn are emitted after the hooks, so a reader of an event finds the order pending or replaced.
	published := s.order.now.Load()
	serversChanged := slices.ContainsFunc(effects.Events, changesServers) || s.isComplete(now, machine) != published.complete
	if effects.Order || effects.Trust || serversChanged {
		s.order.changed.Store(true)
	}
	isLastTurn := published.complete && s.Life.StopRequested.Reached()
	if isLastTurn || !published.own.describes(machine.MemberRecord()) {
		// The node's forwards see a change of its own routes or tags without waiting for OrderSpacing. After the last turn,
		// no timer would publish the order.
		s.order.changed.Store(true)
		s.order.at = time.Time{}
	}

	if s.order.changed.Load() && !now.Before(s.order.next()) {
		s.publishOrder(now, machine)
	}

	for _, event := range effects.Events {
		if event.Kind == gossip.KindDead {
			s.declaredDead(now, machine, event.Peer)
		}
	}

	s.memberRecord.Store(machine.MemberRecord())
	s.publishHold(now, machine)
}

// enforce closes the connections and calls that new trust data no longer allows.
func (s *Self) enforce(t *pki.Trust) {
	if m := s.Member(); m != nil {
		for id, epoch := range t.MinEpoch {
			m.Registry.CloseBelow(id, epoch)
		}
		m.Registry.CloseOut(t, time.Now())
		if !t.Revocations.IsEmpty() {
			s.RecheckAccess()
		}
	}
}

// sweep closes idle and silent connections, and those whose memberships have expired.
func (s *Self) sweep(now time.Time, machine *gossip.Machine) {
	m := s.Member()
	m.Registry.CloseOut(s.Trust(), now)
	m.Registry.CloseSilent(int32(SilentCaller / HookPeriod))
	m.Registry.KeepAlive(now, now.Add(HookPeriod), machine.Untranslated)
	if isMember := machine.Evicted(now) == ""; isMember != s.order.now.Load().own.isMember() {
		s.order.changed.Store(true)
	}
	hosts := machine.Hosts()
	s.hosts.Store(&hosts)
	m.Pool.Sweep(IdleConnection, machine.Warm)
	m.OwnPool.Sweep(IdleConnection, func(pki.ID) bool { return false })
}
