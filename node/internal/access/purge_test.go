package access

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A purge needs a former member, and the authority to evict it.
func TestCheckPurge(t *testing.T) {
	w, root := newWorld(t)
	parent, sibling := w.admit(root, "parent", token1), w.admit(root, "sibling", token2)
	evicted, absent := w.admit(parent, "evicted", token3), w.admit(parent, "absent", token4)
	expired := w.pod(w.standing(parent), "expired")
	w.do(parent, evict(evicted))
	w.stop(absent, time.Hour)
	w.stop(expired, time.Hour)
	w.Now = w.Now.Add(10 * 365 * 24 * time.Hour)

	// Any member can sign a record that names a node whose chain nobody knows.
	named, proven := testutil.Identity("named").ID(), testutil.Identity("proven").ID()
	w.do(sibling, Request{Peer: named, Force: true})
	w.do(root, Request{Peer: proven, Force: true})

	for name, c := range map[string]struct {
		signer *member
		origin pki.ID
		want   error
	}{
		"evicted, by its parent":             {parent, evicted.ID(), nil},
		"evicted, by a root above it":        {root, evicted.ID(), nil},
		"evicted, by the founder key":        {founderKey, evicted.ID(), nil},
		"evicted, by another member":         {sibling, evicted.ID(), ErrNotAbove},
		"expired, by the token's issuer":     {parent, expired.ID(), nil},
		"expired, by another member":         {sibling, expired.ID(), ErrNotAbove},
		"absent":                             {founderKey, absent.ID(), ErrStillMember},
		"running":                            {root, sibling.ID(), ErrStillMember},
		"without any record":                 {founderKey, testutil.Identity("nobody").ID(), ErrStillMember},
		"without a chain, by a root":         {root, proven, nil},
		"named only by another member":       {root, named, ErrStillMember},
		"without a chain, by another member": {sibling, proven, ErrNotAbove},
		"unknown origin, by a root":          {root, pki.ID{}, nil},
		"unknown origin, by the founder":     {founderKey, pki.ID{}, nil},
		"unknown origin, by another member":  {parent, pki.ID{}, ErrNotAbove},
	} {
		if got := New(w.Facts).CheckPurge(w.keyOf(c.signer), c.origin); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
