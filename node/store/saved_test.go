package store

import (
	"reflect"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A save that would decrease any counter fails as a whole. One that repeats the stored counters succeeds.
func TestOwnCountersNeverDecrease(t *testing.T) {
	// The stored counters are sequence 10, incarnation 1, epoch 20 and minimum epoch 5.
	d := foundedDir(t)
	before := describeState(d)
	for want, own := range map[string]gossip.Own{
		"save state: this node's member record sequence cannot decrease: got 9, previously saved 10": {Sequence: 9, Incarnation: 9, Epoch: 99, MinEpoch: 9},
		"save state: this node's incarnation cannot decrease: got 0, previously saved 1":             {Sequence: 99, Epoch: 99, MinEpoch: 9},
		"save state: this node's epoch cannot decrease: got 19, previously saved 20":                 {Sequence: 99, Incarnation: 9, Epoch: 19, MinEpoch: 9},
		"save state: this node's minimum epoch cannot decrease: got 4, previously saved 5":           {Sequence: 99, Incarnation: 9, Epoch: 99, MinEpoch: 4},
	} {
		expectError(t, d.Save(gossip.Save{Own: &own, AddressCacheChanged: true}), want)
		if describeState(d) != before {
			t.Error("the refused Save changed the state")
		}
	}
	testutil.NoError(t, d.Save(gossip.Save{Own: &gossip.Own{Sequence: 10, Incarnation: 1, Epoch: 20, MinEpoch: 5}}))
}

// Dropping a nomination also drops its claims, and nothing else. An unknown token is ignored.
func TestDropNomination(t *testing.T) {
	// The directory has two nominations, of which one has claims, and two cached addresses.
	d := populatedDir(t)
	saved := testutil.Must(d.Load())
	claimed := saved.Claims[0].Token
	testutil.NoError(t, d.Save(gossip.Save{DropNominations: []pki.TokenID{claimed, {1, 2, 3}}}))
	after := testutil.Must(d.Load())
	if len(after.Nominations) != 1 || after.Nominations[0].TokenID() == claimed || len(after.Claims) != 0 || len(after.AddressCache) != 2 {
		t.Errorf("got %+v, want the nomination and its claims dropped, and the rest unchanged", after)
	}
	// A nomination that is saved and dropped in the same update is gone.
	testutil.NoError(t, d.Save(gossip.Save{Nominations: saved.Nominations, Claims: saved.Claims, DropNominations: []pki.TokenID{claimed}}))
	if again := testutil.Must(d.Load()); !reflect.DeepEqual(again, after) {
		t.Errorf("after saving and dropping at once: got %+v, want %+v", again, after)
	}
}

// SaveAll removes the nominations, claims, cached addresses and seed addresses that it is not given.
func TestSaveAllLeavesNothingElse(t *testing.T) {
	d := populatedDir(t)
	saved := testutil.Must(d.Load())
	saved.Nominations, saved.Claims, saved.AddressCache, saved.AddedSeeds = saved.Nominations[:1], nil, saved.AddressCache[:1], nil
	testutil.NoError(t, d.SaveAll(saved))
	if got := testutil.Must(d.Load()); len(got.Nominations) != 1 || got.Claims != nil || len(got.AddressCache) != 1 || got.AddedSeeds != nil || got.Own != saved.Own {
		t.Errorf("Load = %+v, want only %+v", got, saved)
	}
}

// A save replaces the whole address cache if AddressCacheChanged is set, and otherwise keeps the two entries of
// populatedDir.
func TestAddressCacheIsReplaced(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, d.Save(gossip.Save{AddressCache: nil, Own: ownOf(d)}))
	if n := len(testutil.Must(d.Load()).AddressCache); n != 2 {
		t.Errorf("got %d cached addresses after a save without ReserveChanged, want 2", n)
	}
	testutil.NoError(t, d.Save(gossip.Save{AddressCache: []gossip.Address{cachedAddress(pki.ID{9}, "[::1]:1")}, AddressCacheChanged: true}))
	if got := testutil.Must(d.Load()).AddressCache; len(got) != 1 || got[0].ID != (pki.ID{9}) {
		t.Errorf("got address cache %+v, want only the new entry", got)
	}
	testutil.NoError(t, d.Save(gossip.Save{AddressCacheChanged: true}))
	if n := len(testutil.Must(d.Load()).AddressCache); n != 0 {
		t.Errorf("got %d cached addresses after saving an empty cache, want 0", n)
	}
}

