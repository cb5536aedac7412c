package node

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// slowArchive is a backup client that takes a second of virtual time for each write.
type slowArchive struct {
	bytes.Buffer
	w *world
}

func (s *slowArchive) Write(p []byte) (int, error) {
	s.w.pass(time.Second)
	return s.Buffer.Write(p)
}

func (a *actor) onlineBackup() []byte {
	a.w.t.Helper()
	archive := &slowArchive{w: a.w}
	testutil.NoError(a.w.t, adminBackend{a.Node}.Backup(context.Background(), archive, admin.BackupOptions{}))
	return archive.Bytes()
}

// restore gives a stopped node a new data directory from a backup.
func (a *actor) restore(archive []byte) {
	a.w.t.Helper()
	a.dir = a.w.t.TempDir()
	_, err := store.Restore(context.Background(), a.dir, bytes.NewReader(archive), time.Now(), store.RestoreOptions{})
	testutil.NoError(a.w.t, err)
}

func TestBackupUnderLoadRestoresAWorkingMember(t *testing.T) {
	const initial, batch, rounds = 1500, 100, 4
	inWorld(t, 5*time.Millisecond, func(w *world) {
		ctx := context.Background()
		f := w.founder()
		n1 := w.joiner(1, f)
		n1.load(100, initial, 0)
		nodes := []*actor{f, n1}
		var load sync.WaitGroup
		for _, work := range []func(round int){
			func(round int) { n1.load(uint64(round), batch, 0) },
			func(int) { testutil.NoError(t, n1.Broadcast(ctx, "deploy", nil)) },
			func(round int) { testutil.Must(n1.Rotate(ctx, round%2 == 1)) },
			func(round int) {
				if round%2 == 0 {
					nodes = append(nodes, w.joiner(2+round, n1))
				}
			},
		} {
			load.Go(func() {
				for round := range rounds {
					work(round)
					w.pass(700 * time.Millisecond)
				}
			})
		}
		archive := n1.onlineBackup()
		load.Wait()
		total := initial + rounds*batch
		w.allHave(5*time.Minute, nodes, total)

		id := n1.ID()
		n1.kill()
		n1.restore(archive)
		n1.start()
		if got := n1.samples(); n1.ID() != id || got < initial || got >= total || got%batch != 0 {
			t.Errorf("restored node %s with %d samples, want %s with some whole loads", n1.ID(), got, id)
		}
		w.allAlive(time.Minute, nodes, len(nodes)-1)
		w.allHave(5*time.Minute, nodes, total)
		nodes = append(nodes, w.joiner(9, n1))
		testutil.Must(n1.ClearData(ctx, false)) // it also deletes what was loaded after the backup
		w.allHave(5*time.Minute, nodes, 0)
		haltAll(nodes)
	})
}

// The node issues, uses and revokes tokens after the backup, and its peers learn only part of that.
func TestRestoreRevivesNoToken(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		ctx := context.Background()
		f := w.founder()
		n1 := w.joiner(1, f)
		used, revoked := n1.token(gossip.NominateRequest{}), n1.token(gossip.NominateRequest{Uses: 3})
		archive := n1.onlineBackup()
		later := n1.token(gossip.NominateRequest{})
		join := func(i int, token pki.Token) error {
			a := w.outsider(i)
			defer a.halt()
			_, err := a.Join(ctx, token, "")
			return err
		}
		testutil.NoError(t, errors.Join(join(2, revoked), join(3, revoked)))
		w.settle()
		f.halt()
		testutil.NoError(t, errors.Join(join(4, used), join(5, later)))
		testutil.Must(n1.Revoke(ctx, revoked.ID().String()))
		n1.kill()

		n1.restore(archive)
		f.start()
		n1.start()
		w.allAlive(time.Minute, []*actor{f, n1}, 1)
		w.settle()
		for i, token := range []pki.Token{used, revoked, later} {
			if err := join(6+i, token); !errors.Is(err, ErrRefused) || f.nomination(token.ID()).RevokedAt == 0 {
				t.Errorf("joining with token %d returned %v, and the peer lists it as %+v", i, err, f.nomination(token.ID()))
			}
		}
		fresh := n1.token(gossip.NominateRequest{Uses: 2})
		testutil.NoError(t, join(9, fresh))
		w.settle()
		testutil.NoError(t, join(10, fresh))
		haltAll([]*actor{f, n1})
	})
}

func TestRestoreRepeatsNoBroadcast(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		archive := n1.onlineBackup()
		testutil.NoError(t, f.Broadcast(context.Background(), "before", nil))
		w.pass(10 * time.Second)
		n1.kill()
		n1.restore(archive)
		w.pass(time.Second)
		testutil.NoError(t, f.Broadcast(context.Background(), "after", nil))
		n1.start()
		heard := n1.heard()
		w.pass(time.Minute)
		if got := heard(); len(got) != 1 || got[0] != "after=" {
			t.Errorf("the restored node delivered %q, want only the later broadcast", got)
		}
		haltAll([]*actor{f, n1})
	})
}
