package transport

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
)

// use is the purpose of a connection. Applications get their own connections, because the calls on
// one connection share a stream limit and a flow control window. Application calls could otherwise
// delay gossip and make a peer appear to have failed.
type use uint8

const (
	forGossip   use = iota
	forFallback     // a second connection for gossip while the first is in doubt; see gossip_fallback.go
	forPrograms
	forPatient  // like forPrograms, but its calls outlast a verdict; see package patience
	forBulk     // transfers of large batches; see bulkOptions
	forServices // connections that a balancer opens in a leased slot
	uses
)

// A peerConn holds the connection to one peer for one use, and its call statistics. It outlives the
// connection for as long as the peer is in the pool.
type peerConn struct {
	// Guarded by the pool's lock.
	conn       *grpc.ClientConn // nil if there is no connection
	resolver   *manual.Resolver
	generation int    // incremented to force a reconnect
	warm       string // identifies the connection of the last RTT measurement

	endStream context.CancelFunc // of the latest stream of heartbeats; nil before the first

	freshened time.Time // when it was last replaced, redialed or promoted from fallback
	keptUntil time.Time // a fallback counts as needed until this time
	doubted   time.Time // when it became the fallback, if it was established then

	slowPath  atomic.Bool  // its dials get slowConnectTimeout
	slowDial  atomic.Int64 // how long the latest dial through a proxy took
	handshake handshakeResult
	callStats
}

// maxRefusals limits the addresses per peer for which refusals are remembered.
const maxRefusals = 64

type generationKey struct{}

// endpoints returns a resolver state with one endpoint per address. Each address carries the
// generation. Changing it makes gRPC open a new connection, while calls on the old one finish.
func (l *peerConn) endpoints(addresses []string) resolver.State {
	var s resolver.State
	for _, a := range addresses {
		address := resolver.Address{Addr: a, Attributes: attributes.New(generationKey{}, l.generation)}
		s.Endpoints = append(s.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{address}})
	}
	return s
}

// update passes the current addresses to gRPC. If redial is set, it also forces a reconnect, which
// resets the backoff. ClientConn.ResetConnectBackoff would be simpler, but it reads a map without
// locking and can crash the process (grpc-go #9155).
func (l *peerConn) update(addresses []string, redial bool) {
	if l.conn == nil {
		return
	}
	if redial {
		l.generation++
	}
	if redial && l.endStream != nil {
		l.endStream() // it would keep the old connection open
	}
	l.resolver.UpdateState(l.endpoints(addresses))
}

// moved updates the addresses. An established connection stays if its address is still among them. Any other connection
// is redialed at once.
func (l *peerConn) moved(addresses []string) {
	l.update(addresses, l.conn != nil && l.conn.GetState() != connectivity.Ready)
}

// state returns the state of the connection, which is Shutdown if there is none.
func (l *peerConn) state() connectivity.State {
	if l.conn == nil {
		return connectivity.Shutdown
	}
	return l.conn.GetState()
}

func (l *peerConn) established() bool { return l.state() == connectivity.Ready }

// shareable reports whether the connection is established and most of its streams are free.
func (l *peerConn) shareable() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.running < MaxStreams/4 && l.established()
}

// take detaches and returns the connection, which the caller must close.
func (l *peerConn) take() *grpc.ClientConn {
	conn := l.conn
	l.conn = nil
	l.resolver = nil
	l.generation = 0
	l.warm = ""
	l.doubted = time.Time{}
	return conn
}

// callStats tracks the calls and dials of a peerConn. It has its own lock, because the pool's lock
// is held while gRPC receives new addresses.
type callStats struct {
	mu       sync.Mutex
	asked    time.Time // when the connection was last requested, or a call on it ended
	running  int
	calls    uint64
	failures uint64
	failed   time.Time
	failure  error
	refusals map[string]time.Time // last refusal per address; cleared by any other result
	dialAt   time.Time            // start of the dial in progress; zero if none
	dialEnd  time.Time            // when the last dial ended, successfully or not
	dialLost time.Time            // when the last dial began, if it failed
	dialNews chan struct{}        // closed when the next dial ends; nil if nobody waits
	dialSlow bool                 // the last dial ran out of time
	answer   answer               // of the unary call that began last

	dialedAfter uint64 // the value of calls when the last dial began
}

