package node

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/pki"
)

// heard gathers the broadcasts that a node tells of from now on.
func (tn *testNode) heard() func() []string {
	ctx, cancel := context.WithCancel(context.Background())
	var names []string
	done := make(chan struct{})
	events := tn.Events(ctx)
	go func() {
		defer close(done)
		for e := range events {
			if e.Kind == EventBroadcast {
				names = append(names, e.Broadcast+"="+string(e.Payload))
			}
		}
	}()
	return func() []string { cancel(); <-done; return names }
}

// Every member gets a broadcast once: also one in client mode, one that was away, and one that joins within ten minutes.
func TestBroadcastReachesEachOnce(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		client := nw.newNode(3)
		client.start()
		if _, err := client.Join(context.Background(), f.newToken(gossip.NominateRequest{Mode: pki.Client}), ""); err != nil {
			t.Fatal(err)
		}
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1, n2}, 2)
		nw.advance(5 * time.Second)
		n2.stop()
		heard := map[*testNode]func() []string{f: f.heard(), n1: n1.heard(), client: client.heard()}
		if err := n1.Broadcast(context.Background(), "deploy", []byte("v2")); err != nil {
			t.Fatal(err)
		}
		if err := client.Broadcast(context.Background(), "hello", nil); err != nil {
			t.Fatal(err)
		}
		nw.advance(10 * time.Second)
		n2.start()
		heard[n2] = n2.heard()
		late := nw.joinServer(4, n1)
		heard[late] = late.heard()
		nw.advance(20 * time.Second)
		for n, names := range heard {
			if got := names(); len(got) != 2 {
				t.Errorf("%s heard %q", n.name, got)
			}
		}
		stopAll([]*testNode{f, n1, n2, client, late})
	})
}

// The fault: the disk fills up just when a node says something. Members hear it, so it is no error, for whoever gets one says it again.
func TestBroadcastThatFindsTheDiskFull(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n}, 1)
		nw.advance(10 * time.Second)
		heard := f.heard()
		full, undo := n.fills(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		for n.Broadcast(context.Background(), "deploy", nil) != nil {
			nw.advance(time.Second)
			full.Store(false)
		}
		nw.advance(5 * time.Second)
		if got := heard(); len(got) != 1 {
			t.Errorf("heard %q", got)
		}
		full.Store(false)
		stopAll([]*testNode{f, n})
	})
}

// Tags are seen by peers at once, and choose among those that serve.
func TestTags(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n1}, 1)
		if err := n1.SetTags(context.Background(), map[string]string{"zone": "eu", "role": "web"}); err != nil {
			t.Fatal(err)
		}
		if err := n1.SetTags(context.Background(), map[string]string{"rack=7": ""}); err == nil {
			t.Error("a key with = is taken: peers see another tag than the node")
		}
		nw.waitFor(time.Second, "the other sees them", func() bool { return len(f.peer(n1.ID()).Tags) == 2 })
		if err := n1.RemoveTags(context.Background(), "role"); err != nil {
			t.Fatal(err)
		}
		if err := n1.RemoveTags(context.Background(), "role"); err == nil {
			t.Error("a tag that is not there was removed")
		}
		nw.waitFor(3*time.Second, "one is gone", func() bool { return len(f.peer(n1.ID()).Tags) == 1 })
		stopAll([]*testNode{f, n1})
	})
}
