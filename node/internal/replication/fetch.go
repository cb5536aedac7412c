package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const (
	busyPause   = 250 * time.Millisecond // after peers were busy
	pollEvery   = time.Second            // between two checks for peers whose data differs
	quietPeriod = 10 * time.Second       // without new data, before a sync can count as finished
)

// A peerState holds what the node remembers about fetching from one peer.
type peerState struct {
	id      pki.ID
	link    transfers.Link
	samples store.Pull
	blind   bool      // the last request did not describe any data
	endedAt time.Time // of the last round

	// otherSamples is set if the peer had other samples when it last had the same manifests as this node.
	otherSamples bool
}

// A fetcher pulls data from one peer at a time. It belongs to the goroutine that runs Fetch.
type fetcher struct {
	*Replicator
	chooser  *transfers.Chooser
	peers    map[pki.ID]*peerState
	reported map[gossip.Kind]time.Time // when each kind of event was last emitted
	purges   map[pki.ID]*pendingPurge  // by origin

	progress
	placement
	censusSchedule
}

// Fetch pulls missing data from peers until the node stops.
func (r *Replicator) Fetch() {
	random, err := r.NewRand()
	if err != nil {
		r.Log.Error("failed to start data replication", "error", err)
		return
	}
	f := &fetcher{
		Replicator: r, chooser: transfers.NewChooser(random), peers: map[pki.ID]*peerState{},
		reported: map[gossip.Kind]time.Time{}, purges: map[pki.ID]*pendingPurge{},
	}
	ctx := r.Life.Context()
	timer := time.NewTimer(pollEvery)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		timer.Reset(f.step(ctx))
	}
}

// step performs one transfer, if one is due, and returns how long to wait for the next.
func (f *fetcher) step(ctx context.Context) time.Duration {
	f.chooser.Forget(time.Now())
	f.reviewShare(ctx, time.Now())
	source := f.currentSource()
	if source == nil {
		f.began = time.Time{} // without an event, because peers may still have new data
		f.expected.Store(0)
		f.checkCapacity(nil, nil)
		f.reviewCensus(ctx, time.Now())
		return pollEvery
	}

	f.applyPurges(ctx)
	f.reviewCensus(ctx, time.Now())
	if wait := f.in.debt(); wait > 0 {
		return wait
	}

	var candidates []transfers.Candidate
	if err := f.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { candidates = f.sources(m) }); err != nil {
		return pollEvery
	}

	defer f.expect(source, candidates)
	f.checkCapacity(source, candidates)
	f.forgetPeers(candidates)

	worthAsking := candidates
	if _, isSamples := source.(sampleSource); isSamples {
		worthAsking = f.worthAsking(time.Now(), candidates)
	}
	f.checkQuiet(time.Now(), worthAsking)

	for range 2 { // try a second peer if the first is busy
		next, ok := f.chooser.Next(time.Now(), worthAsking)
		if !ok {
			return pollEvery
		}

		p := f.stateOf(next)
		if f.members == nil { // the first transfer needs them already, to fetch the most wanted samples first
			f.reviewShare(ctx, time.Now())
		}
		p.link.Limit = source.maxBatch(&f.in)
		next.Bulk = next.Bulk && p.link.Limit > transport.MaxRoom
		if !next.Bulk {
			p.link.Limit = 0 // a batch must then fit in one message
		}

		fresh, pause, err := f.transfer(ctx, source, next, p)
		f.recordStored(fresh, err)
		if pause > 0 {
			f.chooser.Paused(time.Now(), next, &p.link)
		}

		switch {
		case err == nil:
			f.recordProgress(time.Now(), fresh, candidates)
			return pause
		case errors.Is(err, core.ErrBusy): // this node itself is busy
			return pollEvery
		case !errors.Is(err, transport.ErrBusy):
			return pause
		}
	}
	return busyPause
}

// sources returns the peers to fetch from. A peer with relays counts as direct if the connection to it has moved
// to a direct path.
func (f *fetcher) sources(m *gossip.Machine) []transfers.Candidate {
	candidates := m.Givers()
	for i, c := range candidates {
		if d, _ := f.Self.Member().Registry.Dials(c.ID); d.Outcome.State == direct.Direct {
			candidates[i].Relayed = false
			candidates[i].Bulk = true
		}
	}
	return candidates
}

// forgetPeers limits the state for peers. If there is too much, it keeps only that of the candidates, and over capacity
// that of the members in the view.
func (f *fetcher) forgetPeers(candidates []transfers.Candidate) {
	if len(f.peers) <= 2*gossip.MaxActive {
		return
	}
	keep := map[pki.ID]bool{}
	for _, c := range candidates {
		keep[c.ID] = true
	}
	for _, h := range f.holders {
		if p := f.peers[h.ID]; p != nil && p.samples.OverCapacity {
			keep[h.ID] = true
		}
	}
	maps.DeleteFunc(f.peers, func(id pki.ID, _ *peerState) bool { return !keep[id] })
}

// stateOf returns the state for a peer, and creates it if necessary.
func (f *fetcher) stateOf(peer transfers.Candidate) *peerState {
	p := f.peers[peer.ID]
	if p == nil {
		p = &peerState{id: peer.ID, samples: store.Pull{Peer: peer.ID}}
		f.peers[peer.ID] = p
	}
	p.samples.Confirms = peer.Confirms
	p.samples.Shares = peer.Shares
	p.samples.Distant = peer.Distant
	p.samples.PeerHash = peer.Hash
	return p
}

