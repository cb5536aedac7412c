package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
)

// Events reports each time that a peer joins, leaves or dies, and Peers then shows its state and latency.
func TestEventsReportPeerStates(t *testing.T) {
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		founder := nw.startFounder()
		events := founder.Events(ctx)
		n := nw.joinServer(1, founder)
		id := n.ID()
		go func() {
			nw.advance(10 * time.Second)
			n.stop()
			nw.advance(10 * time.Second)
			n.start()
			nw.advance(10 * time.Second)
			n.kill()
		}()
		want := []string{node.EventAlive, node.EventLeft, node.EventAlive, node.EventDead}
		var got []string
		for e := range events {
			if e.Peer == id && slices.Contains(want, e.Kind) {
				got = append(got, e.Kind)
			}
			if len(got) == 2 { // the peer has just left
				peers, err := founder.Peers(ctx)
				if err != nil || len(peers) != 1 || peers[0].State != node.StateLeft || peers[0].Latency < 40*time.Millisecond || peers[0].Latency > time.Second {
					t.Errorf("Peers = %+v, %v; want one peer that has left, with a latency between 40ms and 1s", peers, err)
				}
			}
			if e.Kind == node.EventDead {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got events %v, want %v", got, want)
		}
		founder.stop()
		nw.advance(time.Minute)
	})
}

// Errors match the sentinels that package node exports.
func TestErrorsMatchExportedSentinels(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		if _, err := founder.Query(context.Background(), node.Query{Fanout: 1000}); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("invalid query: got %v, want ErrInvalid", err)
		}
		if _, err := founder.Revoke(context.Background(), "abcdefgh"); !errors.Is(err, node.ErrNoToken) {
			t.Errorf("revoking an unknown token: got %v, want ErrNoToken", err)
		}
		founder.stop()
	})
}
