package tui

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A node is a fake admin API server that serves the given snapshots and events.
type node struct {
	adminpb.UnimplementedAdminServer
	shows      func() *adminpb.Snapshot
	events     []*adminpb.Event
	hangs      atomic.Bool  // accepts calls but never answers
	intervalMs atomic.Int64 // of the latest Watch request
}

func (n *node) Show(ctx context.Context, _ *adminpb.ShowRequest) (*adminpb.Snapshot, error) {
	if n.hangs.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.shows(), nil
}

func (n *node) Watch(r *adminpb.WatchRequest, stream grpc.ServerStreamingServer[adminpb.Snapshot]) error {
	n.intervalMs.Store(r.GetIntervalMs())
	tick := time.NewTicker(time.Duration(max(r.GetIntervalMs(), 1)) * time.Millisecond)
	defer tick.Stop()
	for {
		if !n.hangs.Load() {
			if err := stream.Send(n.shows()); err != nil {
				return err
			}
		}
		select {
		case <-tick.C:
		case <-stream.Context().Done():
			return nil
		}
	}
}

func (n *node) Events(r *adminpb.EventsRequest, stream grpc.ServerStreamingServer[adminpb.Event]) error {
	for _, e := range n.events {
		if err := stream.Send(e); err != nil {
			return err
		}
	}
	if r.GetFollow() {
		<-stream.Context().Done()
	}
	return nil
}

// socket returns a path for a Unix socket in a temporary directory.
func socket(t testing.TB) string {
	t.Helper()
	return filepath.Join(testenv.ShortTempDir(t), "s")
}

// serve serves the admin API on the socket at path until stop is called or the test ends.
func (n *node) serve(t testing.TB, path string) (stop func()) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	adminpb.RegisterAdminServer(server, n)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return server.Stop
}

// dialSocket returns a Dial for the socket at path. It fails with "no node runs" if nothing listens there.
func dialSocket(path string) Dial {
	return func(ctx context.Context) (Conn, error) {
		probe, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
		if err != nil {
			return Conn{}, errors.New("no node runs")
		}
		_ = probe.Close()
		c, err := grpc.NewClient("unix:"+path, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return Conn{}, err
		}
		return Conn{adminpb.NewAdminClient(c), func() { _ = c.Close() }}, nil
	}
}

// The live source can start before the node does, and reconnects after the node restarts. It delivers each event only once.
func TestLiveSourceReconnects(t *testing.T) {
	w := newWorld()
	w.run(worldEnd)
	n := &node{shows: func() *adminpb.Snapshot { return w.snapshot(false) }, events: []*adminpb.Event{{Seq: 1, TimeMs: 5}, {Seq: 2, TimeMs: 6}}}
	path := socket(t)
	l := newLive(dialSocket(path), 10*time.Millisecond)
	ctx, cancel := context.WithCancel(t.Context())
	messages := make(chan any)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.run(ctx, func(msg any) {
			select {
			case messages <- msg:
			case <-ctx.Done():
			}
		})
	}()
	eventCount := 0
	// waitFor reads messages until one matches, and counts the events among them.
	waitFor := func(what string, matches func(any) bool) {
		t.Helper()
		limit := time.After(30 * time.Second)
		for {
			select {
			case msg := <-messages:
				if e, ok := msg.(eventsMsg); ok {
					eventCount += len(e.events)
				}
				if matches(msg) {
					return
				}
			case <-limit:
				t.Fatalf("timed out waiting for %s", what)
			}
		}
	}
	isLostBecause := func(why string) func(any) bool {
		return func(msg any) bool { m, ok := msg.(lostMsg); return ok && m.why == why }
	}
	isSnapshot := func(msg any) bool { _, ok := msg.(snapshotMsg); return ok }
	// reconnect skips the backoff, as the key r does.
	reconnect := func() {
		select {
		case l.reconnect <- struct{}{}:
		default:
		}
	}

	// The source starts before the node does.
	waitFor("the report that no node runs", isLostBecause("no node runs"))
	stop := n.serve(t, path)
	reconnect()
	waitFor("the first snapshot", isSnapshot)
	if n.intervalMs.Load() != 10 {
		t.Errorf("the requested interval is %d ms, want 10", n.intervalMs.Load())
	}
	waitFor("the events", func(any) bool { return eventCount == 2 })
	stop()
	// The node restarts, and sends the same two events again.
	waitFor("the report of the lost connection", func(msg any) bool { _, ok := msg.(lostMsg); return ok })
	stop = n.serve(t, path)
	reconnect()
	waitFor("a snapshot after reconnecting", isSnapshot)
	waitFor("a second snapshot after reconnecting", isSnapshot)
	if eventCount != 2 {
		t.Errorf("got %d events, want 2: reconnecting must not repeat them", eventCount)
	}
	stop()
	cancel()
	<-ended
}

// The wait before a connection attempt grows from 1 s to at most 15 s.
func TestBackoffIsBounded(t *testing.T) {
	for attempt, want := range map[int]time.Duration{0: time.Second, 2: time.Second, 3: 2 * time.Second, 6: 15 * time.Second, 1000: 15 * time.Second} {
		if got := backoff(attempt); got != want {
			t.Errorf("backoff(%d) = %s, want %s", attempt, got, want)
		}
	}
}
