package node

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

// A program that takes Events and then lists Peers misses none that comes, goes or dies, and can tell near from far.
func TestEventsTellOfPeers(t *testing.T) {
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		f := nw.startFounder()
		events := f.Events(ctx)
		n := nw.joinServer(1, f)
		id := n.ID()
		go func() {
			nw.advance(10 * time.Second)
			n.stop()
			nw.advance(10 * time.Second)
			n.start()
			nw.advance(10 * time.Second)
			n.kill()
		}()
		want := []string{EventAlive, EventLeft, EventAlive, EventDead}
		var got []string
		for e := range events {
			if e.Peer == id && slices.Contains(want, e.Kind) {
				got = append(got, e.Kind)
			}
			if len(got) == 2 {
				peers, err := f.Peers(ctx)
				if err != nil || len(peers) != 1 || peers[0].State != StateLeft || peers[0].Latency < 40*time.Millisecond || peers[0].Latency > time.Second {
					t.Errorf("%+v, %v", peers, err)
				}
			}
			if e.Kind == EventDead {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("told %v, want %v", got, want)
		}
		f.stop()
		nw.advance(time.Minute)
	})
}

// What a caller may branch on stands in package node.
func TestErrorsOfNode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		if _, err := f.Query(context.Background(), Query{Fanout: 1000}); !errors.Is(err, ErrInvalid) {
			t.Errorf("a invalid query: %v", err)
		}
		if _, err := f.Revoke(context.Background(), "abcdefgh"); !errors.Is(err, ErrNoToken) {
			t.Errorf("a token that is none of its: %v", err)
		}
		f.stop()
	})
}
