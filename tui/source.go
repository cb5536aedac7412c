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
	snapshotMsg struct{ snapshot *adminpb.Snapshot }
	eventsMsg   struct{ events []*adminpb.Event }
	// lostMsg reports that the node is unreachable, and when it will be tried again.
	lostMsg struct {
		why     string
		attempt int
		next    time.Time
	}
	endedMsg struct{ err error } // of a recording
)

const (
	// requestTimeout limits a simple request. A slower node counts as unreachable.
	requestTimeout = 3 * time.Second
	// quietTime is how long a node may send no snapshot before it is polled.
	quietTime = 5 * time.Second
)

// backoff returns the wait before a connection attempt. The first attempt has no wait, so the waits start at attempt 2.
func backoff(attempt int) time.Duration {
	waits := []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 15 * time.Second}
	return waits[min(max(attempt-2, 0), len(waits)-1)]
}

// A live source watches a node, and reconnects whenever it loses the connection.
type live struct {
	dial      Dial
	every     time.Duration
	reconnect chan struct{} // signals to reconnect now
	remote    bool          // the node is another member, which serves no tokens
	seen      SeenEvents
}

// timeoutFor returns the time limit of a simple request to the local node or another member.
func timeoutFor(remote bool) time.Duration {
	if remote {
		return remoteTimeout
	}
	return requestTimeout
}

func newLive(dial Dial, every time.Duration) *live {
	return &live{dial: dial, every: every, reconnect: make(chan struct{}, 1)}
}

// run sends snapshots, events and connection errors until ctx is done.
func (l *live) run(ctx context.Context, send func(any)) {
	for attempt := 2; ; attempt++ {
		reached, err := l.session(ctx, send)
		if ctx.Err() != nil {
			return
		}
		if reached {
			attempt = 2
		}
		wait := backoff(attempt)
		send(lostMsg{why: errorText(err), attempt: attempt, next: time.Now().Add(wait)})
		select {
		case <-time.After(wait):
		case <-l.reconnect:
		case <-ctx.Done():
			return
		}
	}
}

// errorText describes an error from the admin API for the user. A nil error or EOF means that the node has stopped.
func errorText(err error) string {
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
	// Check that the node responds, because a hung node would still accept the streams.
	if _, err := poll(ctx, conn, timeoutFor(l.remote)); err != nil {
		return false, err
	}
	stream, err := conn.Watch(ctx, &adminpb.WatchRequest{HistoryMs: time.Minute.Milliseconds(), IntervalMs: l.every.Milliseconds()})
	if err != nil {
		return false, err
	}
	snapshots, failed := make(chan *adminpb.Snapshot), make(chan error, 2)
	go receive(ctx, stream.Recv, snapshots, failed)
	incoming := make(chan *adminpb.Event, 256)

	// The local node's streams end together, so the snapshot stream detects a lost connection. Another member can refuse or
	// end either stream alone.
	eventsFailed := make(chan error, 1)
	if l.remote {
		eventsFailed = failed
	}
	follow, err := conn.Events(ctx, &adminpb.EventsRequest{Follow: true})
	if err == nil {
		go receive(ctx, follow.Recv, incoming, eventsFailed)
	} else {
		eventsFailed <- err
	}
	return l.watch(ctx, conn, snapshots, incoming, failed, send)
}

// receive copies a stream to a channel until the stream or ctx ends. It sends the stream's error to failed.
func receive[T any](ctx context.Context, recv func() (T, error), to chan<- T, failed chan<- error) {
	for {
		msg, err := recv()
		if err != nil {
			failed <- err
			return
		}
		select {
		case to <- msg:
		case <-ctx.Done():
			return
		}
	}
}

// poll requests one snapshot. After the timeout, it returns the context's error rather than a gRPC status.
func poll(ctx context.Context, conn Conn, timeout time.Duration) (*adminpb.Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
	if !l.remote {
		go pollTokens(ctx, conn, tokens)
	}

	var pending *adminpb.Snapshot // received, but not sent yet
	intervalOver := false
	show := func() {
		send(snapshotMsg{pending})
		pending = nil
		intervalOver = false
		reached = true
		due.Reset(l.every * 9 / 10) // shorter, so that it does not delay a node that keeps to the interval
	}

	for {
		select {
		case s := <-snapshots:
			// The new snapshot replaces the pending one, whose history must not be lost.
			if pending != nil && s.GetHistory() == nil {
				s.History = pending.GetHistory()
			}
			pending = s
			quiet.Reset(quietTime)
			if intervalOver {
				show()
			}
		case <-due.C:
			intervalOver = true
			if pending != nil {
				show()
			}
		case e := <-incoming:
			if events := l.seen.fresh(gather(e, incoming)); len(events) > 0 {
				send(eventsMsg{events})
			}
		case msg := <-tokens:
			send(msg)
		case <-quiet.C:
			s, err := poll(ctx, conn, timeoutFor(l.remote))
			if err != nil {
				return reached, err
			}
			pending = s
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
	slot := &t[seq%uint64(len(t))]
	previous := *slot
	*slot = ms + 1 // 0 means unused
	return previous == *slot
}
