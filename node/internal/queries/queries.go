// Package queries is the subsystem that asks other members and answers them. It identifies and authorizes the senders of
// queries, finds the members that package naming chooses among, and implements "g2g forget". An [Inspection] examines
// this node for g2g doctor --all, and serves and makes the read-only admin calls of --on.
//
// It must not route queries, which package engine does, or run searches, which package lookup does.
package queries

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Config lists what Queries needs.
type Config struct {
	Dir      *store.Dir
	Started  time.Time // when the node was opened
	Loop     *core.Loop
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Settings func() *config.Config
	Tags     engine.Tagged
	Random   io.Reader
	NewRand  func() (*rand.Rand, error)
	Examine  func(context.Context) (lookup.Examination, error) // see lookup.Directory

	// NoteMember is called with the verified chain of a server that takes a census. It must not block.
	NoteMember func(pki.Chain)
}

// Queries connects the query engine to a node. It implements [engine.Carrier], [engine.Overlay] and
// [engine.Authenticator], and is safe for concurrent use.
type Queries struct {
	Config
	Engine *engine.Engine
	Cache  *lookup.ViewCache

	finder     *lookup.Finder
	relocating chan struct{} // one value per background lookup of a dialed peer
	restricted sync.Map      // the names whose handlers need a signature
	guard      func() *engine.ReplayGuard

	mu          sync.Mutex
	replaceable []string // the names that were last passed to SetHandlers
	denials     []string // the details of the denied events since deniedAt
	deniedAt    time.Time
}

// New creates the query engine and the lookups that use it. It starts no goroutines.
func New(cfg Config) (*Queries, error) {
	random, err := cfg.NewRand()
	if err != nil {
		return nil, err
	}
	q := &Queries{
		Config: cfg, Cache: lookup.NewViewCache(cfg.Self.DoWithOrder), relocating: make(chan struct{}, maxRelocating),
	}
	q.guard = sync.OnceValue(q.loadGuard)
	directory := lookup.NewDirectory(q.Cache, func(e pki.Envelope) (*view.MemberRecord, error) {
		return q.Self.Member().Gate.MemberRecord(time.Now(), wire.Envelope(e))
	}, func(body []byte, known records.Admission) (wire.Admission, error) {
		return q.Self.Member().Gate.Admission(body, known)
	})
	directory.RolesOf = q.Self.RolesOf
	directory.Examine = q.Examine
	directory.Announced = q.announced
	directory.Rivals = sockets.AddressRivals
	directory.Restored = !q.Dir.RestoredAt().IsZero()
	q.Engine = engine.New(engine.Config{
		ID: q.Self.ID(), Carrier: q, Random: random, IDs: q.Random, Log: q.Log, Tagged: q.Tags, Directory: directory,
		Authenticator: q, AwaitLeave: q.awaitLeave,
	})
	q.finder = lookup.NewFinder(directory, q.Engine, q.Self.DoWithOrder)
	return q, q.Engine.Handle(engine.Forget, q.answerForget)
}

// Hooks discards the cached peers as soon as they are outdated.
func (q *Queries) Hooks() core.Hooks { return core.Hooks{Observe: q.Cache.Observe} }

// Query runs a query, and fails if its result is incomplete.
func (q *Queries) Query(ctx context.Context, query fanout.Query) (fanout.Result, error) {
	return q.run(ctx, query, q.finder.Query)
}

// run runs a query with send. On a node that has just started, it first waits for a peer, for at most three quarters of
// the query's budget. The wait is deducted from the budget.
func (q *Queries) run(
	ctx context.Context, query fanout.Query, send func(context.Context, fanout.Query) (fanout.Result, error),
) (r fanout.Result, err error) {
	budget := cmp.Or(query.Budget, fanout.DefaultBudget)
	began := time.Now()
	if deadline, ok := ctx.Deadline(); ok {
		budget = min(budget, deadline.Sub(began))
	}
	if budget > fanout.MaxBudget {
		budget = 0 // invalid, so do not wait
	}
	err = q.asMember(ctx, budget*3/4, func(ctx context.Context) (reached int, missed []fanout.Member, err error) {
		if waited := time.Since(began); waited >= core.PeerPoll && budget > 0 {
			query.Budget = max(budget-waited, budget/4)
		}
		r, err = send(ctx, query)
		return len(r.Reached), r.Missed, err
	})
	if err != nil {
		return r, fmt.Errorf("query: %w", err)
	}
	return r, nil
}

// Membership returns the error with which a query would fail because the node is not a member.
func (q *Queries) Membership() error {
	return q.asMember(context.Background(), lookupPatience, func(context.Context) (int, []fanout.Member, error) { return 0, nil, nil })
}

// A queryFunc sends a query, and returns how many members it reached and which it missed.
type queryFunc func(ctx context.Context) (reached int, missed []fanout.Member, err error)

// rejectionKey is the context key under which a query's calls record that a peer rejected this node
// as a member.
type rejectionKey struct{}

// asMember sends a query once the node has a peer, for which it waits at most patience. It fails if
// the node is no longer a member, and has the failure detector check the peers that were missed.
func (q *Queries) asMember(ctx context.Context, patience time.Duration, send queryFunc) error {
	s, err := q.awaitPeer(ctx, patience)
	if err != nil {
		return err
	}
	if s.Evicted != "" {
		return core.NotMember(s.Evicted)
	}

	var rejection atomic.Pointer[string]
	reached, missed, err := send(context.WithValue(ctx, rejectionKey{}, &rejection))
	// A peer's rejection counts only if the query reached no member besides this node.
	if why := rejection.Load(); why != nil && reached <= 1 {
		return core.NotMember(*why)
	}

	if len(missed) > 0 {
		q.Loop.Offer(func(now time.Time, m *gossip.Machine) {
			for _, member := range missed {
				m.Doubt(now, member.ID)
			}
		})
	}

	switch {
	case errors.Is(err, fanout.ErrQuery):
		return core.Also(err, core.ErrInvalid)
	case errors.Is(err, fanout.ErrBusy):
		return core.Also(err, core.ErrBusy)
	}
	return err
}

// awaitPeer returns the node's peers. If the node has just started and has not connected to the
// network yet, awaitPeer first waits for that, at most for patience.
func (q *Queries) awaitPeer(ctx context.Context, patience time.Duration) (*lookup.ViewSnapshot, error) {
	if _, err := q.Self.Require(); err != nil {
		return nil, err
	}
	for began := time.Now(); ; {
		s, err := q.Cache.Get(ctx)
		if err != nil || !s.Isolated || s.Evicted != "" {
			return s, err
		}
		outOfPatience := time.Since(began)+core.PeerPoll > patience
		if outOfPatience || q.Life.Settled.Reached() {
			return s, err
		}
		select {
		case <-time.After(core.PeerPoll):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
