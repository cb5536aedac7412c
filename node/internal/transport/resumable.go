package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/resume"
	"github.com/g2g-net/g2g/pki"
)

// This file lets the HTTP/2 connection of a patient caller outlive its TLS connections, which are its carriers (B12). The
// connection and each carrier have their own entries in the registry. A rule about paths closes carriers, and a rule
// about trust closes both. Calls never move, so allow lists, drains and statistics know nothing of this.

// A Resumer is what resumable connections need from their node. Its methods must be safe for concurrent use.
type Resumer interface {
	// Paths returns the latest paths to a peer, or nothing if it is no longer known.
	Paths(context.Context, pki.ID) []string

	// CatchUp blocks until the node has applied the access records that it may have missed. afterAbsence says that the
	// connection has been silent for so long that the node may have been cut off.
	CatchUp(ctx context.Context, afterAbsence bool) error

	// Resumed reports that a caller has continued its connection from an address, after some silence. It must not block.
	Resumed(caller pki.Chain, from net.Addr, silence time.Duration)
}

// A resumable is the connection that gRPC gets, beneath a [paced] whose receipts confirm its data.
type resumable struct {
	*resume.Stream
	id       resume.ID
	entry    *connection
	registry *Registry
	pool     *Pool // nil on the provider
	paced    *paced

	local, remote net.Addr // of the first carrier
	budget        *grpcx.Budget
	maxKept       int64

	carrier   atomic.Pointer[carrier] // the latest, even if it has failed
	allocated atomic.Int64            // bytes for unconfirmed data
	hold      atomic.Int64            // on the caller, what the provider has last stated
	lastFIN   atomic.Int64            // Unix nanoseconds; see patience.SessionFacts
	open      context.Context         //nolint:containedctx // ends with the entry
	cancel    context.CancelFunc

	mu        sync.Mutex
	rules     patience.Session
	reviewed  surroundings
	waiting   Waiting            // zero while the carrier works
	attaching int                // carriers between their handshake and their attach
	interrupt context.CancelFunc // of the latest dial
	timer     *time.Timer
	paths     []string // see latestPaths
	replaced  bool     // new calls have been sent elsewhere
}

// newResumable registers a resumable connection on its first carrier. It takes the peer's identity and the registry's key
// from that carrier, which must not be registered yet. calls is nil on the caller, and pool on the provider.
func (r *Registry) newResumable(first *carrier, pool *Pool, calls *inflight.Tracker, limits Limits) (*resumable, error) {
	c := first.entry
	id, err := c.info.State.ExportKeyingMaterial("EXPORTER-"+resumeProtocol, nil, len(resume.ID{}))
	if err != nil {
		return nil, err
	}

	s := &resumable{
		id: resume.ID(id), registry: r, pool: pool, local: first.LocalAddr(), remote: first.RemoteAddr(), maxKept: int64(limits.connWindow()),
	}
	s.open, s.cancel = context.WithCancel(context.Background())
	s.entry = &connection{
		raw: hook(aborting{s}), resumable: s, inbound: c.inbound, programs: c.programs, verify: c.verify, rolesOf: c.rolesOf,
		allow: c.allow, owner: c.owner, key: c.key, claims: c.claims, info: c.info, handshake: c.handshake,
	}
	s.entry.verdict.Store(c.verdict.Load())
	c.key = nil
	first.of = s
	first.Attached()

	s.Stream = resume.New(first, resume.Config{Limit: s.keepLimit, Allocated: s.allocate, Changed: s.step})
	s.paced = paceResumable(s, !c.inbound)
	if calls != nil {
		s.budget = calls.Budget()
		s.entry.load = calls.Open(inflight.Member, s.entry.end)
		s.entry.load.SetConfirm(s.paced.awaitConfirmation)
	} else {
		s.budget = pool.config.Budget
	}

	r.add(s.entry)
	return s, nil
}

