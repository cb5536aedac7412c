package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Broadcast sends a named message to every member, and waits until it is on disk.
func (n *Instance) Broadcast(ctx context.Context, name string, payload []byte) error {
	if _, err := n.Self.Require(); err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	var refusal error
	queued := false // whether the machine has accepted the message
	err := n.Loop.Durably(ctx, n.Loop.Do, func(now time.Time, m *gossip.Machine) error {
		refusal = m.Broadcast(now, name, payload)
		queued = refusal == nil
		return refusal
	})
	switch {
	case errors.Is(refusal, records.ErrTooManyBroadcasts):
		return core.Also(refusal, core.ErrBusy)
	case errors.As(refusal, new(access.Refusal)):
		return core.Also(refusal, core.ErrRefused)
	case refusal != nil:
		return core.Also(refusal, core.ErrInvalid)
	case err == nil:
		return nil
	case queued && errors.Is(err, store.ErrNoRoom): // an accepted message is sent even if its write found the disk full
		return nil
	}
	return fmt.Errorf("broadcast: %w", err)
}

// AuthorizeBroadcast returns an error unless the sender of the broadcast with the given name is still a member, and passes the list.
func (n *Instance) AuthorizeBroadcast(sender *pki.Chain, name string, allow config.AllowList) error {
	if err := core.CheckList(allow); err != nil {
		return err
	}
	return n.Queries.AuthorizeSender(context.Background(), sender, allow, "broadcast "+name)
}