// An answer is the timing of a call that succeeded.
type answer struct{ began, ended time.Time }

func (a answer) took() time.Duration { return a.ended.Sub(a.began) }

func (t *callStats) lastAnswer() answer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.answer
}

// answered records that a call which started at began has just succeeded, unless a later call already has.
func (t *callStats) answered(began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !began.Before(t.answer.began) {
		t.answer = answer{began, time.Now()}
	}
}

func (t *callStats) dialTimedOut() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.dialSlow
}

// dialStarted records the start of a dial. A dial does not include the TLS handshake.
func (t *callStats) dialStarted() (began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dialAt = time.Now()
	t.dialedAfter = t.calls
	return t.dialAt
}

// dialWanted reports whether a call is in flight, or has been made since the latest dial began.
func (t *callStats) dialWanted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running > 0 || t.calls > t.dialedAfter
}

// hangs reports whether a dial has been in progress for at least d.
func (t *callStats) hangs(now time.Time, d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.dialAt.IsZero() && now.Sub(t.dialAt) >= d
}

// dialEnded records the result of the dial that started at began.
func (t *callStats) dialEnded(began time.Time, address string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.dialAt.Equal(began) { // otherwise a newer dial has started
		t.dialAt = time.Time{}
	}
	t.dialEnd = time.Now()
	t.dialLost = time.Time{}
	if err != nil {
		t.dialLost = began
	}
	t.dialSlow = errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)

	if t.dialNews != nil {
		close(t.dialNews)
		t.dialNews = nil
	}

	// Remember which addresses refuse connections, for refusedAll.
	if !isRefused(err) {
		delete(t.refusals, address)
		return
	}
	if t.refusals == nil || len(t.refusals) >= maxRefusals {
		t.refusals = make(map[string]time.Time)
	}
	t.refusals[address] = t.dialEnd
}

// noDialSince reports whether no dial has ended since the given time.
func (t *callStats) noDialSince(since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.dialEnd.Before(since)
}

// lostDial returns when the last dial began if it failed and no other is in progress, and zero otherwise.
func (t *callStats) lostDial() (began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.dialAt.IsZero() {
		began = t.dialLost
	}
	return began
}

// nextDial returns a channel that is closed when the next dial ends.
func (t *callStats) nextDial() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.dialNews == nil {
		t.dialNews = make(chan struct{})
	}
	return t.dialNews
}

// refusedAll reports whether every address has refused a connection since the given time.
func (t *callStats) refusedAll(addresses []string, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range addresses {
		if at, ok := t.refusals[a]; !ok || at.Before(since) {
			return false
		}
	}
	return len(addresses) > 0
}

// ask records that the connection was requested, which restarts its idle time.
func (t *callStats) ask() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.asked = time.Now()
}

// begin records the start of a call.
func (t *callStats) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls++
	t.running++
}

// end records the end of a call. Any error but cancellation counts as a failure.
func (t *callStats) end(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running--
	t.asked = time.Now()
	if err != nil && status.Code(err) != codes.Canceled {
		t.failures++
		t.failed, t.failure = t.asked, err
	}
}

// endIfSent is like end, but does not count a call that was never sent.
func (t *callStats) endIfSent(err error, sent bool) {
	if sent {
		t.end(err)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running--
	t.calls--
}

// idle returns the time since the connection was last requested or had a call in flight.
func (t *callStats) idle(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running > 0 {
		return 0
	}
	return now.Sub(t.asked)
}

// unary is a client interceptor that counts a call and records the timing of its answer.
func (t *callStats) unary(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	t.begin()
	began := time.Now()
	err := invoke(ctx, method, req, reply, cc, opts...)
	if err == nil {
		t.answered(began)
	}
	t.end(err)
	return err
}

// stream counts a stream as running until the caller reads its end or cancels its context.
func (t *callStats) stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	t.begin()
	// The capped slice makes append copy opts instead of writing to the caller's array.
	return open(ctx, desc, cc, method, append(opts[:len(opts):len(opts)], grpc.OnFinish(t.end))...)
}
