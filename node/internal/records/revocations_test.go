package records

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// randomRecords draws from few signers, subjects and versions, so that conflicts are common.
func randomRecords(random *rand.Rand, n int) []SignedRevocation {
	signers := []revocationSigner{revocationFounder, revocationRoot, child, sibling}
	subjects := []pki.Revocation{{Node: child.ID()}, {Node: self.ID()}, {Token: pki.TokenID{1}}, {Token: pki.TokenID{2}}}
	list := make([]SignedRevocation, n)
	for i := range list {
		r := subjects[random.IntN(len(subjects))]
		r.Version = 1 + random.Uint64N(3)
		r.Out = random.IntN(2) == 0
		r.Reason = fmt.Sprint(random.IntN(3))
		list[i] = signers[random.IntN(len(signers))].issue(r)
	}
	return list
}

// For each signer and subject the highest version wins, then an eviction, then the lowest hash.
// Nodes of different releases must agree on this order.
func TestTablesConvergeInAnyOrder(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			list := randomRecords(random, 60)
			want := revocationsWith(list...)
			// No record in the list may beat the one that the table kept for its signer and subject.
			for _, s := range list {
				r, ok := want.Held(s.Signer, s.Revocation)
				winner := SignedRevocation{Revocation: r, Statement: pki.Envelope{Payload: r.Payload()}}
				switch {
				case !ok || r.Signer != s.Signer || r.Node != s.Node || r.Token != s.Token:
					t.Fatalf("no record for the signer and subject of %+v", s.Revocation)
				case s.Version > r.Version,
					s.Version == r.Version && s.Out && !r.Out,
					s.Version == r.Version && s.Out == r.Out && s.Hash() < winner.Hash():
					t.Fatalf("table kept %+v instead of %+v", r, s.Revocation)
				}
			}

			// Another table receives the records in another order and in small batches.
			random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
			got := revocationsWith()
			for batch := range slices.Chunk(list, 1+random.IntN(8)) {
				before := got.Hash()
				if taken := got.Take(revocationNow, batch); (len(taken) > 0) != (got.Hash() != before) {
					t.Fatalf("Take returned %d records, hash went from %x to %x", len(taken), before, got.Hash())
				}
				checkInvariants(t, got)
			}
			if got.Hash() != want.Hash() || !slices.Equal(hashesOf(got.All()), hashesOf(want.All())) {
				t.Error("tables differ after receiving the same records")
			}
			if taken := got.Take(revocationNow, list); len(taken) > 0 {
				t.Errorf("Take accepted %d replayed records", len(taken))
			}
		})
	}
}

// An eviction is withdrawn only by a higher version from the same signer. Replays of lower versions change nothing, and the
// state survives a restart. The last argument of evict and undo is the version.
func TestOnlyTheSignerCanUndoAnEviction(t *testing.T) {
	table := revocationsWith()
	for _, step := range []struct {
		name    string
		record  SignedRevocation
		evicted bool
	}{
		{"eviction", revocationRoot.evict(child.ID(), 1), true},
		{"undo by the evicted node", child.undo(child.ID(), 9), true},
		{"undo by another member", sibling.undo(child.ID(), 9), true},
		{"undo by the signer", revocationRoot.undo(child.ID(), 2), false},
		{"replayed eviction", revocationRoot.evict(child.ID(), 1), false},
		{"second eviction", revocationRoot.evict(child.ID(), 3), true},
		{"replayed undo", revocationRoot.undo(child.ID(), 2), true},
	} {
		table.Take(revocationNow, []SignedRevocation{step.record})
		if got := isEvicted(table, child); got != step.evicted {
			t.Fatalf("after %s: evicted = %t, want %t", step.name, got, step.evicted)
		}
		if got := isEvicted(NewRevocationTable(self.Key(), table.All()), child); got != step.evicted {
			t.Fatalf("after %s and a restart: evicted = %t, want %t", step.name, got, step.evicted)
		}
	}
}

// Records with the same payload but different signers have different hashes. Otherwise, a member could keep an eviction
// from replicating by signing the same payload first.
func TestHashCoversTheSigner(t *testing.T) {
	if revocationRoot.evict(child.ID(), 1).Hash() == child.evict(child.ID(), 1).Hash() {
		t.Error("records from different signers have the same hash")
	}
}

// Later updates do not modify the results that Set and Hashes have returned.
func TestSnapshotsSurviveUpdates(t *testing.T) {
	eviction := revocationRoot.evict(child.ID(), 1)
	table := revocationsWith(eviction)
	set, hashes := table.Set(), table.Hashes()
	table.Take(revocationNow, []SignedRevocation{revocationRoot.undo(child.ID(), 2)})
	if _, err := set.Judge(child.chain); err == nil {
		t.Error("an update changed an earlier result of Set")
	}
	if !slices.Equal(hashes, []uint64{eviction.Hash()}) {
		t.Error("an update changed an earlier result of Hashes")
	}
}

