package admin

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/adminpb"
)

func eventWith(detail string) gossip.Event {
	return gossip.Event{Kind: gossip.KindAlive, Severity: gossip.Info, Detail: detail}
}

// started runs f in a goroutine, and returns a channel that receives its result.
func started(f func() error) <-chan error {
	end := make(chan error, 1)
	go func() { end <- f() }()
	return end
}

// While a reader is blocked, Watch queues nothing. The next snapshot covers all the changes made in the meantime.
func TestWatchSkipsForASlowReader(t *testing.T) {
	w := newWorld(t)
	testutil.Bubble(t, func(t *testing.T) {
		node := &fakeNode{snapshot: w.snapshot(t)}
		// Each change advances the node's time by a second, so the time of a snapshot shows how many changes it covers.
		changeState := func() {
			node.mu.Lock()
			defer node.mu.Unlock()
			node.snapshot.Now = node.snapshot.Now.Add(time.Second)
			node.turn.Add(1)
		}
		ctx, cancel := context.WithCancel(t.Context())
		stream := newStream[adminpb.Snapshot](ctx)
		s := service{node: node.config()}
		end := started(func() error { return s.Watch(&adminpb.WatchRequest{}, stream) })

		first := (<-stream.out).GetTimeMs()
		changeState()
		synctest.Sleep(2 * watchInterval) // the second snapshot is taken, and waits for the reader
		for range 100 {
			changeState()
			time.Sleep(watchInterval)
		}
		if got := (<-stream.out).GetTimeMs() - first; got != 1000 {
			t.Errorf("the second snapshot is %d ms after the first, want 1000", got)
		}
		if got := (<-stream.out).GetTimeMs() - first; got != 101_000 {
			t.Errorf("the third snapshot is %d ms after the first, want 101000, with all in between skipped", got)
		}
		cancel()
		if err := <-end; !errors.Is(err, context.Canceled) {
			t.Errorf("Watch returned %v, want context.Canceled", err)
		}
	})
}

// Watch sends at most one snapshot per interval, and none while nothing changes.
func TestWatchRate(t *testing.T) {
	w := newWorld(t)
	testutil.Bubble(t, func(t *testing.T) {
		node := &fakeNode{snapshot: w.snapshot(t)}
		stream := newStream[adminpb.Snapshot](t.Context())
		s := service{node: node.config()}
		end := started(func() error { return s.Watch(&adminpb.WatchRequest{}, stream) })
		seen := 0
		read := started(func() error {
			for {
				select {
				case <-stream.out:
					seen++
				case <-s.node.Events.Closed():
					return nil
				}
			}
		})
		for range 1000 { // ten seconds of a change every 10 ms
			node.turn.Add(1)
			time.Sleep(10 * time.Millisecond)
		}
		synctest.Wait()
		if seen < 49 || seen > 51 {
			t.Errorf("got %d snapshots in 10 s, want 50, one per watchInterval", seen)
		}
		// The changes stop.
		before := seen
		synctest.Sleep(watchInterval)
		last := seen // includes a snapshot for the last change
		synctest.Sleep(time.Hour)
		if last > before+1 || seen != last {
			t.Errorf("snapshots continued although nothing changed: counted %d, then %d, then %d", before, last, seen)
		}
		s.node.Events.Close()
		if err := errors.Join(<-end, <-read); err != nil {
			t.Error(err)
		}
	})
}

// A follower receives the stored events that are young enough, and then every later event in order, even if it
// falls two batches behind.
func TestFollowLosesNothing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := service{node: Config{Events: core.NewEventRing()}}
		s.node.Events.Add(time.Now().Add(-time.Hour), eventWith("long ago"))
		s.node.Events.Add(time.Now().Add(-time.Second), eventWith("just now"))
		stream := newStream[adminpb.Event](t.Context())
		end := started(func() error {
			return s.Events(&adminpb.EventsRequest{Follow: true, SinceMs: 60_000}, stream)
		})
		if got := (<-stream.out).GetSeq(); got != 2 {
			t.Fatalf("the first event is %d, want 2: 1 is too old", got)
		}
		for seq := uint64(3); seq < 3+2*core.FollowBatch; seq++ {
			s.node.Events.Add(time.Now(), eventWith(""))
			if seq%3 == 0 { // lets the server run now and then, while the reader falls behind
				synctest.Wait()
			}
		}
		for seq := uint64(3); seq < 3+2*core.FollowBatch; seq++ {
			if got := (<-stream.out).GetSeq(); got != seq {
				t.Fatalf("got event %d, want %d", got, seq)
			}
		}
		synctest.Wait()
		// A new event is delivered even if it seems too old, and even if the ring is closed right after it.
		s.node.Events.Add(time.Now().Add(-time.Hour), eventWith("a clock was set back"))
		s.node.Events.Close()
		if got := (<-stream.out).GetSeq(); got != 3+2*core.FollowBatch {
			t.Errorf("the event added just before Close has seq %d, want %d", got, 3+2*core.FollowBatch)
		}
		if err := <-end; err != nil {
			t.Error(err)
		}
	})
}

// If the ring drops events before a slow follower has read them, one gap event takes their place.
func TestFollowReportsAGap(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := service{node: Config{Events: core.NewEventRing()}}
		for range core.RingSize + 7 { // events dropped before the reader arrived are not a gap
			s.node.Events.Add(time.Now(), eventWith(""))
		}
		ctx, cancel := context.WithCancel(t.Context())
		stream := newStream[adminpb.Event](ctx)
		end := started(func() error { return s.Events(&adminpb.EventsRequest{Follow: true}, stream) })
		if e := <-stream.out; e.GetSeq() != 8 || e.GetKind() == string(core.KindGap) {
			t.Fatalf("the first event is %v, want seq 8 and no gap", e)
		}
		synctest.Wait()           // a batch is taken, and its second event waits for the reader
		for range core.RingSize { // replaces every event in the ring
			s.node.Events.Add(time.Now(), eventWith(""))
		}
		for seq := uint64(9); seq < 8+core.FollowBatch; seq++ {
			if got := (<-stream.out).GetSeq(); got != seq {
				t.Fatalf("got event %d, want %d", got, seq)
			}
		}
		e := <-stream.out
		// Events 8 to 7+core.FollowBatch were delivered, and the ring now begins at RingSize+8.
		// The gap thus covers RingSize-core.FollowBatch = 9744 events.
		if e.GetKind() != string(core.KindGap) || e.GetSeq() != core.RingSize+7 || e.GetSeverity() != "warning" ||
			e.GetDetail() != "9744 events were dropped because the reader fell behind" {
			t.Errorf("got %v, want a gap warning about 9744 events", e)
		}
		if got := (<-stream.out).GetSeq(); got != core.RingSize+8 {
			t.Errorf("after the gap: got event %d, want %d", got, core.RingSize+8)
		}
		cancel()
		if err := <-end; !errors.Is(err, context.Canceled) {
			t.Errorf("Events returned %v, want context.Canceled", err)
		}
	})
}
