package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// catchUpPoll is how often RestoreEvent checks on a node that may stay isolated for a long time.
const catchUpPoll = 100 * time.Millisecond

// An Event is an event for the handlers of "g2g serve". Unlike a [node.Event], a broadcast can be saved and restored.
type Event struct {
	node.Event
	sender *pki.Chain // of a broadcast
}

// SenderChain returns the encoded admission chain of a broadcast's sender, or nil for other events.
func (e Event) SenderChain() []byte {
	if e.sender == nil {
		return nil
	}
	return e.sender.Bytes()
}

// HandlerEvents returns an iterator over all events since the node started, as [node.Node.EventsAfter] does.
func (n *Node) HandlerEvents() iter.Seq[Event] {
	return func(yield func(Event) bool) {
		for e := range n.instance().Events.Ring.Follow(context.Background(), 0) {
			public := node.Event{
				Sequence: e.Seq, Time: e.Time, Kind: string(e.Kind), Severity: string(e.Severity), Detail: e.Detail,
				Peer: e.Peer, Name: e.Name, Roles: e.Roles, Broadcast: e.Broadcast, Payload: []byte(e.Payload), Number: e.Number,
			}
			if !yield(Event{Event: public, sender: e.Sender}) {
				return
			}
		}
	}
}

// RestoreEvent attaches a saved [Event.SenderChain] to its broadcast, or returns [node.ErrInvalid] if the chain does not
// admit e.Peer. It blocks until the node has joined a network and fetched the evictions that it missed.
func (n *Node) RestoreEvent(ctx context.Context, e Event, senderChain []byte) (Event, error) {
	select {
	case <-n.Entered():
	case <-n.Stopping():
		return Event{}, fmt.Errorf("restore event: %w", node.ErrStopped)
	case <-ctx.Done():
		return Event{}, fmt.Errorf("restore event: %w", ctx.Err())
	}

	self := n.instance().Self
	chain, err := pki.VerifyChain(senderChain, self.Member().Genesis)
	if err == nil && chain.Subject().ID() != e.Peer {
		err = errors.New("the admission chain does not belong to the sender")
	}
	if err != nil {
		return Event{}, fmt.Errorf("restore event: %w", core.Also(err, node.ErrInvalid))
	}

	err = self.Await(ctx, catchUpPoll, func(now time.Time, m *gossip.Machine) bool { return m.CaughtUp(now) })
	if err != nil {
		return Event{}, fmt.Errorf("restore event: %w", err)
	}
	e.sender = &chain
	return e, nil
}

// AuthorizeSender is [node.Node.AuthorizeBroadcast] for an Event.
func (n *Node) AuthorizeSender(e Event, allow node.AllowList) error {
	return n.instance().AuthorizeBroadcast(e.sender, e.Broadcast, allow)
}

// SenderRoles returns the roles that the sender of a broadcast holds now, even if it is not in the view.
// It is empty while the node catches up after a start or a suspension.
func (n *Node) SenderRoles(e Event) pki.Roles {
	if e.sender == nil {
		return pki.Roles{}
	}
	return n.instance().Self.CurrentRoles(*e.sender)
}

// SetQueryHandlers atomically replaces the handlers of the previous call with h, for each name in allow and behind
// [node.Node.AuthorizeQuery]. It fails like [node.Node.HandleQuery], and then changes nothing.
func (n *Node) SetQueryHandlers(allow map[string]node.AllowList, h node.QueryHandler) error {
	return n.instance().Queries.SetHandlers(allow, engine.Handler(h))
}

// HandlerFailed emits and logs a rate-limited warning of the kind "handler", with more as the log entry's key-value pairs.
func (n *Node) HandlerFailed(detail string, more ...any) {
	n.instance().Events.Emit(gossip.Event{Kind: gossip.KindHandler, Severity: gossip.Warning, Detail: detail}, more...)
}

// HoldDir makes a node that shuts down keep its data directory locked until release is called, so that the handlers can
// save their state there. It returns [node.ErrStopped] if the node has stopped, and [node.ErrNoNetwork] if it is not
// running yet.
func (n *Node) HoldDir() (release func(), err error) {
	if release, err = n.instance().Life.Hold(); err != nil {
		return nil, fmt.Errorf("hold data directory: %w", err)
	}
	return release, nil
}
