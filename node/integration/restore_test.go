package integration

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

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// backup copies a stopped node's data directory, and returns the path of the copy.
func (tn *testNode) backup() string {
	tn.nw.t.Helper()
	to := filepath.Join(tn.nw.t.TempDir(), "backup")
	if err := os.CopyFS(to, os.DirFS(tn.dir)); err != nil {
		tn.nw.t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(to, store.IdentityFile), 0o600); err != nil {
		tn.nw.t.Fatal(err)
	}
	return to
}

// A copy of a data directory runs elsewhere, as after a theft or the cloning of a machine. Both nodes and their peer
// report one error, which names the other copy's address.
func TestClonedDataDirIsDetected(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.settle()
		n1.stop()
		clone := nw.newNode(2)
		clone.dir, clone.cfg.Name = n1.backup(), n1.cfg.Name
		n1.start()
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		clone.start()
		nw.advance(5 * time.Minute)
		for a, wantAddress := range map[*testNode]string{n1: clone.Info().Gossip, clone: n1.Info().Gossip, f: n1.Info().Gossip} {
			events, errs := a.eventDetails(gossip.KindClone), a.cloneErrors()
			if len(errs) != 1 || !strings.Contains(errs[0], wantAddress) || len(events) > 2 {
				t.Errorf("%s has the events %q, want one error that names %s", a.name, events, wantAddress)
			}
		}
		stopAll([]*testNode{f, n1, clone})
	})
}

// cloneErrors returns the node's events about two nodes with one identity, without the warning that a restored backup
// also causes.
func (tn *testNode) cloneErrors() []string {
	return slices.DeleteFunc(slices.Clone(tn.eventDetails(gossip.KindClone)), func(detail string) bool { return strings.HasPrefix(detail, "peers have a newer member record") })
}

// A node restarts several times in a row, and then a copy of its data directory starts. Peers rate limit its member
// records, so they drop the first record with which either copy reclaims the identity. Both copies still report the clone,
// however soon the copy starts, and so do the peers of a server.
func TestCloneOfARestartedNodeIsDetected(t *testing.T) {
	testenv.Long(t)
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		for _, cloneDelay := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 300 * time.Millisecond, time.Second, 3 * time.Second} {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				f := nw.startFounder()
				n1, n2 := nw.startUnjoined(1), nw.joinServer(2, f)
				if _, err := n1.Join(context.Background(), f.newToken(node.NominateRequest{Mode: mode}), ""); err != nil {
					t.Fatal(err)
				}
				nw.settle()
				n1.restartRepeatedly(4)
				n1.stop()
				clone := nw.newNode(3)
				clone.dir, clone.cfg.Name = n1.backup(), n1.cfg.Name
				n1.start()
				nw.advance(cloneDelay)
				clone.start()
				reporters := []*testNode{n1, clone}
				if mode == pki.Server {
					reporters = append(reporters, f, n2)
				}
				for _, a := range reporters {
					nw.waitFor(30*time.Second, fmt.Sprintf("%s reports the copy of a %s that starts %s later", a.name, mode, cloneDelay), func() bool {
						return len(a.cloneErrors()) > 0
					})
				}
				stopAll([]*testNode{f, n1, n2, clone})
			})
		}
	}
}

// restartRepeatedly restarts a node the given number of times, each time as soon as it sees its two peers.
func (tn *testNode) restartRepeatedly(times int) {
	for range times {
		tn.stop()
		tn.start()
		tn.nw.waitFor(20*time.Second, "the restarted node sees its peers", func() bool { return tn.alivePeers() == 2 })
	}
}

// A node that has restarted several times in a row is restored from a backup. There is no second copy, so no node
// reports a clone.
func TestBackupOfARestartedNodeIsNoError(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		nw.settle()
		n1.stop()
		old := n1.backup()
		n1.start()
		n1.restartRepeatedly(6)
		n1.stop()
		n1.dir = old
		n1.start()
		nw.waitForAlivePeers(20*time.Second, []*testNode{f, n1, n2}, 2)
		nw.advance(time.Minute)
		for _, a := range []*testNode{f, n1, n2} {
			if events := a.cloneErrors(); len(events) > 0 {
				t.Errorf("%s reports a clone: %q", a.name, events)
			}
		}
		stopAll([]*testNode{f, n1, n2})
	})
}

// Two copies of a client-mode member run. Clients' records are not gossiped, so each copy learns of the other only from
// a server that both talk to. When one stops, the other is alive again.
func TestTwoCopiesOfAClient(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.startUnjoined(1)
		if _, err := n1.Join(context.Background(), f.newToken(node.NominateRequest{Mode: pki.Client}), ""); err != nil {
			t.Fatal(err)
		}
		nw.settle()
		n1.stop()
		clone := nw.newNode(2)
		clone.dir, clone.cfg.Name = n1.backup(), n1.cfg.Name
		n1.start()
		nw.settle()
		clone.start()
		for _, a := range []*testNode{n1, clone} {
			nw.waitFor(time.Minute, a.name+" reports the other copy", func() bool {
				return slices.ContainsFunc(a.eventDetails(gossip.KindClone), func(detail string) bool {
					return strings.HasPrefix(detail, "a second node is using this node's identity")
				})
			})
		}
		clone.offline.Store(true) // it does not announce that it leaves
		clone.stop()
		nw.advance(time.Minute)
		if state := f.peer(n1.ID()).State; state != view.Alive {
			t.Errorf("the remaining copy is %s, want alive", state)
		}
		stopAll([]*testNode{f, n1})
	})
}

