package inflight

import (
	"cmp"
	"runtime"
	"runtime/metrics"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
)

const (
	checkEvery = 100 * time.Millisecond // while there are calls
	stallTime  = 50 * time.Millisecond  // a send that takes longer counts as stalled

	// leastHeld spares a call that holds less than it takes to run one, because ending it would free nothing.
	leastHeld = 4 << 10

	// leastWaiting likewise spares an idle session that waits for its caller.
	leastWaiting = 32 << 10

	// callOverhead is about what a call takes without any data, in its streams and the stacks of its goroutines.
	callOverhead = 32 << 10

	// largeBacklog is the backlog from which a local client counts as holding memory, even if compression may have
	// made its messages smaller.
	largeBacklog = 8 << 20

	// maxUnexplained is how many checks in a row must find no stalled calls that explain the excess
	// before a connection is closed on suspicion. Calls may be about to stall, or a peer about to
	// cancel them.
	maxUnexplained = 5
)

var errMemory = status.New(codes.ResourceExhausted,
	"the node ended this call because too much data was waiting to be read (see proxy.memory)")

// SetMemory sets the memory limit in bytes; 0 means none.
//
// The budget keeps calls within the limit by slowing their senders down. Ending calls is the last resort,
// for what it cannot control, such as too many stalled calls or large compressed messages. The tracker
// compares the limit with the size of the heap, and uses estimates only to choose what to end. If the heap
// also holds an application's own data, the estimates must exceed the limit as well.
func (t *Tracker) SetMemory(limit int64) {
	t.memory.Store(limit)
	t.config.Budget.SetMemory(limit)
}

// watch schedules a check unless one is scheduled. An idle node runs none.
func (t *Tracker) watch() {
	if !t.watching.Load() && t.memory.Load() > 0 && t.watching.CompareAndSwap(false, true) {
		time.AfterFunc(checkEvery, t.check)
	}
}

// check enforces the memory limit once. It schedules the next check if there are calls or the limit is exceeded.
func (t *Tracker) check() {
	limit, heap := t.heapLimit(), t.config.heap(false)
	over := limit > 0 && heap > limit && t.enforce(limit)
	if !over {
		t.unexplained = 0
	}
	t.watching.Store(false)
	if t.clampBacklogs(heap) || over {
		t.watch()
	}
}

// heapLimit returns the size of the heap from which stalled calls are ended, or 0 if there is none.
//
// A container has capacity for a runtime overhead of about half of the limit. The stacks of a thousand calls can exceed
// that, and then leave less for the heap.
func (t *Tracker) heapLimit() int64 {
	limit := t.memory.Load()
	surplus := t.config.overhead() - limit/2
	if surplus <= 0 || !t.config.OwnsHeap {
		return limit
	}
	return limit - min(surplus, limit/2, t.estimate().held) // idle calls cause no overload
}

// clampBacklogs lowers the backlogs that cannot be true because they exceed the heap. It reports
// whether any connection has calls.
func (t *Tracker) clampBacklogs(heap int64) (busy bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.conns {
		c.addBacklog(min(0, heap-c.backlog.Load()), min(0, heap-c.certain.Load()))
		busy = busy || c.Busy()
	}
	return busy
}

// A holder is a connection with an estimate of the memory that it holds.
type holder struct {
	conn    *Conn
	calls   int64
	backlog int64
	stalled []stall // the oldest first
	held    int64   // by the stalls, and by the backlog if it is blamed
	blamed  bool    // see blameBacklogs

	waiting time.Time // see Conn.SetWaiting; zero unless it also holds data
}

type stall struct {
	call        *Call
	since, held int64
}

// An estimate adds up the holders of a node.
type estimate struct {
	holders              []*holder
	held, backlog, calls int64 // the backlog is that which held does not include
}

