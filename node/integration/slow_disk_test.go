package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// hung is a delay that blocks a slowDisk until the delay is changed.
const hung = 1000 * time.Hour

// slowDisks maps data directories to their *slowDisk.
var slowDisks sync.Map

// A slowDisk delays each fsync in one data directory, in virtual time.
type slowDisk struct {
	mu      sync.Mutex
	delay   time.Duration
	dead    bool
	syncs   int
	changed chan struct{}
}

// slowDisk makes each of the node's fsyncs take delay. Call it again to change the delay, which
// also affects an fsync in progress.
func (tn *testNode) slowDisk(delay time.Duration) *slowDisk {
	dir := tn.dir
	v, known := slowDisks.LoadOrStore(dir, &slowDisk{changed: make(chan struct{})})
	if !known {
		tn.nw.t.Cleanup(func() { slowDisks.Delete(dir) })
		tn.nw.t.Cleanup(store.InjectFaults(dir, func(dir, step string) error {
			if d, ok := slowDisks.Load(dir); ok {
				return d.(*slowDisk).step(step)
			}
			return nil
		}))
	}
	d := v.(*slowDisk)
	d.change(func() { d.delay = delay })
	return d
}

// change runs f under the lock, and wakes the fsyncs in progress so that they see the change.
func (d *slowDisk) change(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
	close(d.changed)
	d.changed = make(chan struct{})
}

// step is the hook for each step of the store. It delays the steps that sync, and fails them once the disk is dead.
func (d *slowDisk) step(name string) error {
	if verb, _, _ := strings.Cut(name, " "); verb != "sync" && verb != "commit" && verb != "append" {
		return nil
	}
	for begun := time.Now(); ; {
		d.mu.Lock()
		left, dead, changed := d.delay-time.Since(begun), d.dead, d.changed
		if left <= 0 {
			d.syncs++
		}
		d.mu.Unlock()
		switch {
		case dead:
			return errDisk
		case left <= 0:
			return nil
		}
		select {
		case <-time.After(left):
		case <-changed:
		}
	}
}

// count returns the number of fsyncs that have completed.
func (d *slowDisk) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncs
}

// crash ends the node without letting it send or write anything more. The node keeps a copy of the
// data directory as it was. crash returns the broadcasts that the node had delivered.
func (tn *testNode) crash() (delivered []string) {
	synctest.Wait()
	tn.offline.Store(true)
	delivered = tn.deliveries()
	dirCopy := copyDataDir(tn.nw.t, tn.dir)
	d := tn.slowDisk(hung)
	d.change(func() { d.dead = true })
	tn.parts.Self.Member().Registry.CloseAll()
	tn.cancel()
	<-tn.runErr
	tn.markStopped()
	tn.dir = dirCopy
	tn.offline.Store(false)
	return delivered
}

func (tn *testNode) diskDelay() time.Duration {
	return testutil.Must(tn.Snapshot(context.Background())).DiskDelay
}

// deliveries returns the names of the broadcasts that the node has delivered since it started.
func (tn *testNode) deliveries() (names []string) {
	for _, e := range tn.parts.Events.Ring.Since(0, time.Now()) {
		if e.Kind == gossip.KindBroadcast {
			names = append(names, e.Broadcast)
		}
	}
	return names
}

// suspicions returns the events in which the nodes reported a peer as late, dead or unreachable.
func suspicions(nodes ...*testNode) (events []string) {
	for _, a := range nodes {
		events = slices.Concat(events, a.eventDetails(gossip.KindLate), a.eventDetails(gossip.KindDead), a.eventDetails(gossip.KindUnreached))
	}
	return events
}

// threeNodes starts a founder and two members, and waits until their disks are idle.
func (nw *testNetwork) threeNodes() (f, a, b *testNode) {
	f = nw.startFounder()
	a, b = nw.joinServer(1, f), nw.joinServer(2, f)
	nw.waitForAlivePeers(10*time.Second, []*testNode{f, a, b}, 2)
	nw.advance(8 * time.Second)
	return f, a, b
}

