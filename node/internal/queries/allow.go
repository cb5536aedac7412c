package queries

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Handle registers the handler for queries with the given name, from the members that list allows.
func (q *Queries) Handle(name string, list config.AllowList, h engine.Handler) error {
	if err := core.CheckList(list); err != nil {
		return fmt.Errorf("handler for query %q: %w", name, err)
	}
	if q.Life.Stopped.Reached() {
		return core.ErrStopped
	}

	_, everyone := list.IDs()
	err := q.Engine.Handle(name, q.guarded(name, h, func(ctx context.Context) error {
		if everyone && !q.Self.CatchingUp() {
			return nil // Admit has checked the sender against current records
		}
		return q.Authorize(ctx, list)
	}))
	if err == nil && !everyone {
		q.restricted.Store(name, true)
	}
	return err
}

// SetHandlers makes h the handler for each query name in lists, guarded by that name's allow list. It removes the
// handlers that the previous call registered.
func (q *Queries) SetHandlers(lists map[string]config.AllowList, h engine.Handler) error {
	handlers := map[string]engine.Handler{}
	for name, list := range lists {
		if err := core.CheckList(list); err != nil {
			return fmt.Errorf("handler for query %q: %w", name, err)
		}
		handlers[name] = q.guarded(name, h, func(ctx context.Context) error { return q.Authorize(ctx, list) })
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.Engine.Replace(q.replaceable, handlers); err != nil {
		return err
	}
	// The guarded handlers enforce the lists. q.restricted only keeps an unsigned copy from hiding a signed query.
	for _, name := range slices.AppendSeq(q.replaceable, maps.Keys(lists)) {
		list, kept := lists[name]
		if _, everyone := list.IDs(); everyone || !kept {
			q.restricted.Delete(name)
		} else {
			q.restricted.Store(name, true)
		}
	}
	q.replaceable = slices.Collect(maps.Keys(lists))
	return nil
}

// guarded returns a handler that logs the sender and calls h, unless check fails. It returns nil if h is nil.
func (q *Queries) guarded(name string, h engine.Handler, check func(context.Context) error) engine.Handler {
	if h == nil {
		return nil
	}
	return func(ctx context.Context, question []byte) ([]byte, error) {
		if err := check(ctx); err != nil {
			return nil, fanout.Refusal(err)
		}
		key := audit.Key{Action: "query accepted", Service: "query:" + name}
		roles := pki.Roles{}
		if chain := SenderFrom(ctx); chain != nil {
			key.Peer, roles = chain.Subject().ID(), SenderRoles(ctx)
		}
		if q.Events.Trail.Admit(key) {
			q.Events.Trail.Write(key, slog.String("roles", roles.String()), slog.String("query", fanout.NameFrom(ctx)))
		}
		return h(ctx, question)
	}
}

// Authorize returns an error unless the sender of a query may run a handler with the given list.
func (q *Queries) Authorize(ctx context.Context, list config.AllowList) error {
	if _, everyone := list.IDs(); everyone {
		return q.AuthorizeSender(ctx, SenderFrom(ctx), list, "query "+fanout.NameFrom(ctx))
	}
	return q.authorizeSigned(ctx, list)
}

// authorizeSigned is like Authorize, but always requires a query that is signed and not repeated.
func (q *Queries) authorizeSigned(ctx context.Context, list config.AllowList) error {
	sender, _ := ctx.Value(senderKey{}).(querySender)
	switch {
	case sender.signed == nil:
		return engine.ErrUnsigned
	case sender.chain == nil: // verify drops the chain if the time of the signature is out of range
		return engine.ErrExpired
	}
	trigger := "query " + fanout.NameFrom(ctx)
	if err := q.AuthorizeSender(ctx, sender.chain, list, trigger); err != nil { // before accept writes to disk
		return fmt.Errorf("this handler does not accept queries from %s: %w", sender.chain.Subject().ID().Short(), err)
	}
	if !sender.local && !q.awaitCatchUp(ctx, true) {
		return errors.New("this node has just reconnected and is still fetching evictions; try again")
	}
	err := sender.accept()
	if errors.Is(err, store.ErrNoRoom) {
		return errors.New("cannot record the query, because this node's disk is full or read-only")
	}
	// Authorize again, because an eviction may have arrived during the waits above.
	return cmp.Or(err, q.AuthorizeSender(ctx, sender.chain, list, trigger))
}

// AuthorizeSender returns an error unless the sender of a query or broadcast is still a member, and
// list allows it. The chain is nil if the sender is not known. trigger describes what it sent. While
// the node catches up, it waits, for at most half of the context's time.
func (q *Queries) AuthorizeSender(ctx context.Context, chain *pki.Chain, list config.AllowList, trigger string) error {
	if chain == nil {
		if _, everyone := list.IDs(); everyone {
			return nil
		}
		return errors.New("the sender is not known")
	}

	if q.Self.CatchingUp() {
		ctx, cancel := core.WithinHalf(ctx)
		defer cancel()
		// Find out whether the decision depends on roles, because only then are the grants needed too.
		verdict := allow.Of(list).Check(allow.Member{ID: chain.Subject().ID(), Unsynchronized: true})
		if err := q.Self.AwaitRecords(ctx, errors.Is(verdict, allow.ErrUnsynchronized)); errors.Is(err, core.ErrStopped) {
			return err
		} else if err != nil {
			return allow.ErrUnsynchronized
		}
	}

	err := q.Self.Authorize(list, *chain)
	if errors.Is(err, allow.ErrNotListed) {
		err = fmt.Errorf("%w%s", err, allow.Of(list).Accepts())
	}
	if id := chain.Subject().ID(); errors.Is(err, allow.ErrNotListed) || errors.Is(err, allow.ErrEvictedID) {
		q.reportDenial(id, fmt.Sprintf("%s is not allowed to run a handler for %s: %v", id, trigger, err))
	}
	return err
}

// reportDenial emits a denied event. If it has just emitted the same one, or too many, it only writes to the audit
// log. A handler that reacts to the event with a broadcast or query therefore cannot keep triggering itself.
func (q *Queries) reportDenial(peer pki.ID, detail string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.deniedAt) >= core.EventSpacing {
		q.denials, q.deniedAt = nil, time.Now()
	}
	event := gossip.Event{Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: peer, Detail: detail}
	if len(q.denials) >= core.EventBurst || slices.Contains(q.denials, detail) {
		q.Events.AuditDenial(event)
		return
	}
	q.denials = append(q.denials, detail)
	for _, p := range q.Self.Order() {
		if p.ID == peer {
			event.Name = p.Name
		}
	}
	q.Events.Emit(event)
}
