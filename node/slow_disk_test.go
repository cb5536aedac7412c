package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/driver"
	"github.com/g2g-net/g2g/node/internal/testutil"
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

// slowDisk makes each of the actor's fsyncs take delay. Call it again to change the delay, which
// also affects an fsync in progress.
func (a *actor) slowDisk(delay time.Duration) *slowDisk {
	dir := a.dir
	v, known := slowDisks.LoadOrStore(dir, &slowDisk{changed: make(chan struct{})})
	if !known {
		a.w.t.Cleanup(func() { slowDisks.Delete(dir) })
		a.w.t.Cleanup(store.InjectFaults(dir, func(dir, step string) error {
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

func (d *slowDisk) change(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
	close(d.changed)
	d.changed = make(chan struct{})
}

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

func (d *slowDisk) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncs
}

// crash ends the node without letting it send or write anything more. The actor keeps a copy of the
// data directory as it was. crash returns the broadcasts that the node had delivered.
func (a *actor) crash() (delivered []string) {
	synctest.Wait()
	a.cut.Store(true)
	delivered, left := a.deliveries(), copyFolder(a.w.t, a.dir)
	d := a.slowDisk(hung)
	d.change(func() { d.dead = true })
	a.self.Member().Registry.CloseAll()
	a.stop()
	<-a.done
	a.Node, a.dir = nil, left
	a.cut.Store(false)
	return delivered
}

func (a *actor) diskDelay() time.Duration {
	return testutil.Must(a.Picture(context.Background())).DiskDelay
}

// deliveries returns the names of the broadcasts that the node has delivered since it started.
func (a *actor) deliveries() (names []string) {
	for _, e := range a.events.Ring.Since(0, time.Now()) {
		if e.Kind == gossip.KindBroadcast {
			names = append(names, e.Broadcast)
		}
	}
	return names
}

// suspicions returns the events in which the actors reported a peer as late, dead or unreachable.
func suspicions(actors ...*actor) (events []string) {
	for _, a := range actors {
		events = slices.Concat(events, a.notices(gossip.KindLate), a.notices(gossip.KindDead), a.notices(gossip.KindUnreached))
	}
	return events
}

// threeNodes starts a founder and two members, and waits until their disks are idle.
func (w *world) threeNodes() (f, a, b *actor) {
	f = w.founder()
	a, b = w.joiner(1, f), w.joiner(2, f)
	w.allAlive(10*time.Second, []*actor{f, a, b}, 2)
	w.pass(8 * time.Second)
	return f, a, b
}

// background runs f in a goroutine and returns a channel for its result.
func background(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

func TestSlowDiskDelaysOnlyDeliveries(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f, a, b := w.threeNodes()
		const delay = 8 * time.Second
		disk := b.slowDisk(delay)
		var sent []string
		for _, name := range strings.Fields("a b c d e f g h i j") {
			testutil.NoError(t, f.Broadcast(context.Background(), name, nil))
			sent = append(sent, name)
			w.pass(time.Second)
			begun := time.Now()
			testutil.NoError(t, b.SetTags(context.Background(), map[string]string{"last": name}))
			if b.picture(); time.Since(begun) > 0 {
				t.Errorf("the event loop waited %s", time.Since(begun))
			}
		}
		if got, d := b.deliveries(), b.diskDelay(); len(got) > 0 || d < 9*time.Second {
			t.Errorf("during the first write: delivered %q, disk delay %s", got, d)
		}
		w.until(time.Minute, "the broadcasts are delivered", func() bool { return slices.Equal(b.deliveries(), sent) })
		if n := disk.count(); n > 7 {
			t.Errorf("%d fsyncs; want two for the first broadcast and five for all other changes", n)
		}
		if got := suspicions(f, a, b); len(got) > 0 {
			t.Errorf("suspicions: %q", got)
		}
		b.slowDisk(0)
		w.pass(driver.LatencyWindow / 2)
		if d := b.diskDelay(); d != 5*delay {
			t.Errorf("disk delay %s, want %s", d, 5*delay)
		}
		w.pass(driver.LatencyWindow / 2)
		if d := b.diskDelay(); d != 0 {
			t.Errorf("disk delay %s after the disk has recovered", d)
		}
		haltAll([]*actor{f, a, b})
	})
}

func TestUnsavedStatementsReachNobody(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f, a, b := w.threeNodes()
		token, joiner := f.token(gossip.NominateRequest{}), w.outsider(3)
		w.until(10*time.Second, "the token spreads", func() bool { return a.knows(token) })
		held := len(a.picture().Nominations)
		f.slowDisk(hung)
		ctx := context.Background()
		results := []<-chan error{
			background(func() error { _, _, err := f.Nominate(ctx, gossip.NominateRequest{}); return err }),
			background(func() error { return f.force(pki.ID{1}) }),
			background(func() error { return f.Broadcast(ctx, "own", nil) }),
			background(func() error { return joiner.JoinUntil(ctx, token, a.Info().Register) }),
		}
		testutil.NoError(t, b.Broadcast(ctx, "other", nil))
		w.pass(30 * time.Second)
		for i, result := range results {
			if len(result) > 0 {
				t.Fatalf("operation %d returned %v before it was saved", i, <-result)
			}
		}
		progress := func() [4]bool {
			return [...]bool{
				len(a.picture().Nominations) > held, a.holds(pki.ID{1}), slices.Contains(a.deliveries(), "own"),
				a.nomination(token.ID()).Used > 0,
			}
		}
		if got := progress(); got != [4]bool{} || joiner.Info().Member || len(f.notices(gossip.KindAdmitted)) > 2 {
			t.Errorf("a peer knows of nomination, eviction, broadcast, token use: %v; joined: %t", got, joiner.Info().Member)
		}
		f.slowDisk(0)
		w.until(10*time.Second, "the statements spread", func() bool { return progress() == [4]bool{true, true, true, true} })
		for _, result := range results {
			testutil.NoError(t, <-result)
		}
		if got := suspicions(f, a, b); len(got) > 0 {
			t.Errorf("suspicions: %q", got)
		}
		haltAll([]*actor{f, a, b, joiner})
	})
}

func TestHungDisk(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		slowHeartbeats := func(a *actor) { a.cfg.Signature.Period, a.cfg.Gossip.Interval = 10*time.Second, 10*time.Second }
		f := w.founder(slowHeartbeats)
		a := w.joinerWith(1, f, slowHeartbeats)
		w.allAlive(time.Minute, []*actor{f, a}, 1)
		a.slowDisk(hung)
		testutil.NoError(t, f.Broadcast(context.Background(), "old", nil))
		for i := range driver.MaxUnsaved + 1 {
			ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
			_, _, err := a.Nominate(ctx, gossip.NominateRequest{})
			cancel()
			if want := map[bool]error{true: context.DeadlineExceeded, false: ErrBusy}[i < driver.MaxUnsaved]; !errors.Is(err, want) {
				t.Fatalf("operation %d: got %v, want %v", i, err, want)
			}
		}
		w.pass(9 * time.Minute)
		if got := a.deliveries(); len(got) > 0 {
			t.Errorf("delivered %q, which a restart would repeat", got)
		}
		w.pass(70 * time.Second)
		if got := a.deliveries(); len(got) != 1 {
			t.Errorf("delivered %q; want the expired broadcast", got)
		}
		if got := suspicions(f, a); len(got) > 0 {
			t.Errorf("suspicions: %q", got)
		}
		if err := a.Close(); !errors.Is(err, driver.ErrFlushTimeout) {
			t.Errorf("Close: got %v, want %v", err, driver.ErrFlushTimeout)
		}
		if len(f.notices(gossip.KindLeft)) == 0 {
			t.Error("the peer was not told of the graceful leave")
		}
		a.slowDisk(0)
		synctest.Wait()
		a.start()
		haltAll([]*actor{f, a})
	})
}

