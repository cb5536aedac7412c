package store

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A sampleChange is a load, a replacement or, if it replaces with nothing, a clear.
type sampleChange struct {
	values  []int
	replace bool
}

// apply makes the change to s at sampleTime plus offset.
func (c sampleChange) apply(t *testing.T, s *Samples, offset time.Duration) {
	t.Helper()
	var file [][]float32
	for _, v := range c.values {
		file = append(file, []float32{float32(v)})
	}
	if len(file) > 0 {
		loadAt(t, s, offset, LoadOptions{Replace: c.replace}, file)
	} else if c.replace {
		testutil.Must(s.Clear(sampleTime.Add(offset), ownSamples))
	}
}

// A rollback is a way for a node to lose its latest samples.db.
type rollback struct {
	files    []string
	restored bool
}

// copyOf returns a new store with copies of the rollback's files from s. If r.restored is set, the copy is marked as
// restored from a backup at sampleTime.
func (r rollback) copyOf(t *testing.T, s *Samples) *Samples {
	t.Helper()
	d := copyFiles(t, s, r.files...).dir
	if !r.restored {
		return d.Samples()
	}
	testutil.NoError(t, d.Close())
	testutil.NoError(t, os.WriteFile(filepath.Join(d.path, restoredFile), fmt.Appendln(nil, sampleTime.UnixMilli()), 0o600))
	return openDir(t, d.path).Samples()
}

// reopen closes the directory of s and opens it again, as a restart does.
func reopen(t *testing.T, s *Samples) *Samples {
	t.Helper()
	testutil.NoError(t, s.dir.Close())
	return openDir(t, s.dir.path).Samples()
}

func valuesOf(t *testing.T, s *Samples) []int {
	t.Helper()
	return slices.Sorted(maps.Keys(firstValues(t, s)))
}

// A node loses a change to its samples, and makes another before it reaches a peer. Whatever its
// clock says, the new load survives. A new deletion takes effect, or the node reports that it may not.
func TestChangeAfterRollback(t *testing.T) {
	testenv.Long(t)
	rollbacks := map[string]rollback{
		"restore":                 {[]string{IdentityFile, SamplesFile}, true},
		"restore without samples": {[]string{IdentityFile}, true},
		"old copy":                {[]string{IdentityFile, SamplesFile}, false},
		"lost file":               {[]string{IdentityFile}, false},
	}
	changes := map[string]sampleChange{
		"repeated load": {[]int{1, 2}, false},
		"partly new":    {[]int{2, 5}, false},
		"replace":       {[]int{2, 6}, true},
		"clear":         {nil, true},
	}
	// The times of the lost change and of the later one, relative to the first load.
	clocks := map[string]struct{ lost, later time.Duration }{
		"right":                {time.Hour, 2 * time.Hour},
		"behind":               {2 * time.Hour, time.Hour},
		"behind the first too": {-2 * time.Hour, -time.Hour},
	}
	for _, lost := range []sampleChange{{nil, true}, {[]int{1, 3}, true}} {
		for rollbackName, r := range rollbacks {
			for changeName, change := range changes {
				for clockName, clock := range clocks {
					t.Run(fmt.Sprintf("%v/%s/%s/%s", lost.values, rollbackName, changeName, clockName), func(t *testing.T) {
						t.Parallel()
						original, peer := emptyStore(t), emptyStore(t)
						// The node loads 1 and 2, and is copied. Only the peer learns of the change that follows.
						sampleChange{values: []int{1, 2}}.apply(t, original, 0)
						replicateInRing(t, original, peer)
						rolledBack := r.copyOf(t, original)
						lost.apply(t, original, clock.lost)
						pull(t, peer, original)
						// The copy takes the node's place, makes its own change, restarts and only then reaches the
						// peer.
						change.apply(t, rolledBack, clock.later)
						rolledBack = reopen(t, rolledBack)
						pull(t, peer, rolledBack)
						took := pullWith(t, &Pull{}, rolledBack, peer)
						replicateInRing(t, rolledBack, peer)
						got := valuesOf(t, rolledBack)
						if !slices.Equal(got, valuesOf(t, peer)) || took.Dropped > 0 {
							t.Errorf("the node has %v and dropped %d; its peer has %v", got, took.Dropped, valuesOf(t, peer))
						}
						// After a load or a merge, the samples of both changes must remain, except that a replacement
						// may delete sample 1. A replacement that was not merged leaves exactly its own samples.
						required := change.values
						if !change.replace || took.Merged {
							required = slices.DeleteFunc(slices.Concat(required, lost.values), func(v int) bool { return v == 1 && change.replace })
						} else if !slices.Equal(got, required) {
							t.Errorf("the node has %v, want exactly %v", got, required)
						}
						if slices.ContainsFunc(required, func(v int) bool { return !slices.Contains(got, v) }) {
							t.Errorf("the node has %v, want at least %v", got, required)
						}
						if change.replace && took.Merged && (r.restored || clockName == "right") {
							t.Error("the order of the changes is known, but they were merged")
						}
					})
				}
			}
		}
	}
}

// A node that has changed nothing since a rollback follows its lost deletions, and reports them. If no
// peer had confirmed the copy's last change, that change may be the later one, so nothing is deleted.
func TestRollbackCatchesUp(t *testing.T) {
	for name, c := range map[string]struct {
		restored, confirmed bool
		want                []int
		took                Accepted
	}{
		"restore":          {restored: true, want: []int{1, 4}, took: Accepted{Dropped: 2}},
		"confirmed copy":   {confirmed: true, want: []int{1, 4}, took: Accepted{Dropped: 2}},
		"unconfirmed copy": {want: []int{1, 2, 3, 4}, took: Accepted{Merged: true}},
	} {
		t.Run(name, func(t *testing.T) {
			original, peer := emptyStore(t), emptyStore(t)
			sampleChange{[]int{1, 2, 3}, true}.apply(t, original, 0)
			if c.confirmed {
				replicateInRing(t, original, peer)
			}
			rolledBack := rollback{[]string{IdentityFile, SamplesFile}, c.restored}.copyOf(t, original)
			// The copy misses this replacement, which deletes 2 and 3 and adds 4.
			sampleChange{[]int{1, 4}, true}.apply(t, original, time.Hour)
			pull(t, peer, original)
			took := pullWith(t, &Pull{}, rolledBack, peer)
			replicateInRing(t, rolledBack, peer)
			if got := valuesOf(t, peer); !slices.Equal(got, c.want) || took.Dropped != c.took.Dropped || took.Merged != c.took.Merged {
				t.Errorf("the peer has %v after %+v, want %v after %+v", got, took, c.want, c.took)
			}
		})
	}
}

// A node is rolled back to before a deletion, and loads its samples again. A peer that missed the deletion confirms
// that load. The load must still survive when the node meets a peer that has the deletion.
func TestConfirmedLoadSurvivesLostDeletion(t *testing.T) {
	original, stale, current := storeWithSamples(t, 1, 10), emptyStore(t), emptyStore(t)
	replicateInRing(t, original, stale, current)
	rolledBack := copyFiles(t, original, IdentityFile, SamplesFile)
	testutil.Must(original.Clear(sampleTime.Add(2*time.Hour), ownSamples))
	pull(t, current, original)
	// The clock of the copy is behind, so its load appears to be older than the deletion.
	loadAt(t, rolledBack, time.Hour, LoadOptions{}, randomSamples(1, 10))
	replicateInRing(t, rolledBack, stale)
	replicateInRing(t, rolledBack, stale, current)
	expectSampleCount(t, 10, rolledBack, stale, current)
}
