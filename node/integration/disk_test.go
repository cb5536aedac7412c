package integration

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

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

var errDisk = errors.New("the disk is gone")

// A diskFault makes one write step in a data directory fail, or simulates a crash at that step. After a crash, the node
// can neither write nor dial, and a copy of the directory preserves its state at that moment.
type diskFault struct {
	t       *testing.T
	node    *testNode
	dir     string // the node's data directory when the fault was injected
	crashes bool   // simulate a crash instead of one failed step
	failAt  int    // the step that fails, counted from 1

	mu         sync.Mutex
	steps      int    // write steps so far
	failedStep string // the step that failed; empty while none has
	crashCopy  string // the copy of the data directory at the time of the crash
	undo       func()
}

// failAtStep injects a fault at the given write step in the node's data directory. If crashes is true, the node crashes
// at that step. Otherwise, only that write fails.
func (tn *testNode) failAtStep(at int, crashes bool) *diskFault {
	d := &diskFault{t: tn.nw.t, node: tn, dir: tn.dir, crashes: crashes, failAt: at}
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
	d.steps++
	switch {
	case d.steps == d.failAt:
		d.failedStep = step
		if d.crashes {
			d.crashCopy = copyDataDir(d.t, d.dir)
			d.node.offline.Store(true)
		}
		return errDisk
	case d.crashes && d.steps > d.failAt:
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
	if d.crashCopy != "" {
		d.node.dir = d.crashCopy
	}
	d.node.offline.Store(false)
	return d.failedStep != ""
}

func (d *diskFault) String() string {
	return fmt.Sprintf("step %d (%s), dies %t", d.failAt, d.failedStep, d.crashes)
}

// runDuring starts the node, runs the scenario and stops the node. It returns the errors of both.
func (tn *testNode) runDuring(scenario func() error) error {
	if err := tn.tryStart(); err != nil {
		return fmt.Errorf("it did not start: %w", err)
	}
	defer tn.markStopped()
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
	saved := tn.savedCounters()
	for _, peer := range peers {
		if listed := peer.peer(id); listed != nil {
			sent := listed.MemberRecord
			if sent.Sequence > saved.Sequence || sent.Incarnation > saved.Incarnation || sent.Epoch > saved.Epoch ||
				sent.MinEpoch > saved.MinEpoch {
				tn.nw.t.Errorf("%s holds sequence %d, incarnation %d, epochs %d and %d, but the node saved only %+v",
					peer.name, sent.Sequence, sent.Incarnation, sent.Epoch, sent.MinEpoch, saved)
			}
		}
		if cert, ok := peer.parts.Self.Member().Registry.Certificate(id); ok && cert.Epoch > saved.Epoch {
			tn.nw.t.Errorf("%s saw a certificate of epoch %d, but the node saved only %+v", peer.name, cert.Epoch, saved)
		}
	}
}

// everyStep runs a scenario once for each write step, first with a failed write and then with a crash. It stops when the
// scenario reports that it finished without reaching the fault. The scenarios of one kind of fault share a network, so a
// scenario can start its nodes at step 1 and reuse them.
func everyStep(t *testing.T, scenario func(nw *testNetwork, step int, crashes bool) (faulted bool)) {
	parallel(t)
	for _, crashes := range []bool{false, true} {
		t.Run(fmt.Sprintf("dies %t", crashes), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				step, stride := 1, 1
				if testenv.Race || testenv.Quick() {
					stride = 5 // only the full run tries every step
				}
				for scenario(nw, step, crashes) {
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
	if err == nil && !strings.HasPrefix(d.failedStep, "unlink ") && !strings.Contains(d.failedStep, " seeds") {
		d.t.Errorf("%s: the fault was not reported", d)
	}
	if err != nil && !strings.Contains(err.Error(), errDisk.Error()) {
		d.t.Errorf("%s: got %v, want an error that names the disk fault", d, err)
	}
}

// The disk fails, or the process crashes, at each step of founding a network. A second Found continues with the
// existing keys, or reports that the network exists. The node then starts as a member.
func TestFoundingSurvivesDiskFaults(t *testing.T) {
	everyStep(t, func(nw *testNetwork, step int, crashes bool) bool {
		tn := nw.newNode(0)
		tn.cfg = config.Default() // with fixed ports, Found issues tokens
		fault := tn.failAtStep(step, crashes)
		_, err := host.Found(tn.dir, tn.cfg, "test")
		faulted := fault.repair()
		if faulted {
			fault.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}

		// The key files that survived the fault must not change when the node founds again.
		keys := map[string]string{}
		for _, name := range []string{store.IdentityFile, store.FounderFile} {
			if data, err := os.ReadFile(filepath.Join(tn.dir, name)); err == nil {
				keys[name] = string(data)
			}
		}
		founded, err := host.Found(tn.dir, tn.cfg, "test", node.ServerMode, node.ClientMode)
		if err != nil && !errors.Is(err, node.ErrHasNetwork) {
			t.Fatalf("%s: founding again: %v", fault, err)
		}
		tn.start()
		if !tn.Info().Member || err == nil &&
			(founded.ID != tn.ID().String() || founded.ServerToken == "" || len(tn.gossipSnapshot().Nominations) != 2) {
			t.Errorf("%s: got member %t and Found result %+v, want a member with its ID and tokens", fault, tn.Info().Member, founded)
		}
		tn.stop()
		for name, data := range keys {
			if got, err := os.ReadFile(filepath.Join(tn.dir, name)); err != nil || string(got) != data {
				t.Errorf("%s: %s changed after the second Found (read error: %v)", fault, name, err)
			}
		}
		return faulted
	})
}

// The joiner's disk fails, or the joiner crashes, at each step from an empty data directory to its shutdown as a
// member. After a restart, it is the same member, or it joins with the same token, whose single use is counted once.
func TestJoiningSurvivesDiskFaults(t *testing.T) {
	testenv.Long(t)
	var nominator, acceptor *testNode
	everyStep(t, func(nw *testNetwork, step int, crashes bool) bool {
		if step == 1 {
			nominator = nw.startFounder()
			acceptor = nw.joinServer(1, nominator)
		}
		token := nominator.newToken(node.NominateRequest{})
		joiner := nw.newNode(10 + step)
		fault := joiner.failAtStep(step, crashes)
		var id pki.ID
		err := joiner.runDuring(func() error {
			id = joiner.ID()
			_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
			if err == nil {
				nw.advance(time.Second)
			}
			return err
		})
		faulted := fault.repair()
		if faulted {
			fault.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if !id.IsZero() { // zero if the fault kept the joiner from starting
			joiner.expectSavedBeforeSent(id, nominator, acceptor)
		}
		joiner.start()
		if !id.IsZero() && joiner.ID() != id {
			t.Errorf("%s: the node restarted with a different ID", fault)
		}
		if !joiner.Info().Member {
			if err == nil {
				t.Errorf("%s: its membership is gone", fault)
			}
			if _, err := joiner.Join(context.Background(), token, acceptor.Info().Register); err != nil {
				t.Errorf("%s: joining again: %v", fault, err)
			}
		}
		if n := nominator.nomination(token.ID()); n.Used != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("%s: the token was used %d times, want once, by the joiner", fault, n.Used)
		}
		nw.waitFor(20*time.Second, "the members and the joiner see each other alive", func() bool {
			return seesAlive(nominator, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, nominator, acceptor)
		})
		joiner.stop()
		if !faulted {
			stopAll([]*testNode{nominator, acceptor})
		}
		return faulted
	})
}

// The nominator's disk fails, or the nominator crashes, at each step while a node joins with its token. The joiner is
// admitted durably or not at all. In the latter case, it joins with the same token once the nominator is back.
func TestNominatorSurvivesDiskFaults(t *testing.T) {
	testenv.Long(t)
	var acceptor, nominator *testNode
	var nominatorID pki.ID
	everyStep(t, func(nw *testNetwork, step int, crashes bool) bool {
		if step == 1 {
			acceptor = nw.startFounder()
			nominator = nw.joinServer(1, acceptor)
			nominatorID = nominator.ID()
			nominator.stop()
		}
		joiner := nw.startUnjoined(10 + step)
		var token pki.Token
		issued := false
		fault := nominator.failAtStep(step, crashes)
		var joinErr error
		err := nominator.runDuring(func() error {
			var err error
			if token, _, err = nominator.Nominate(context.Background(),
				node.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Server}); err != nil {
				return err
			}
			issued = true
			nw.advance(3 * time.Second) // the acceptor hears of it
			_, joinErr = joiner.Join(context.Background(), token, acceptor.Info().Register)
			nw.advance(6 * time.Second)
			return nil
		})
		faulted := fault.repair()
		if faulted {
			fault.expectReported(err)
		} else if err != nil || joinErr != nil {
			t.Fatalf("without a fault: nominator: %v; joiner: %v", err, joinErr)
		}
		nominator.expectSavedBeforeSent(nominatorID, acceptor)
		nominator.start()
		nw.waitFor(rejoinTimeout, "the nominator is back",
			func() bool { return seesAlive(acceptor, nominator) && seesAlive(nominator, acceptor) })
		switch {
		case !issued:
			stopAll([]*testNode{joiner, nominator})
			return faulted
		case joinErr != nil: // the acceptor may wait a moment before it dials the nominator again
			nw.waitFor(10*time.Second, "it joins with the same token", func() bool {
				_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
				return err == nil
			})
		}
		if n := nominator.nomination(token.ID()); n.Used != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("%s: the token was used %d times, want once, by the joiner", fault, n.Used)
		}
		nw.waitFor(20*time.Second, "the members and the joiner see each other alive", func() bool {
			return seesAlive(nominator, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, nominator, acceptor)
		})
		stopAll([]*testNode{joiner, nominator})
		if !faulted {
			acceptor.stop()
		}
		return faulted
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
func (p *acknowledged) serve(nw *testNetwork, tn *testNode) (err error) {
	ctx := context.Background()
	token, _, err := tn.Nominate(ctx, node.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Client})
	if err != nil {
		return err
	}
	p.token = token.ID()
	if err := tn.parts.Dialer.AddSeed(ctx, "mesh.example:7401"); err != nil {
		return err
	}
	p.services = []string{"mesh.example:7401"}
	rotated, err := tn.Rotate(ctx, false)
	if err != nil {
		return err
	}
	p.epoch = rotated.Certificate.Epoch
	nw.advance(2 * time.Second) // the peers hear of it
	if rotated, err = tn.Rotate(ctx, true); err != nil {
		return err
	}
	p.minEpoch = rotated.MinEpoch
	nw.advance(2 * time.Second)
	if _, err = tn.Revoke(ctx, p.token.String()); err != nil {
		return err
	}
	p.revoked = true
	p.services = nil // a failed removal may or may not have taken effect
	err = tn.parts.Dialer.RemoveSeed(ctx, "mesh.example:7401")
	if err == nil {
		nw.advance(6 * time.Second) // the address cache is saved
	}
	return err
}

// expectKept checks that the restarted node still has the acknowledged changes.
func (p *acknowledged) expectKept(fault *diskFault, tn *testNode) {
	tn.nw.t.Helper()
	if !p.token.IsZero() {
		if n := tn.nomination(p.token); p.revoked && n.RevokedAt == 0 {
			tn.nw.t.Errorf("%s: a revoked token is valid again", fault)
		}
	}
	if c := tn.parts.Self.MemberRecord(); c.Epoch <= p.epoch || c.MinEpoch < p.minEpoch {
		tn.nw.t.Errorf("%s: got epoch %d and minimum epoch %d, want more than %d and at least %d",
			fault, c.Epoch, c.MinEpoch, p.epoch, p.minEpoch)
	}
	list, err := tn.parts.Dialer.Seeds(context.Background())
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	for _, s := range p.services {
		if !slices.ContainsFunc(list, func(e gossip.SeedAddress) bool { return e.Address == s && e.Origin == "added" }) {
			tn.nw.t.Errorf("%s: seed address %s was lost", fault, s)
		}
	}
}

// A member's disk fails, or the member crashes, at each step while it starts, nominates, rotates, revokes and leaves.
// After a restart, it is the same member, has every change that it acknowledged, and is not behind what its peers have
// seen of it.
func TestMemberSurvivesDiskFaults(t *testing.T) {
	testenv.Long(t)
	var founder, n1, n2 *testNode
	var id pki.ID
	everyStep(t, func(nw *testNetwork, step int, crashes bool) bool {
		if step == 1 {
			founder = nw.startFounder()
			n1, n2 = nw.joinServer(1, founder), nw.joinServer(2, founder)
			id = n2.ID()
			n2.stop()
		}
		var acked acknowledged
		fault := n2.failAtStep(step, crashes)
		err := n2.runDuring(func() error {
			nw.advance(2 * time.Second) // until its peers list it
			return acked.serve(nw, n2)
		})
		faulted := fault.repair()
		if faulted {
			fault.expectReported(err)
		} else if err != nil {
			t.Fatal(err)
		}
		n2.expectSavedBeforeSent(id, founder, n1)
		n2.start()
		if n2.ID() != id || !n2.Info().Member {
			t.Errorf("%s: restarted as %s with member = %t, want member %s", fault, n2.ID(), n2.Info().Member, id)
		}
		acked.expectKept(fault, n2)
		nw.waitFor(rejoinTimeout, "all members see each other alive", func() bool {
			return seesAlive(founder, n2) && seesAlive(n1, n2) && seesAlive(n2, founder, n1)
		})
		if events := n2.eventDetails(gossip.KindClone); len(events) > 0 {
			t.Errorf("%s: peers had newer state than the node's disk: %q", fault, events)
		}
		n2.stop()
		if !faulted {
			stopAll([]*testNode{founder, n1})
		}
		return faulted
	})
}
