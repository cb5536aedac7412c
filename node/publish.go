package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// ErrSource is returned by [Node.Publish] if signature.source is not "application". Such a node
// computes its data signature from its own samples.
var ErrSource = errors.New("this node computes its data signature from its own samples; set signature.source to " +
	config.SourceApplication)

// Publish sets the node's data signature and produces a heartbeat. The data signature is a summary
// of the application's data that consists of a mean, a histogram and a sample count. Publish
// returns the heartbeat's sequence number. It fails with [ErrSource] unless signature.source is
// "application".
//
// Call Publish once every signature.period, even if the data has not changed. Call it from the code
// that does the application's work rather than from a separate timer, so that peers can detect when
// that code hangs. A call fails if it comes less than 50 ms after the previous one.
//
// Unless count is 0, mean must not be empty and histogram must have a nonzero bin. For data that is
// not numeric, derive the mean and histogram from hashes of the items, so that different data has
// different signatures. If the data can change while its signature stays the same, use
// [Node.PublishSummary] to publish a content hash as well.
func (n *Node) Publish(ctx context.Context, mean, histogram []float64, count uint64) (sequence uint64, err error) {
	return n.PublishSummary(ctx, Summary{Mean: mean, Histogram: histogram, Count: count})
}

// A Summary describes an application's data for [Node.PublishSummary].
type Summary struct {
	// Mean, Histogram and Count form the data signature. See [Node.Publish].
	Mean, Histogram []float64
	Count           uint64

	// Hash is a hash of the data's content, or 0 for none. It lets peers detect a change that leaves
	// the data signature the same, such as a new label or version. Nodes that hold the same data must
	// compute the same hash, regardless of the order in which they received it. One way is to XOR a
	// 64-bit hash of each item's key and version.
	Hash uint64
}

// PublishSummary is like [Node.Publish] but also publishes a content hash. Each call to either
// method replaces the previous hash.
func (n *Node) PublishSummary(ctx context.Context, summary Summary) (sequence uint64, err error) {
	if n.life.over() {
		return 0, fmt.Errorf("publish signature: %w", ErrStopped)
	}
	if n.cfg.Load().Signature.Source != config.SourceApplication {
		return 0, fmt.Errorf("publish signature: %w: %w", admin.ErrInvalid, ErrSource)
	}
	s, err := signature.Of(summary.Mean, summary.Histogram, summary.Count)
	if err != nil {
		return 0, fmt.Errorf("publish signature: %w: %w", admin.ErrInvalid, err)
	}
	return n.publish(ctx, s, summary.Hash)
}

// PublishWithHash is [Node.PublishSummary] for the admin API.
func (n doors) PublishWithHash(ctx context.Context, mean, histogram []float64, count, hash uint64) (uint64, error) {
	return n.PublishSummary(ctx, Summary{Mean: mean, Histogram: histogram, Count: count, Hash: hash})
}

// publish sets the data signature and the content hash. It blocks while the inbox is full, so that
// a flood of requests cannot stop the node's heartbeat.
func (n *Node) publish(ctx context.Context, s signature.Signature, hash uint64) (sequence uint64, err error) {
	if _, err := n.membership(); err != nil {
		return 0, fmt.Errorf("publish signature: %w", err)
	}
	var fault error
	j := &job{done: make(chan struct{}), run: func(now time.Time, m *gossip.Machine) {
		if sequence, fault = m.Publish(now, s); fault == nil {
			m.Hold(hash)
		}
	}}
	select {
	case n.inbox <- j:
		err = n.await(ctx, j)
	case <-ctx.Done():
		err = ctx.Err()
	case <-n.life.stopped:
		err = ErrStopped
	}
	if errors.Is(fault, gossip.ErrHasty) {
		fault = fmt.Errorf("%w: %w", admin.ErrBusy, fault)
	}
	return sequence, firstOf(err, fault)
}

