package core_test

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Merged changes leave the same state on disk as separate writes.
func TestMergedBatchEqualsSeparateWrites(t *testing.T) {
	// Create two identical data directories.
	separateDir := t.TempDir()
	testutil.Must(host.Found(separateDir, node.DefaultConfig(), "test", node.ServerMode, node.ClientMode))
	mergedDir := t.TempDir()
	for _, e := range testutil.Must(os.ReadDir(separateDir)) {
		content := testutil.Must(os.ReadFile(filepath.Join(separateDir, e.Name())))
		testutil.NoError(t, os.WriteFile(filepath.Join(mergedDir, e.Name()), content, 0o600))
	}
	testutil.NoError(t, os.Chmod(mergedDir, 0o700))
	separate, merged := testutil.Must(store.Open(separateDir)), testutil.Must(store.Open(mergedDir))
	defer func() { testutil.NoError(t, errors.Join(separate.Close(), merged.Close())) }()

	// Write each change to the first directory, and the batch of all changes to the second.
	nominations := testutil.Must(separate.Load()).Nominations
	drop := gossip.Save{DropNominations: []pki.TokenID{nominations[0].TokenID()}}
	b := core.NewBatch()
	for _, s := range []gossip.Save{
		{Own: &gossip.Own{Sequence: 1}, AddedSeeds: []string{"a:1"}, AddedSeedsChanged: true},
		{Nominations: nominations, Claims: []records.ClaimRecord{{Token: nominations[0].TokenID(), Chain: []byte{1}}}},
		{Own: &gossip.Own{Sequence: 2}, Claims: []records.ClaimRecord{{Token: nominations[1].TokenID(), Chain: []byte{2}}}},
		drop,
	} {
		testutil.NoError(t, separate.Save(s))
		b.Merge(s)
	}
	testutil.NoError(t, merged.Save(b.Save()))
	if got, want := testutil.Must(merged.Load()), testutil.Must(separate.Load()); b.Whole() || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}

	// A change that cannot be merged turns the batch into a save of the whole state.
	b.Merge(gossip.Save{Nominations: nominations})
	if !b.Whole() {
		t.Error("a put after a drop was merged, so the drop would undo it")
	}

	// So do more token changes than one save can hold.
	b = core.NewBatch()
	for range core.MaxTokenChanges {
		b.Merge(gossip.Save{Nominations: nominations})
	}
	if !b.Whole() || len(b.Save().Nominations) > 0 {
		t.Errorf("an oversized batch holds %d nominations, want a whole save without any", len(b.Save().Nominations))
	}
}