// estimate returns how much memory each connection holds in stalled calls, kept requests and backlog.
func (t *Tracker) estimate() (e estimate) {
	t.mu.Lock()
	defer t.mu.Unlock()

	cutoff := time.Now().Add(-stallTime).UnixNano()
	for conn := range t.conns {
		h := &holder{conn: conn, calls: conn.calls.Load(), backlog: conn.backlog.Load()}

		for c := range conn.tracked {
			s := stall{call: c, since: c.began.UnixNano(), held: c.kept.Load()}
			if since := cmp.Or(c.sending[Response].Load(), c.sending[Request].Load()); since != 0 && since <= cutoff {
				s.since = since
				s.held += c.unread() + c.size.Load()
			}
			if s.held >= min(leastHeld, t.config.Window) && c.aborted == nil {
				if t.config.OwnsHeap { // otherwise, only data counts; see potential
					s.held += min(callOverhead, t.config.Window/2)
				}
				h.stalled = append(h.stalled, s)
				h.held += s.held
			}
		}

		// Nothing that a waiting connection holds can move, and only closing it frees that.
		if total := h.held + h.backlog + conn.retained; !conn.waiting.IsZero() && total >= leastWaiting {
			h.waiting = conn.waiting
			h.held = total
		} else {
			e.backlog += h.backlog + conn.retained
		}

		slices.SortFunc(h.stalled, func(a, b stall) int { return cmp.Compare(a.since, b.since) })
		e.holders = append(e.holders, h)
		e.held += h.held
		e.calls += h.calls
	}
	return e
}

// blameBacklogs adds the backlogs of local clients to what they hold, if together they are most of the used memory. Only
// closing a connection frees its backlog, and that fails all of its calls. Every stalled call has some backlog, so
// a smaller share is no reason for that. A member is never blamed, because many programs share its connection.
func (t *Tracker) blameBacklogs(e *estimate, used int64) {
	var clients []*holder
	var total int64
	for _, h := range e.holders {
		holdsMemory := h.conn.certain.Load() >= t.config.Window || h.backlog >= largeBacklog
		if h.conn.kind == Local && holdsMemory {
			clients = append(clients, h)
			total += h.backlog
		}
	}
	if total <= used/2 {
		return
	}

	for _, h := range clients {
		h.blamed = true
		h.held += h.backlog
	}
	e.held += total
	e.backlog -= total
}

// unread returns the bytes that wait in the call's streams, or a whole window if that is unknown.
func (c *Call) unread() int64 {
	requests, knowsRequests := c.readers[Request].Load().Unread()
	responses, knowsResponses := c.readers[Response].Load().Unread()
	if !knowsRequests && !knowsResponses {
		return c.rule.tracker.config.Window
	}
	return requests + responses
}

// potential returns the most memory that the calls can be blamed for. If the node owns the heap, the bound is
// generous, because the size of the heap limits it. Otherwise, only what the calls are known to hold counts.
func (t *Tracker) potential(e estimate) int64 {
	if t.config.OwnsHeap {
		return 4 * (e.held + e.backlog + e.calls*(t.config.Window+t.config.MaxMessage))
	}
	return e.held + e.backlog
}

// enforce reports whether the limit is exceeded even after a garbage collection. If so, it ends calls
// or connections, or waits for a later check to do that.
func (t *Tracker) enforce(limit int64) bool {
	if t.potential(t.estimate()) <= limit { // spares the garbage collection
		return false
	}
	used := t.config.heap(true) // collects garbage first
	e := t.estimate()
	used = min(used, t.potential(e))
	if used <= limit {
		return false
	}

	t.blameBacklogs(&e, used)
	if e.held >= used/4 {
		// The holders explain the excess. Free enough to get an eighth below the limit.
		t.config.Shed(t.shed(e.holders, min(e.held, used-limit+limit/8)))
		t.unexplained = 0
		return true
	}
	if used <= t.memory.Load() { // the overhead is no reason to close a connection
		return false
	}

	t.unexplained++
	if t.unexplained < maxUnexplained {
		return true
	}
	t.mu.Lock()
	displaced := t.displaceWaiting(pki.ID{})
	t.mu.Unlock()
	if displaced {
		t.config.Shed(0, 1)
		return true
	}

	// Close the connection with the largest backlog or, if backlogs are small, with the most calls. Only closing frees
	// the responses that gRPC has queued, and the incomplete messages that a caller has sent.
	weight := func(h *holder) int64 { return h.calls }
	if e.backlog >= used/4 {
		weight = func(h *holder) int64 { return h.backlog }
	}
	heaviest := slices.MaxFunc(e.holders, func(a, b *holder) int { return cmp.Compare(weight(a), weight(b)) })
	t.shedConn(heaviest.conn)
	t.config.Shed(0, 1)
	return true
}