// background runs f in a goroutine and returns a channel for its result.
func background(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

// With fsyncs of 8 s, a node delivers broadcasts late, but its event loop never waits and no peer is suspected. It batches
// its writes, and reports the disk delay until the disk has recovered.
func TestSlowDiskDelaysOnlyDeliveries(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f, a, b := nw.threeNodes()
		const delay = 8 * time.Second
		disk := b.slowDisk(delay)
		var sent []string
		for name := range strings.FieldsSeq("a b c d e f g h i j") {
			testutil.NoError(t, f.Broadcast(context.Background(), name, nil))
			sent = append(sent, name)
			nw.advance(time.Second)
			begun := time.Now()
			testutil.NoError(t, b.SetTags(context.Background(), map[string]string{"last": name}))
			b.gossipSnapshot()
			if time.Since(begun) > 0 {
				t.Errorf("the event loop waited %s", time.Since(begun))
			}
		}
		if got, d := b.deliveries(), b.diskDelay(); len(got) > 0 || d < 9*time.Second {
			t.Errorf("during the first write: delivered %q with a disk delay of %s, want nothing and at least 9s", got, d)
		}
		nw.waitFor(time.Minute, "the broadcasts are delivered", func() bool { return slices.Equal(b.deliveries(), sent) })
		if n := disk.count(); n > 7 {
			t.Errorf("%d fsyncs; want two for the first broadcast and five for all other changes", n)
		}
		if got := suspicions(f, a, b); len(got) > 0 {
			t.Errorf("peers were suspected because of a slow disk: %q", got)
		}

		// The slowest write, of five fsyncs, is reported until it leaves the latency window.
		b.slowDisk(0)
		nw.advance(core.DiskDelayWindow / 2)
		if d := b.diskDelay(); d != 5*delay {
			t.Errorf("disk delay %s, want %s", d, 5*delay)
		}
		nw.advance(core.DiskDelayWindow / 2)
		if d := b.diskDelay(); d != 0 {
			t.Errorf("disk delay %s after the disk has recovered", d)
		}
		stopAll([]*testNode{f, a, b})
	})
}

// Nominations, evictions, broadcasts and admissions are neither acknowledged nor sent to peers before they are on disk.
func TestUnsavedStatementsReachNobody(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f, a, b := nw.threeNodes()
		token := f.newToken(node.NominateRequest{})
		joiner := nw.startUnjoined(3)
		nw.waitFor(10*time.Second, "the token spreads", func() bool { return a.hasNomination(token) })
		nominationsBefore := len(a.gossipSnapshot().Nominations)
		f.slowDisk(hung)
		ctx := context.Background()
		results := []<-chan error{
			background(func() error { _, _, err := f.Nominate(ctx, node.NominateRequest{}); return err }),
			background(func() error { return f.forceEvict(pki.ID{1}) }),
			background(func() error { return f.Broadcast(ctx, "own", nil) }),
			background(func() error { return joiner.JoinUntil(ctx, token, a.Info().Register) }),
		}
		testutil.NoError(t, b.Broadcast(ctx, "other", nil))
		nw.advance(30 * time.Second)
		for i, result := range results {
			if len(result) > 0 {
				t.Fatalf("operation %d returned %v before it was saved", i, <-result)
			}
		}
		// progress reports whether the peer a knows of each of the four operations, in their order above.
		progress := func() [4]bool {
			return [...]bool{
				len(a.gossipSnapshot().Nominations) > nominationsBefore, a.hasRevocation(pki.ID{1}), slices.Contains(a.deliveries(), "own"),
				a.nomination(token.ID()).Used > 0,
			}
		}
		if got := progress(); got != [4]bool{} || joiner.Info().Member || len(f.eventDetails(gossip.KindAdmitted)) > 2 {
			t.Errorf("before the save, a peer knows of [nomination eviction broadcast token-use] = %v, and joined = %t; want all false",
				got, joiner.Info().Member)
		}
		f.slowDisk(0)
		nw.waitFor(10*time.Second, "the statements spread", func() bool { return progress() == [4]bool{true, true, true, true} })
		for _, result := range results {
			testutil.NoError(t, <-result)
		}
		if got := suspicions(f, a, b); len(got) > 0 {
			t.Errorf("peers were suspected because of a slow disk: %q", got)
		}
		stopAll([]*testNode{f, a, b, joiner})
	})
}

// A node whose disk hangs stays alive for its peers. It queues MaxUnsaved operations and refuses more, holds back a
// broadcast until it has expired, and still leaves gracefully, although Close reports the timeout.
func TestHungDisk(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		slowHeartbeats := func(tn *testNode) { tn.cfg.Signature.Period, tn.cfg.Gossip.Interval = 10*time.Second, 10*time.Second }
		f := nw.startFounder(slowHeartbeats)
		a := nw.joinServer(1, f, slowHeartbeats)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, a}, 1)
		a.slowDisk(hung)
		testutil.NoError(t, f.Broadcast(context.Background(), "old", nil))

		// The queued operations time out, and the one beyond the limit is refused.
		for i := range core.MaxUnsaved + 1 {
			ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
			_, _, err := a.Nominate(ctx, node.NominateRequest{})
			cancel()
			if want := map[bool]error{true: context.DeadlineExceeded, false: node.ErrBusy}[i < core.MaxUnsaved]; !errors.Is(err, want) {
				t.Fatalf("operation %d: got %v, want %v", i, err, want)
			}
		}

		// A broadcast expires after ten minutes. A restart cannot repeat it then, so it is delivered unsaved.
		nw.advance(9 * time.Minute)
		if got := a.deliveries(); len(got) > 0 {
			t.Errorf("delivered %q, which a restart would repeat", got)
		}
		nw.advance(70 * time.Second)
		if got := a.deliveries(); len(got) != 1 {
			t.Errorf("delivered %q; want the expired broadcast", got)
		}
		if got := suspicions(f, a); len(got) > 0 {
			t.Errorf("peers were suspected because of a hung disk: %q", got)
		}
		if err := a.Close(); !errors.Is(err, core.ErrFlushTimeout) {
			t.Errorf("Close: got %v, want %v", err, core.ErrFlushTimeout)
		}
		if len(f.eventDetails(gossip.KindLeft)) == 0 {
			t.Error("the peer did not see the graceful leave")
		}
		a.slowDisk(0)
		synctest.Wait()
		a.start()
		stopAll([]*testNode{f, a})
	})
}

