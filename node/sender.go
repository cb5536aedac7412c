package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/replay"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// ErrEvictedID means that a sender is a member, but that this node or one of its ancestors has
// evicted the sender's ID. The identity has joined again through another member. A program that
// authorizes senders by their ID should refuse it.
var ErrEvictedID = errors.New("the sender has joined again, but its ID is evicted")

// SenderFrom returns the member that started a query, given the context of its handler. It reports
// false for a relayed query that is unsigned or has expired. A relay can repeat a query within
// minutes, unless the handler was registered with [Node.HandleSignedQuery].
func SenderFrom(ctx context.Context) (Caller, bool) {
	s, _ := ctx.Value(querySenderKey{}).(querySender)
	if s.chain == nil {
		return Caller{}, false
	}
	return Caller{ID: s.chain.Subject().ID(), Mode: s.chain.Mode()}, true
}

// CheckSender returns an error if the sender of a broadcast has lost its membership since the event
// occurred, or [ErrEvictedID]. Call it immediately before acting on an event that has been queued.
// It returns nil for other kinds of events.
func (n *Node) CheckSender(e Event) error { return n.checkSender(e.sender) }

// CheckQuerySender is like [Node.CheckSender] for the sender of a query, given the context of its
// handler. It returns nil if [SenderFrom] does not know the sender.
func (n *Node) CheckQuerySender(ctx context.Context) error {
	s, _ := ctx.Value(querySenderKey{}).(querySender)
	return n.checkSender(s.chain)
}

func (n *Node) checkSender(chain *pki.Chain) error {
	if chain == nil {
		return nil
	}
	rulings := n.trust.Load().Rulings
	ends, err := rulings.Judge(*chain)
	if err == nil {
		err = pki.Over(ends, time.Now())
	}
	if err != nil {
		return fmt.Errorf("the sender is no longer a member: %w", err)
	}
	if err := rulings.JudgeSender(*n.member.Load().chain.Load(), *chain); err != nil {
		return fmt.Errorf("%w (%w)", ErrEvictedID, err)
	}
	return nil
}

// evictedID reports whether [ErrEvictedID] applies to a member. If chain is zero, the member must be
// in the query order.
func (n *Node) evictedID(id pki.ID, chain pki.Chain) bool {
	if chain.IsZero() {
		return slices.Contains(n.order.now.Load().evictedIDs, id)
	}
	m := n.member.Load()
	return m != nil && n.trust.Load().Rulings.JudgeSender(*m.chain.Load(), chain) != nil
}

