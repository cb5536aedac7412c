package core

import (
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
)

var noon = time.Unix(1_790_000_000, 0).UTC()

func eventWith(detail string) gossip.Event {
	return gossip.Event{Kind: gossip.KindAlive, Severity: gossip.Info, Detail: detail}
}

// seqs returns the first and the last sequence number of events, and their count.
func seqs(events []LoggedEvent) (first, last uint64, count int) {
	if len(events) == 0 {
		return 0, 0, 0
	}
	return events[0].Seq, events[len(events)-1].Seq, len(events)
}

// wantSeqs checks that the events have exactly the sequence numbers first to last. Zero for both means no events.
func wantSeqs(t *testing.T, events []LoggedEvent, first, last uint64) {
	t.Helper()
	if f, l, n := seqs(events); f != first || l != last || first > 0 && n != int(last-first+1) {
		t.Fatalf("got %d events, %d to %d; want %d to %d", n, f, l, first, last)
	}
	for i, e := range events {
		if e.Seq != first+uint64(i) {
			t.Fatalf("event %d has seq %d, want %d", i, e.Seq, first+uint64(i))
		}
	}
}

// A ring returns all of its events in order, and replaces the oldest ones once it is full.
func TestRingKeepsTheLatest(t *testing.T) {
	r := NewEventRing()
	wantSeqs(t, r.Since(0, noon), 0, 0)
	for i := range 3 {
		r.Add(noon.Add(time.Duration(i)*time.Second), eventWith(""))
	}
	wantSeqs(t, r.Since(0, noon), 1, 3)
	for range RingSize {
		r.Add(noon, eventWith(""))
	}
	wantSeqs(t, r.Since(0, noon), 4, RingSize+3) // the first three were replaced
	if len(r.events) != RingSize {
		t.Errorf("%d events are kept, want %d", len(r.events), RingSize)
	}
}

// Since selects events by age. The ring has events 1 to 10, one second apart, and the last one is from now.
func TestRingSince(t *testing.T) {
	r := NewEventRing()
	for i := range 10 {
		r.Add(noon.Add(time.Duration(i)*time.Second), eventWith(""))
	}
	now := noon.Add(9 * time.Second)
	wantSeqs(t, r.Since(3*time.Second, now), 8, 10) // 2 s, 1 s and 0 s old; an age of exactly 3 s is excluded
	wantSeqs(t, r.Since(time.Hour, now), 1, 10)
	wantSeqs(t, r.Since(time.Nanosecond, now.Add(time.Minute)), 0, 0)
}

// next returns the events after a sequence number, and counts those of them that the ring has already dropped.
func TestRingNext(t *testing.T) {
	r := NewEventRing()
	for range RingSize + 5 { // drops events 1 to 5
		r.Add(noon, eventWith(""))
	}
	for _, c := range []struct {
		name                 string
		seq                  uint64
		limit                int
		first, last, dropped uint64 // the wanted range of events, and the wanted count of dropped ones
	}{
		{"from before the oldest", 2, 4, 6, 9, 3},
		{"right before the oldest", 5, 4, 6, 9, 0},
		{"in the middle", 100, 1, 101, 101, 0},
		{"across the wraparound", RingSize - 1, 3, RingSize, RingSize + 2, 0},
		{"the last ones", RingSize + 3, 100, RingSize + 4, RingSize + 5, 0},
		{"after the last", RingSize + 5, 100, 0, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			events, dropped, _ := r.next(c.seq, c.limit)
			wantSeqs(t, events, c.first, c.last)
			if dropped != c.dropped {
				t.Errorf("got %d dropped events, want %d", dropped, c.dropped)
			}
		})
	}
}

// The channel from next stays open until an event is added.
func TestRingSignalsNewEvents(t *testing.T) {
	r := NewEventRing()
	_, _, more := r.next(0, 1)
	select {
	case <-more:
		t.Fatal("an empty ring signaled a new event")
	default:
	}
	r.Add(noon, eventWith(""))
	<-more // blocks forever unless Add has closed the channel
}

// An event's detail is truncated to MaxDetail and made valid UTF-8.
func TestRingBoundsDetails(t *testing.T) {
	r := NewEventRing()
	r.Add(noon, eventWith(strings.Repeat("x", MaxDetail+1)))
	r.Add(noon, eventWith("bad \xff"))
	events := r.Since(0, noon)
	if got := len(events[0].Detail); got != MaxDetail {
		t.Errorf("the detail has %d bytes, want %d", got, MaxDetail)
	}
	if got := events[1].Detail; got != "bad \uFFFD" {
		t.Errorf("got detail %q, want the invalid byte replaced", got)
	}
}
