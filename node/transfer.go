package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/panics"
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

// ownItems are the data that this node exchanges: the samples in its folder, or a program's.
func (n *Node) ownItems(cfg config.Config) Items {
	if cfg.Signature.Source == config.SourceData {
		return &sampleItems{node: n, next: map[pki.ID]uint64{}}
	}
	return n.opt.Items
}

// A taker asks peers for data, one after the other.
type taker struct {
	node    *Node
	chooser *transfers.Chooser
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
	t := &taker{node: n, chooser: transfers.NewChooser(random), told: map[gossip.Kind]time.Time{}}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer n.life.whenStopped(cancel)()
	timer := time.NewTimer(lookForData)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-n.life.said:
			return
		}
		timer.Reset(t.step(ctx))
	}
}

// step does one transfer, if one is due, and tells how long to wait for the next.
func (t *taker) step(ctx context.Context) time.Duration {
	t.quiet(time.Now())
	items := t.node.trade.now()
	if items == nil {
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
		switch fresh, err := t.transfer(ctx, items, next); {
		case err == nil:
			t.news(time.Now(), fresh, givers)
			return 0
		case errors.Is(err, ErrBusy): // it is this node that cannot take any now
			return lookForData
		case !errors.Is(err, transport.ErrBusy):
			t.node.log.Debug("failed to fetch data from peer", "peer", next.ID.Short(), "error", err)
			return 0
		}
	}
	return askAgain
}

// transfer asks one peer, and tells how many items were news.
func (t *taker) transfer(ctx context.Context, items Items, from transfers.Candidate) (count int, err error) {
	ctx, cancel := context.WithTimeout(ctx, transport.TransferTime)
	defer cancel()
	have, err := items.Have(ctx, from.ID)
	if errors.Is(err, ErrBusy) {
		return 0, err
	}
	if err == nil && len(have) > transport.MaxHave {
		err = fmt.Errorf("Items.Have returned %d bytes (limit %d)", len(have), transport.MaxHave)
		t.node.log.Warn("cannot request data from peers", "error", err)
	}
	if err != nil {
		t.chooser.Ended(time.Now(), from, 0, 0)
		return 0, err
	}
	m := t.node.member.Load()
	newest := func(ctx context.Context) []string { return t.node.addressesOf(ctx, from.ID) }
	size, fresh := 0, 0
	var refused error
	err = transport.AskTransfer(ctx, m.pool.Channel(from.ID, newest(ctx), newest), have, transport.MaxRoom, func(got [][]byte) error {
		size = bytesOf(got)
		if len(got) == 0 {
			return nil
		}
		count, refused = items.Accept(ctx, from.ID, got)
		count = min(max(0, count), len(got))
		fresh = size * count / len(got)
		return refused
	})
	t.node.trade.taken.add(time.Now(), size)
	spend(t.node.trade.take, len(have)+size)
	walk, _ := items.(*sampleItems)
	switch {
	case refused != nil && isPeersFault(ctx, items, refused):
		t.chooser.Misbehaved(time.Now(), from)
		t.tell(time.Now(), gossip.Notice{Kind: gossip.KindMisbehaved, Severity: gossip.Warning, Peer: from.ID,
			Detail: fmt.Sprintf("rejected data from this peer: %v", refused)})
	case errors.Is(err, transport.ErrBusy), errors.Is(refused, ErrBusy):
		t.chooser.Busy(time.Now(), from)
	case err == nil && walk != nil && walk.midway(from.ID):
		t.chooser.Part(time.Now(), from, len(have)+size, fresh)
	default:
		t.chooser.Ended(time.Now(), from, len(have)+size, fresh)
	}
	return count, err
}

// isPeersFault tells what a peer gave from what went wrong here.
func isPeersFault(ctx context.Context, items Items, refused error) bool {
	if _, samples := items.(*sampleItems); samples {
		return errors.Is(refused, store.ErrItems)
	}
	_, panicked := errors.AsType[*panics.Error](refused)
	return !panicked && !errors.Is(refused, ErrBusy) && ctx.Err() == nil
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

// sampleItems are the samples in the node's folder. A question to a peer goes on where the last one ended.
type sampleItems struct {
	node *Node
	mu   sync.Mutex
	next map[pki.ID]uint64
}

// midway tells whether the peer has more to say than its last answer.
func (s *sampleItems) midway(from pki.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next[from] != 0
}

// Have names samples from where the peer's last answer ended.
func (s *sampleItems) Have(_ context.Context, from pki.ID) ([]byte, error) {
	s.mu.Lock()
	next := s.next[from]
	s.mu.Unlock()
	have, err := s.node.dir.Samples().Question(next)
	return have, orBusy(err)
}

// Offer gives what was not named.
func (s *sampleItems) Offer(_ context.Context, _ pki.ID, have []byte, room int) ([][]byte, error) {
	return s.node.dir.Samples().Answer(have, room)
}

// Accept keeps what is new.
func (s *sampleItems) Accept(_ context.Context, from pki.ID, items [][]byte) (fresh int, err error) {
	took, err := s.node.dir.Samples().Accept(time.Now(), items)
	if err != nil {
		return 0, orBusy(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.next) > 2*gossip.MaxActive {
		clear(s.next)
	}
	s.next[from] = took.End
	return took.Fresh, nil
}

// Accepted changes nothing: samples stay where they were loaded.
func (s *sampleItems) Accepted(pki.ID, [][]byte) {}
