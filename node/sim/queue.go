package sim

// An event is something scheduled for one moment. Simultaneous events run in insertion order.
type event struct {
	at    int64 // nanoseconds since the world began
	order uint64
	kind  kind
	node  *node
	call  *flight
	do    func()
}

// kind identifies the frequent events, which would be too costly to allocate as closures.
type kind uint8

const (
	function kind = iota
	timer
	request
	answer
	timeout
	refused
)

// A queue is a 4-ary heap of events, which is half as deep as a binary one. It does not use
// container/heap, which would allocate for every event.
type queue struct {
	events []event
	count  uint64
}

func (e *event) before(other *event) bool {
	if e.at != other.at {
		return e.at < other.at
	}
	return e.order < other.order
}

// put adds an event, which runs after those already queued for the same time.
func (q *queue) put(e event) {
	q.count++
	e.order = q.count
	q.events = append(q.events, e)
	i := len(q.events) - 1
	for i > 0 {
		parent := (i - 1) / 4
		if !e.before(&q.events[parent]) {
			break
		}
		q.events[i] = q.events[parent]
		i = parent
	}
	q.events[i] = e
}

// next returns the earliest event without removing it, or nil.
func (q *queue) next() *event {
	if len(q.events) == 0 {
		return nil
	}
	return &q.events[0]
}

// take removes and returns the earliest event. The queue must not be empty.
func (q *queue) take() event {
	first := q.events[0]
	n := len(q.events) - 1
	last := q.events[n]
	q.events[n] = event{}
	q.events = q.events[:n]
	if n > 0 {
		q.sink(last)
	}
	return first
}

// sink replaces the root with e and sifts it down.
func (q *queue) sink(e event) {
	n := len(q.events)
	i := 0
	for {
		// Find the earliest of the children of i, which are at 4i+1 to 4i+4.
		earliest := 4*i + 1
		if earliest >= n {
			break
		}
		for child := earliest + 1; child < min(4*i+5, n); child++ {
			if q.events[child].before(&q.events[earliest]) {
				earliest = child
			}
		}
		if !q.events[earliest].before(&e) {
			break
		}
		q.events[i] = q.events[earliest]
		i = earliest
	}
	q.events[i] = e
}
