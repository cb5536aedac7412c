package integration

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/pki"
)

// collectBroadcasts starts to record the broadcasts that the node delivers. The returned function stops recording and
// returns them as "name=payload".
func (tn *testNode) collectBroadcasts() func() []string {
	ctx, cancel := context.WithCancel(context.Background())
	var names []string
	done := make(chan struct{})
	events := tn.Events(ctx)
	go func() {
		defer close(done)
		for e := range events {
			if e.Kind == node.EventBroadcast {
				names = append(names, e.Broadcast+"="+string(e.Payload))
			}
		}
	}()
	return func() []string { cancel(); <-done; return names }
}

// Every member receives a broadcast once, including one in client mode, one that was offline, and one that joins within
// ten minutes.
func TestBroadcastReachesEachOnce(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1, n2 := nw.joinServer(1, founder), nw.joinServer(2, founder)
		client := nw.newNode(3)
		client.start()
		if _, err := client.Join(context.Background(), founder.newToken(node.NominateRequest{Mode: pki.Client}), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, n1, n2}, 2)
		nw.advance(5 * time.Second)
		// n2 is offline while both broadcasts are sent.
		n2.stop()
		heard := map[*testNode]func() []string{founder: founder.collectBroadcasts(), n1: n1.collectBroadcasts(), client: client.collectBroadcasts()}
		if err := n1.Broadcast(context.Background(), "deploy", []byte("v2")); err != nil {
			t.Fatal(err)
		}
		if err := client.Broadcast(context.Background(), "hello", nil); err != nil {
			t.Fatal(err)
		}
		nw.advance(10 * time.Second)
		n2.start()
		heard[n2] = n2.collectBroadcasts()
		late := nw.joinServer(4, n1)
		heard[late] = late.collectBroadcasts()
		nw.advance(20 * time.Second)
		for n, stopCollecting := range heard {
			if got := stopCollecting(); len(got) != 2 {
				t.Errorf("%s received %q, want each of the two broadcasts once", n.name, got)
			}
		}
		stopAll([]*testNode{founder, n1, n2, client, late})
	})
}

// The disk fills up just as a node broadcasts. Members receive the broadcast, so it must not return an error: the
// caller would retry and send a duplicate.
func TestBroadcastOnFullDiskIsDeliveredOnce(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n := nw.joinServer(1, founder)
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, n}, 1)
		nw.advance(10 * time.Second)
		heard := founder.collectBroadcasts()
		full, undo := n.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		// Retry after an error, as a caller would.
		for n.Broadcast(context.Background(), "deploy", nil) != nil {
			nw.advance(time.Second)
			full.Store(false)
		}
		nw.advance(5 * time.Second)
		if got := heard(); len(got) != 1 {
			t.Errorf("the peer received %q, want one broadcast", got)
		}
		full.Store(false)
		stopAll([]*testNode{founder, n})
	})
}

// Peers see a change of tags promptly. An invalid key and the removal of a missing tag are errors.
func TestTags(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, n1}, 1)
		if err := n1.SetTags(context.Background(), map[string]string{"zone": "eu", "role": "web"}); err != nil {
			t.Fatal(err)
		}
		if err := n1.SetTags(context.Background(), map[string]string{"rack=7": ""}); err == nil {
			t.Error("SetTags accepted a key that contains =, which peers would parse as a different tag")
		}
		nw.waitFor(time.Second, "the peer sees both tags", func() bool { return len(founder.peer(n1.ID()).Tags) == 2 })
		if err := n1.RemoveTags(context.Background(), "role"); err != nil {
			t.Fatal(err)
		}
		if err := n1.RemoveTags(context.Background(), "role"); err == nil {
			t.Error("RemoveTags succeeded for a tag that is not set")
		}
		nw.waitFor(3*time.Second, "the peer sees one tag", func() bool { return len(founder.peer(n1.ID()).Tags) == 1 })
		stopAll([]*testNode{founder, n1})
	})
}
