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

// A disk is that of one folder. It fails at one step that would change the folder, or the process dies there: then it writes
// and dials no more, and the folder as it was is put aside.
type disk struct {
	t      *testing.T
	node   *testNode
	folder string // the node's when the faults began: the folders of others ask too
	dies   bool
	at     int // the step, from 1

	mu   sync.Mutex
	n    int
	what string // the step that failed; empty while none has
	left string // the folder as the process that died left it
	undo func()
}

// breaks begins to count the steps of a node's folder.
func (tn *testNode) breaks(at int, dies bool) *disk {
	d := &disk{t: tn.nw.t, node: tn, folder: tn.dir, dies: dies, at: at}
	d.undo = store.InjectFaults(d.folder, d.ask)
	return d
}

func (d *disk) ask(folder, step string) error {
	if folder != d.folder {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.n++
	switch {
	case d.n == d.at:
		d.what = step
		if d.dies {
			d.left = copyDataDir(d.t, d.folder)
			d.node.offline.Store(true)
		}
		return errDisk
	case d.dies && d.n > d.at:
		return errDisk
	}
	return nil
}

// mended ends the faults, and gives the node its current data directory. It reports whether any fault occurred.
func (d *disk) mended() (failed bool) {
	d.undo()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.left != "" {
		d.node.dir = d.left
	}
	d.node.offline.Store(false)
	return d.what != ""
}

func (d *disk) String() string { return fmt.Sprintf("step %d (%s), dies %t", d.at, d.what, d.dies) }

// during runs the node for as long as a story of it takes. What failed is the story or the node.
func (tn *testNode) during(story func() error) error {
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
	err := story()
	tn.cancel()
	return errors.Join(err, <-tn.runErr)
}

// own reads a node's own numbers off its disk, while it does not run.
func (tn *testNode) own() gossip.Own {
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

// heardNothingUnsaved compares what a peer holds of a node that does not run with that node's disk.
func (tn *testNode) heardNothingUnsaved(id pki.ID, peers ...*testNode) {
	tn.nw.t.Helper()
	own := tn.own()
	for _, p := range peers {
		if e := p.peer(id); e != nil {
			c := e.Contact
			if c.Sequence > own.Sequence || c.Incarnation > own.Incarnation || c.Epoch > own.Epoch || c.MinEpoch > own.MinEpoch {
				tn.nw.t.Errorf("%s holds sequence %d, incarnation %d, epochs %d and %d; on its disk is %+v", p.name, c.Sequence, c.Incarnation, c.Epoch, c.MinEpoch, own)
			}
		}
		if leaf, ok := p.self.Member().Registry.Leaf(id); ok && leaf.Epoch > own.Epoch {
			tn.nw.t.Errorf("%s was shown a leaf of epoch %d; on its disk is %+v", p.name, leaf.Epoch, own)
		}
	}
}

// everyStep tells a story once for each step at which the disk can break, in both ways, until none is left.
func everyStep(t *testing.T, tell func(nw *testNetwork, step int, dies bool) (broke bool)) {
	parallel(t)
	for _, dies := range []bool{false, true} {
		t.Run(fmt.Sprintf("dies %t", dies), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				step, stride := 1, 1
				if testenv.Race || testenv.Quick() {
					stride = 5 // only the full run tries every step
				}
				for tell(nw, step, dies) {
					step += stride
				}
				t.Logf("%d steps", step-1)
				if step < 10 {
					t.Error("too few to be all")
				}
			})
		})
	}
}

// said reports a fault that nobody was told. Unlinking a temporary name and sweeping may fail: the next start does it.
// A node needs no seeds, and tries again to keep them.
func (d *disk) said(err error) {
	d.t.Helper()
	if err == nil && !strings.HasPrefix(d.what, "unlink ") && !strings.Contains(d.what, " seeds") {
		d.t.Errorf("%s: the fault was kept quiet", d)
	}
	if err != nil && !strings.Contains(err.Error(), errDisk.Error()) {
		d.t.Errorf("%s: the error does not say so: %v", d, err)
	}
}

// The fault: the disk fails, or the process dies, at each step of founding a network. Founding again goes on with the keys that are
// there, or says that the network is founded; then the node serves.
func TestFoundingBreaksAnywhere(t *testing.T) {
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		a := nw.newNode(0)
		a.cfg = config.Default() // its ports are settled, so that there are tokens
		d := a.breaks(step, dies)
		_, err := Found(a.dir, a.cfg, "test")
		broke := d.mended()
		if broke {
			d.said(err)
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
			t.Errorf("%s: member %t, founded %+v", d, a.Info().Member, f)
		}
		a.stop()
		for name, data := range keys {
			if got, err := os.ReadFile(filepath.Join(a.dir, name)); err != nil || string(got) != data {
				t.Errorf("%s: another %s (%v)", d, name, err)
			}
		}
		return broke
	})
}

