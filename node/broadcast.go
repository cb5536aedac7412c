package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/access"
)

// Broadcast sends a named message to every member, including this node. Each member receives it
// once, as an [Event] of kind [EventBroadcast]. Members that join or reconnect within ten minutes
// also receive it. Delivery order is not guaranteed, and the message is lost if this node stops
// before any peer has received it.
//
// Broadcast waits until the message's ID is on disk. If ctx ends during that wait, Broadcast
// returns an error, but the message is still sent once the write ends.
//
// The payload is limited to 1,024 bytes. A node can send 32 broadcasts in ten minutes; beyond that,
// Broadcast returns [ErrBusy]. It returns [ErrRefused] if this node is no longer a member.
func (n *Node) Broadcast(ctx context.Context, name string, payload []byte) error {
	if _, err := n.membership(); err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	var verdict error
	queued := false
	err := n.durably(ctx, n.do, func(now time.Time, m *gossip.Machine) error {
		verdict = m.Broadcast(now, name, payload)
		queued = verdict == nil
		return verdict
	})
	switch {
	case errors.Is(verdict, broadcasts.ErrFull):
		return also{verdict, ErrBusy}
	case errors.As(verdict, new(access.Refusal)):
		return also{verdict, ErrRefused}
	case verdict != nil:
		return also{verdict, ErrInvalid}
	case err == nil || queued && errors.Is(err, ErrNoRoom): // it is sent even if it filled the disk
		return nil
	}
	return fmt.Errorf("broadcast: %w", err)
}