// shedConn closes a connection to free memory, and counts its calls.
func (t *Tracker) shedConn(conn *Conn) {
	t.mu.Lock()
	for call := range conn.tracked {
		if call.aborted == nil {
			t.countShed(call)
		}
	}
	t.mu.Unlock()
	conn.close()
}

func (t *Tracker) countShed(call *Call) {
	t.shedCount.Add(1)
	if call.inherited.Load() {
		t.shedInherited.Add(1)
	}
}

// ShedCount returns how many calls the tracker has ended to free memory.
func (t *Tracker) ShedCount() int { return int(t.shedCount.Load()) }

// shed ends calls and local connections whose estimates add up to excess, and returns their numbers. Each step takes
// the largest holder, and ends its oldest stalled call or, if that would not help, closes it.
func (t *Tracker) shed(all []*holder, excess int64) (calls, conns int) {
	for excess > 0 {
		h := slices.MaxFunc(all, compareHolders)
		mostlyBacklog := h.blamed && h.backlog > h.held/2
		if len(h.stalled) == 0 || mostlyBacklog || !h.waiting.IsZero() {
			t.shedConn(h.conn)
			excess -= h.held
			*h = holder{}
			conns++
			continue
		}
		s := h.stalled[0]
		t.mu.Lock()
		abort, ok := s.call.markAborted(errMemory)
		t.mu.Unlock()
		if ok {
			t.countShed(s.call)
			abort()
			calls++
		}
		excess -= s.held
		h.held -= s.held
		h.stalled = h.stalled[1:]
	}
	return calls, conns
}

// priority is highest for the holders whose calls are ended first. A call through the node's own route is tracked twice.
// Ending it at its client frees both halves. Ending it at the loopback fails it too, but the other half stays until the
// client reads.
func (h *holder) priority() int {
	switch {
	case h.held == 0:
		return 0
	case h.conn.kind == Loopback:
		return 1
	case !h.waiting.IsZero():
		return 3
	default:
		return 2
	}
}

// compareHolders orders holders by priority, then by how long they have waited for their callers, then by their estimates,
// and then by how long they have been stalled.
func compareHolders(a, b *holder) int {
	if order := cmp.Compare(a.priority(), b.priority()); order != 0 {
		return order
	}
	if order := b.waiting.Compare(a.waiting); order != 0 {
		return order
	}
	if order := cmp.Compare(a.held, b.held); order != 0 || len(a.stalled) == 0 || len(b.stalled) == 0 {
		return order
	}
	return cmp.Compare(b.stalled[0].since, a.stalled[0].since)
}

// heapSize returns the bytes that heap objects occupy, which include garbage unless collect is set.
func heapSize(collect bool) int64 {
	if collect {
		runtime.GC()
		runtime.GC() // gRPC's free buffers are in a sync.Pool, which survives one collection
	}
	return memoryClasses("heap/objects")
}

// runtimeOverhead returns the bytes that Go uses beside the heap's objects.
func runtimeOverhead() int64 {
	return memoryClasses("heap/stacks", "heap/unused", "metadata/mspan/inuse", "metadata/other", "other")
}

// memoryClasses returns the total size of some of the runtime's classes of memory.
func memoryClasses(names ...string) (total int64) {
	samples := make([]metrics.Sample, len(names))
	for i, name := range names {
		samples[i].Name = "/memory/classes/" + name + ":bytes"
	}
	metrics.Read(samples)

	for _, sample := range samples {
		if sample.Value.Kind() == metrics.KindUint64 { // another version of Go may lack a class
			total += int64(sample.Value.Uint64()) //nolint:gosec // a size
		}
	}
	return total
}