// The fault: the joiner's disk fails, or the joiner dies, at each step from an empty folder to its goodbye as a member. Started again
// from what is there it is the member that it was, or it joins with the same token, whose one use is counted once.
func TestJoiningBreaksAnywhere(t *testing.T) {
	testenv.Long(t)
	var f, acceptor *testNode
	everyStep(t, func(nw *testNetwork, step int, dies bool) bool {
		if step == 1 {
			f = nw.startFounder()
			acceptor = nw.joinServer(1, f)
		}
		token := f.newToken(gossip.NominateRequest{})
		joiner := nw.newNode(10 + step)
		d := joiner.breaks(step, dies)
		var id pki.ID
		err := joiner.during(func() error {
			id = joiner.ID()
			_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
			if err == nil {
				nw.advance(time.Second)
			}
			return err
		})
		broke := d.mended()
		if broke {
			d.said(err)
		} else if err != nil {
			t.Fatal(err)
		}
		if !id.IsZero() {
			joiner.heardNothingUnsaved(id, f, acceptor)
		}
		joiner.start()
		if !id.IsZero() && joiner.ID() != id {
			t.Errorf("%s: it comes back as another node", d)
		}
		if !joiner.Info().Member {
			if err == nil {
				t.Errorf("%s: its membership is gone", d)
			}
			if _, err := joiner.Join(context.Background(), token, acceptor.Info().Register); err != nil {
				t.Errorf("%s: again: %v", d, err)
			}
		}
		if n := f.nomination(token.ID()); n.Used != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("%s: used %d times", d, n.Used)
		}
		nw.waitFor(20*time.Second, "all list the joiner", func() bool {
			return seesAlive(f, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, f, acceptor)
		})
		joiner.stop()
		if !broke {
			stopAll([]*testNode{f, acceptor})
		}
		return broke
	})
}

// The fault: the nominator's disk fails, or the nominator dies, at each step while somebody joins by its token. The joiner is admitted
// for good or not at all, and then joins with the same token once the nominator is back.
func TestNominatorBreaksAnywhere(t *testing.T) {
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
		d := f.breaks(step, dies)
		var joined error
		err := f.during(func() error {
			var err error
			if token, _, err = f.Nominate(context.Background(), gossip.NominateRequest{Life: time.Hour, Uses: 1, Mode: pki.Server}); err != nil {
				return err
			}
			minted = true
			nw.advance(3 * time.Second) // the acceptor hears of it
			_, joined = joiner.Join(context.Background(), token, acceptor.Info().Register)
			nw.advance(6 * time.Second)
			return nil
		})
		broke := d.mended()
		if broke {
			d.said(err)
		} else if err != nil || joined != nil {
			t.Fatal(err, joined)
		}
		f.heardNothingUnsaved(id, acceptor)
		f.start()
		nw.waitFor(rejoinTimeout, "the nominator is back", func() bool { return seesAlive(acceptor, f) && seesAlive(f, acceptor) })
		switch {
		case !minted:
			stopAll([]*testNode{joiner, f})
			return broke
		case joined != nil: // the acceptor may wait a moment before it dials the nominator again
			nw.waitFor(10*time.Second, "it joins with the same token", func() bool {
				_, err := joiner.Join(context.Background(), token, acceptor.Info().Register)
				return err == nil
			})
		}
		if n := f.nomination(token.ID()); n.Used != 1 || n.Users[0].Joiner != joiner.ID() {
			t.Errorf("%s: used %d times", d, n.Used)
		}
		nw.waitFor(20*time.Second, "all list the joiner", func() bool {
			return seesAlive(f, joiner) && seesAlive(acceptor, joiner) && seesAlive(joiner, f, acceptor)
		})
		stopAll([]*testNode{joiner, f})
		if !broke {
			acceptor.stop()
		}
		return broke
	})
}

// promises are what a node said that it has done.
type promises struct {
	token           pki.TokenID
	revoked         bool
	services        []string
	epoch, minEpoch uint64
}

// serve does all that a member keeps on its disk, and takes down what it was told is done.
func (p *promises) serve(nw *testNetwork, a *testNode) (err error) {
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
		nw.advance(6 * time.Second) // the reserve is saved
	}
	return err
}

// kept compares them with what the node knows after its next start.
func (p *promises) kept(d *disk, a *testNode) {
	a.nw.t.Helper()
	if !p.token.IsZero() {
		if n := a.nomination(p.token); p.revoked && n.RevokedAt == 0 {
			a.nw.t.Errorf("%s: a token that was taken back counts again", d)
		}
	}
	if c := a.self.Contact(); c.Epoch <= p.epoch || c.MinEpoch < p.minEpoch {
		a.nw.t.Errorf("%s: epochs %d and %d, promised were %d and %d", d, c.Epoch, c.MinEpoch, p.epoch, p.minEpoch)
	}
	list, err := a.Services(context.Background())
	if err != nil {
		a.nw.t.Fatal(err)
	}
	for _, s := range p.services {
		if !slices.ContainsFunc(list, func(e gossip.Service) bool { return e.Address == s && e.Origin == "added" }) {
			a.nw.t.Errorf("%s: service %s is forgotten", d, s)
		}
	}
}

// The fault: a member's disk fails, or the member dies, at each step while it starts, nominates, rotates, revokes and says goodbye.
// Started again from what is there it is the same member, nothing that it promised is forgotten, and nothing that a peer heard of it
// is ahead of it.
func TestServingBreaksAnywhere(t *testing.T) {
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
		var p promises
		d := n2.breaks(step, dies)
		err := n2.during(func() error {
			nw.advance(2 * time.Second) // it is listed
			return p.serve(nw, n2)
		})
		broke := d.mended()
		if broke {
			d.said(err)
		} else if err != nil {
			t.Fatal(err)
		}
		n2.heardNothingUnsaved(id, f, n1)
		n2.start()
		if n2.ID() != id || !n2.Info().Member {
			t.Errorf("%s: %s, member %t", d, n2.ID(), n2.Info().Member)
		}
		p.kept(d, n2)
		nw.waitFor(rejoinTimeout, "all list it", func() bool { return seesAlive(f, n2) && seesAlive(n1, n2) && seesAlive(n2, f, n1) })
		if told := n2.eventDetails(gossip.KindClone); len(told) > 0 {
			t.Errorf("%s: peers knew more than it did: %q", d, told)
		}
		n2.stop()
		if !broke {
			stopAll([]*testNode{f, n1})
		}
		return broke
	})
}
