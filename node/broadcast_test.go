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
func (a *actor) heard() func() []string {
	ctx, cancel := context.WithCancel(context.Background())
	var names []string
	done := make(chan struct{})
	events := a.Events(ctx)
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
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1, n2 := w.joiner(1, f), w.joiner(2, f)
		client := w.actor(3)
		client.start()
		if _, err := client.Join(context.Background(), f.token(gossip.NominateRequest{Mode: pki.Client}), ""); err != nil {
			t.Fatal(err)
		}
		w.allAlive(time.Minute, []*actor{f, n1, n2}, 2)
		w.pass(5 * time.Second)
		n2.halt()
		heard := map[*actor]func() []string{f: f.heard(), n1: n1.heard(), client: client.heard()}
		if err := n1.Broadcast(context.Background(), "deploy", []byte("v2")); err != nil {
			t.Fatal(err)
		}
		if err := client.Broadcast(context.Background(), "hello", nil); err != nil {
			t.Fatal(err)
		}
		w.pass(10 * time.Second)
		n2.start()
		heard[n2] = n2.heard()
		late := w.joiner(4, n1)
		heard[late] = late.heard()
		w.pass(20 * time.Second)
		for n, names := range heard {
			if got := names(); len(got) != 2 {
				t.Errorf("%s heard %q", n.name, got)
			}
		}
		haltAll([]*actor{f, n1, n2, client, late})
	})
}

// The fault: the disk fills up just when a node says something. Members hear it, so it is no error, for whoever gets one says it again.
func TestBroadcastThatFindsTheDiskFull(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n := w.joiner(1, f)
		w.allAlive(time.Minute, []*actor{f, n}, 1)
		w.pass(10 * time.Second)
		heard := f.heard()
		full, undo := n.fills(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		for n.Broadcast(context.Background(), "deploy", nil) != nil {
			w.pass(time.Second)
			full.Store(false)
		}
		w.pass(5 * time.Second)
		if got := heard(); len(got) != 1 {
			t.Errorf("heard %q", got)
		}
		full.Store(false)
		haltAll([]*actor{f, n})
	})
}

// Tags are seen by peers at once, and choose among those that serve.
func TestTags(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		w.allAlive(time.Minute, []*actor{f, n1}, 1)
		if err := n1.SetTags(context.Background(), map[string]string{"zone": "eu", "role": "web"}); err != nil {
			t.Fatal(err)
		}
		if err := n1.SetTags(context.Background(), map[string]string{"rack=7": ""}); err == nil {
			t.Error("a key with = is taken: peers see another tag than the node")
		}
		w.until(time.Second, "the other sees them", func() bool { return len(f.peer(n1.ID()).Tags) == 2 })
		if err := n1.RemoveTags(context.Background(), "role"); err != nil {
			t.Fatal(err)
		}
		if err := n1.RemoveTags(context.Background(), "role"); err == nil {
			t.Error("a tag that is not there was removed")
		}
		w.until(3*time.Second, "one is gone", func() bool { return len(f.peer(n1.ID()).Tags) == 1 })
		haltAll([]*actor{f, n1})
	})
}
