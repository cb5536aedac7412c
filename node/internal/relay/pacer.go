package relay

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
)

const (
	// Burst is how long a relay can save up its rate.
	Burst = 256 * time.Second

	// Of the saved tokens, heldShare is held back and released with the time constant taper. The rate
	// then falls gradually when a burst ends, so that senders can slow down before a queue builds up.
	heldShare = 0.95
	taper     = 2 * time.Second

	// maxTurn is the most that an edge sends in one turn. At low rates a turn is smaller, so that
	// gossip never waits longer than a second divided by turnsPerSecond.
	maxTurn        = 32 << 10
	turnsPerSecond = 8

	// gossipTurns is how many turns' worth of gossip can pass while a program waits. Callers choose
	// their class, so gossip must not be able to take the whole rate.
	gossipTurns = 3
)

// A class is a priority for the rate.
type class int

const (
	gossipClass class = iota
	programClass
	classes
)

// A pacer is a token bucket that edges share in turns.
type pacer struct {
	rate   atomic.Int64          // bytes per second; 0 for no limit
	queued [classes]atomic.Int64 // bytes that wait

	mu      sync.Mutex
	tokens  float64
	held    float64 // the tokens that cannot be spent yet
	filled  time.Time
	turns   [classes][]*share // the edges that wait, the next one first
	favored int               // bytes of gossip that have passed since a waiting program's last turn
	timer   *time.Timer
}

// A share is one edge's place in a pacer, which guards it.
type share struct{ waiting [classes][]*request }

type request struct {
	size     int
	granted  chan struct{}
	canceled atomic.Bool
}

// setRate changes the rate, in bytes per second. A pacer that had no limit starts with a full burst.
func (p *pacer) setRate(rate int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refill()
	if p.rate.Swap(rate) == 0 {
		p.tokens = float64(rate) * Burst.Seconds()
	}
	p.dispatch()
}

// turn returns the most that one request may ask for, or 0 if there is no limit.
func (p *pacer) turn() int { return int(min(maxTurn, p.rate.Load()/turnsPerSecond)) }

// congested reports whether gossip waits for longer than the turn of a program can explain.
func (p *pacer) congested() bool { return p.queued[gossipClass].Load() > p.rate.Load()/turnsPerSecond }

// take waits until size bytes may pass or done is closed, and returns how long that took.
func (p *pacer) take(s *share, c class, size int, done <-chan struct{}) time.Duration {
	if p.rate.Load() == 0 {
		return 0
	}
	r := &request{size: size, granted: make(chan struct{})}
	p.mu.Lock()
	if len(s.waiting[c]) == 0 {
		p.turns[c] = append(p.turns[c], s)
	}
	s.waiting[c] = append(s.waiting[c], r)
	p.dispatch()
	p.mu.Unlock()
	if base.IsClosed(r.granted) {
		return 0
	}
	began := time.Now()
	p.queued[c].Add(int64(size))
	defer p.queued[c].Add(-int64(size))
	select {
	case <-r.granted:
	case <-done:
		r.canceled.Store(true)
	}
	return time.Since(began)
}

// refill adds the tokens for the time since its last call, and releases some of the held ones. The caller holds the
// lock.
func (p *pacer) refill() {
	now, rate := time.Now(), float64(p.rate.Load())
	passed := now.Sub(p.filled).Seconds()
	p.tokens, p.filled = min(p.tokens+rate*passed, rate*Burst.Seconds()), now
	p.held = max(min(p.held*math.Exp(-passed/taper.Seconds()), p.tokens), heldShare*p.tokens-largeBuffer)
}

// dispatch grants requests while there are tokens, and then sets the timer for the next one.
func (p *pacer) dispatch() {
	p.refill()
	for len(p.turns[gossipClass])+len(p.turns[programClass]) > 0 {
		// Gossip goes first, but yields to waiting programs once it has had its turns.
		c := gossipClass
		contested := len(p.turns[programClass]) > 0
		if contested && (len(p.turns[gossipClass]) == 0 || p.favored >= gossipTurns*p.turn()) {
			c = programClass
		}

		s := p.turns[c][0]
		r := s.waiting[c][0]
		if rate := float64(p.rate.Load()); rate > 0 && !r.canceled.Load() {
			if missing := float64(r.size) + p.held - p.tokens; missing > 0 {
				// Tokens become available at the rate, plus the rate at which held ones are released.
				p.wake(time.Duration(missing/(rate+p.held/taper.Seconds())*float64(time.Second)) + time.Microsecond)
				return
			}
			p.tokens -= float64(r.size)
			p.favored += r.size
			if c == programClass || !contested {
				p.favored = 0
			}
		}

		close(r.granted)
		s.waiting[c] = s.waiting[c][1:]
		p.turns[c] = p.turns[c][1:]
		if len(s.waiting[c]) > 0 { // its next request waits behind those of the other shares
			p.turns[c] = append(p.turns[c], s)
		}
	}
}

// wake schedules the next call of dispatch. The caller holds the lock.
func (p *pacer) wake(after time.Duration) {
	if p.timer != nil {
		p.timer.Reset(after)
		return
	}
	p.timer = time.AfterFunc(after, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dispatch()
	})
}