// publishData does this node's work, where that is to look after the samples in its folder: each signature.period a pass over some of
// them, then the signature of all. It is no part of the loop, and the loop makes no beat without it: where the data cannot be read, or
// reading hangs, this node gets no younger.
func (n *Node) publishData() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	last := ""
	for {
		select {
		case <-timer.C:
		case <-n.life.said:
			return
		}
		timer.Reset(n.cfg.Load().Signature.Period)
		if n.opt.Stalled != nil && n.opt.Stalled() {
			continue
		}
		n.disk.scanned.Store(nil)
		sum, err := n.dir.Samples().Pass()
		if err == nil {
			s := sum.Signature()
			n.disk.scanned.Store(&s)
			_, err = n.publish(context.Background(), s, n.dir.Samples().Hash())
		}
		if errors.Is(err, gossip.ErrHasty) {
			err = nil // the loop did it a moment ago, as the process had slept
		}
		if err != nil && err.Error() != last {
			n.log.Error("failed to publish heartbeat", "error", err)
		}
		last = ""
		if err != nil {
			last = err.Error()
		}
	}
}

// catchUp produces a heartbeat in the event loop as soon as the process resumes after a pause. It
// does not read from disk, but repeats the result of the last scan, if that succeeded.
func (n *Node) catchUp(now time.Time) {
	s := n.disk.scanned.Load()
	if n.machine == nil || s == nil || !n.machine.Overslept(now) {
		return
	}
	if _, err := n.machine.Publish(now, *s); err != nil && !errors.Is(err, gossip.ErrHasty) {
		n.log.Error("failed to publish heartbeat", "error", err)
	}
}

// ShowSignature fetches the full data signature of a peer, or returns this node's own if id is
// zero. If the peer cannot be reached, ShowSignature returns the abbreviated data signature that
// the peer last sent through gossip.
func (n *Node) ShowSignature(ctx context.Context, id pki.ID) (admin.Signature, error) {
	m, err := n.membership()
	if err != nil {
		return admin.Signature{}, fmt.Errorf("show signature: %w", err)
	}
	s, err := n.snapshot(ctx)
	if err != nil {
		return admin.Signature{}, fmt.Errorf("show signature: %w", err)
	}
	own := admin.Signature{ID: n.ID(), Name: n.cfg.Load().Name, Sequence: s.Sequence, Age: s.Age, Signature: s.Signature, Published: s.Published}
	if id.IsZero() || id == n.ID() {
		return own, nil
	}
	for _, p := range s.Peers {
		if p.ID == id {
			return n.signatureOf(ctx, m, p, s.Signature), nil
		}
	}
	return admin.Signature{}, fmt.Errorf("show signature: %w: unknown peer %s", admin.ErrInvalid, id.Short())
}

// signatureOf asks the peer. What it answers is shown and not kept: exchanges bring what is kept.
func (n *Node) signatureOf(ctx context.Context, m *member, p gossip.Peer, own signature.Signature) admin.Signature {
	shown := admin.Signature{ID: p.ID, Name: p.Name, Sequence: p.BeatSequence, Age: p.Age, Distance: p.Distance, Comparable: p.Comparable}
	if p.Summary != nil {
		shown.Signature, shown.Published = p.Summary.Signature, true
	}
	full, err := m.full(ctx, &p.Entry)
	if err != nil || full == nil {
		return shown
	}
	shown.Signature, shown.Published = full.Signature, true
	shown.Distance, shown.Comparable = signature.Distance(own, full.Signature)
	return shown
}

// full asks a peer for its signature; nil where it has not published any.
func (m *member) full(ctx context.Context, e *view.Entry) (*view.Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, gossip.CallTimeout)
	defer cancel()
	answer, err := m.askIn(ctx, gossip.Send{To: e.ID, Addresses: e.Paths(), Request: gossip.SignatureRequest{}})
	if err != nil {
		return nil, err
	}
	resp, ok := answer.(gossip.SignatureResponse)
	if !ok || resp.Full != nil && resp.Full.ID != e.ID {
		return nil, errors.New("peer returned the data signature of a different node")
	}
	return resp.Full, nil
}