// A save with invalid or too many cached addresses or claims fails and changes nothing.
func TestSaveRefusals(t *testing.T) {
	d := populatedDir(t)
	before := describeState(d)
	id := pki.ID{7}
	many := make([]gossip.Address, MaxCachedAddresses+1)
	claims := make([]records.ClaimRecord, MaxClaims+1)
	for i := range claims {
		claims[i] = records.ClaimRecord{Joiner: pki.ID{byte(i >> 16), byte(i >> 8), byte(i)}, Chain: []byte{1}}
	}
	for want, s := range map[string]gossip.Save{
		"save state: too many address cache entries: 1001 (maximum 1000)":                                                  {AddressCache: many, AddressCacheChanged: true},
		`save state: address cache: address "x": missing port`:                                                             {AddressCache: []gossip.Address{cachedAddress(id, "x")}, AddressCacheChanged: true},
		"save state: address cache: entry for " + id.Short() + " has an invalid timestamp (0) or too many addresses (17)":  {AddressCache: []gossip.Address{cachedAddress(id, make([]string, 17)...)}, AddressCacheChanged: true},
		"save state: address cache: entry for " + id.Short() + " has an invalid timestamp (-1) or too many addresses (1)":  {AddressCache: []gossip.Address{{Located: cachedAddress(id, "").Located, Heard: -1}}, AddressCacheChanged: true},
		"save state: claim for token 0700000000000000 has an invalid timestamp (0) or admission chain length (0 bytes)":    {Claims: []records.ClaimRecord{{Token: pki.TokenID{7}}}},
		"save state: claim for token 0700000000000000 has an invalid timestamp (-1) or admission chain length (1 bytes)":   {Claims: []records.ClaimRecord{{Token: pki.TokenID{7}, At: -1, Chain: []byte{1}}}},
		"save state: claim for token 0700000000000000 has an invalid timestamp (0) or admission chain length (4097 bytes)": {Claims: []records.ClaimRecord{{Token: pki.TokenID{7}, Chain: make([]byte, 4097)}}},
		"save state: too many token claims (maximum 65536)":                                                                {Claims: claims},
	} {
		expectError(t, d.Save(s), want)
		if describeState(d) != before {
			t.Fatalf("the save that failed with %q changed the state", want)
		}
	}
}

func TestNominationsAreBounded(t *testing.T) {
	d := populatedDir(t)
	n := testutil.Must(d.Load()).Nominations[0]
	var many []records.SignedNomination
	for i := range MaxNominations - 1 { // two are already stored
		n.TokenKey = pki.Key{1, byte(i), byte(i >> 8)}
		many = append(many, n)
	}
	expectError(t, d.Save(gossip.Save{Nominations: many}), "save state: too many nominations (maximum 2048)")
	testutil.NoError(t, d.Save(gossip.Save{Nominations: many[1:]}))
	// At the limit, an update can still add one nomination if it drops another.
	testutil.NoError(t, d.Save(gossip.Save{Nominations: many[:1], DropNominations: []pki.TokenID{many[1].TokenID()}}))
}

// A save replaces the two seed addresses of populatedDir only if AddedSeedsChanged is set and the new ones are valid.
func TestSeedAddressesAreReplaced(t *testing.T) {
	d := populatedDir(t)
	testutil.NoError(t, d.Save(gossip.Save{AddressCacheChanged: true}))
	if n := len(testutil.Must(d.Load()).AddedSeeds); n != 2 {
		t.Errorf("got %d seed addresses after a save without ServicesChanged, want 2", n)
	}
	expectError(t, d.Save(gossip.Save{AddedSeeds: []string{"a:1", "a\n:1"}, AddedSeedsChanged: true}), `save state: seed addresses: address "a\n:1": host "a\n" is not a valid lowercase DNS name`)
	expectError(t, d.Save(gossip.Save{AddedSeeds: make([]string, 65), AddedSeedsChanged: true}), "save state: seed addresses: too many addresses: 65 (maximum 64)")
	testutil.NoError(t, d.Save(gossip.Save{AddedSeedsChanged: true}))
	if got := testutil.Must(d.Load()).AddedSeeds; got != nil {
		t.Errorf("got seed addresses %q after saving an empty list, want none", got)
	}
}

func ownOf(d *Dir) *gossip.Own {
	own := testutil.Must(d.Load()).Own
	return &own
}
