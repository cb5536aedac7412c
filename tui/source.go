package tui

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Conn is a connection to a node's admin API.
type Conn struct {
	adminpb.AdminClient
	Close func()
}

// A Dial connects to a node's admin API.
type Dial func(ctx context.Context) (Conn, error)

// Messages that a source sends to the model.
type (
	snapshotMsg struct{ s *adminpb.Snapshot }
	eventsMsg   struct{ events []*adminpb.Event }
	// lostMsg reports that the node is unreachable, and when it will be tried again.
	lostMsg struct {
		why  string
		try  int
		next time.Time
	}
	endedMsg struct{ err error } // of a recording
)

const (
	// requestTimeout limits a simple request. A slower node counts as unreachable.
	requestTimeout = 3 * time.Second
	// quietTime is how long a node may send no snapshot before it is polled.
	quietTime = 5 * time.Second
)

// backoff returns the wait before attempt n, which starts at 2.
func backoff(n int) time.Duration {
	waits := []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 15 * time.Second}
	return waits[min(max(n-2, 0), len(waits)-1)]
}

// A live source watches a node, and reconnects whenever it loses the connection.
type live struct {
	dial      Dial
	every     time.Duration
	reconnect chan struct{} // signals to reconnect now
	seen      SeenEvents
}

func newLive(dial Dial, every time.Duration) *live {
	return &live{dial: dial, every: every, reconnect: make(chan struct{}, 1)}
}

// run sends snapshots, events and connection errors until ctx is done.
func (l *live) run(ctx context.Context, send func(any)) {
	for try := 2; ; try++ {
		reached, err := l.session(ctx, send)
		if ctx.Err() != nil {
			return
		}
		if reached {
			try = 2
		}
		wait := backoff(try)
		send(lostMsg{why: reason(err), try: try, next: time.Now().Add(wait)})
		select {
		case <-time.After(wait):
		case <-l.reconnect:
		case <-ctx.Done():
			return
		}
	}
}

func reason(err error) string {
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return "the node has stopped"
	case errors.Is(err, context.DeadlineExceeded):
		return "the node is not responding"
	}
	if st, ok := status.FromError(err); ok {
		return st.Message()
	}
	return err.Error()
}

// session watches the node until the connection breaks, and reports whether it reached the node.
func (l *live) session(ctx context.Context, send func(any)) (reached bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := l.dial(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	if _, err := poll(ctx, conn); err != nil {
		return false, err
	}
	stream, err := conn.Watch(ctx, &adminpb.WatchRequest{HistoryMs: time.Minute.Milliseconds(), IntervalMs: l.every.Milliseconds()})
	if err != nil {
		return false, err
	}
	snapshots, failed := make(chan *adminpb.Snapshot), make(chan error, 2)
	go receive(ctx, stream.Recv, snapshots, failed)
	incoming := make(chan *adminpb.Event, 256)
	if follow, err := conn.Events(ctx, &adminpb.EventsRequest{Follow: true}); err == nil {
		go receive(ctx, follow.Recv, incoming, make(chan error, 1))
	}
	return l.watch(ctx, conn, snapshots, incoming, failed, send)
}

// receive copies a stream to a channel until the stream or ctx ends.
func receive[T any](ctx context.Context, recv func() (T, error), to chan<- T, failed chan<- error) {
	for {
		one, err := recv()
		if err != nil {
			failed <- err
			return
		}
		select {
		case to <- one:
		case <-ctx.Done():
			return
		}
	}
}

func poll(ctx context.Context, conn Conn) (*adminpb.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := conn.Show(ctx, &adminpb.ShowRequest{})
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return s, err
}

// watch sends at most one snapshot per interval. It polls a node that sends none, because a hung
// node keeps its streams open.
func (l *live) watch(ctx context.Context, conn Conn, snapshots <-chan *adminpb.Snapshot, incoming <-chan *adminpb.Event,
	failed <-chan error, send func(any),
) (reached bool, err error) {
	quiet := time.NewTimer(quietTime)
	defer quiet.Stop()
	due := time.NewTimer(0)
	defer due.Stop()
	tokens := make(chan tokensMsg)
	go pollTokens(ctx, conn, tokens)
	var waiting *adminpb.Snapshot
	ready := false
	show := func() {
		send(snapshotMsg{waiting})
		waiting = nil
		ready = false
		reached = true
		due.Reset(l.every * 9 / 10) // limits only older nodes; newer ones keep to the interval themselves
	}
	for {
		select {
		case s := <-snapshots:
			if waiting != nil && s.GetHistory() == nil {
				s.History = waiting.GetHistory()
			}
			waiting = s
			quiet.Reset(quietTime)
			if ready {
				show()
			}
		case <-due.C:
			ready = true
			if waiting != nil {
				show()
			}
		case e := <-incoming:
			if events := l.seen.fresh(gather(e, incoming)); len(events) > 0 {
				send(eventsMsg{events})
			}
		case msg := <-tokens:
			send(msg)
		case <-quiet.C:
			s, err := poll(ctx, conn)
			if err != nil {
				return reached, err
			}
			waiting = s
			show()
			quiet.Reset(quietTime)
		case err := <-failed:
			return reached, err
		case <-ctx.Done():
			return reached, ctx.Err()
		}
	}
}

// gather returns first and the events that are already queued, so that a burst causes one redraw.
func gather(first *adminpb.Event, more <-chan *adminpb.Event) []*adminpb.Event {
	events := []*adminpb.Event{first}
	for len(events) < keptEvents {
		select {
		case e := <-more:
			events = append(events, e)
		default:
			return events
		}
	}
	return events
}

// fresh removes the events that were already received.
func (t *SeenEvents) fresh(events []*adminpb.Event) []*adminpb.Event {
	return slices.DeleteFunc(events, func(e *adminpb.Event) bool { return t.Duplicate(e.GetSeq(), e.GetTimeMs()) })
}

// SeenEvents detects duplicate events after a reconnect. It remembers as many events as a node retains.
// It compares both sequence numbers and timestamps, because a restarted node numbers its events
// from 1 again and its clock may have moved backward.
type SeenEvents [10_000]int64

// Duplicate records the event with the given sequence number and timestamp, and reports whether that
// event was already seen.
func (t *SeenEvents) Duplicate(seq uint64, ms int64) bool {
	at := &t[seq%uint64(len(t))]
	before := *at
	*at = ms + 1 // 0 means unused
	return before == *at
}
