package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Publishing a data signature is what produces a heartbeat, so it must never happen without evidence of progress.

// PublisherConfig lists what a Publisher needs.
type PublisherConfig struct {
	Dir      *store.Dir
	Loop     *core.Loop
	Life     *core.Life
	Self     *core.Self
	Events   *core.EventLog
	Log      *slog.Logger
	Settings func() *config.Config

	// Stalled, if set, reports whether to skip an automatic heartbeat.
	Stalled func() bool
}

// A Publisher publishes data signatures. It is safe for concurrent use.
type Publisher struct {
	PublisherConfig
	scanned atomic.Pointer[signature.Signature] // from the last scan of the samples; nil during one
	failure atomic.Pointer[error]               // why the last scan failed; nil if it did not

	waiting *publication // owned by the event loop; nil if there is none
}

// NewPublisher returns a Publisher. It starts no goroutines.
func NewPublisher(cfg PublisherConfig) *Publisher { return &Publisher{PublisherConfig: cfg} }

// Hooks keeps the hash of the samples current, produces a heartbeat as soon as a paused process resumes, and
// publishes an application's waiting signature when it is due.
func (p *Publisher) Hooks() core.Hooks {
	return core.Hooks{
		Before: func(now time.Time, machine *gossip.Machine) {
			p.refreshHash(machine)
			p.catchUp(now, machine)
		},
		Deadline: p.waitingDue,
		Timer:    p.publishWaiting,
	}
}

// refreshHash gives the state machine the hash of the samples as of their latest commit. It runs before every turn
// instead of with each heartbeat, so that nothing that follows a load can see the peers agree with the old hash.
func (p *Publisher) refreshHash(machine *gossip.Machine) {
	if p.Settings().Signature.Source == config.SourceData {
		machine.Hold(p.Dir.Samples().Hash())
	}
}

// inLoop runs a publication in the event loop, unless the node is not a member or is leaving. It waits while the
// loop's inbox is full instead of failing, so that a flood of requests cannot stop the heartbeat.
func (p *Publisher) inLoop(ctx context.Context, publish core.Operation) error {
	if _, err := p.Self.Require(); err != nil {
		return fmt.Errorf("publish signature: %w", err)
	}
	return core.Try(ctx, p.Loop.DoWhenFree, func(now time.Time, machine *gossip.Machine) error {
		if machine.MemberRecord().Left {
			return fmt.Errorf("publish signature: %w", core.ErrStopped)
		}
		return publish(now, machine)
	})
}

// ScanSamples reads some of the stored samples once per signature.period, and then publishes the
// signature of all of them. It returns when the node stops. It runs outside the event loop, and the
// heartbeats depend on it, so peers notice if the samples cannot be read or if reading hangs.
func (p *Publisher) ScanSamples() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var lastFailure error // so that a repeated error is logged once
	for {
		select {
		case <-timer.C:
		case <-p.Life.Stopping:
			return
		}

		timer.Reset(p.Settings().Signature.Period)
		if p.Stalled != nil && p.Stalled() {
			continue
		}

		p.scanned.Store(nil) // catchUp must not produce heartbeats while a scan hangs, or after it has failed
		sum, err := p.Dir.Samples().Pass()
		if errors.Is(err, store.ErrInterrupted) { // the node is about to stop
			return
		}
		p.recordScan(err)
		if err != nil {
			continue
		}

		s := sum.Signature()
		p.scanned.Store(&s)
		err = p.inLoop(context.Background(), func(now time.Time, machine *gossip.Machine) error {
			_, err := machine.Publish(now, s) // refreshHash has just set the hash
			return err
		})
		if errors.Is(err, core.ErrStopped) {
			return
		}
		if errors.Is(err, gossip.ErrHasty) {
			err = nil // catchUp has just published
		}

		if err != nil && (lastFailure == nil || err.Error() != lastFailure.Error()) {
			p.Log.Error("failed to publish heartbeat", "error", err)
		}
		lastFailure = err
	}
}

