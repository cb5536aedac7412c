package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

const (
	// slowOffer is the duration from which an offer halves the size of the next ones. It allows for the round trips in
	// which the receiver makes space.
	slowOffer = time.Second
	// busyPatience is how long a sender repeats an offer to a busy member.
	busyPatience = 5 * time.Second
)

var errTurnedOff = errors.New("replication was turned off")

// A sender is a [store.Sender] that stays within data.rate. It goes before the peers that fetch from this node, because
// its samples have too few copies.
type sender struct {
	*Replicator
	urgent bool         // somebody waits for its questions, so they may overdraw the budget
	batch  atomic.Int64 // for all members, because they may share a slow link
}

func (r *Replicator) newSender(urgent bool) *sender {
	s := &sender{Replicator: r, urgent: urgent}
	s.batch.Store(2 * transfers.MinBatch)
	return s
}

func (s *sender) BatchSize() int { return int(s.batch.Load()) }

func (s *sender) Send(ctx context.Context, to pki.ID, o transfers.Offer) (r transfers.Receipt, err error) {
	err = whileBusy(ctx, func() (err error) {
		r, err = s.sendOnce(ctx, to, o)
		return err
	})
	if err != nil {
		s.Log.Debug("failed to offer samples to a member", "peer", to.Short(), "error", err)
	}
	return r, err
}

func (s *sender) sendOnce(ctx context.Context, to pki.ID, o transfers.Offer) (transfers.Receipt, error) {
	if err := s.pay(ctx, o); err != nil {
		return transfers.Receipt{}, err
	}

	start := time.Now()
	s.out.meter.Add(start, o.Size())
	r, err := transport.SendOffer(ctx, s.channel(ctx, to), o)
	s.in.meter.Add(time.Now(), len(r.Held))

	switch batch := s.BatchSize(); {
	case 2*o.Size() < batch: // a small offer says nothing about the link
	case time.Since(start) >= slowOffer:
		s.batch.Store(int64(max(batch/2, transfers.MinBatch)))
	case err == nil:
		s.batch.Store(int64(min(2*batch, transfers.MaxBatch)))
	}
	return r, err
}

// pay takes the size of an offer from the budget, and waits for that if the offer can wait.
func (s *sender) pay(ctx context.Context, o transfers.Offer) error {
	switch isQuestion := len(o.Items) == 0; {
	case !s.replicatesSamples():
		return errTurnedOff
	case isQuestion && o.Leaving: // the time that is left belongs to the samples
		return nil
	case isQuestion && s.urgent && !s.out.isExhausted():
		s.out.spend(o.Size())
		return nil
	}
	return s.out.limiter.WaitN(ctx, o.Size())
}

// channel returns the channel for calls to a member that fit in one message.
func (r *Replicator) channel(ctx context.Context, id pki.ID) *transport.Channel {
	latestAddresses := func(ctx context.Context) []string { return r.AddressesOf(ctx, id) }
	return r.Self.Member().Pool.Channel(id, latestAddresses(ctx), latestAddresses)
}

// whileBusy repeats a call while the peer is busy, for at most busyPatience.
func whileBusy(ctx context.Context, call func() error) error {
	deadline := time.Now().Add(busyPatience)
	for {
		err := call()
		if !errors.Is(err, transport.ErrBusy) || time.Now().After(deadline) || !base.Sleep(ctx, busyPause) {
			return err
		}
	}
}
