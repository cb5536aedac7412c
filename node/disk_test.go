package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

var errDisk = errors.New("the disk is gone")

// A diskFault makes one write step in a data directory fail, or simulates a crash at that step. After a crash, the node
// can neither write nor dial, and a copy of the directory preserves its state at that moment.
type diskFault struct {
	t    *testing.T
	node *testNode
	dir  string // the node's data directory when the fault was injected
	dies bool   // simulate a crash instead of one failed step
	at   int    // the step that fails, counted from 1

	mu   sync.Mutex
	n    int
	what string // the step that failed; empty while none has
	left string // the copy of the data directory at the time of the crash
	undo func()
}

// failAtStep injects a fault at the given write step in the node's data directory.
func (tn *testNode) failAtStep(at int, dies bool) *diskFault {
	d := &diskFault{t: tn.nw.t, node: tn, dir: tn.dir, dies: dies, at: at}
	d.undo = store.InjectFaults(d.dir, d.beforeStep)
	return d
}

// beforeStep counts a write step, and returns errDisk if it must fail.
func (d *diskFault) beforeStep(dir, step string) error {
	if dir != d.dir {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.n++
	switch {
	case d.n == d.at:
		d.what = step
		if d.dies {
			d.left = copyDataDir(d.t, d.dir)
			d.node.offline.Store(true)
		}
		return errDisk
	case d.dies && d.n > d.at:
		return errDisk
	}
	return nil
}

// repair removes the fault. After a crash, it points the node at the copy of its data directory. It reports whether the
// fault occurred.
func (d *diskFault) repair() (failed bool) {
	d.undo()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.left != "" {
		d.node.dir = d.left
	}
	d.node.offline.Store(false)
	return d.what != ""
}

func (d *diskFault) String() string {
	return fmt.Sprintf("step %d (%s), dies %t", d.at, d.what, d.dies)
}

// runDuring starts the node, runs the scenario and stops the node. It returns the errors of both.
func (tn *testNode) runDuring(scenario func() error) error {
	if err := tn.startAsync(); err != nil {
		return err
	}
	defer func() { tn.Node = nil }()
	select {
	case <-tn.Ready():
	case err := <-tn.runErr:
		tn.cancel()
		return fmt.Errorf("it did not start: %w", err)
	}
	err := scenario()
	tn.cancel()
	return errors.Join(err, <-tn.runErr)
}

// savedCounters reads a stopped node's sequence, incarnation and epochs from its data directory.
func (tn *testNode) savedCounters() gossip.Own {
	tn.nw.t.Helper()
	d, err := store.Open(tn.dir)
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	saved, err := d.Load()
	if err := errors.Join(err, d.Close()); err != nil {
		tn.nw.t.Fatal(err)
	}
	return saved.Own
}

// expectSavedBeforeSent checks that no peer has seen counters of the stopped node that are newer than those on its
// disk.
func (tn *testNode) expectSavedBeforeSent(id pki.ID, peers ...*testNode) {
	tn.nw.t.Helper()
	own := tn.savedCounters()
	for _, p := range peers {
		if e := p.peer(id); e != nil {
			c := e.Contact
			if c.Sequence > own.Sequence || c.Incarnation > own.Incarnation || c.Epoch > own.Epoch || c.MinEpoch > own.MinEpoch {
				tn.nw.t.Errorf("%s holds sequence %d, incarnation %d, epochs %d and %d, but the node saved only %+v",
					p.name, c.Sequence, c.Incarnation, c.Epoch, c.MinEpoch, own)
			}
		}
		if leaf, ok := p.self.Member().Registry.Leaf(id); ok && leaf.Epoch > own.Epoch {
			tn.nw.t.Errorf("%s saw a certificate of epoch %d, but the node saved only %+v", p.name, leaf.Epoch, own)
		}
	}
}

// everyStep runs a scenario once for each write step, first with a failed write and then with a crash. It stops when
// the scenario reports that it finished without reaching the fault.
func everyStep(t *testing.T, scenario func(nw *testNetwork, step int, dies bool) (broke bool)) {
	parallel(t)
	for _, dies := range []bool{false, true} {
		t.Run(fmt.Sprintf("dies %t", dies), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				step, stride := 1, 1
				if testenv.Race || testenv.Quick() {
					stride = 5 // only the full run tries every step
				}
				for scenario(nw, step, dies) {
					step += stride
				}
				t.Logf("%d steps", step-1)
				if step < 10 {
					t.Errorf("the scenario had only %d write steps, so the fault injection misses some", step-1)
				}
			})
		})
	}
}

