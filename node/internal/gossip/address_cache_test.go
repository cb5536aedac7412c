package gossip

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A full address cache drops the members that were seen longest ago. It finds the others even though many
// of their IDs share a prefix, and even after it was rebuilt from its saved form.
func TestAddressCacheKeepsMostRecentMembers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	at := time.Unix(1_800_000_000, 0)
	emptyView := view.New(pki.ID{})
	var cache addressCache
	var ids []pki.ID
	for i := range MaxCachedAddresses + 50 {
		// The first byte has only four values and the next eight are zero, so the IDs share four prefixes.
		id := pki.ID{byte(r.IntN(4)), 9: byte(r.IntN(256)), 10: byte(r.IntN(256)), 31: byte(i)}
		cache.heard(at.Add(time.Duration(i)*time.Second), &view.MemberRecord{ID: id, Addresses: []string{"[::1]:1"}}, emptyView)
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
		if i%100 == 0 {
			cache = newAddressCache(cache.list(), at)
		}
	}
	dropped := len(ids) - MaxCachedAddresses
	for i, id := range ids {
		wantDropped := i < dropped
		if cache.has(id) == wantDropped {
			t.Errorf("member %d of %d is cached: got %t, want %t", i, len(ids), wantDropped, !wantDropped)
		}
	}
	if !slices.IsSortedFunc(cache.entries, func(a, b Address) int { return a.ID.Compare(b.ID) }) || len(cache.entries) != MaxCachedAddresses {
		t.Errorf("the cache is unsorted or has the wrong size: got %d entries, want %d", len(cache.entries), MaxCachedAddresses)
	}
}
