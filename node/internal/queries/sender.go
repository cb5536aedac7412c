package queries

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// senderKey is the context key of a querySender.
type senderKey struct{}

// A querySender is what a node knows about the origin of a query.
type querySender struct {
	chain  *pki.Chain // nil if the sender is not known
	local  bool       // this node sent the query
	signed *pki.Query // nil unless the signature is valid

	// accept passes a signed query through the replay guard. Later calls return the same result.
	accept func() error

	rolesOf func(pki.Chain) pki.Roles
}

// SenderFrom returns the admission chain of a query's sender, given the context of its handler. It
// returns nil if the sender is not known.
func SenderFrom(ctx context.Context) *pki.Chain {
	s, _ := ctx.Value(senderKey{}).(querySender)
	return s.chain
}

// SenderRoles returns the present roles of a query's sender, which must be known.
func SenderRoles(ctx context.Context) pki.Roles {
	s, _ := ctx.Value(senderKey{}).(querySender)
	return s.rolesOf(*s.chain)
}

// CheckSender returns an error if the sender of a query has lost its membership.
func (q *Queries) CheckSender(ctx context.Context) error { return q.Self.CheckSender(SenderFrom(ctx)) }

// loadGuard restores the replay protection.
func (q *Queries) loadGuard() *engine.ReplayGuard {
	marks, err := q.Dir.ResumeQueryMarks(q.Started)
	if err != nil {
		q.Log.Warn("failed to load the record of signed queries", "error", err)
	}
	return engine.NewReplayGuard(marks, q.Dir.SaveQueryMarks)
}

// Sign implements [engine.Authenticator].
func (q *Queries) Sign(query pki.Query) ([]byte, error) {
	m := q.Self.Member()
	query.Time = time.Now().UnixMilli()
	proof, err := query.Sign(q.Self.Identity, m.Genesis.Network(), m.Chain())
	return proof.Bytes(), err
}

// Admit implements [engine.Authenticator]. It identifies the sender of a query, and returns a context that
// carries the sender to the handler.
func (q *Queries) Admit(ctx context.Context, d engine.Delivery) (context.Context, error) {
	identify := q.verify
	if len(d.Proof) == 0 {
		identify = q.unsigned
	}
	sender, err := identify(ctx, d)
	sender.rolesOf = q.Self.CurrentRoles
	sender.accept = sync.OnceValue(func() error {
		return q.guard().Accept(time.Now(), sender.chain.Subject().ID(), sender.signed.ID, sender.signed.Time)
	})
	return context.WithValue(ctx, senderKey{}, sender), err
}

// verify identifies the sender of a signed query, which must be a member.
func (q *Queries) verify(ctx context.Context, d engine.Delivery) (querySender, error) {
	proof, err := pki.ParseQueryProof(d.Proof)
	d.Query.Time = proof.Time
	if peer, ok := transport.MemberFrom(ctx); ok && err == nil && bytes.Equal(proof.Chain, peer.Certificate.Chain) {
		return querySender{chain: &peer.Chain, signed: &d.Query}, nil // mTLS has authenticated the sender
	}

	m := q.Self.Member()
	local := d.From == q.Self.ID()
	var chain pki.Chain
	if err == nil {
		chain, err = m.Gate.VerifyChain(proof.Chain, m.Genesis)
	}
	if err == nil && !local {
		err = d.Query.Verify(chain.Subject(), m.Genesis.Network(), proof.Signature)
	}
	if err != nil {
		return querySender{}, fmt.Errorf("the query has been altered: %w", err)
	}

	// An evicted ID that has joined again is a member. Whether to refuse it is decided for each handler.
	if err := q.Self.CheckSender(&chain); err != nil && !errors.Is(err, core.ErrEvictedID) {
		return querySender{}, err
	}

	sender := querySender{chain: &chain, local: local, signed: &d.Query}
	if engine.CheckQueryTime(time.Now(), proof.Time) != nil {
		sender.chain = nil // anyone could be replaying the query, so the sender is not known
	}
	return sender, nil
}

// unsigned identifies the sender of an unsigned query, if it delivered the query itself.
func (q *Queries) unsigned(ctx context.Context, d engine.Delivery) (querySender, error) {
	if _, restricted := q.restricted.Load(d.Handler); restricted {
		return querySender{}, engine.ErrUnsigned
	}
	if peer, ok := transport.MemberFrom(ctx); ok && d.Hops == 1 {
		return querySender{chain: &peer.Chain}, nil
	}
	return querySender{}, nil
}

// awaitCatchUp waits until the node has the evictions that it missed while it was away. It gives up
// after half of the context's time, which leaves time to report that. Contacted says whether the
// caller is handling a request from a peer.
func (q *Queries) awaitCatchUp(ctx context.Context, contacted bool) (caughtUp bool) {
	ctx, cancel := core.WithinHalf(ctx)
	defer cancel()
	return q.Self.Await(ctx, core.PeerPoll, func(now time.Time, m *gossip.Machine) bool {
		if contacted {
			m.NoteHeard(now)
		}
		return m.CaughtUp(now)
	}) == nil
}

// AwaitEvictions waits for the evictions that the node has missed, if it has a peer to ask.
func (q *Queries) AwaitEvictions(ctx context.Context) {
	if s, err := q.awaitPeer(ctx, lookupPatience); err == nil && len(s.Peers) > 0 && !s.Isolated && s.Evicted == "" {
		q.awaitCatchUp(ctx, false)
	}
}
