package main

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A snapshot holds the count at the time it was taken, and restoring it replaces another count. The tests of real
// processes, in the parent directory, end long before Raft takes a snapshot.
func TestSnapshotRestoresTheCount(t *testing.T) {
	original, restored := counter(41), counter(7)
	snapshot, _ := original.Snapshot()
	original.Apply(nil) // must not change the snapshot
	store := raft.NewInmemSnapshotStore()
	sink, _ := store.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, nil)
	if err := snapshot.Persist(sink); err != nil {
		t.Fatal(err)
	}
	_, stored, _ := store.Open(sink.ID())
	if err := restored.Restore(stored); err != nil || restored != 41 {
		t.Errorf("restored %d, want 41: %v", restored, err)
	}
}
