package node

import (
	"context"
	"fmt"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/pki"
)

// ErrIncomplete is returned by [Node.Query], with the result, if an answer is missing or is an error.
var ErrIncomplete = fanout.ErrIncomplete

// A QueryHandler receives a query's payload and returns this node's answer:
//
//	err := n.HandleQuery("echo", node.Allow("role:ops"), func(_ context.Context, payload []byte) ([]byte, error) {
//		return payload, nil
//	})
//
// The answer is limited to 1 MiB. If the handler returns an error, the sender receives its text in the Error field of a
// [fanout.Answer]. Handlers are called concurrently and must return promptly once ctx is done, which happens when the
// query's budget expires. A late result is discarded.
type QueryHandler func(ctx context.Context, question []byte) ([]byte, error)

// HandleQuery registers h as the handler for queries with the given name, from the members that the
// list allows. The list also applies to this node. The name is [fanout.AnyName] or one that
// [pki.EncodeMessageName] accepts, and can be registered only once. See [QueryHandler] for an example
// and package [fanout] for the limits.
//
// Unless the list is Allow("*"), the node also refuses a query that is unsigned, altered or expired, or
// that it has received before, even before a restart. To detect replays, it writes to disk before it
// runs h, up to ten times a second for each sender. [SenderFrom] returns the sender.
//
// A node forwards queries to its peers even if it has no handler for them.
func (n *Node) HandleQuery(name string, allow AllowList, h QueryHandler) error {
	return n.instance().Queries.Handle(name, allow, engine.Handler(h))
}

// HandleSignedQuery is [Node.HandleQuery] with a list of IDs. It returns [ErrInvalid] if there are none.
func (n *Node) HandleSignedQuery(name string, h QueryHandler, from ...ID) error {
	if len(from) == 0 {
		return fmt.Errorf("%w: the handler for query %q names no sender; pass IDs, or call HandleQuery with an allow list", ErrInvalid, name)
	}
	return n.HandleQuery(name, Allow(lists.Map(from, pki.ID.String)...), h)
}

// AuthorizeQuery is like [Node.AuthorizeBroadcast] for a query, given the context of its handler.
// Unless the list allows everyone, the query must also be signed and not repeated, as for
// [Node.HandleQuery]. A handler can call it more than once, for example after it has waited.
func (n *Node) AuthorizeQuery(ctx context.Context, allow AllowList) error {
	if err := core.CheckList(allow); err != nil {
		return err
	}
	return n.instance().Queries.Authorize(ctx, allow)
}

// Query runs q on this node and on every other server-mode member, or on a sample of them if
// q.Fanout is set. It blocks until they have responded or q.Budget expires. Nodes without a handler
// for q.Name have no answer unless q.Links is set. On a node that has just started, Query uses up
// to three quarters of the budget to wait for a first peer.
//
// It returns [ErrIncomplete], together with the result, if a handler fails or refuses the query, if a
// member that matches q.Tags is missed or dead, or if this node is isolated. The result's Unanswered names
// those members. To accept such gaps, ignore that error. A sample never returns it.
//
// No answer is due from a member that has no handler or has left, or from one that joined with a standing
// token and has died. Any other dead server counts until "g2g forget" removes it, as far as this node's
// own records know of it. q.RequireAnswers is stricter, and asks the other members too.
//
// The other errors are:
//
//   - [ErrInvalid] if q is invalid;
//   - [ErrRefused] if this node is no longer a member;
//   - [ErrBusy], with the partial result, if overload kept the query from finishing in time.
func (n *Node) Query(ctx context.Context, q Query) (fanout.Result, error) {
	return n.instance().Queries.Query(ctx, q)
}

// SenderFrom returns the member that started a query, given the context of its handler. It reports
// false for a relayed query that is unsigned or has expired. A relay can repeat a query within
// minutes if the handler's list is Allow("*").
func SenderFrom(ctx context.Context) (Caller, bool) {
	chain := queries.SenderFrom(ctx)
	if chain == nil {
		return Caller{}, false
	}
	return Caller{ID: chain.Subject().ID(), Mode: chain.Mode(), Roles: queries.SenderRoles(ctx)}, true
}

// CheckQuerySender returns an error if the sender of a query has lost its membership since the query arrived, or
// [ErrEvictedID]. Pass it the context of the handler. It returns nil if [SenderFrom] does not know the sender.
func (n *Node) CheckQuerySender(ctx context.Context) error {
	return n.instance().Queries.CheckSender(ctx)
}
