package records

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// One signer fills the table, and a newcomer's record then displaces one only if it has a higher priority. The table's own
// records (self) come first, then those of signers closer to the founder, and last those of evicted signers.
func TestFullTableDropsOnlyLowerPriorityRecords(t *testing.T) {
	testenv.Long(t)
	// Small records reach the limit on their number first. Records padded with pins reach the limit on their size.
	for limit, pins := range map[string]int{"count limit": 0, "byte limit": pki.MaxKept} {
		for _, c := range []struct {
			name              string
			flooder, newcomer revocationSigner
			want              bool
		}{
			{"founder displaces root", revocationRoot, revocationFounder, true},
			{"shallower displaces deeper", child, revocationRoot, true},
			{"deeper is rejected", child, grandchild, false},
			{"equal depth is rejected", grandchild, child.admit("cousin"), false},
			{"own displaces founder", revocationFounder, self, true},
			{"own is never displaced", self, revocationFounder, false},
			{"member displaces evicted", sibling, grandchild, true},
			{"evicted is rejected", grandchild, sibling, false},
		} {
			t.Run(limit+"/"+c.name, func(t *testing.T) {
				table := revocationsWith()
				// sibling plays the evicted signer.
				if c.flooder.ID() == sibling.ID() || c.newcomer.ID() == sibling.ID() {
					table = revocationsWith(revocationFounder.evict(sibling.ID(), 1))
				}
				recordSize := c.flooder.flood(1, pins)[0].Size()
				table.Take(revocationNow, c.flooder.flood(min(MaxRevocations, MaxRevocationBytes/recordSize)+1, pins))
				if all := table.All(); len(all) < MaxRevocations && sizeOf(all)+recordSize <= MaxRevocationBytes {
					t.Fatalf("table stopped at %d records of %d bytes", len(all), sizeOf(all))
				}
				// The first record may still fit into the bytes that the flood left over.
				offered := c.newcomer.flood(2, pins)
				table.Take(revocationNow, offered)
				if got := holds(table, offered[1]); got != c.want {
					t.Errorf("stored = %t, want %t", got, c.want)
				}
				checkInvariants(t, table)
			})
		}
	}
}

// A full table drops the record of an evicted signer (sibling) first, and then those of the deepest signers.
func TestFullTableDropsEvictedSignersThenTheDeepest(t *testing.T) {
	victims := slices.Concat(sibling.flood(1, 0), grandchild.flood(1, 0), child.flood(1, 0))
	// The three victims, the eviction and MaxRevocations-4 of root's records fill the table.
	table := revocationsWith(slices.Concat(victims, []SignedRevocation{revocationRoot.evict(sibling.ID(), 1)}, revocationRoot.flood(MaxRevocations, 0)[4:])...)
	for i, victim := range victims {
		// Each new record by the founder key displaces the next victim.
		if !holds(table, victim) || !accepts(table, revocationFounder.evict(nodeID(i), 1)) || holds(table, victim) {
			t.Fatalf("record %d was not dropped in its turn", i)
		}
		if got := len(table.All()); got != MaxRevocations {
			t.Fatalf("table holds %d records, want %d", got, MaxRevocations)
		}
	}
}

// Two tables that overflow with the same input drop the same records, whatever the iteration order of their maps.
func TestFullTablesDropTheSameRecords(t *testing.T) {
	list := slices.Concat(child.flood(MaxRevocations, 0), revocationRoot.flood(10, 0))
	if a, b := revocationsWith(list...), revocationsWith(list...); a.Hash() != b.Hash() {
		t.Error("tables differ after the same input")
	}
}

// A table that is at its limit on number or size still accepts a new version of a stored record.
func TestFullTableAcceptsUpdates(t *testing.T) {
	for _, pins := range []int{0, pki.MaxKept} {
		flood := child.flood(MaxRevocations, pins)
		table := revocationsWith(flood...)
		update := flood[0].Revocation
		update.Version++
		if !accepts(table, child.issue(update)) {
			t.Errorf("%d pins: an update of the same size was rejected", pins)
		}
		checkInvariants(t, table)
	}
}

// A batch can replace a record that was already a candidate for dropping. Here its signer has
// rejoined closer to the founder, so the update has a higher priority than the original.
func TestUpdateWithinABatchKeepsItsOwnPriority(t *testing.T) {
	// The table is full. The record of "deepest" is the first candidate for dropping, and grandchild's is the second.
	table := revocationsWith(slices.Concat(
		self.admit("deepest").flood(1, 0), grandchild.flood(1, 0), child.flood(MaxRevocations-2, 0))...)
	update := revocationFounder.admit("grandchild").evict(nodeID(0), 2)
	// The first record causes the ranking. The third must not displace the update because of the original's rank.
	batch := []SignedRevocation{revocationRoot.evict(nodeID(0), 1), update, revocationRoot.evict(nodeID(1), 1)}
	table.Take(revocationNow, batch)
	for i, s := range batch {
		if !holds(table, s) {
			t.Errorf("record %d of the batch is missing", i)
		}
	}
	checkInvariants(t, table)
}

// At every depth of the signer, Size covers the content of a record with the most pins, and the record fits in one batch.
func TestSizeCoversPayloadSignatureAndChain(t *testing.T) {
	for s := revocationRoot; ; s = s.admit(fmt.Sprint("depth ", s.chain.Depth())) {
		record := s.flood(1, pki.MaxKept)[0]
		content := len(record.Payload()) + len(record.Signer) + pki.SignatureSize + len(s.chain.Bytes())
		if size := record.Size(); size < content || size > MaxBatchBytes {
			t.Errorf("depth %d: Size() = %d, want %d to %d", s.chain.Depth(), size, content, MaxBatchBytes)
		}
		if s.chain.NominateError() != nil {
			return
		}
	}
}

