package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
)

// A publication is an application's data signature that came too soon after the last heartbeat.
type publication struct {
	signature signature.Signature
	due       time.Time
}

// Publish sets an application's data signature and content hash. It returns the sequence number of the latest
// heartbeat. If that is too recent for another, the hash applies at once, and the signature waits.
func (p *Publisher) Publish(ctx context.Context, mean, histogram []float64, count, hash uint64) (sequence uint64, err error) {
	if p.Life.Stopped.Reached() {
		return 0, fmt.Errorf("publish signature: %w", core.ErrStopped)
	}
	if p.Settings().Signature.Source != config.SourceApplication {
		return 0, fmt.Errorf("publish signature: %w: %w", core.ErrInvalid, core.ErrSource)
	}
	s, err := signature.Of(mean, histogram, count) // copies the slices
	if err != nil {
		return 0, fmt.Errorf("publish signature: %w: %w", core.ErrInvalid, err)
	}

	err = p.inLoop(ctx, func(now time.Time, machine *gossip.Machine) error {
		if err := p.publishOrWait(now, machine, s); err != nil {
			return err
		}
		machine.Hold(hash)
		sequence = machine.Heartbeat(now).Sequence
		return nil
	})
	return sequence, err
}

// publishOrWait publishes s, or keeps it until the next heartbeat is allowed. Either way, s replaces the signature
// that was waiting, which is older. It runs in the event loop.
func (p *Publisher) publishOrWait(now time.Time, machine *gossip.Machine, s signature.Signature) error {
	_, err := machine.Publish(now, s)
	switch {
	case errors.Is(err, gossip.ErrHasty):
		p.waiting = &publication{signature: s, due: now.Add(gossip.PublishSpacing - machine.Heartbeat(now).Age)}
	case err != nil:
		return err
	default:
		p.waiting = nil
	}
	return nil
}

// waitingDue returns when the waiting signature can be published, or zero if there is none. It runs in the event loop.
func (p *Publisher) waitingDue() time.Time {
	if p.waiting == nil {
		return time.Time{}
	}
	return p.waiting.due
}

// publishWaiting publishes the waiting signature if it is due. It does so only once, so that each heartbeat stands
// for a call of the application. It runs in the event loop.
func (p *Publisher) publishWaiting(now time.Time, machine *gossip.Machine) {
	waiting := p.waiting
	if waiting == nil || now.Before(waiting.due) {
		return
	}

	p.waiting = nil
	if _, err := machine.Publish(now, waiting.signature); err != nil {
		p.Log.Error("failed to publish heartbeat", "error", err)
	}
}