// expectReported checks that err reports the injected fault. Two kinds of failure may be silent: removing a temporary
// file, which the next start does again, and saving seeds, which the node does not need and retries.
func (d *diskFault) expectReported(err error) {
	d.t.Helper()
	if err == nil && !strings.HasPrefix(d.what, "unlink ") && !strings.Contains(d.what, " seeds") {
		d.t.Errorf("%s: the fault was not reported", d)
	}
	if err != nil && !strings.Contains(err.Error(), errDisk.Error()) {
		d.t.Errorf("%s: got %v, want an error that names the disk fault", d, err)
	}
}

// The disk fails, or the process crashes, at each step of founding a network. A second Found continues with the
// existing keys, or reports that the network exists. The node then starts as a member.
func TestFoundingSurvivesDiskFaults(t *testing.T) {
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		a := nw.newNode(0)
		a.cfg = config.Default() // with fixed ports, Found issues tokens
		d := a.failAtStep(step, dies)
		_, err := Found(a.dir, a.cfg, "test")
		broke := d.repair()
		if broke {
			d.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		keys := map[string]string{}
		for _, name := range []string{store.IdentityFile, store.FounderFile} {
			if data, err := os.ReadFile(filepath.Join(a.dir, name)); err == nil {
				keys[name] = string(data)
			}
		}
		f, err := Found(a.dir, a.cfg, "test")
		if err != nil && !errors.Is(err, ErrHasNetwork) {
			t.Fatalf("%s: founding again: %v", d, err)
		}
		a.start()
		if !a.Info().Member || err == nil && (f.ID != a.ID().String() || f.ServerToken == "" || len(a.gossipSnapshot().Nominations) != 2) {
			t.Errorf("%s: got member %t and Found result %+v, want a member with its ID and tokens", d, a.Info().Member, f)
		}
		a.stop()
		for name, data := range keys {
			if got, err := os.ReadFile(filepath.Join(a.dir, name)); err != nil || string(got) != data {
				t.Errorf("%s: %s changed after the second Found (read error: %v)", d, name, err)
			}
		}
		return broke
	})
}

// The joiner's disk fails, or the joiner crashes, at each step from an empty data directory to its shutdown as a
// member. After a restart, it is the same member, or it joins with the same token, whose single use is counted once.
func TestJoiningSurvivesDiskFaults(t *testing.T) {
	testenv.Long(t)
	var f, acceptor *testNode
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		if step == 1 {
			f = nw.startFounder()
			acceptor = nw.joinServer(1, f)
		}
		token := f.newToken(gossip.NominateRequest{})
		joiner := nw.newNode(10 + step)
		d := joiner.failAtStep(step, dies)
		var id pki.ID
		err := joiner.runDuring(func() error {
			id = joiner.ID()
			_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
			if err == nil {
				nw.advance(time.Second)
			}
			return err
		})
		broke := d.repair()
		if broke {
			d.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if !id.IsZero() {
			joiner.expectSavedBeforeSent(id, f, acceptor)
		}
		joiner.start()
		if !id.IsZero() && joiner.ID() != id {
			t.Errorf("%s: the node restarted with a different ID", d)
		}
		if !joiner.Info().Member {
			if err == nil {
				t.Errorf("%s: its membership is gone", d)
			}
			if _, err := joiner.Join(context.Background(), token, acceptor.Info().Register); err != nil {
				t.Errorf("%s: joining again: %v", d, err)
			}
		}
		if n := f.nomination(token.ID()); n.Used != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("%s: the token was used %d times, want once, by the joiner", d, n.Used)
		}
		nw.waitFor(20*time.Second, "the members and the joiner see each other alive", func() bool {
			return seesAlive(f, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, f, acceptor)
		})
		joiner.stop()
		if !broke {
			stopAll([]*testNode{f, acceptor})
		}
		return broke
	})
}

// The nominator's disk fails, or the nominator crashes, at each step while a node joins with its token. The joiner is
// admitted durably or not at all. In the latter case, it joins with the same token once the nominator is back.
func TestNominatorSurvivesDiskFaults(t *testing.T) {
	testenv.Long(t)
	var acceptor, f *testNode
	var id pki.ID
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		if step == 1 {
			acceptor = nw.startFounder()
			f = nw.joinServer(1, acceptor)
			id = f.ID()
			f.stop()
		}
		joiner := nw.startUnjoined(10 + step)
		var token pki.Token
		minted := false
		d := f.failAtStep(step, dies)
		var joinErr error
		err := f.runDuring(func() error {
			var err error
			if token, _, err = f.Nominate(context.Background(), gossip.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Server}); err != nil {
				return err
			}
			minted = true
			nw.advance(3 * time.Second) // the acceptor hears of it
			_, joinErr = joiner.Join(context.Background(), token, acceptor.Info().Register)
			nw.advance(6 * time.Second)
			return nil
		})
		broke := d.repair()
		if broke {
			d.expectReported(err)
		} else if err != nil || joinErr != nil {
			t.Fatalf("without a fault: nominator: %v; joiner: %v", err, joinErr)
		}
		f.expectSavedBeforeSent(id, acceptor)
		f.start()
		nw.waitFor(rejoinTimeout, "the nominator is back", func() bool { return seesAlive(acceptor, f) && seesAlive(f, acceptor) })
		switch {
		case !minted:
			stopAll([]*testNode{joiner, f})
			return broke
		case joinErr != nil: // the acceptor may wait a moment before it dials the nominator again
			nw.waitFor(10*time.Second, "it joins with the same token", func() bool {
				_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
				return err == nil
			})
		}
		if n := f.nomination(token.ID()); n.Used != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("%s: the token was used %d times, want once, by the joiner", d, n.Used)
		}
		nw.waitFor(20*time.Second, "the members and the joiner see each other alive", func() bool {
			return seesAlive(f, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, f, acceptor)
		})
		stopAll([]*testNode{joiner, f})
		if !broke {
			acceptor.stop()
		}
		return broke
	})
}