// recordScan keeps the result of a scan for Describe, and emits an event if it has changed.
func (p *Publisher) recordScan(err error) {
	if err == nil {
		if p.failure.Swap(nil) != nil {
			p.Events.Emit(gossip.Event{Kind: gossip.KindDisk, Severity: gossip.Info, Detail: "the samples are readable again"})
		}
		return
	}
	why := err.Error()
	if last := p.failure.Swap(&err); last == nil || (*last).Error() != why {
		p.Events.Emit(gossip.Event{Kind: gossip.KindDisk, Severity: gossip.Error, Detail: "cannot publish heartbeats: " + why})
	}
}

// Describe adds to a snapshot why the samples cannot be read.
func (p *Publisher) Describe(snapshot *core.Snapshot) {
	if err := p.failure.Load(); err != nil {
		snapshot.DataError, snapshot.DataAdvice = store.SplitRemedy(*err)
	}
}

// catchUp produces a heartbeat in the event loop as soon as the process resumes after a pause. It
// does not read from disk, but repeats the result of the last scan, if that succeeded.
func (p *Publisher) catchUp(now time.Time, machine *gossip.Machine) {
	s := p.scanned.Load()
	if s == nil || !machine.Overslept(now) {
		return
	}
	if _, err := machine.Publish(now, *s); err != nil && !errors.Is(err, gossip.ErrHasty) {
		p.Log.Error("failed to publish heartbeat", "error", err)
	}
}

// A SignatureStatus is a node's data signature, with its origin and age.
type SignatureStatus struct {
	signature.Signature               // embeds Dimension, Mean, Histogram and Count
	ID                  pki.ID        // the node that published the data signature
	Name                string        // that node's name
	Sequence            uint64        // sequence number of that node's latest heartbeat
	Age                 time.Duration // age of that heartbeat
	Published           bool          // false if no data signature is known
	Divergence          float64       // divergence from the local data, from 0 to 1
	Comparable          bool          // whether Divergence is valid
}

// Show returns the data signature of a peer, or of this node if id is zero.
func (p *Publisher) Show(ctx context.Context, id pki.ID) (SignatureStatus, error) {
	m, err := p.Self.Require()
	if err != nil {
		return SignatureStatus{}, fmt.Errorf("show signature: %w", err)
	}
	s, err := p.Self.Snapshot(ctx)
	if err != nil {
		return SignatureStatus{}, fmt.Errorf("show signature: %w", err)
	}
	own := SignatureStatus{ID: p.Self.ID(), Name: p.Settings().Name, Sequence: s.Sequence, Age: s.Age, Signature: s.Signature, Published: s.Published}
	if id.IsZero() || id == p.Self.ID() {
		return own, nil
	}
	for _, peer := range s.Peers {
		if peer.ID == id {
			return signatureOf(ctx, m, peer, s.Signature), nil
		}
	}
	return SignatureStatus{}, fmt.Errorf("show signature: %w: unknown peer %s", core.ErrInvalid, id.Short())
}

// signatureOf asks a peer for its full data signature and compares it with own. If that fails, it returns the
// signature from gossip. It does not store the response.
func signatureOf(ctx context.Context, m *core.Member, peer gossip.Peer, own signature.Signature) SignatureStatus {
	shown := SignatureStatus{
		ID: peer.ID, Name: peer.Name, Sequence: peer.HeartbeatSequence, Age: peer.Age,
		Divergence: peer.Divergence, Comparable: peer.Comparable,
	}
	if peer.Summary != nil {
		shown.Signature, shown.Published = peer.Summary.Signature, true
	}
	full, err := fetch(ctx, m, &peer.Entry)
	if err != nil || full == nil {
		return shown
	}
	shown.Signature, shown.Published = full.Signature, true
	shown.Divergence, shown.Comparable = signature.Divergence(own, full.Signature)
	return shown
}

// fetch returns a peer's full signature, or nil if the peer has not published one.
func fetch(ctx context.Context, m *core.Member, e *view.Entry) (*view.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
	defer cancel()
	answer, err := m.Ask(ctx, gossip.Send{To: e.ID, Addresses: e.Paths(), Request: gossip.SignatureRequest{}})
	if err != nil {
		return nil, err
	}
	resp, ok := answer.(gossip.SignatureResponse)
	wrongNode := resp.Full != nil && resp.Full.ID != e.ID
	if !ok || wrongNode {
		return nil, errors.New("peer returned the data signature of a different node")
	}
	return resp.Full, nil
}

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
