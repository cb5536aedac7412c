package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/resume"
	"github.com/g2g-net/g2g/pki"
)

// This file is the caller's side of attaching a carrier.

// redial carries out a step that asks for a dial, and reports the result to the rules. The end of ctx interrupts
// only the dial and its handshake.
func (s *resumable) redial(ctx context.Context, step patience.Step) {
	result := s.replaceCarrier(ctx, step)
	if result == patience.Attached {
		s.pool.retrying.resign(s)
	} else {
		s.pool.retrying.volunteer(s)
	}
	s.tell(func(rules *patience.Session) { rules.Dialed(time.Now(), result) })
}

// replaceCarrier dials the peer, and moves there unless the old carrier has recovered meanwhile.
func (s *resumable) replaceCarrier(ctx context.Context, step patience.Step) patience.DialResult {
	old := s.carrier.Load()
	lastRead := old.entry.lastRead.Load()

	// A firewall may drop a direct flow after its first bytes. The backoff must start before the dial, or the new carrier
	// would become direct too.
	suspected := step.Stalled && old.entry.session.Suspect()
	next, err := s.dialCarrier(ctx, old, step.Waiting)
	recovered := step.Waiting && !s.State().Detached && old.entry.lastRead.Load() != lastRead
	if suspected && (err != nil || recovered) {
		old.entry.session.Acquit()
	} else if suspected {
		s.pool.Redial(s.entry.claims.ID) // the peer's other direct connections would stall next
	}

	switch {
	case err != nil:
		return resultOf(err, old.entry.via)
	case recovered:
		_ = next.Close()
		return patience.Attached
	}

	if err := s.attach(next); err != nil {
		next.Discard()
		if errors.Is(err, resume.ErrEnded) {
			s.entry.abort(resume.ErrEnded)
		}
		return patience.Failed
	}
	return patience.Attached
}

// resultOf classifies the errors of a dial by all paths. relay is the address of the old carrier's relay, if it had one.
func resultOf(err error, relay string) patience.DialResult {
	all, _ := errors.AsType[failures](err)
	notLinked := func(err error) bool {
		e, ok := errors.AsType[notLinkedError](err)
		return ok && e.relay == relay
	}
	switch {
	case isRefused(err):
		return patience.Refused
	case slices.ContainsFunc(all, notLinked):
		return patience.NotLinked
	}
	return patience.Failed
}

// dialCarrier returns the first carrier to complete its handshake. Its attempts are short, because a new one finds a
// path that has returned sooner than TCP's retransmissions do.
func (s *resumable) dialCarrier(ctx context.Context, old *carrier, waiting bool) (*carrier, error) {
	p, id := s.pool, s.entry.claims.ID
	p.mu.Lock()
	limit := p.peers[id].connectLimit(false) + old.entry.handshake
	p.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout+3*limit)
	defer cancel()

	paths := p.ownLinkFirst(s.latestPaths(ctx))
	if waiting && old.entry.via != "" {
		paths = relaysFirst(paths) // the peer's own addresses did not work before
	}
	dial := func(ctx context.Context, path string) (*carrier, error) { return s.dialPath(ctx, path, limit) }
	return First(ctx, paths, dial, func(late *carrier) { _ = late.Close() })
}

// latestPaths returns the paths to the peer. A held connection can outlast the peer's entry in the view, so it remembers
// the last ones.
func (s *resumable) latestPaths(ctx context.Context) []string {
	paths := s.registry.Resumer.Paths(ctx, s.entry.claims.ID)

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(paths) > 0 {
		s.paths = paths
	}
	// The record of a peer without a link may list no relay, although the peer will return to its last one.
	last := s.carrier.Load()
	listsNoRelay := len(ownAddresses(s.paths)) == len(s.paths)
	if len(s.paths) == 0 || (listsNoRelay && last.entry.via != "") {
		return append(slices.Clip(s.paths), last.path)
	}
	return s.paths
}

// relaysFirst returns the paths with those through relays ahead of the others.
func relaysFirst(paths []string) []string {
	own := ownAddresses(paths)
	return append(lists.Filter(paths, func(path string) bool { return !slices.Contains(own, path) }), own...)
}

// dialPath opens a carrier by one path, and completes its handshake.
func (s *resumable) dialPath(ctx context.Context, path string, limit time.Duration) (*carrier, error) {
	p, id := s.pool, s.entry.claims.ID
	socket, err := p.connect(ctx, id, path, limit)
	if err != nil {
		return nil, err
	}
	tune(socket)

	creds := peerCredentials{source: p.config.Source, registry: s.registry, expected: id, programs: true, owner: s.entry.owner, attaches: true}
	next, err := creds.secure(ctx, p.route(socket, path))
	if err != nil {
		return nil, err
	}
	next.of = s
	return next, nil
}

// attach moves the connection to a carrier that has completed its handshake.
func (s *resumable) attach(next *carrier) error {
	if !resumes(next.entry.info.State) {
		return resume.ErrEnded // the peer has restarted without routes
	}

	defer s.beginAttach()()

	ctx, cancel := context.WithTimeout(s.open, attachTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, next.Discard)
	defer keep()

	err := s.Resume(next, s.id, handshakeTimeout+next.entry.handshake, func() error {
		if err := s.admit(ctx, s.pool.config.Source, next.entry); err != nil {
			return err
		}
		// The records may have ended the calls, whose data must not reach the peer then.
		if !keep() || !s.entry.sent.busy() {
			return resume.ErrEnded
		}
		return nil
	})
	if err == nil {
		s.attached()
	}
	return err
}

// testAlternative calls another provider of the connection's service, if there is one, and reports an answer to the
// rules. That shows that this node is not the one that is cut off.
func (s *resumable) testAlternative() {
	id := s.entry.owner.Alternative()
	if id.IsZero() {
		return
	}

	if isSelf := id == s.pool.config.Source.Certificate().Claims.ID; !isSelf {
		ctx, cancel := context.WithTimeout(s.open, handshakeTimeout)
		defer cancel()
		conn, err := s.pool.Conn(id, s.registry.Resumer.Paths(ctx, id))
		if err != nil {
			return
		}
		if _, err := Ping(ctx, conn); err != nil {
			return
		}
	}
	s.tell((*patience.Session).AlternativeAnswered)
}

// retriers chooses one connection for each peer that keeps dialing while dials fail, so that the cost of an outage does
// not grow with the number of connections. The zero value is ready to use.
type retriers struct {
	mu     sync.Mutex
	byPeer map[pki.ID]*resumable
}

// volunteer makes s the one that retries its peer, unless another does.
func (r *retriers) volunteer(s *resumable) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byPeer == nil {
		r.byPeer = map[pki.ID]*resumable{}
	}
	if r.byPeer[s.entry.claims.ID] == nil && s.open.Err() == nil {
		r.byPeer[s.entry.claims.ID] = s
	}
}

// yields reports whether another connection than s retries its peer.
func (r *retriers) yields(s *resumable) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	other := r.byPeer[s.entry.claims.ID]
	return other != nil && other != s
}

// resign lets the peer's other connections dial at once, if s was the one that retried.
func (r *retriers) resign(s *resumable) {
	id := s.entry.claims.ID
	r.mu.Lock()
	wasRetrying := r.byPeer[id] == s
	if wasRetrying {
		delete(r.byPeer, id)
	}
	r.mu.Unlock()

	if wasRetrying {
		s.registry.RetryWaiting(id)
	}
}