// A node stops while its slow disk is still writing. Its own broadcast is saved and reaches its peers, and each broadcast
// is delivered exactly once, either before or after the restart.
func TestStopFlushesSlowDisk(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f, a, b := nw.threeNodes()
		b.slowDisk(2 * time.Second)
		testutil.NoError(t, f.Broadcast(context.Background(), "waiting", nil))
		nw.advance(time.Second)
		stopped := &testNode{Node: b.Node, parts: b.parts}
		sent := background(func() error { return stopped.Broadcast(context.Background(), "own", nil) })
		synctest.Wait()
		b.stop()
		testutil.NoError(t, <-sent)
		beforeRestart := stopped.deliveries()
		b.slowDisk(0)
		b.start()
		nw.advance(15 * time.Second)
		if afterRestart := b.deliveries(); !slices.Equal(beforeRestart, []string{"own"}) || !slices.Equal(afterRestart, []string{"waiting"}) {
			t.Errorf("delivered %q before the restart and %q after it, want own and then waiting", beforeRestart, afterRestart)
		}
		if got := a.deliveries(); !slices.Contains(got, "own") {
			t.Errorf("a peer received %q, want own among them", got)
		}
		stopAll([]*testNode{f, a, b})
	})
}

// A slow write of samples does not stop a node's heartbeats, but a write that hangs eventually does.
func TestSlowSampleWritesKeepHeartbeats(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		a := nw.joinServer(1, f, func(tn *testNode) { tn.cfg.Data.Rate = 0 })
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, a}, 1)
		a.slowDisk(10 * time.Second)
		_, err := a.loadInTwoBatches([]float32{1}, []float32{2})
		testutil.NoError(t, err)
		if got := suspicions(f); len(got) > 0 {
			t.Errorf("the node was suspected because of a slow disk: %q", got)
		}
		a.slowDisk(hung)
		loaded := background(func() error { _, err := a.loadInTwoBatches([]float32{3}); return err })
		nw.waitFor(2*time.Minute, "a node whose samples stay locked is dead", func() bool { return f.alivePeers() == 0 })
		a.slowDisk(0)
		testutil.NoError(t, <-loaded)
		stopAll([]*testNode{f, a})
	})
}

// Seed addresses and peer addresses that a node learns are on disk within seconds, so that a crash does not lose them.
func TestLearnedAddressesSurviveCrash(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f, a, b := nw.threeNodes()
		// saved waits for the given time, and returns what b would find on its disk after a crash.
		saved := func(after time.Duration) (seeds []gossip.Seed, cache []gossip.Address) {
			nw.advance(after)
			synctest.Wait()
			d := testutil.Must(store.Open(copyDataDir(t, b.dir)))
			defer d.Close()
			return d.Seeds(f.genesis().Network()), testutil.Must(d.Load()).AddressCache
		}
		for _, ip := range []string{"10.5.0.1", "10.5.0.2", "10.5.0.3", "10.5.0.4"} {
			seed := gossip.Seed{Address: ip + ":1"}
			testutil.NoError(t, f.parts.Dialer.AddSeed(context.Background(), seed.Address))
			nw.waitFor(10*time.Second, "the seed address spreads", func() bool {
				return slices.Contains(b.peer(f.ID()).Seeds, seed.Address)
			})
			if seeds, _ := saved(1500 * time.Millisecond); !slices.Contains(seeds, seed) {
				t.Errorf("%v is not among the saved seed addresses %v", seed, seeds)
			}
			a.stop()
			a.changeAddress(ip)
			a.start()
			newAddress := a.Info().Gossip
			nw.waitFor(10*time.Second, "the new address spreads", func() bool {
				p := b.peer(a.ID())
				return p != nil && slices.Contains(p.Addresses, newAddress)
			})
			_, cache := saved(2500 * time.Millisecond)
			if !slices.ContainsFunc(cache, func(e gossip.Address) bool { return slices.Contains(e.Addresses, newAddress) }) {
				t.Errorf("%s is not in the saved address cache %v", newAddress, cache)
			}
		}
		stopAll([]*testNode{f, a, b})
	})
}