// A record stays in force for revocationKeptFor after it expires, and is then dropped and not accepted again. A record without an
// expiry is never dropped.
func TestExpiredRecordsAreKeptForAGracePeriod(t *testing.T) {
	expiring := revocationRoot.issue(pki.Revocation{Node: child.ID(), Version: 1, Out: true, Until: revocationNow.Unix()})
	table := revocationsWith(expiring, revocationRoot.evict(sibling.ID(), 1))
	if table.Forget(revocationNow.Add(revocationKeptFor)) || !isEvicted(table, child) {
		t.Error("record was dropped within the grace period")
	}
	later := revocationNow.Add(revocationKeptFor + time.Second)
	if !table.Forget(later) || isEvicted(table, child) {
		t.Error("record was kept after the grace period")
	}
	if len(table.Take(later, []SignedRevocation{expiring})) > 0 {
		t.Error("Take accepted a forgotten record again")
	}
	if table.Forget(revocationNow.AddDate(100, 0, 0)) || !isEvicted(table, sibling) {
		t.Error("a permanent record was dropped")
	}
	checkInvariants(t, table)
}

// An empty table catches up with a large one through batches that fit in a message and hold only records that it lacks.
func TestMissingReplicatesInBoundedBatches(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	from := revocationsWith(slices.Concat(revocationRoot.flood(300, 0), self.flood(30, pki.MaxKept))...)
	to := revocationsWith()
	if batch := to.Missing(from.Hashes(), random); len(batch) > 0 {
		t.Fatalf("an empty table sent %d records", len(batch))
	}
	for to.Hash() != from.Hash() {
		batch := from.Missing(to.Hashes(), random)
		if size := sizeOf(batch); size == 0 || size > MaxBatchBytes {
			t.Fatalf("batch has %d bytes, want 1 to %d", size, MaxBatchBytes)
		}
		if taken := to.Take(revocationNow, batch); len(taken) != len(batch) {
			t.Fatalf("only %d of %d records were new to the peer", len(taken), len(batch))
		}
	}
}

// Records that a peer keeps rejecting must not starve the rest.
func TestMissingEventuallyOffersEveryRecord(t *testing.T) {
	const records = 50
	random := rand.New(rand.NewPCG(1, 0))
	table := revocationsWith(child.flood(records, pki.MaxKept)...)
	offered := map[pki.ID]bool{}
	// The records are too large for one batch. The peer reports no hashes, as if it had rejected them all.
	for range 100 {
		for _, s := range table.Missing(nil, random) {
			offered[s.Node] = true
		}
	}
	if len(offered) != records {
		t.Errorf("offered %d of %d records", len(offered), records)
	}
}

// A reinstatement discards what its subject signed in its period, whichever arrives first, but only if
// an ancestor signed it.
func TestReinstatementDiscardsItsPeriod(t *testing.T) {
	// vouch reinstates child, which was evicted from second 10 to second 20. A record's version is the time of its signing
	// in milliseconds, so the period covers versions 10,000 to 19,999.
	vouch := func(by revocationSigner) SignedRevocation {
		return by.issue(pki.Revocation{Node: child.ID(), Joins: 10, Version: 20_000})
	}
	announce := child.issue(pki.Revocation{Token: pki.TokenID{1}, Version: 15_000})
	for _, c := range []struct {
		vouch, record SignedRevocation
		kept          bool
	}{
		{vouch(revocationRoot), child.evict(nodeID(1), 10_000), false},
		{vouch(revocationFounder), child.undo(nodeID(1), 19_999), false},
		{vouch(revocationRoot), child.evict(nodeID(1), 9_999), true},                    // before the period
		{vouch(revocationRoot), child.evict(nodeID(1), 20_000), true},                   // after the period
		{vouch(revocationRoot), announce, true},                                         // announces a token
		{vouch(revocationRoot), grandchild.evict(nodeID(1), 15_000), true},              // signed by another member
		{vouch(sibling), child.evict(nodeID(1), 15_000), true},                          // not an ancestor
		{vouch(grandchild), child.evict(nodeID(1), 15_000), true},                       // not an ancestor
		{revocationRoot.undo(child.ID(), 20_000), child.evict(nodeID(1), 15_000), true}, // states no period
	} {
		for _, order := range [][]SignedRevocation{{c.vouch, c.record}, {c.record, c.vouch}} {
			table := revocationsWith(order[0])
			table.Take(revocationNow, order[1:])
			if holds(table, c.record) != c.kept || table.Hash() != revocationsWith(order...).Hash() {
				t.Errorf("%+v after %+v: want kept = %t and the same table as from one batch",
					order[1].Revocation, order[0].Revocation, c.kept)
			}
		}
	}
}
