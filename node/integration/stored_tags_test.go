package integration

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// storeTags does what g2g tags set and g2g tags remove do.
func (tn *testNode) storeTags(set map[string]string, remove ...string) error {
	return tn.parts.Tags.Store(tn.nw.t.Context(), set, remove)
}

// expectTags checks the tags in the node's member record.
func (tn *testNode) expectTags(when string, want ...string) {
	tn.nw.t.Helper()
	tn.nw.settle() // a member record can change only so often
	if got := tn.parts.Self.MemberRecord().Tags; !slices.Equal(got, want) || !maps.Equal(tn.Tags(), pki.TagMap(want)) {
		tn.nw.t.Errorf("%s: the node advertises %q and lists %q, want %q", when, got, tn.Tags(), want)
	}
}

func (tn *testNode) reloadTags(tags ...string) {
	tn.cfg.Tags = tags
	tn.reload(tn.cfg)
}

// An operator's tags and their removal outlast a crash, unlike a program's tags.
func TestStoredTagsOutlastTheNode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := nw.t.Context()
		tn := nw.startFounder(func(tn *testNode) { tn.cfg.Tags = []string{"state=ready"} })
		testutil.NoError(nw.t, tn.storeTags(map[string]string{"state": "maintenance", "zone": "eu"}))
		testutil.NoError(nw.t, tn.SetTags(ctx, map[string]string{"shard": "7", "zone": "us"}))
		tn.expectTags("with the program's tags", "shard=7", "state=maintenance", "zone=us")
		if err := tn.RemoveTags(ctx, "state"); !errors.Is(err, node.ErrConfigured) {
			nw.t.Errorf("RemoveTags of a stored tag: got %v, want ErrConfigured", err)
		}

		tn.kill()
		tn.start()
		tn.expectTags("after a crash", "state=maintenance", "zone=eu")

		testutil.NoError(nw.t, tn.storeTags(nil, "state", "zone"))
		tn.kill()
		tn.start()
		tn.expectTags("after a removal and a crash", "state=ready")
	})
}

// A stored tag yields permanently once the configured value of its key changes, by a reload or while the node is stopped.
func TestStoredTagYieldsToTheConfiguration(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		tn := nw.startFounder(func(tn *testNode) { tn.cfg.Tags = []string{"a=1"} })
		restartWith := func(tags ...string) {
			tn.stop()
			tn.cfg.Tags = tags
			tn.start()
		}
		testutil.NoError(nw.t, tn.storeTags(map[string]string{"a": "set", "b": "set", "c": "set"}))

		tn.reloadTags("a=1", "d=1")
		tn.expectTags("after another key has changed", "a=set", "b=set", "c=set", "d=1")
		tn.reloadTags("a=2")
		tn.expectTags("after a reload", "a=2", "b=set", "c=set")
		tn.reloadTags("a=1")
		tn.expectTags("after the reload was undone", "a=1", "b=set", "c=set")

		restartWith("a=1", "b=1")
		tn.expectTags("after a restart", "a=1", "b=1", "c=set")
		restartWith("a=1")
		tn.expectTags("after that was undone", "a=1", "c=set")
	})
}

// A refused change is not stored, and no contents of the file keep the node from starting.
func TestStoredTagsNeverPreventAStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		tn := nw.startFounder()
		testutil.NoError(nw.t, tn.storeTags(map[string]string{"x": "1", "y": "1"}))
		if err := tn.storeTags(map[string]string{"a": "1", "Not a key": ""}); !errors.Is(err, node.ErrInvalid) {
			nw.t.Errorf("invalid key: got %v, want ErrInvalid", err)
		}

		tn.stop()
		for i := range pki.MaxTags - 1 {
			tn.cfg.Tags = append(tn.cfg.Tags, fmt.Sprintf("k%02d=", i))
		}
		tn.start()
		tn.expectTags("with room for one stored tag", append(slices.Clone(tn.cfg.Tags), "x=1")...)

		tn.stop()
		tn.cfg.Tags = []string{"a=1"}
		testutil.NoError(nw.t, os.WriteFile(filepath.Join(tn.dir, store.TagsFile), []byte("damaged"), 0o600))
		tn.start()
		tn.expectTags("with a damaged file", "a=1")
	})
}
