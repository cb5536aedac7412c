package core

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
)

const (
	// RingSize is how many of the latest events a node keeps.
	RingSize = 10_000
	// MaxDetail limits an event's detail, in bytes. A longer one is truncated.
	MaxDetail = 1 << 10
	// FollowBatch is how many events Follow reads from the ring at once.
	FollowBatch = 256
)

// KindGap is the kind of the event that replaces events dropped because a reader fell behind.
const KindGap gossip.Kind = "gap"

// A LoggedEvent is a [gossip.Event] with a sequence number and a timestamp.
type LoggedEvent struct {
	gossip.Event
	Seq  uint64 // consecutive, starting at 1
	Time time.Time
}

// An EventRing keeps the latest RingSize events. It is safe for concurrent use. Invariants:
//
//  1. Event seq is at events[(seq-1)%RingSize], if it is one of the latest RingSize.
//  2. Add never waits for a reader. A slow reader learns how many events it missed.
type EventRing struct {
	mu     sync.Mutex
	events []LoggedEvent
	last   uint64        // seq of the latest event; 0 for none
	added  chan struct{} // closed and replaced on each event
	done   chan struct{} // closed by Close
	closer sync.Once
}

// NewEventRing returns an empty ring.
func NewEventRing() *EventRing {
	return &EventRing{added: make(chan struct{}), done: make(chan struct{})}
}

// Add appends an event, replacing the oldest if the ring is full.
func (r *EventRing) Add(now time.Time, n gossip.Event) {
	n.Detail = strings.ToValidUTF8(n.Detail[:min(len(n.Detail), MaxDetail)], "\uFFFD")
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last++
	e := LoggedEvent{Event: n, Seq: r.last, Time: now.Round(0)} // wall clock only: the monotonic clock stops during suspend
	if len(r.events) < RingSize {
		r.events = append(r.events, e)
	} else {
		r.events[(r.last-1)%RingSize] = e
	}
	close(r.added)
	r.added = make(chan struct{})
}

// Close signals that no more events will be added, which ends the server's streams. Stored events
// remain readable.
func (r *EventRing) Close() { r.closer.Do(func() { close(r.done) }) }

// Closed returns a channel that is closed by [EventRing.Close].
func (r *EventRing) Closed() <-chan struct{} { return r.done }

// Since returns the stored events that are younger than age at now, oldest first. An age of 0
// selects all of them.
func (r *EventRing) Since(age time.Duration, now time.Time) []LoggedEvent {
	oldest, _ := r.bounds()
	kept, _, _ := r.next(oldest-1, RingSize)
	var young []LoggedEvent
	for _, e := range kept {
		if e.younger(age, now) {
			young = append(young, e)
		}
	}
	return young
}

// younger reports whether e is younger than age. Callers must test every event, because times are
// out of order after the clock is set back.
func (e LoggedEvent) younger(age time.Duration, now time.Time) bool {
	return age == 0 || now.Sub(e.Time) < age
}

// bounds returns the sequence numbers of the oldest and latest events, or 1 and 0 if it is empty.
func (r *EventRing) bounds() (oldest, latest uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.oldest(), r.last
}

// oldest returns the sequence number of the oldest stored event. The caller must hold r.mu.
func (r *EventRing) oldest() uint64 { return r.last - uint64(len(r.events)) + 1 }

// next returns up to limit events after seq, the number of events after seq that were already
// dropped, and a channel that is closed when another event is added.
func (r *EventRing) next(seq uint64, limit int) (events []LoggedEvent, dropped uint64, more <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if before := r.oldest() - 1; seq < before {
		dropped = before - seq
		seq = before
	}
	for ; seq < r.last && len(events) < limit; seq++ {
		events = append(events, r.events[seq%RingSize])
	}
	return events, dropped, r.added
}

// Latest returns the sequence number of the latest event, or 0 if there is none.
func (r *EventRing) Latest() uint64 {
	_, latest := r.bounds()
	return latest
}

// Follow yields every event after seq. It blocks for new events until ctx is done or the ring is
// closed and drained. Nothing is queued for a slow reader: one [KindGap] event replaces those that
// it missed.
func (r *EventRing) Follow(ctx context.Context, seq uint64) iter.Seq[LoggedEvent] {
	return func(yield func(LoggedEvent) bool) {
		closing := false
		for seq := seq; ctx.Err() == nil; {
			events, dropped, more := r.next(seq, FollowBatch)
			if dropped > 0 {
				seq += dropped
				events = append([]LoggedEvent{gap(seq, dropped)}, events...)
			}

			for _, e := range events {
				seq = e.Seq
				if !yield(e) {
					return
				}
			}

			switch {
			case len(events) > 0:
				continue
			case closing:
				return
			}

			select {
			case <-more:
			case <-r.done:
				closing = true // make one more pass, for events added just before Close
			case <-ctx.Done():
				return
			}
		}
	}
}

// FollowRecent is like [EventRing.Follow], but begins with the stored events that are younger than age. An age of 0
// selects all of them.
func (r *EventRing) FollowRecent(ctx context.Context, age time.Duration) iter.Seq[LoggedEvent] {
	return func(yield func(LoggedEvent) bool) {
		start := time.Now()
		oldest, latest := r.bounds()
		for e := range r.Follow(ctx, oldest-1) {
			// The age limit applies only to the events that were stored before the start.
			if e.Seq <= latest && !e.younger(age, start) {
				continue
			}
			if !yield(e) {
				return
			}
		}
	}
}

// gap returns the event that replaces n dropped events, the last of which is seq.
func gap(seq, n uint64) LoggedEvent {
	return LoggedEvent{Seq: seq, Time: time.Now(), Event: gossip.Event{
		Kind: KindGap, Severity: gossip.Warning,
		Detail: fmt.Sprintf("%d events were dropped because the reader fell behind", n),
	}}
}