// allocate counts the memory for unconfirmed data toward the budget.
func (s *resumable) allocate(bytes int64) {
	s.allocated.Add(bytes)
	s.budget.Retain(bytes)
}

// keepLimit returns how many unconfirmed bytes make the writer pause.
func (s *resumable) keepLimit() int64 {
	return max(resume.MinKept, min(s.maxKept, s.budget.RetainLimit(s.allocated.Load())))
}

// Close ends the connection for gRPC, which closes it a second after its last write. A provider keeps its last responses
// until the caller has closed it too. gRPC closes during a write only if it has given up on the rest.
func (s *resumable) Close() error {
	if s.entry.load == nil || !s.entry.load.Unconfirmed() || s.paced.inWrite.Load() {
		s.entry.end()
		return nil
	}

	s.Finish()
	limit := time.AfterFunc(maxLinger, func() { s.giveUp(patience.TimedOut) })
	context.AfterFunc(s.open, func() { limit.Stop() })
	return nil
}

func (s *resumable) LocalAddr() net.Addr  { return s.local }
func (s *resumable) RemoteAddr() net.Addr { return s.remote }

// gRPC sets deadlines only to hasten a Close, which interrupts reads and writes anyway.
func (s *resumable) SetDeadline(time.Time) error      { return nil }
func (s *resumable) SetReadDeadline(time.Time) error  { return nil }
func (s *resumable) SetWriteDeadline(time.Time) error { return nil }

// aborting is the raw connection of a resumable's entry, whose Close ends it permanently.
type aborting struct{ *resumable }

func (a aborting) Close() error {
	a.cancel()
	reason := net.ErrClosed
	if aborted := a.entry.aborted.Load(); aborted != nil {
		reason = *aborted
	}
	a.Abort(reason)
	return nil
}

// calls returns the entry that has the calls of c, which is c itself unless it is a carrier.
func (c *connection) calls() *connection {
	if s := c.carries.Load(); s != nil {
		return s.entry
	}
	return c
}

// onPath returns the entry that has the socket of c, which is c itself unless it is resumable.
func (c *connection) onPath() *connection {
	if c.resumable != nil {
		return c.resumable.carrier.Load().entry
	}
	return c
}

// proxied reports whether the caller uses an outbound proxy for the current carrier.
func (s *resumable) proxied() bool { return s.carrier.Load().proxied || s.paced.peerProxied.Load() }

// beginAttach suspends the limits on waiting until end is called, which takes the next step.
func (s *resumable) beginAttach() (end func()) {
	s.step() // a limit may have passed while this host slept

	s.mu.Lock()
	defer s.mu.Unlock()
	s.attaching++
	return func() { s.tell(func(*patience.Session) { s.attaching-- }) }
}

// admit blocks until the node has the access records that it may have missed, and then checks the certificates of the
// connection and of its next carrier. The connection keeps the roles and the membership of its first certificate.
func (s *resumable) admit(ctx context.Context, source Source, next *connection) error {
	silence := time.Since(time.Unix(0, s.entry.onPath().lastRead.Load()))
	if err := s.registry.Resumer.CatchUp(ctx, silence > patience.Limit); err != nil {
		return err
	}

	// Revoking any carrier's certificate must end the connection, whose own epoch is that of its first.
	if next.claims.Epoch < s.entry.claims.Epoch {
		return errors.Join(resume.ErrEnded, errors.New("the certificate is older than the connection's"))
	}

	s.entry.renewedUntil.Store(&next.claims.NotAfter)
	for _, c := range []*connection{next, s.entry} {
		member, err := c.verifyMember(source.Trust(), time.Now())
		if err == nil && s.entry.allow != nil {
			err = s.entry.allow(member.Chain)
		}
		if err != nil {
			return errors.Join(resume.ErrEnded, err)
		}
	}
	return nil
}

// attached starts to use a new carrier.
func (s *resumable) attached() {
	s.registry.traffic.resumed.Add(1)
	s.paced.changePath()
}
