package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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

const (
	maxGiving  = 4  // transfers to peers at once, one a peer
	rateWindow = 10 // seconds over which the rates that people see are taken
)

// A trade is how much data a node takes and gives. It is safe for concurrent use.
type trade struct {
	take, give   *rate.Limiter // bytes a second
	taken, given meter
	accepted     sync.WaitGroup // the running calls to Items.Accepted
	log          *slog.Logger

	mu     sync.Mutex
	source dataSource // nil for none
	rate   config.Bytes
	closed bool
	giving map[pki.ID]bool
	warned map[string]time.Time // when each warning was last logged
}

func newTrade(cfg config.Config, source dataSource, log *slog.Logger) *trade {
	t := &trade{
		take: rate.NewLimiter(0, 0), give: rate.NewLimiter(0, 0), log: log, source: source,
		giving: map[pki.ID]bool{}, warned: map[string]time.Time{},
	}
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

// warn logs a warning unless it logged the same message within the last minute.
func (t *trade) warn(message string, attrs ...any) {
	t.mu.Lock()
	due := time.Since(t.warned[message]) >= tellOfData
	if due {
		t.warned[message] = time.Now()
	}
	t.mu.Unlock()
	if due {
		t.log.Warn(message, attrs...)
	}
}

// open tells whether a node with this configuration gives data.
func (t *trade) open(cfg config.Config) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cfg.Data.Rate > 0 && t.source != nil
}

// now is whose data are exchanged; nil for none.
func (t *trade) now() dataSource {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate == 0 {
		return nil
	}
	return t.source
}

// attach exchanges the data of another program, until detach. There is place for one.
func (t *trade) attach(items Items) (detach func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.source != nil {
		return nil, ErrBusy
	}
	t.source = newProgramSource(items)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.source = nil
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
func (t *trade) begin(to pki.ID) (dataSource, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate == 0 || t.source == nil || t.giving[to] || len(t.giving) >= maxGiving || t.give.Tokens() <= 0 {
		return nil, false
	}
	t.giving[to] = true
	return t.source, true
}

func (t *trade) end(to pki.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.giving, to)
}

// Give offers this node's data to a member.
func (t *trade) Give(ctx context.Context, to pki.ID, have []byte, room int) ([][]byte, func(bool), error) {
	source, ok := t.begin(to)
	if !ok {
		return nil, nil, transport.ErrBusy
	}
	ctx, cancel := context.WithTimeout(ctx, transport.TransferTime)
	defer cancel()
	warnLate := sync.OnceFunc(func() {
		t.warn("timed out offering data to a peer", "peer", to.Short(), "limit", transport.TransferTime.String())
	})
	late := time.AfterFunc(transport.TransferTime, warnLate) // the program may never return
	offered, done, err := source.offer(ctx, to, have, room)
	if !late.Stop() || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		warnLate()
	}
	offered = t.fit(offered, room)
	size := bytesOf(offered)
	spend(t.give, max(size, transport.MaxHave)) // a search that finds nothing has a cost too
	if err != nil {
		t.end(to)
		if errors.Is(err, ErrBusy) {
			return nil, nil, transport.ErrBusy
		}
		if ctx.Err() == nil {
			t.warn("failed to offer data to a peer", "peer", to.Short(), "error", err)
		}
		return nil, nil, err
	}
	t.given.add(time.Now(), size)
	return offered, func(taken bool) {
		defer t.end(to)
		if taken = taken && t.beginAccepted(); taken {
			defer t.accepted.Done()
		}
		done(offered, taken)
	}, nil
}

// beginAccepted reports whether the program may still be notified of an acknowledgment.
func (t *trade) beginAccepted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.accepted.Add(1)
	}
	return !t.closed
}

// close prevents further calls to Items.Accepted and waits for the running ones until ctx is done.
// A late call could delete an item that the program has received again after restarting the node.
func (t *trade) close(ctx context.Context) {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	idle := make(chan struct{})
	go func() {
		t.accepted.Wait()
		close(idle)
	}()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// fit returns the leading items that fit in room, except for those that no batch can hold.
func (t *trade) fit(items [][]byte, room int) (fitting [][]byte) {
	room += store.ItemFrame // a message has space for the first item's overhead
	for _, item := range items {
		if len(item) > transport.MaxRoom {
			t.warn("skipped an item that is too large to replicate", "bytes", len(item), "limit", transport.MaxRoom)
			continue
		}
		if room -= len(item) + store.ItemFrame; room < 0 {
			break
		}
		fitting = append(fitting, item)
	}
	return fitting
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
