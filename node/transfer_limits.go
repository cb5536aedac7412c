package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// Items is the interface that an application implements to replicate its own data. An item is an
// opaque byte string. The node decides when to transfer items, with which peer, and how many bytes
// to allow. The application decides which items to send. Items is an alias for [admin.Items] and
// has these methods:
//
//	Have(ctx context.Context, from ID) ([]byte, error)
//	Offer(ctx context.Context, to ID, have []byte, room int) ([][]byte, error)
//	Accept(ctx context.Context, from ID, items [][]byte) (fresh int, err error)
//	Accepted(to ID, items [][]byte)
//
// A node pulls items from a peer in four steps:
//
//   - Have runs on the receiver. It returns a description of the data that the receiver already
//     has, so that the sender can skip that data. The application defines the format. The result
//     may be empty and must not exceed 4 KiB.
//   - Offer runs on the sender with the result of Have, and returns the items to send. The room
//     argument, which is at most 56 KiB, limits their total size. Each item counts as its length
//     plus 4 bytes. The first item that does not fit is dropped, along with all later ones. Do not
//     modify the items afterward.
//   - Accept runs on the receiver. It stores the items and returns how many were new. If it returns
//     an error, the whole batch is rejected and the node stops requesting data from that peer for
//     an hour. Return [ErrBusy] to decline a batch without this penalty.
//   - Accepted runs on the sender once the receiver has accepted the items. It can be a no-op.
//     Never delete offered items before this call. Deleting them afterward is safe only if the
//     receiver cannot offer them back, because otherwise both nodes may delete their copies.
//
// The methods are called concurrently and must return when ctx is done. A transfer times out after
// 2 seconds.
//
// To enable replication, set Options.Items and select the "application" source:
//
//	cfg := node.DefaultConfig()
//	cfg.Signature.Source = "application"
//	n, err := node.Start(ctx, dir, cfg, node.Options{Token: token, Items: myStore})
//
// Then call [Node.Publish] regularly. Nodes transfer items only while their data signatures differ,
// so a change that does not affect the data signature is not replicated.
type Items = admin.Items

const (
	maxGiving  = 4  // transfers to peers at once, one a peer
	rateWindow = 10 // seconds over which the rates that people see are taken
)

// A trade is how much data a node takes and gives. It is safe for concurrent use.
type trade struct {
	take, give   *rate.Limiter // bytes a second
	taken, given meter

	mu     sync.Mutex
	items  Items // nil for none
	rate   config.Bytes
	giving map[pki.ID]bool
}

func newTrade(cfg config.Config, items Items) *trade {
	t := &trade{take: rate.NewLimiter(0, 0), give: rate.NewLimiter(0, 0), items: items, giving: map[pki.ID]bool{}}
	t.limit(cfg.Data.Rate)
	return t
}

// limit sets both budgets.
func (t *trade) limit(most config.Bytes) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rate = most
	for _, l := range []*rate.Limiter{t.take, t.give} {
		l.SetLimit(rate.Limit(most))
		l.SetBurst(int(max(most, transport.MaxMessage)))
	}
}

// open tells whether a node with this configuration gives data.
func (t *trade) open(cfg config.Config) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cfg.Data.Rate > 0 && t.items != nil
}

// now is whose data are exchanged; nil for none.
func (t *trade) now() Items {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate == 0 {
		return nil
	}
	return t.items
}

// attach exchanges the data of another program, until detach. There is place for one.
func (t *trade) attach(items Items) (detach func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.items != nil {
		return nil, ErrBusy
	}
	t.items = items
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.items = nil
	}, nil
}

// Attach exchanges the data of a program that is no part of this process, until detach.
func (n doors) Attach(items admin.Items) (detach func(), err error) {
	if n.cfg.Load().Signature.Source != config.SourceApplication {
		return nil, fmt.Errorf("exchange items: %w: %w", ErrInvalid, ErrSource)
	}
	end, err := n.trade.attach(items)
	if err != nil {
		return nil, fmt.Errorf("exchange items: another application is already attached: %w", err)
	}
	give := func(_ time.Time, m *gossip.Machine) {
		if m != nil {
			m.Give(n.trade.open(*n.cfg.Load()))
		}
	}
	_ = n.do(context.Background(), give) // where the node ends, so does the program's part
	return func() {
		end()
		_ = n.do(context.Background(), give)
	}, nil
}

// begin takes one of the places for peers that are given data.
func (t *trade) begin(to pki.ID) (Items, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate == 0 || t.items == nil || t.giving[to] || len(t.giving) >= maxGiving || t.give.Tokens() <= 0 {
		return nil, false
	}
	t.giving[to] = true
	return t.items, true
}

func (t *trade) end(to pki.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.giving, to)
}

// Give offers this node's data to a member.
func (t *trade) Give(ctx context.Context, to pki.ID, have []byte, room int) ([][]byte, func(bool), error) {
	items, ok := t.begin(to)
	if !ok {
		return nil, nil, transport.ErrBusy
	}
	offered, err := items.Offer(ctx, to, have, room)
	if err != nil {
		t.end(to)
		return nil, nil, err
	}
	offered = atMostBytes(offered, room)
	size := bytesOf(offered)
	spend(t.give, max(size, transport.MaxHave)) // looking for nothing costs something, too
	t.given.add(time.Now(), size)
	return offered, func(taken bool) {
		defer t.end(to)
		if taken {
			items.Accepted(to, offered)
		}
	}, nil
}

// spend takes bytes from a budget, which may be in debt afterwards: what an answer comes to is known only when it is there.
func spend(l *rate.Limiter, bytes int) { l.ReserveN(time.Now(), min(bytes, l.Burst())) }

// debt is how long a budget needs until something can be spent again, at most a second: it may be another one then.
func debt(l *rate.Limiter) time.Duration {
	if owed := -l.Tokens(); owed > 0 {
		return time.Duration(float64(time.Second) * min(1, owed/float64(l.Limit())))
	}
	return 0
}

func bytesOf(items [][]byte) (n int) {
	for _, i := range items {
		n += len(i)
	}
	return n
}

// atMostBytes cuts what a program offered to the room that there is, with what the message needs beside it.
func atMostBytes(items [][]byte, room int) [][]byte {
	for i, item := range items {
		if room -= len(item) + store.ItemFrame; room < 0 {
			return items[:i]
		}
	}
	return items
}

// A meter tells how many bytes a second there were in the last rateWindow.
type meter struct {
	mu    sync.Mutex
	bytes [rateWindow]int // in each second, at its place in the window
	at    [rateWindow]int64
}

func (m *meter) add(now time.Time, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	second := now.Unix()
	i := second % rateWindow
	if m.at[i] != second {
		m.at[i], m.bytes[i] = second, 0
	}
	m.bytes[i] += bytes
}

// Rate is that of now.
func (m *meter) Rate(now time.Time) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	sum := 0
	for i, at := range m.at {
		if now.Unix()-at < rateWindow {
			sum += m.bytes[i]
		}
	}
	return uint64(sum / rateWindow)
}
