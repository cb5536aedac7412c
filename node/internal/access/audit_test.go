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
	parent, other := w.admit(root, "parent", 1), w.admit(root, "other", 2)
	child := w.admit(parent, "child", 3)
	want := func(what string, id pki.ID, at time.Time) {
		t.Helper()
		if got := New(w.Facts).EvictedAt(id); !got.Equal(at) {
			t.Errorf("%s: got %v, want %v", what, got, at)
		}
	}
	// record stores an eviction or a reinstatement one minute later, and returns its time.
	record := func(signer *member, id pki.ID, out bool) time.Time {
		w.Now = w.Now.Add(time.Minute)
		w.store(signer, pki.Ruling{Node: id, Out: out, Version: pki.Ruling{}.Next(w.Now)})
		return w.Now
	}
	record(other, child.ID(), true)
	want("a record without authority", child.ID(), time.Time{})
	first := record(root, parent.ID(), true)
	want("a descendant", child.ID(), first)
	second := record(nil, parent.ID(), true)
	want("two evictions", parent.ID(), first)
	record(root, parent.ID(), false)
	want("one of them undone", parent.ID(), second)
	w.admit(other, "child", 4)
	record(other, child.ID(), false)
	want("a new chain", child.ID(), time.Time{})
	unknown := testutil.Identity("stranger").ID()
	want("an unknown node", unknown, time.Time{})
	want("an unknown chain", unknown, record(root, unknown, true))
}