// evictedIDs returns the peers to which [ErrEvictedID] applies. It runs in the event loop.
func (n *Node) evictedIDs(places []Place) (ids []pki.ID) {
	for _, p := range places {
		if e := n.machine.Held(p.ID); e != nil && !e.Chain.IsZero() && n.evictedID(p.ID, e.Chain) {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// HandleSignedQuery is like [Node.HandleQuery], but runs h only for queries whose sender is proven.
// If any IDs are given, the sender must be one of them. [SenderFrom] returns the sender.
//
// The node refuses a query that is unsigned, altered or expired, that it has received before, even
// before a restart, or whose sender fails [Node.CheckQuerySender]. To detect replays, it writes to
// disk before it runs h, up to ten times a second for each sender.
func (n *Node) HandleSignedQuery(name string, h fanout.Handler, from ...pki.ID) error {
	if h == nil {
		return n.HandleQuery(name, h) // for its error
	}
	from = slices.Clone(from)
	err := n.HandleQuery(name, func(ctx context.Context, question []byte) ([]byte, error) {
		if err := n.senders.authorize(ctx, from); err != nil {
			return nil, fanout.Refusal(err)
		}
		return h(ctx, question)
	})
	if err == nil {
		n.senders.restricted.Store(name, true)
	}
	return err
}

// querySenderKey is the context key of a querySender.
type querySenderKey struct{}

// A querySender is what a node knows about the origin of a query.
type querySender struct {
	chain  *pki.Chain // nil if the sender is not known
	local  bool
	signed *pki.Query // nil unless the signature is valid
}

// querySenders implements [fanout.Authenticator] for a node.
type querySenders struct {
	node       *Node
	restricted sync.Map // the names that were passed to HandleSignedQuery
	guard      func() *replay.Guard
}

func newQuerySenders(n *Node) *querySenders {
	return &querySenders{node: n, guard: sync.OnceValue(func() *replay.Guard {
		marks, err := n.dir.QueryMarks()
		if err != nil {
			n.log.Warn("failed to load the record of signed queries", "error", err)
			marks[pki.ID{}] = n.started.UnixMilli()
		}
		return replay.New(marks, n.dir.SaveQueryMarks)
	})}
}

// Sign implements [fanout.Authenticator].
func (s *querySenders) Sign(q pki.Query) ([]byte, error) {
	m := s.node.member.Load()
	q.Time = time.Now().UnixMilli()
	proof, err := q.Sign(s.node.identity, m.genesis.Network(), *m.chain.Load())
	return proof.Bytes(), err
}

// Admit implements [fanout.Authenticator].
func (s *querySenders) Admit(ctx context.Context, d fanout.Delivery) (context.Context, error) {
	identify := s.verify
	if len(d.Proof) == 0 {
		identify = s.unsigned
	}
	sender, err := identify(ctx, d)
	return context.WithValue(ctx, querySenderKey{}, sender), err
}

// verify identifies the sender of a signed query, which must be a member.
func (s *querySenders) verify(ctx context.Context, d fanout.Delivery) (querySender, error) {
	proof, err := pki.ParseQueryProof(d.Proof)
	d.Query.Time = proof.Time
	if peer, ok := transport.MemberFrom(ctx); ok && err == nil && bytes.Equal(proof.Chain, peer.Leaf.Chain) {
		return querySender{chain: &peer.Chain, signed: &d.Query}, nil // mTLS has authenticated the sender
	}
	m, local := s.node.member.Load(), d.From == s.node.ID()
	var chain pki.Chain
	if err == nil {
		chain, err = m.gate.VerifyChain(proof.Chain, m.genesis)
	}
	if err == nil && !local {
		err = d.Query.Verify(chain.Subject(), m.genesis.Network(), proof.Signature)
	}
	if err != nil {
		return querySender{}, fmt.Errorf("the query has been altered: %w", err)
	}
	if err := s.node.checkSender(&chain); err != nil && !errors.Is(err, ErrEvictedID) {
		return querySender{}, err
	}
	sender := querySender{chain: &chain, local: local, signed: &d.Query}
	if replay.CheckTime(time.Now(), proof.Time) != nil {
		sender.chain = nil // anyone could be repeating it
	}
	return sender, nil
}

// unsigned identifies the sender of an unsigned query, if it delivered the query itself.
func (s *querySenders) unsigned(ctx context.Context, d fanout.Delivery) (querySender, error) {
	if d.Hops > 1 && d.Handler != fanout.Who && s.acceptsEvicted(ctx, d.From) {
		return querySender{}, errors.New("the query is not signed, and was relayed by a node that does not " +
			"enforce evictions; upgrade that node, or use --signed")
	}
	if _, restricted := s.restricted.Load(d.Handler); restricted {
		return querySender{}, fanout.ErrUnsigned
	}
	if peer, ok := transport.MemberFrom(ctx); ok && d.Hops == 1 {
		return querySender{chain: &peer.Chain}, nil
	}
	return querySender{}, nil
}

// acceptsEvicted reports whether there are evictions, and the peer is known to ignore them.
func (s *querySenders) acceptsEvicted(ctx context.Context, peer pki.ID) bool {
	if s.node.trust.Load().Rulings.IsEmpty() {
		return false
	}
	peers, err := s.node.peers.Get(ctx)
	if err != nil {
		return true
	}
	e, listed := peers.Get(peer)
	return listed && e.Features&view.FeatureRulings == 0
}

// authorize checks a query immediately before a restricted handler runs.
func (s *querySenders) authorize(ctx context.Context, allowed []pki.ID) error {
	sender, _ := ctx.Value(querySenderKey{}).(querySender)
	switch {
	case sender.signed == nil:
		return fanout.ErrUnsigned
	case sender.chain == nil:
		return replay.ErrExpired
	}
	id := sender.chain.Subject().ID()
	if len(allowed) > 0 && !slices.Contains(allowed, id) {
		return fmt.Errorf("this handler does not accept queries from %s", id.Short())
	}
	if !sender.local && !s.node.awaitCatchUp(ctx, true) {
		return errors.New("this node has just reconnected and is still fetching evictions; try again")
	}
	err := s.guard().Accept(time.Now(), id, sender.signed.ID, sender.signed.Time)
	if errors.Is(err, ErrNoRoom) {
		return errors.New("cannot record the query, because this node's disk is full or read-only")
	}
	return firstOf(err, s.node.CheckQuerySender(ctx))
}

// awaitCatchUp waits until the node has the evictions that it missed while it was away. It gives up
// after half of the context's time, which leaves time to report that. Contacted says whether the
// caller is handling a request from a peer.
func (n *Node) awaitCatchUp(ctx context.Context, contacted bool) (caughtUp bool) {
	ctx, cancel := withinHalf(ctx)
	defer cancel()
	check := func(now time.Time, m *gossip.Machine) {
		if contacted {
			m.NoteContact(now)
		}
		caughtUp = m.CaughtUp(now)
	}
	for n.doWhenFree(ctx, check) == nil && !caughtUp {
		select {
		case <-time.After(peerPoll):
		case <-ctx.Done():
			return false
		}
	}
	return caughtUp
}

// withinHalf returns a context that has half of the time that is left of ctx.
func withinHalf(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, time.Until(deadline)/2)
	}
	return context.WithCancel(ctx)
}
