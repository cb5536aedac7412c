//go:build unix

package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The samples in a deleted file stay readable only until the node stops. They do not count as a replica, and a load
// that would be lost with them fails.
func TestDeletedFileHasNoHash(t *testing.T) {
	s := storeWithSamples(t, 1, 10)
	testutil.NoError(t, os.Remove(filepath.Join(s.dir.path, SamplesFile)))
	testutil.NoError(t, scanSamples(s))
	if s.Hash() != 0 {
		t.Error("the store still has a hash")
	}
	if _, _, err := loadSamples(s, randomSamples(2, 1)); !errors.Is(err, errDetached) {
		t.Errorf("a load returned %v, want errDetached", err)
	}
	expectSampleCount(t, 10, s)
}