// acknowledged holds the changes that a node has reported as done.
type acknowledged struct {
	token           pki.TokenID
	revoked         bool
	services        []string
	epoch, minEpoch uint64
}

// serve performs each operation that a member persists, and records those that succeed.
func (p *acknowledged) serve(nw *testNetwork, a *testNode) (err error) {
	ctx := context.Background()
	token, _, err := a.Nominate(ctx, gossip.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Client})
	if err != nil {
		return err
	}
	p.token = token.ID()
	if err := a.AddService(ctx, "mesh.example:7401"); err != nil {
		return err
	}
	p.services = []string{"mesh.example:7401"}
	rotated, err := a.Rotate(ctx, false)
	if err != nil {
		return err
	}
	p.epoch = rotated.Leaf.Epoch
	nw.advance(2 * time.Second) // the peers hear of it
	if rotated, err = a.Rotate(ctx, true); err != nil {
		return err
	}
	p.minEpoch = rotated.MinEpoch
	nw.advance(2 * time.Second)
	if _, err = a.Revoke(ctx, p.token.String()); err != nil {
		return err
	}
	p.revoked = true
	p.services = nil
	err = a.RemoveService(ctx, "mesh.example:7401")
	if err == nil {
		nw.advance(6 * time.Second) // the address cache is saved
	}
	return err
}

// expectKept checks that the restarted node still has the acknowledged changes.
func (p *acknowledged) expectKept(d *diskFault, a *testNode) {
	a.nw.t.Helper()
	if !p.token.IsZero() {
		if n := a.nomination(p.token); p.revoked && n.RevokedAt == 0 {
			a.nw.t.Errorf("%s: a revoked token is valid again", d)
		}
	}
	if c := a.self.Contact(); c.Epoch <= p.epoch || c.MinEpoch < p.minEpoch {
		a.nw.t.Errorf("%s: got epoch %d and minimum epoch %d, want more than %d and at least %d",
			d, c.Epoch, c.MinEpoch, p.epoch, p.minEpoch)
	}
	list, err := a.Services(context.Background())
	if err != nil {
		a.nw.t.Fatal(err)
	}
	for _, s := range p.services {
		if !slices.ContainsFunc(list, func(e gossip.Service) bool { return e.Address == s && e.Origin == "added" }) {
			a.nw.t.Errorf("%s: seed address %s was lost", d, s)
		}
	}
}

// A member's disk fails, or the member crashes, at each step while it starts, nominates, rotates, revokes and leaves.
// After a restart, it is the same member, has every change that it acknowledged, and is not behind what its peers have
// seen of it.
func TestMemberSurvivesDiskFaults(t *testing.T) {
	testenv.Long(t)
	var f, n1, n2 *testNode
	var id pki.ID
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		if step == 1 {
			f = nw.startFounder()
			n1, n2 = nw.joinServer(1, f), nw.joinServer(2, f)
			id = n2.ID()
			n2.stop()
		}
		var p acknowledged
		d := n2.failAtStep(step, dies)
		err := n2.runDuring(func() error {
			nw.advance(2 * time.Second) // it is listed
			return p.serve(nw, n2)
		})
		broke := d.repair()
		if broke {
			d.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		n2.expectSavedBeforeSent(id, f, n1)
		n2.start()
		if n2.ID() != id || !n2.Info().Member {
			t.Errorf("%s: restarted as %s with member = %t, want member %s", d, n2.ID(), n2.Info().Member, id)
		}
		p.expectKept(d, n2)
		nw.waitFor(rejoinTimeout, "all members see each other alive", func() bool {
			return seesAlive(f, n2) && seesAlive(n1, n2) && seesAlive(n2, f, n1)
		})
		if events := n2.eventDetails(gossip.KindClone); len(events) > 0 {
			t.Errorf("%s: peers had newer state than the node's disk: %q", d, events)
		}
		n2.stop()
		if !broke {
			stopAll([]*testNode{f, n1})
		}
		return broke
	})
}
