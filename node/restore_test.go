package node

import (
	"context"
	"encoding/base32"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// backup copies the folder of a node that does not run.
func (a *actor) backup() string {
	a.w.t.Helper()
	to := filepath.Join(a.w.t.TempDir(), "backup")
	if err := os.CopyFS(to, os.DirFS(a.dir)); err != nil {
		a.w.t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(to, store.IdentityFile), 0o600); err != nil {
		a.w.t.Fatal(err)
	}
	return to
}

// The attack: a disk is stolen, and the thief runs the node a second time elsewhere. Or a machine is cloned. Both nodes and their peers tell
// one error, which says where the other one is.
func TestStolenDiskIsNoticed(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		w.settle()
		n1.halt()
		clone := w.actor(2)
		clone.dir, clone.cfg.Name = n1.backup(), n1.cfg.Name
		n1.start()
		w.allAlive(10*time.Second, []*actor{f, n1}, 1)
		clone.start()
		w.pass(5 * time.Minute)
		for a, where := range map[*actor]string{n1: clone.Info().Gossip, clone: n1.Info().Gossip, f: n1.Info().Gossip} {
			told, errs := a.notices(gossip.KindClone), a.twinErrors()
			if len(errs) != 1 || !strings.Contains(errs[0], where) || len(told) > 2 {
				t.Errorf("%s is told %q, want one error that names %s", a.name, told, where)
			}
		}
		haltAll([]*actor{f, n1, clone})
	})
}

// twinErrors are what a node was told of two nodes with one identity, without the warning that a restored backup gives, too.
func (a *actor) twinErrors() []string {
	return slices.DeleteFunc(slices.Clone(a.notices(gossip.KindClone)), func(detail string) bool { return strings.HasPrefix(detail, "peers have a newer member record") })
}

// The fault: a node is started several times in a row, and then a copy of its folder, too. Its peers take no more new contacts of it for a while, so what
// one of both tells to take the identity back is lost at first. Both and their peers tell the error all the same, whenever the copy starts.
func TestCopyOfARestartedNodeIsNoticed(t *testing.T) {
	testenv.Long(t)
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		for _, later := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond, time.Second, 3 * time.Second} {
			inWorld(t, time.Millisecond, func(w *world) {
				f := w.founder()
				n1, n2 := w.outsider(1), w.joiner(2, f)
				if _, err := n1.Join(context.Background(), f.token(gossip.NominateRequest{Mode: mode}), ""); err != nil {
					t.Fatal(err)
				}
				w.settle()
				n1.restarts(4)
				n1.halt()
				clone := w.actor(3)
				clone.dir, clone.cfg.Name = n1.backup(), n1.cfg.Name
				n1.start()
				w.pass(later)
				clone.start()
				who := []*actor{n1, clone}
				if mode == pki.Server {
					who = append(who, f, n2)
				}
				for _, a := range who {
					w.until(30*time.Second, fmt.Sprintf("%s tells of the copy of a %s that starts %s later", a.name, mode, later), func() bool { return len(a.twinErrors()) > 0 })
				}
				haltAll([]*actor{f, n1, n2, clone})
			})
		}
	}
}

// restarts ends and starts a node so often, as fast as it finds its peers.
func (a *actor) restarts(times int) {
	for range times {
		a.halt()
		a.start()
		a.w.until(20*time.Second, "it is back", func() bool { return a.alive() == 2 })
	}
}

// The fault: a node that was started several times in a row is set back to a backup. There is no second one, and no error.
func TestBackupOfARestartedNodeIsNoError(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		f := w.founder()
		n1, n2 := w.joiner(1, f), w.joiner(2, f)
		w.settle()
		n1.halt()
		old := n1.backup()
		n1.start()
		n1.restarts(6)
		n1.halt()
		n1.dir = old
		n1.start()
		w.allAlive(20*time.Second, []*actor{f, n1, n2}, 2)
		w.pass(time.Minute)
		for _, a := range []*actor{f, n1, n2} {
			if told := a.twinErrors(); len(told) > 0 {
				t.Errorf("%s is told %q", a.name, told)
			}
		}
		haltAll([]*actor{f, n1, n2})
	})
}

// The fault: the folder of a client-mode member runs twice. Peers pass no client's contact on, so each copy hears of the other only by those that both
// talk to. The one that is left is alive again.
func TestTwoCopiesOfAClient(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.outsider(1)
		if _, err := n1.Join(context.Background(), f.token(gossip.NominateRequest{Mode: pki.Client}), ""); err != nil {
			t.Fatal(err)
		}
		w.settle()
		n1.halt()
		clone := w.actor(2)
		clone.dir, clone.cfg.Name = n1.backup(), n1.cfg.Name
		n1.start()
		w.settle()
		clone.start()
		for _, a := range []*actor{n1, clone} {
			w.until(time.Minute, a.name+" hears of the other", func() bool {
				return slices.ContainsFunc(a.notices(gossip.KindClone), func(detail string) bool {
					return strings.HasPrefix(detail, "a second node is using this node's identity")
				})
			})
		}
		clone.cut.Store(true) // it falls silent
		clone.halt()
		w.pass(time.Minute)
		if state := f.peer(n1.ID()).State; state != view.Alive {
			t.Errorf("the one that is left is %s", state)
		}
		haltAll([]*actor{f, n1})
	})
}