// transfer fetches one batch from a peer. It returns how many items were new, and how long to leave
// the link idle.
func (f *fetcher) transfer(
	ctx context.Context, source dataSource, from transfers.Candidate, p *peerState,
) (fresh int, pause time.Duration, err error) {
	stepCtx, cancel := context.WithTimeout(ctx, transport.TransferTime)
	defer cancel()

	have, err := source.request(stepCtx, p)
	if err != nil {
		if !errors.Is(err, core.ErrBusy) && ctx.Err() == nil {
			f.warn("cannot request data from peers", "error", err)
			f.chooser.Failed(time.Now(), from)
		}
		return 0, 0, err
	}

	conn := f.transferChannel(ctx, source, from.ID)
	var (
		result      batchResult
		size, count int
		answered    bool
	)

	capacity := p.link.Batch()
	start := time.Now()
	err = transport.AskTransfer(ctx, conn, have, capacity, func(items [][]byte) (err error) {
		elapsed := time.Since(start)
		stepCtx, cancel := context.WithTimeout(ctx, transport.TransferTime)
		defer cancel()
		answered = true
		size = bytesOf(items)
		count = len(items)
		result, err = source.accept(stepCtx, p, items)
		pause = p.link.Received(size, sizeForLargest(items), elapsed)
		return err
	})

	f.in.meter.Add(time.Now(), size)
	f.out.meter.Add(time.Now(), len(have))
	if !answered && !errors.Is(err, transport.ErrBusy) {
		size = capacity // any part of it may have crossed the link
	}
	f.in.spend(len(have) + size)
	f.acceptDisputes(ctx, result.disputes)

	if capacity > transport.MaxRoom && !answered && errors.Is(err, context.DeadlineExceeded) {
		f.abandonBulk(conn, p)
	}
	if err != nil {
		if ctx.Err() == nil {
			pause = max(pause, f.failed(from, p, err, answered))
		}
		return 0, pause, err
	}

	// Estimate the new bytes from the share of new items.
	freshBytes := size * min(result.fresh, count) / max(1, count)
	nothingMissing := from.Same && from.Hash != 0 && !result.more
	enlarged := false
	if result.larger && !nothingMissing {
		enlarged = p.link.Enlarge(capacity)
	}

	if result.more || enlarged {
		f.chooser.Part(time.Now(), from, len(have)+size, freshBytes)
	} else {
		p.endedAt = time.Now()
		f.chooser.Ended(time.Now(), from, len(have)+size, freshBytes)
	}
	return result.fresh, pause, nil
}

// transferChannel returns the channel for transfers from a peer. It does not depend on the size of the next batch,
// because the link would mistake the handshake of a new connection for congestion.
func (f *fetcher) transferChannel(ctx context.Context, source dataSource, id pki.ID) *transport.Channel {
	if source.maxBatch(&f.in) <= transport.MaxRoom {
		return f.channel(ctx, id)
	}
	latestAddresses := func(ctx context.Context) []string { return f.AddressesOf(ctx, id) }
	return f.Self.Member().Pool.BulkChannel(id, latestAddresses(ctx), latestAddresses)
}

// abandonBulk handles a bulk batch that timed out. It resets the connection, because megabytes may be queued for
// a link that has become slow. It also records a timeout for the other peers with bulk batches, which may share
// that link. The method failed does so for the peer itself.
func (f *fetcher) abandonBulk(conn *transport.Channel, from *peerState) {
	conn.Reset()
	for _, p := range f.peers {
		if p != from && p.link.Batch() > transport.MaxRoom {
			p.link.TimedOut()
		}
	}
}

// sizeForLargest returns a batch size that holds the largest of the items and a cursor.
func sizeForLargest(items [][]byte) (capacity int) {
	for _, item := range items {
		capacity = max(capacity, len(item)+64)
	}
	return capacity
}

// failed reports a failed transfer and backs off from the peer. It returns how long to leave the
// link idle.
func (f *fetcher) failed(from transfers.Candidate, p *peerState, err error, answered bool) (pause time.Duration) {
	now := time.Now()
	if _, bad := errors.AsType[badItems](err); bad {
		f.chooser.Misbehaved(now, from)
		f.report(now, gossip.Event{Kind: gossip.KindMisbehaved, Severity: gossip.Warning, Peer: from.ID,
			Detail: fmt.Sprintf("rejected data from this peer: %v", err)})
		return 0
	}
	if from.Distant && !from.Shares { // it may have turned replication off, which only its active peers hear of
		p.endedAt = now
	}
	if errors.Is(err, transport.ErrBusy) || errors.Is(err, core.ErrBusy) {
		f.chooser.Busy(now, from)
		return 0
	}

	f.chooser.Failed(now, from)
	switch {
	case answered:
		f.warn("failed to store data from a peer", "peer", from.ID.Short(), "error", err)
	case errors.Is(err, context.DeadlineExceeded):
		p.link.TimedOut()
		f.warn("timed out fetching data from a peer", "peer", from.ID.Short())
		return pollEvery // the rest of the response may still be in transit
	case errors.Is(err, transport.ErrOffer):
		f.warn("failed to fetch data from a peer", "peer", from.ID.Short(), "error", err)
	default: // failure detection reports a peer that cannot be reached
		f.Log.Debug("failed to reach a peer for data", "peer", from.ID.Short(), "error", err)
	}
	return 0
}

// report emits an event, unless one of its kind was emitted recently. It reports whether it did.
func (f *fetcher) report(now time.Time, event gossip.Event) bool {
	if now.Sub(f.reported[event.Kind]) < reportEvery {
		return false
	}
	f.reported[event.Kind] = now
	f.Events.Emit(event)
	return true
}
