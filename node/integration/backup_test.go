package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// slowArchive is a backup client that takes a second of virtual time for each write.
type slowArchive struct {
	bytes.Buffer
	nw *testNetwork
}

func (s *slowArchive) Write(p []byte) (int, error) {
	s.nw.advance(time.Second)
	return s.Buffer.Write(p)
}

// onlineBackup returns a backup of the running node.
func (tn *testNode) onlineBackup() []byte {
	tn.nw.t.Helper()
	archive := &slowArchive{nw: tn.nw}
	testutil.NoError(tn.nw.t, tn.parts.Backup(context.Background(), archive, store.BackupOptions{}))
	return archive.Bytes()
}

// restore gives a stopped node a new data directory from a backup.
func (tn *testNode) restore(archive []byte) {
	tn.nw.t.Helper()
	tn.dir = tn.nw.t.TempDir()
	_, err := store.Restore(context.Background(), tn.dir, bytes.NewReader(archive), time.Now(), store.RestoreOptions{})
	testutil.NoError(tn.nw.t, err)
}

// A backup is taken while the node loads samples, broadcasts, rotates its certificate and admits members. The restored
// node has the same identity and no partial load, catches up with its peers, and can admit members and clear its data.
func TestBackupUnderLoadRestoresAWorkingMember(t *testing.T) {
	testenv.Medium(t)
	const initial, batch, rounds = 1500, 100, 4
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		n1.loadSamples(100, initial, 0)
		nodes := []*testNode{founder, n1}
		var load sync.WaitGroup
		for _, work := range []func(round int){
			func(round int) { n1.loadSamples(uint64(round), batch, 0) },
			func(int) { testutil.NoError(t, n1.Broadcast(ctx, "deploy", nil)) },
			func(round int) { testutil.Must(n1.Rotate(ctx, round%2 == 1)) },
			func(round int) {
				if round%2 == 0 {
					nodes = append(nodes, nw.joinServer(2+round, n1))
				}
			},
		} {
			load.Go(func() {
				for round := range rounds {
					work(round)
					nw.advance(700 * time.Millisecond)
				}
			})
		}
		archive := n1.onlineBackup()
		load.Wait()
		total := initial + rounds*batch
		nw.waitForSamples(5*time.Minute, nodes, total)

		id := n1.ID()
		n1.kill()
		n1.restore(archive)
		n1.start()
		if got := n1.sampleCount(); n1.ID() != id || got < initial || got >= total || got%batch != 0 {
			t.Errorf("restored node %s with %d samples, want %s with some whole loads", n1.ID(), got, id)
		}
		nw.waitForAlivePeers(time.Minute, nodes, len(nodes)-1)
		nw.waitForSamples(5*time.Minute, nodes, total)
		nodes = append(nodes, nw.joinServer(9, n1))
		testutil.Must(n1.parts.Replicator.Clear(false)) // this also deletes the samples that n1 loaded after the backup
		nw.waitForSamples(5*time.Minute, nodes, 0)
		stopAll(nodes)
	})
}

// The node issues, uses and revokes tokens after the backup, and its peers learn only part of that. After a restore, none
// of those tokens admits anyone, but a new token works.
func TestRestoreRevivesNoToken(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		used, revoked := n1.newToken(node.NominateRequest{}), n1.newToken(node.NominateRequest{Uses: 3})
		archive := n1.onlineBackup()
		later := n1.newToken(node.NominateRequest{})
		join := func(i int, token pki.Token) error {
			joiner := nw.startUnjoined(i)
			defer joiner.stop()
			_, err := joiner.Join(ctx, token, "")
			return err
		}
		// The founder learns of these two uses, and misses everything after them.
		testutil.NoError(t, errors.Join(join(2, revoked), join(3, revoked)))
		nw.settle()
		founder.stop()
		testutil.NoError(t, errors.Join(join(4, used), join(5, later)))
		testutil.Must(n1.Revoke(ctx, revoked.ID().String()))
		n1.kill()

		n1.restore(archive)
		founder.start()
		n1.start()
		nw.waitForAlivePeers(time.Minute, []*testNode{founder, n1}, 1)
		nw.settle()
		for i, token := range []pki.Token{used, revoked, later} {
			if err := join(6+i, token); !errors.Is(err, node.ErrRefused) || founder.nomination(token.ID()).RevokedAt == 0 {
				t.Errorf("joining with token %d returned %v, and the peer lists it as %+v", i, err, founder.nomination(token.ID()))
			}
		}
		fresh := n1.newToken(node.NominateRequest{Uses: 2})
		testutil.NoError(t, join(9, fresh))
		nw.settle()
		testutil.NoError(t, join(10, fresh))
		stopAll([]*testNode{founder, n1})
	})
}

// A restored node does not deliver a broadcast again that it delivered after the backup, but does deliver one that was
// sent after the restore.
func TestRestoreRepeatsNoBroadcast(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		archive := n1.onlineBackup()
		testutil.NoError(t, founder.Broadcast(context.Background(), "before", nil))
		nw.advance(10 * time.Second)
		n1.kill()
		n1.restore(archive)
		nw.advance(time.Second)
		testutil.NoError(t, founder.Broadcast(context.Background(), "after", nil))
		n1.start()
		heard := n1.collectBroadcasts()
		nw.advance(time.Minute)
		if got := heard(); len(got) != 1 || got[0] != "after=" {
			t.Errorf("the restored node delivered %q, want only the later broadcast", got)
		}
		stopAll([]*testNode{founder, n1})
	})
}

// A backup has the members that the node has just learned of, although it would save them only later.
func TestBackupHasPendingChanges(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		members := []*testNode{n1, nw.joinServer(2, n1), nw.joinServer(3, founder)}
		nw.waitForAlivePeers(time.Minute, []*testNode{founder}, len(members))
		archive := founder.onlineBackup()
		genesis := founder.parts.Self.Member().Genesis
		founder.kill()
		founder.restore(archive)

		dir := testutil.Must(store.Open(founder.dir))
		admitted, saved := testutil.Must(dir.Admissions(genesis)), testutil.Must(dir.Load())
		testutil.NoError(t, dir.Close())
		for _, member := range members {
			id, name := member.ID(), member.status().GetName()
			hasName := slices.ContainsFunc(admitted.Records, func(r records.Admission) bool {
				return r.Chain.Subject().ID() == id && r.Name == name
			})
			hasAddress := slices.ContainsFunc(saved.AddressCache, func(a gossip.Address) bool { return a.ID == id })
			if !hasName || !hasAddress {
				t.Errorf("%s: got its admission and name %t and its address %t, want both", name, hasName, hasAddress)
			}
		}
		stopAll(members)
	})
}

// A backup fails if it is the first to find the disk full. Once the node's status reports that, it succeeds.
func TestBackupOnAFullDisk(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		nw.settle()
		full, undo := founder.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		for _, want := range []error{node.ErrNoRoom, nil} {
			err := founder.parts.Backup(context.Background(), io.Discard, store.BackupOptions{})
			if diskError := founder.status().GetDiskError(); !errors.Is(err, want) || diskError == "" {
				t.Errorf("got the error %v and the status %q, want %v and a disk error", err, diskError, want)
			}
		}
		full.Store(false)
		founder.onlineBackup()
		if got := founder.status().GetDiskError(); got != "" {
			t.Errorf("after a backup with free space: got the disk error %q, want none", got)
		}
		founder.stop()
	})
}