// The attack: who has the disk looks for tokens in it. There are public halves only.
func TestStolenDiskHoldsNoToken(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		token := f.token(gossip.NominateRequest{})
		secret := token.Reveal()
		raw, err := base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding).DecodeString(strings.TrimPrefix(secret, "g2gs1_"))
		if err != nil {
			t.Fatal(err)
		}
		seed := string(raw[8+2*pki.PinSize:][:16]) // behind the expiry and the pins of network and nominator
		f.halt()
		for _, name := range []string{store.StateFile, store.IdentityFile, store.FounderFile, store.ConfigFile} {
			data, err := os.ReadFile(filepath.Join(f.dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(data), secret) || strings.Contains(string(data), seed) {
				t.Errorf("%s holds the token", name)
			}
		}
	})
}

// The fault: a node is set back to a backup of its folder. Its contact goes on from the newest one that its peers hold, and it is
// listed again within seconds; uses of its tokens that its peers have heard of count.
func TestRolledBackNodeComesBack(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		token := n1.token(gossip.NominateRequest{})
		w.settle()
		n1.halt()
		old := n1.backup()
		for range 3 { // its incarnation and its contact's sequence go on
			n1.start()
			w.allAlive(10*time.Second, []*actor{f, n1}, 1)
			n1.halt()
		}
		n1.start()
		n2 := w.outsider(2)
		if _, err := n2.Join(context.Background(), token, ""); err != nil {
			t.Fatal(err)
		}
		w.settle()
		held := f.peer(n1.ID()).Contact
		n1.halt()
		n1.dir = old
		n1.start()
		took := w.allAlive(20*time.Second, []*actor{f, n1, n2}, 2)
		t.Logf("listed again after %s", took)
		if now := f.peer(n1.ID()).Contact; now.Sequence <= held.Sequence || now.Incarnation <= held.Incarnation {
			t.Errorf("sequence %d after %d, incarnation %d after %d", now.Sequence, held.Sequence, now.Incarnation, held.Incarnation)
		}
		w.settle()
		if n := n1.nomination(token.ID()); n.Used != 1 {
			t.Errorf("the use of its token is forgotten: %d", n.Used)
		}
		thief := w.outsider(3)
		thief.refused(token, "", "the token is used up: 1 of 1, last by "+n2.ID().String(), f, n1, n2)
		haltAll([]*actor{f, n1, n2, thief})
	})
}

// TestRestoredWithinTheSecond restores a backup of a node that has rotated many times and then revoked its leaves just now, so that its lowest
// epoch lies ahead of the clock by which the backup numbers its own. Its peers refuse it, and nobody else tells it why: it begins
// epochs until one is accepted.
func TestRestoredWithinTheSecond(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		a := w.founder()
		b, c := w.joiner(1, a), w.joiner(2, a)
		nodes := []*actor{a, b, c}
		w.allAlive(10*time.Second, nodes, 2)
		w.pass(20 * time.Second) // the addresses are on disk, and contacts may change often
		b.halt()
		backup := copyFolder(t, b.dir)
		b.start()
		w.allAlive(10*time.Second, nodes, 2)
		w.pass(20 * time.Second)
		for i := range 5 {
			if _, err := b.Rotate(context.Background(), i == 4); err != nil {
				t.Fatal(err)
			}
		}
		w.pass(100 * time.Millisecond)
		revoked := b.self.Contact().MinEpoch
		b.halt()
		b.dir = backup
		b.start()
		if epoch := b.self.Leaf().Claims.Epoch; epoch >= revoked {
			t.Fatalf("the backup begins with epoch %d, the lowest accepted is %d: nothing is tried", epoch, revoked)
		}
		t.Logf("alive again after %s", w.allAlive(20*time.Second, nodes, 2))
		began := b.self.Contact().Epoch
		w.pass(time.Minute)
		if got := b.self.Contact().Epoch; got < revoked || got != began {
			t.Errorf("epoch %d, then %d; it had revoked up to %d", began, got, revoked)
		}
		haltAll(nodes)
	})
}

// A node that starts again verifies no chain that it verified before it ended, but all contacts, which are new.
func TestChainsAreVerifiedOnce(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		a := w.founder()
		b, c := w.joiner(1, a), w.joiner(2, a)
		nodes := []*actor{a, b, c}
		w.allAlive(10*time.Second, nodes, 2)
		w.pass(20 * time.Second) // the reserve is on disk
		haltAll(nodes)
		for _, n := range nodes {
			n.start()
		}
		w.allAlive(20*time.Second, nodes, 2)
		for _, n := range nodes {
			if counts := n.self.Member().Gate.Counts(); counts.Chains != 0 || counts.Contacts < 2 {
				t.Errorf("%s verified %d chains and %d contacts", n.name, counts.Chains, counts.Contacts)
			}
		}
		haltAll(nodes)
	})
}
