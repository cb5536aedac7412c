package access

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// EvictedAt returns the time of the earliest eviction that still applies to a node, and zero if none does.
func TestEvictedAt(t *testing.T) {
	w, root := newWorld(t)
	parent, other := w.admit(root, "parent", token1), w.admit(root, "other", token2)
	child := w.admit(parent, "child", token3)
	wantEvictedAt := func(what string, id pki.ID, at time.Time) {
		t.Helper()
		if got := New(w.Facts).EvictedAt(id); !got.Equal(at) {
			t.Errorf("%s: got %v, want %v", what, got, at)
		}
	}
	const eviction, reinstatement = true, false
	// storeRecord stores an eviction or a reinstatement one minute later, and returns its time.
	storeRecord := func(signer *member, id pki.ID, evicts bool) time.Time {
		w.Now = w.Now.Add(time.Minute)
		w.store(signer, pki.Revocation{Node: id, Out: evicts, Version: pki.Revocation{}.Next(w.Now)})
		return w.Now
	}
	storeRecord(other, child.ID(), eviction)
	wantEvictedAt("a record without authority", child.ID(), time.Time{})
	first := storeRecord(root, parent.ID(), eviction)
	wantEvictedAt("a descendant", child.ID(), first)
	second := storeRecord(founderKey, parent.ID(), eviction)
	wantEvictedAt("two evictions", parent.ID(), first)
	storeRecord(root, parent.ID(), reinstatement)
	wantEvictedAt("one of them undone", parent.ID(), second)
	w.admit(other, "child", token4)
	storeRecord(other, child.ID(), reinstatement)
	wantEvictedAt("a new chain", child.ID(), time.Time{})
	unknown := testutil.Identity("stranger").ID()
	wantEvictedAt("an unknown node", unknown, time.Time{})
	wantEvictedAt("an unknown chain", unknown, storeRecord(root, unknown, eviction))
}
