package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

const (
	askAgain    = 250 * time.Millisecond // after peers that were busy
	lookForData = time.Second            // between two looks for peers whose data differ
	quietData   = 10 * time.Second       // without news, after which data are alike
	tellOfData  = time.Minute            // between two events of a kind
)

// A puller holds what the node remembers about fetching from one peer.
type puller struct {
	id      pki.ID
	link    transfers.Link
	samples store.Pull
	blind   bool // the last request did not describe any data
}

// A taker asks peers for data, one after the other.
type taker struct {
	node    *Node
	chooser *transfers.Chooser
	pullers map[pki.ID]*puller
	began   time.Time // when the first news of late came; zero while there are none
	latest  time.Time
	items   int  // that were news since it began
	heard   bool // people were told of the beginning, so they are of the end
	told    map[gossip.Kind]time.Time
}

// takeData asks peers whose data differ for what this node lacks, as long as the node runs.
func (n *Node) takeData() {
	random, err := newRand(n.opt.Random)
	if err != nil {
		n.log.Error("failed to start data replication", "error", err)
		return
	}
	t := &taker{
		node: n, chooser: transfers.NewChooser(random), pullers: map[pki.ID]*puller{}, told: map[gossip.Kind]time.Time{},
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer n.life.whenStopped(cancel)()
	timer := time.NewTimer(lookForData)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		case <-n.life.said:
			return
		}
		timer.Reset(t.step(ctx))
	}
}

// step does one transfer, if one is due, and tells how long to wait for the next.
func (t *taker) step(ctx context.Context) time.Duration {
	t.quiet(time.Now())
	source := t.node.trade.now()
	if source == nil {
		return lookForData
	}
	if wait := debt(t.node.trade.take); wait > 0 {
		return wait
	}
	var givers []transfers.Candidate
	if t.node.do(ctx, func(_ time.Time, m *gossip.Machine) { givers = m.Givers() }) != nil {
		return lookForData
	}
	for range 2 { // one that is busy, and another
		next, ok := t.chooser.Next(time.Now(), givers)
		if !ok {
			return lookForData
		}
		switch fresh, pause, err := t.transfer(ctx, source, next, t.pullerOf(next, givers)); {
		case err == nil:
			t.news(time.Now(), fresh, givers)
			return pause
		case errors.Is(err, ErrBusy): // it is this node that cannot take any now
			return lookForData
		case !errors.Is(err, transport.ErrBusy):
			return pause
		}
	}
	return askAgain
}

// pullerOf returns the state for a peer. If there are too many, it forgets the former candidates.
func (t *taker) pullerOf(peer transfers.Candidate, candidates []transfers.Candidate) *puller {
	if len(t.pullers) > 2*gossip.MaxActive {
		maps.DeleteFunc(t.pullers, func(id pki.ID, _ *puller) bool {
			return !slices.ContainsFunc(candidates, func(c transfers.Candidate) bool { return c.ID == id })
		})
	}
	p := t.pullers[peer.ID]
	if p == nil {
		p = &puller{id: peer.ID, samples: store.Pull{Peer: peer.ID}}
		t.pullers[peer.ID] = p
	}
	p.samples.Legacy = !peer.Manifests
	return p
}

