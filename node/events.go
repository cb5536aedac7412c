package node

import (
	"context"
	"iter"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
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

	sender *pki.Chain // of a broadcast; see Node.AuthorizeBroadcast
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
	EventGap = string(core.KindGap)

	// EventEvicted means that a peer or this node lost its membership.
	EventEvicted = string(gossip.KindEvicted)

	// EventBroadcast delivers a message sent with [Node.Broadcast].
	EventBroadcast = string(gossip.KindBroadcast)

	// EventTags means that a peer changed its tags.
	EventTags = string(gossip.KindTags)

	// EventRoles means that the roles of a peer or of this node changed.
	EventRoles = string(gossip.KindRoles)
)

// Events returns an iterator over the events that occur after the call. The iterator blocks while
// it waits for events, and finishes when ctx is done or the node stops. Call Events before
// [Node.Peers] to avoid missing a change.
func (n *Node) Events(ctx context.Context) iter.Seq[Event] {
	return n.EventsAfter(ctx, n.instance().Events.Ring.Latest())
}

// EventsAfter is like [Node.Events] but starts after the event with the given sequence number. The
// node retains the last 10,000 events. Pass 0 to include the events that occurred during startup.
func (n *Node) EventsAfter(ctx context.Context, sequence uint64) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		for e := range n.instance().Events.Ring.Follow(ctx, sequence) {
			if !yield(eventOf(e)) {
				return
			}
		}
	}
}

// Broadcast sends a named message to every member, including this node. Each member receives it
// once, as an [Event] of kind [EventBroadcast]. Members that join or reconnect within ten minutes
// also receive it. Delivery order is not guaranteed, and the message is lost if this node stops
// before any peer has received it and stays down for those ten minutes.
//
// Broadcast waits until the message is on disk. If ctx ends during that wait, Broadcast
// returns an error, but the message is still sent once the write ends.
//
// The payload is limited to 1,024 bytes. A node can send 32 broadcasts in ten minutes; beyond that,
// Broadcast returns [ErrBusy]. It returns [ErrRefused] if this node is no longer a member.
func (n *Node) Broadcast(ctx context.Context, name string, payload []byte) error {
	return n.instance().Broadcast(ctx, name, payload)
}

// ErrEvictedID means that a sender is a member, but that this node or one of its ancestors has
// evicted the sender's ID. The identity has joined again through another member. A program that
// authorizes senders by their ID should refuse it.
var ErrEvictedID = core.ErrEvictedID

// AuthorizeBroadcast returns an error unless the sender of a broadcast is still a member, and passes
// the list as the caller of a service would. If the list refuses it, the node emits a rate-limited
// "denied" event. Call it immediately before acting on an event that has been queued. The error is [ErrEvictedID] if the
// list names an ID that was evicted and has joined again. After a start or a suspension, it waits for up to 10 s while the node catches up.
func (n *Node) AuthorizeBroadcast(e Event, allow AllowList) error {
	return n.instance().AuthorizeBroadcast(e.sender, e.Broadcast, allow)
}

func eventOf(e core.LoggedEvent) Event {
	return Event{
		Sequence: e.Seq, Time: e.Time, Kind: string(e.Kind), Severity: string(e.Severity), Detail: e.Detail, Peer: e.Peer, Name: e.Name,
		Broadcast: e.Broadcast, Payload: []byte(e.Payload), Number: e.Number, sender: e.Sender, Roles: e.Roles,
	}
}