// Each signer may have a burst of records pushed at once, and then one per second. Each step tries twice the burst.
func TestSpreadsIsRateLimitedPerSigner(t *testing.T) {
	table := revocationsWith()
	for _, step := range []struct {
		name   string
		signer revocationSigner
		after  time.Duration
		want   int
	}{
		{"initial burst", child, 0, PushBurst},
		{"another signer", revocationRoot, 0, PushBurst},
		{"one per second", child, 3 * time.Second, 3},
		{"burst after an idle hour", child, time.Hour, PushBurst},
	} {
		got := 0
		for range 2 * PushBurst {
			if table.Spreads(revocationNow.Add(step.after), step.signer.Key()) {
				got++
			}
		}
		if got != step.want {
			t.Errorf("%s: %d records forwarded, want %d", step.name, got, step.want)
		}
	}
}

// If dropping a lower-priority record would not free enough bytes for a new one, the table must not drop it and then reject
// the new record anyway.
func TestRejectedRecordDropsNothing(t *testing.T) {
	eviction := grandchild.evict(self.ID(), 1)
	table := revocationsWith(eviction)
	// Fill the byte limit with large records, which outrank the small eviction but not each other.
	flood := child.flood(MaxRevocations, 250)
	fitting := (MaxRevocationBytes - eviction.Size()) / flood[0].Size()
	table.Take(revocationNow, flood[:fitting])
	if !accepts(table, flood[fitting]) && !holds(table, eviction) {
		t.Error("a rejected record displaced another")
	}
	checkInvariants(t, table)
}

// The signer has rejoined closer to the founder, so the record that it replaces is also the first
// candidate for dropping. Its size must not be subtracted twice.
func TestUpdateWithAShorterChainKeepsTheByteLimit(t *testing.T) {
	table := revocationsWith(slices.Concat(grandchild.flood(1, 150), revocationRoot.flood(800, pki.MaxKept))...)
	// Fill the remaining bytes with ever smaller records, until not even the smallest fits.
	for i := MaxRevocations; table.bytes+revocationRoot.evict(nodeID(i), 1).Size() <= MaxRevocationBytes; i++ {
		table.put(revocationRoot.issue(pki.Revocation{Node: nodeID(i), Version: 1, Kept: make([]pki.ChainPin, min(100, (MaxRevocationBytes-table.bytes)/200))}))
	}
	table.changed()
	checkInvariants(t, table)

	// The update is larger than grandchild's original record. checkInvariants checks the byte limit.
	update := pki.Revocation{Node: nodeID(0), Version: 2, Out: true, Kept: make([]pki.ChainPin, pki.MaxKept)}
	table.Take(revocationNow, []SignedRevocation{revocationRoot.admit("grandchild").issue(update)})
	checkInvariants(t, table)
}

// The eviction of a member that has filled the table must displace one of that member's records, not a deeper one.
func TestEvictionDisplacesTheRecordsOfItsSubject(t *testing.T) {
	honest := grandchild.evict(nodeID(0), 1)
	table := revocationsWith(append(sibling.flood(7, 0), honest)...)
	table.Limit = 8 // the table is full
	if _, err := table.Displaces(revocationNow, []SignedRevocation{revocationRoot.evict(nodeID(1), 1)}); !errors.Is(err, ErrFull) {
		t.Errorf("Displaces for a record that would drop one in force: got %v, want ErrFull", err)
	}
	// Together with the eviction of sibling, the same record displaces one that is no longer in force.
	batch := []SignedRevocation{revocationRoot.evict(nodeID(1), 1), revocationRoot.evict(sibling.ID(), 1)}
	if dropped, err := table.Displaces(revocationNow, batch); err != nil || len(dropped) != 2 {
		t.Errorf("Displaces returned %d records, %v; want 2", len(dropped), err)
	}
	if taken := table.Take(revocationNow, batch); len(taken) != 2 || !holds(table, honest) {
		t.Errorf("took %d records and kept the deeper one = %t, want 2 and true", len(taken), holds(table, honest))
	}
}

// A replayed eviction that its signer has since withdrawn must not lower the priority of its subject's records. Otherwise,
// the deeper grandchild's record would displace one of sibling's.
func TestReplayedEvictionDisplacesNothing(t *testing.T) {
	table := revocationsWith(append(sibling.flood(7, 0), revocationRoot.issue(pki.Revocation{Node: sibling.ID(), Version: 2}))...)
	table.Limit = 8 // the table is full
	if taken := table.Take(revocationNow, []SignedRevocation{revocationRoot.evict(sibling.ID(), 1), grandchild.evict(nodeID(0), 1)}); len(taken) > 0 {
		t.Errorf("took %d records, want 0", len(taken))
	}
}

// An old network's table stays full. If nodes kept different records, they would pull from each other forever.
func TestTablesFullOfEvictedSignersConverge(t *testing.T) {
	old := sibling.flood(13, 0)
	eviction := revocationRoot.evict(sibling.ID(), 1)
	announcement := sibling.issue(pki.Revocation{Token: pki.TokenID{1}, Mode: pki.Server, Version: 1})
	// Each table holds the eviction and 7 different records of the evicted sibling. Only a has the standing token's.
	a, b := revocationsWith(append(old[:6:6], announcement, eviction)...), revocationsWith(append(old[6:], eviction)...)
	a.Limit, b.Limit = 8, 8
	for range 3 {
		a.Take(revocationNow, b.All())
		b.Take(revocationNow, a.All())
	}
	if a.Hash() != b.Hash() || !holds(b, announcement) {
		t.Errorf("tables equal = %t and standing token kept = %t, want both", a.Hash() == b.Hash(), holds(b, announcement))
	}
}