// A stolen data directory reveals no token, because it holds only the public key of each. No file contains a token's text
// or the seed of its private key.
func TestStolenDiskHoldsNoToken(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		token := f.newToken(node.NominateRequest{})
		secret := token.Reveal()
		raw, err := base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding).DecodeString(strings.TrimPrefix(secret, "g2gs1_"))
		if err != nil {
			t.Fatal(err)
		}
		seed := string(raw[8+2*pki.PinSize:][:16]) // after the expiry and the pins of network and nominator
		f.stop()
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

// A node is restored from an old copy of its data directory. Its member record continues from the newest one that its
// peers hold, and they list it again within seconds. Uses of its tokens that the peers know of still count.
func TestRolledBackNodeRejoins(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		token := n1.newToken(node.NominateRequest{})
		nw.settle()
		n1.stop()
		backup := n1.backup()
		for range 3 { // advances its incarnation and its record's sequence
			n1.start()
			nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
			n1.stop()
		}
		n1.start()
		n2 := nw.startUnjoined(2)
		if _, err := n2.Join(context.Background(), token, ""); err != nil {
			t.Fatal(err)
		}
		nw.settle()
		before := f.peer(n1.ID()).MemberRecord

		// Restore the backup, which predates the use of the token.
		n1.stop()
		n1.dir = backup
		n1.start()
		took := nw.waitForAlivePeers(20*time.Second, []*testNode{f, n1, n2}, 2)
		t.Logf("listed again after %s", took)
		if now := f.peer(n1.ID()).MemberRecord; now.Sequence <= before.Sequence || now.Incarnation <= before.Incarnation {
			t.Errorf("got sequence %d after %d and incarnation %d after %d, want both to increase",
				now.Sequence, before.Sequence, now.Incarnation, before.Incarnation)
		}
		nw.settle()
		if n := n1.nomination(token.ID()); n.Used != 1 {
			t.Errorf("after the restore, the token has %d uses, want 1", n.Used)
		}
		thief := nw.startUnjoined(3)
		thief.expectJoinRefused(token, "", "the token is used up: 1 of 1, last by "+n2.ID().String(), f, n1, n2)
		stopAll([]*testNode{f, n1, n2, thief})
	})
}

// A node rotates several times, revokes its certificates, and is restored from a backup within the same second. Its
// minimum epoch is then ahead of the clock, from which the restored node derives its epoch. Its peers refuse it and it
// cannot learn why, so it starts new epochs until one is accepted.
func TestRestoredWithinTheSecond(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b, c := nw.joinServer(1, a), nw.joinServer(2, a)
		nodes := []*testNode{a, b, c}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		nw.advance(20 * time.Second) // until the addresses are on disk and the rate limit on member records has recovered
		b.stop()
		backup := copyDataDir(t, b.dir)
		b.start()
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		nw.advance(20 * time.Second)
		for i := range 5 {
			if _, err := b.Rotate(context.Background(), i == 4); err != nil { // only the last rotation revokes
				t.Fatal(err)
			}
		}
		nw.advance(100 * time.Millisecond)
		minEpoch := b.parts.Self.MemberRecord().MinEpoch
		b.stop()
		b.dir = backup
		b.start()
		if epoch := b.parts.Self.Certificate().Claims.Epoch; epoch >= minEpoch {
			t.Fatalf("the restored node starts with epoch %d, and the minimum is %d, so the test shows nothing", epoch, minEpoch)
		}
		took := nw.waitForAlivePeers(20*time.Second, nodes, 2)
		t.Logf("alive again after %s", took)
		acceptedEpoch := b.parts.Self.MemberRecord().Epoch
		nw.advance(time.Minute)
		if got := b.parts.Self.MemberRecord().Epoch; got < minEpoch || got != acceptedEpoch {
			t.Errorf("got epoch %d, and %d a minute later; want a stable one of at least %d", acceptedEpoch, got, minEpoch)
		}
		stopAll(nodes)
	})
}

// A restarted node does not verify the chains that it verified before. It verifies all member records, because they are
// new.
func TestChainsAreVerifiedOnce(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b, c := nw.joinServer(1, a), nw.joinServer(2, a)
		nodes := []*testNode{a, b, c}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		nw.advance(20 * time.Second) // until the address cache is on disk
		stopAll(nodes)
		for _, n := range nodes {
			n.start()
		}
		nw.waitForAlivePeers(20*time.Second, nodes, 2)
		for _, n := range nodes {
			if counts := n.parts.Self.Member().Gate.Counts(); counts.Chains != 0 || counts.MemberRecords < 2 {
				t.Errorf("%s verified %d chains and %d member records, want 0 and at least 2",
					n.name, counts.Chains, counts.MemberRecords)
			}
		}
		stopAll(nodes)
	})
}
