package integration

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
)

// The retransmission timeouts of Linux, for a SYN and on a short path.
const (
	synTimeout  = time.Second
	dataTimeout = 210 * time.Millisecond
	maxTimeout  = 2 * time.Minute
)

// never is the length of an impairment that outlasts its test.
const never = time.Hour

// An impairment is what a host's link does to packets in both directions for some time.
type impairment struct {
	from, until time.Time
	loss        float64       // the share of packets that are dropped
	queue       time.Duration // added one-way delay
}

// lossyLinks makes the connections of a test network behave like TCP on impaired links: a lost segment is
// repeated with exponential backoff, and holds up all later ones. It is safe for concurrent use.
type lossyLinks struct {
	mu          sync.Mutex
	random      *rand.Rand
	impairments map[string][]impairment // by IP address
	flows       []*atomic.Bool          // one per connection; set if all of its packets are dropped
}

func newLossyLinks(seed uint64) *lossyLinks {
	return &lossyLinks{random: rand.New(rand.NewPCG(seed, 92)), impairments: map[string][]impairment{}}
}

// attach sends the connections that a node opens over the links.
func (l *lossyLinks) attach(tn *testNode) {
	dial, host := tn.dial, hostPart(tn.cfg.Gossip.Listen)
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		peer := hostPart(address)
		if peer == "127.0.0.1" {
			return dial(ctx, address)
		}
		dropped := new(atomic.Bool)
		if !base.Sleep(ctx, l.stream(host, peer, synTimeout, dropped)()) {
			return nil, ctx.Err()
		}
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.flows = append(l.flows, dropped)
		return memnet.Slow(conn, l.stream(host, peer, dataTimeout, dropped), l.stream(peer, host, dataTimeout, dropped)), nil
	}
}

// stream returns a function that gives the delay of the next segment in one direction of a connection. If firstTimeout is
// synTimeout, the segment is a SYN, and the delay covers the reply too.
func (l *lossyLinks) stream(from, to string, firstTimeout time.Duration, dropped *atomic.Bool) memnet.Latency {
	var blockedUntil time.Time
	return func() time.Duration {
		if dropped.Load() {
			return never
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		sent := time.Now()
		if sent.Before(blockedUntil) {
			sent = blockedUntil
		}
		// Retransmit with exponential backoff until a copy gets through.
		for timeout := firstTimeout; ; timeout = min(2*timeout, maxTimeout) {
			if queue, delivered := l.send(sent, from, to); delivered {
				blockedUntil = sent
				if firstTimeout == synTimeout {
					queue *= 2
				}
				return time.Until(sent) + queue
			}
			sent = sent.Add(timeout)
		}
	}
}

// send reports whether a packet that is sent at the given time is delivered, and with what queuing delay. The caller
// holds the lock.
func (l *lossyLinks) send(at time.Time, from, to string) (queue time.Duration, delivered bool) {
	for _, i := range slices.Concat(l.impairments[from], l.impairments[to]) {
		if at.Before(i.from) || !at.Before(i.until) {
			continue
		}
		if l.random.Float64() < i.loss {
			return 0, false
		}
		queue += i.queue
	}
	return queue, true
}

// impair applies an impairment to the links of nodes, from now on for the given time.
func (l *lossyLinks) impair(i impairment, length time.Duration, nodes ...*testNode) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i.from = time.Now()
	i.until = i.from.Add(length)
	for _, tn := range nodes {
		host := hostPart(tn.cfg.Gossip.Listen)
		l.impairments[host] = append(l.impairments[host], i)
	}
}

// cut drops all packets of nodes, from now on for the given time.
func (l *lossyLinks) cut(length time.Duration, nodes ...*testNode) {
	l.impair(impairment{loss: 1}, length, nodes...)
}

// openedBy runs f, and returns a function that drops all packets of the connections that were opened meanwhile,
// as a NAT does that has forgotten them.
func (l *lossyLinks) openedBy(f func()) (forget func()) {
	l.mu.Lock()
	before := len(l.flows)
	l.mu.Unlock()
	f()
	l.mu.Lock()
	defer l.mu.Unlock()
	flows := slices.Clone(l.flows[before:])
	return func() {
		for _, dropped := range flows {
			dropped.Store(true)
		}
	}
}