// transfer fetches one batch from a peer. It returns how many items were new, and how long to leave
// the link idle.
func (t *taker) transfer(
	ctx context.Context, source dataSource, from transfers.Candidate, p *puller,
) (fresh int, pause time.Duration, err error) {
	step, cancel := context.WithTimeout(ctx, transport.TransferTime)
	defer cancel()
	have, err := source.request(step, p)
	if err != nil {
		if !errors.Is(err, ErrBusy) && ctx.Err() == nil {
			t.node.trade.warn("cannot request data from peers", "error", err)
			t.chooser.Failed(time.Now(), from)
		}
		return 0, 0, err
	}
	newest := func(ctx context.Context) []string { return t.node.addressesOf(ctx, from.ID) }
	conn := t.node.member.Load().pool.Channel(from.ID, newest(ctx), newest)
	var (
		result      batchResult
		size, count int
		answered    bool
	)
	room, start := p.link.Batch(), time.Now()
	err = transport.AskTransfer(ctx, conn, have, room, func(items [][]byte) (err error) {
		elapsed := time.Since(start)
		step, cancel := context.WithTimeout(ctx, transport.TransferTime)
		defer cancel()
		answered, size, count = true, bytesOf(items), len(items)
		result, err = source.accept(step, p, items)
		pause = p.link.Received(size, roomForLargest(items), elapsed)
		return err
	})
	t.node.trade.taken.add(time.Now(), size)
	if !answered && !errors.Is(err, transport.ErrBusy) {
		size = room // any part of it may have crossed the link
	}
	spend(t.node.trade.take, len(have)+size)
	if err != nil {
		if ctx.Err() == nil {
			pause = max(pause, t.failed(from, p, err, answered))
		}
		return 0, pause, err
	}
	freshBytes := size * min(result.fresh, count) / max(1, count)
	identical := from.Same && from.Hash != 0
	if enlarged := result.larger && !identical && p.link.Enlarge(room); result.more || enlarged {
		t.chooser.Part(time.Now(), from, len(have)+size, freshBytes)
	} else {
		t.chooser.Ended(time.Now(), from, len(have)+size, freshBytes)
	}
	return result.fresh, pause, nil
}

// roomForLargest returns a batch size that holds the largest of the items and a cursor.
func roomForLargest(items [][]byte) (room int) {
	for _, item := range items {
		room = max(room, len(item)+64)
	}
	return room
}

// failed reports a failed transfer and backs off from the peer. It returns how long to leave the
// link idle.
func (t *taker) failed(from transfers.Candidate, p *puller, err error, answered bool) (pause time.Duration) {
	now := time.Now()
	if _, bad := errors.AsType[badItems](err); bad {
		t.chooser.Misbehaved(now, from)
		t.tell(now, gossip.Notice{Kind: gossip.KindMisbehaved, Severity: gossip.Warning, Peer: from.ID,
			Detail: fmt.Sprintf("rejected data from this peer: %v", err)})
		return 0
	}
	if errors.Is(err, transport.ErrBusy) || errors.Is(err, ErrBusy) {
		t.chooser.Busy(now, from)
		return 0
	}
	t.chooser.Failed(now, from)
	switch {
	case answered:
		t.node.trade.warn("failed to store data from a peer", "peer", from.ID.Short(), "error", err)
	case errors.Is(err, context.DeadlineExceeded):
		p.link.TimedOut()
		t.node.trade.warn("timed out fetching data from a peer", "peer", from.ID.Short())
		return lookForData // the rest of the response may still be in transit
	case errors.Is(err, transport.ErrOffer):
		t.node.trade.warn("failed to fetch data from a peer", "peer", from.ID.Short(), "error", err)
	default: // failure detection reports a peer that cannot be reached
		t.node.log.Debug("failed to reach a peer for data", "peer", from.ID.Short(), "error", err)
	}
	return 0
}

// news takes note of what came, and tells people once it begins.
func (t *taker) news(now time.Time, fresh int, givers []transfers.Candidate) {
	if fresh == 0 {
		return
	}
	if t.began.IsZero() {
		t.began, t.items = now, 0
		sum := 0.0
		for _, g := range givers {
			sum += g.Distance
		}
		t.heard = t.tell(now, gossip.Notice{Kind: gossip.KindDiffering, Severity: gossip.Info, Detail: fmt.Sprintf(
			"fetching missing data from peers (mean divergence %.3f)", sum/float64(len(givers)))})
	}
	t.items, t.latest = t.items+fresh, now
}

// quiet tells people when nothing new has come for a while.
func (t *taker) quiet(now time.Time) {
	t.chooser.Forget(now)
	if t.began.IsZero() || now.Sub(t.latest) < quietData {
		return
	}
	if t.heard {
		t.node.events.tell(gossip.Notice{Kind: gossip.KindAlike, Severity: gossip.Info, Detail: fmt.Sprintf(
			"fetched %d items in %s; peers have no new data",
			t.items, max(t.latest.Sub(t.began), time.Second).Round(time.Second))})
	}
	t.began = time.Time{}
}

// tell is for what may come again and again.
func (t *taker) tell(now time.Time, notice gossip.Notice) (told bool) {
	if now.Sub(t.told[notice.Kind]) < tellOfData {
		return false
	}
	t.told[notice.Kind] = now
	t.node.events.tell(notice)
	return true
}
