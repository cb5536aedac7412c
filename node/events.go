package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/eventlog"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/pki"
)

// An Event reports a change in the state of a peer or of this node. These are the events that "g2g
// events" shows.
type Event struct {
	Sequence uint64    // position in this node's event log; see Node.EventsAfter
	Time     time.Time // when this node recorded the event
	Kind     string    // for example, EventAlive or EventDead
	Severity string    // "info", "warning" or "error"
	Detail   string    // human-readable description; the wording may change
	Peer     pki.ID    // the peer concerned; zero if none
	Name     string    // the peer's name, if known
	Roles    pki.Roles // the peer's roles at that time, if it was in the view

	// Broadcast and Payload are the name and content of the message in an [EventBroadcast]. Peer is
	// the sender.
	Broadcast string
	Payload   []byte

	// Number is the sequence number of a broadcast. Use it to sort the broadcasts from one sender,
	// because they can arrive out of order. It increases with each broadcast unless the sender's
	// clock is set back.
	Number uint64

	sender *pki.Chain // of a broadcast; see Node.CheckSender
}

// SenderChain serves the g2g command, which saves it for [Node.RestoreEvent]. It returns the encoded
// admission chain of a broadcast's sender, or nil for other events.
func (e Event) SenderChain() []byte {
	if e.sender == nil {
		return nil
	}
	return e.sender.Bytes()
}

// Common values of Event.Kind. See docs/reference/events.md for the full list.
const (
	// EventAlive means that a peer was discovered or has recovered.
	EventAlive = string(gossip.KindAlive)

	// EventLate means that a peer is suspected to have failed, because its latest heartbeat is
	// older than the failure threshold.
	EventLate = string(gossip.KindLate)

	// EventDead means that a peer's failure was confirmed.
	EventDead = string(gossip.KindDead)

	// EventLeft means that a peer shut down gracefully.
	EventLeft = string(gossip.KindLeft)

	// EventGap means that events were dropped because the reader fell behind. Call [Node.Peers] to
	// get the current state.
	EventGap = string(eventlog.KindGap)

	// EventEvicted means that a peer or this node lost its membership.
	EventEvicted = string(gossip.KindEvicted)

	// EventBroadcast delivers a message sent with [Node.Broadcast].
	EventBroadcast = string(gossip.KindBroadcast)

	// EventTags means that a peer changed its tags.
	EventTags = string(gossip.KindTags)

	// EventRoles means that the roles of a peer or of this node changed.
	EventRoles = string(gossip.KindRoles)

	// EventHandler means that an event handler of "g2g serve" failed.
	EventHandler = string(gossip.KindHandler)
)

// Events returns an iterator over the events that occur after the call. The iterator blocks while
// it waits for events, and finishes when ctx is done or the node stops. Call Events before
// [Node.Peers] to avoid missing a change.
func (n *Node) Events(ctx context.Context) iter.Seq[Event] {
	return n.EventsAfter(ctx, n.events.Ring.Latest())
}

// EventsAfter is like [Node.Events] but starts after the event with the given sequence number. The
// node retains the last 10,000 events. Pass 0 to include the events that occurred during startup.
func (n *Node) EventsAfter(ctx context.Context, sequence uint64) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		for e := range n.events.Ring.Follow(ctx, sequence) {
			if !yield(eventOf(e)) {
				return
			}
		}
	}
}

// ErrEvictedID means that a sender is a member, but that this node or one of its ancestors has
// evicted the sender's ID. The identity has joined again through another member. A program that
// authorizes senders by their ID should refuse it.
var ErrEvictedID = nodeerr.ErrEvictedID

// CheckSender returns an error if the sender of a broadcast has lost its membership since the event
// occurred, or [ErrEvictedID]. Call it immediately before acting on an event that has been queued.
// It returns nil for other kinds of events.
func (n *Node) CheckSender(e Event) error { return n.self.CheckSender(e.sender) }

// AuthorizeBroadcast returns an error unless the sender of a broadcast is still a member, and passes
// the list as the caller of a service would. If the list refuses it, the node emits a rate-limited
// "denied" event. After a start or a suspension, it waits for up to 10 s while the node catches up.
func (n *Node) AuthorizeBroadcast(e Event, allow config.AllowList) error {
	if err := membership.CheckList(allow); err != nil {
		return err
	}
	return n.queries.AuthorizeSender(context.Background(), e.sender, allow, "broadcast "+e.Broadcast)
}

// SenderRoles returns the roles that the sender of a broadcast holds now, even if it is not in the view.
// Like [Caller].Roles, it is empty while the node catches up after a start or a suspension.
func (n *Node) SenderRoles(e Event) pki.Roles {
	if e.sender == nil {
		return pki.Roles{}
	}
	return n.self.CurrentRoles(*e.sender)
}

// RestoreEvent serves the g2g command, whose handlers resume after a restart. It attaches a saved
// [Event.SenderChain] to its broadcast, or returns [ErrInvalid] if the chain does not admit e.Peer.
// It blocks until the node has joined a network and fetched the evictions that it missed.
func (n *Node) RestoreEvent(ctx context.Context, e Event, senderChain []byte) (Event, error) {
	select {
	case <-n.Entered():
	case <-n.Stopping():
		return Event{}, fmt.Errorf("restore event: %w", ErrStopped)
	case <-ctx.Done():
		return Event{}, fmt.Errorf("restore event: %w", ctx.Err())
	}
	chain, err := pki.VerifyChain(senderChain, n.self.Member().Genesis)
	if err == nil && chain.Subject().ID() != e.Peer {
		err = errors.New("the admission chain does not belong to the sender")
	}
	if err != nil {
		return Event{}, fmt.Errorf("restore event: %w", nodeerr.Also(err, ErrInvalid))
	}
	err = n.self.Await(ctx, catchUpPoll, func(now time.Time, m *gossip.Machine) bool { return m.CaughtUp(now) })
	if err != nil {
		return Event{}, fmt.Errorf("restore event: %w", err)
	}
	e.sender = &chain
	return e, nil
}

// catchUpPoll is how often RestoreEvent checks on a node that may stay isolated for a long time.
const catchUpPoll = 100 * time.Millisecond

// HandlerFailed serves the g2g command, which reports failed handlers with it. It emits and logs a
// rate-limited warning of kind [EventHandler], with more as the log entry's key-value pairs.
func (n *Node) HandlerFailed(detail string, more ...any) {
	n.events.Emit(gossip.Notice{Kind: gossip.KindHandler, Severity: gossip.Warning, Detail: detail}, more...)
}

func eventOf(e eventlog.Event) Event {
	return Event{
		Sequence: e.Seq, Time: e.Time, Kind: string(e.Kind), Severity: string(e.Severity), Detail: e.Detail, Peer: e.Peer, Name: e.Name,
		Broadcast: e.Broadcast, Payload: []byte(e.Payload), Number: e.Number, sender: e.Sender, Roles: e.Roles,
	}
}