func TestStopFlushesSlowDisk(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f, a, b := w.threeNodes()
		b.slowDisk(2 * time.Second)
		testutil.NoError(t, f.Broadcast(context.Background(), "waiting", nil))
		w.pass(time.Second)
		stopped := b.Node
		sent := background(func() error { return stopped.Broadcast(context.Background(), "own", nil) })
		synctest.Wait()
		b.halt()
		testutil.NoError(t, <-sent)
		first := (&actor{Node: stopped}).deliveries()
		b.slowDisk(0)
		b.start()
		w.pass(15 * time.Second)
		if second := b.deliveries(); !slices.Equal(first, []string{"own"}) || !slices.Equal(second, []string{"waiting"}) {
			t.Errorf("delivered %q before the restart and %q after it", first, second)
		}
		if got := a.deliveries(); !slices.Contains(got, "own") {
			t.Errorf("a peer received only %q", got)
		}
		haltAll([]*actor{f, a, b})
	})
}

func TestSlowSampleWritesKeepHeartbeats(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		a := w.joinerWith(1, f, func(a *actor) { a.cfg.Data.Rate = 0 })
		w.allAlive(10*time.Second, []*actor{f, a}, 1)
		a.slowDisk(10 * time.Second)
		_, err := a.loads([]float32{1}, []float32{2})
		testutil.NoError(t, err)
		if got := suspicions(f); len(got) > 0 {
			t.Errorf("suspicions: %q", got)
		}
		a.slowDisk(hung)
		loaded := background(func() error { _, err := a.loads([]float32{3}); return err })
		w.until(2*time.Minute, "a node whose samples stay locked is dead", func() bool { return f.alive() == 0 })
		a.slowDisk(0)
		testutil.NoError(t, <-loaded)
		haltAll([]*actor{f, a})
	})
}

func TestLearnedAddressesSurviveCrash(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f, a, b := w.threeNodes()
		saved := func(after time.Duration) (seeds []gossip.Seed, cache []gossip.Address) {
			w.pass(after)
			synctest.Wait()
			d := testutil.Must(store.Open(copyFolder(t, b.dir)))
			defer d.Close()
			return d.Seeds(f.genesis().Network()), testutil.Must(d.Load()).Reserve
		}
		for _, ip := range []string{"10.5.0.1", "10.5.0.2", "10.5.0.3", "10.5.0.4"} {
			seed := gossip.Seed{Address: ip + ":1"}
			testutil.NoError(t, f.AddService(context.Background(), seed.Address))
			w.until(10*time.Second, "the seed address spreads", func() bool {
				return slices.Contains(b.peer(f.ID()).Services, seed.Address)
			})
			if seeds, _ := saved(1500 * time.Millisecond); !slices.Contains(seeds, seed) {
				t.Errorf("%v is not among the saved seed addresses %v", seed, seeds)
			}
			a.halt()
			a.rehouse(ip)
			a.start()
			at := a.Info().Gossip
			w.until(10*time.Second, "the new address spreads", func() bool {
				p := b.peer(a.ID())
				return p != nil && slices.Contains(p.Addresses, at)
			})
			_, cache := saved(2500 * time.Millisecond)
			if !slices.ContainsFunc(cache, func(e gossip.Address) bool { return slices.Contains(e.Addresses, at) }) {
				t.Errorf("%s is not in the saved address cache %v", at, cache)
			}
		}
		haltAll([]*actor{f, a, b})
	})
}
