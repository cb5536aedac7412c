package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/trust/access"
)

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
	if _, err := n.self.Require(); err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	var refusal error
	queued := false // whether the machine has accepted the message
	err := n.loop.Durably(ctx, n.loop.Do, func(now time.Time, m *gossip.Machine) error {
		refusal = m.Broadcast(now, name, payload)
		queued = refusal == nil
		return refusal
	})
	switch {
	case errors.Is(refusal, broadcasts.ErrFull):
		return nodeerr.Also(refusal, ErrBusy)
	case errors.As(refusal, new(access.Refusal)):
		return nodeerr.Also(refusal, ErrRefused)
	case refusal != nil:
		return nodeerr.Also(refusal, ErrInvalid)
	case err == nil:
		return nil
	case queued && errors.Is(err, ErrNoRoom): // an accepted message is sent even if its write found the disk full
		return nil
	}
	return fmt.Errorf("broadcast: %w", err)
}
