package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// Ping measures the RTT to a peer count times, and passes each result to report. It stops if report fails.
func (n *Instance) Ping(ctx context.Context, id pki.ID, count int, report func(time.Duration, error) error) error {
	if _, err := n.Self.Require(); err != nil {
		return fmt.Errorf("ping: %w", err)
	}
	// Look the peer up in case it is beyond the view. Any other failure of the lookup is left to the first ping.
	if err := n.Queries.Find(ctx, id.String(), pki.Selector{}); errors.Is(err, core.ErrUnreachable) {
		return fmt.Errorf("ping: %w", err)
	}
	if _, err := n.Self.Ping(ctx, id); err != nil {
		return core.Also(fmt.Errorf("ping: %w: %s", core.ErrUnreachable, base.PlainError(err)), err)
	}
	guardedReport := func(rtt time.Duration, pingErr error) (err error) {
		defer n.Panics.Catch("Ping callback", &err)
		return report(rtt, pingErr)
	}
	for range count {
		callCtx, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
		rtt, err := n.Self.Ping(callCtx, id)
		cancel()
		if err := guardedReport(rtt, err); err != nil {
			return err
		}
	}
	return nil
}
