package rulings

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

func TestFullTableDropsOnlyLowerPriorityRecords(t *testing.T) {
	testenv.Long(t)
	for limit, pins := range map[string]int{"count limit": 0, "byte limit": pki.MaxKept} {
		for _, c := range []struct {
			name              string
			flooder, newcomer signer
			want              bool
		}{
			{"founder displaces root", root, founder, true},
			{"shallower displaces deeper", child, root, true},
			{"deeper is rejected", child, grandchild, false},
			{"equal depth is rejected", grandchild, child.admit("cousin"), false},
			{"own displaces founder", founder, self, true},
			{"own is never displaced", self, founder, false},
			{"member displaces evicted", sibling, grandchild, true},
			{"evicted is rejected", grandchild, sibling, false},
		} {
			t.Run(limit+"/"+c.name, func(t *testing.T) {
				table := tableWith()
				if c.flooder.ID() == sibling.ID() || c.newcomer.ID() == sibling.ID() {
					table = tableWith(founder.evict(sibling.ID(), 1))
				}
				size := c.flooder.flood(1, pins)[0].Size()
				table.Take(now, c.flooder.flood(min(Max, MaxBytes/size)+1, pins))
				if all := table.All(); len(all) < Max && sizeOf(all)+size <= MaxBytes {
					t.Fatalf("table stopped at %d records of %d bytes", len(all), sizeOf(all))
				}
				// The first record may still fit into the bytes that the flood left over.
				records := c.newcomer.flood(2, pins)
				table.Take(now, records)
				if got := holds(table, records[1]); got != c.want {
					t.Errorf("stored = %t, want %t", got, c.want)
				}
				checkInvariants(t, table)
			})
		}
	}
}

func TestFullTableDropsEvictedSignersThenTheDeepest(t *testing.T) {
	victims := slices.Concat(sibling.flood(1, 0), grandchild.flood(1, 0), child.flood(1, 0))
	table := tableWith(slices.Concat(victims, []Sealed{root.evict(sibling.ID(), 1)}, root.flood(Max, 0)[4:])...)
	for i, victim := range victims {
		if !holds(table, victim) || !accepts(table, founder.evict(nodeID(i), 1)) || holds(table, victim) {
			t.Fatalf("record %d was not dropped in its turn", i)
		}
		if got := len(table.All()); got != Max {
			t.Fatalf("table holds %d records, want %d", got, Max)
		}
	}
}

func TestFullTablesDropTheSameRecords(t *testing.T) {
	list := slices.Concat(child.flood(Max, 0), root.flood(10, 0))
	if a, b := tableWith(list...), tableWith(list...); a.Hash() != b.Hash() {
		t.Error("tables differ after the same input")
	}
}

func TestFullTableAcceptsUpdates(t *testing.T) {
	for _, pins := range []int{0, pki.MaxKept} {
		flood := child.flood(Max, pins)
		table := tableWith(flood...)
		update := flood[0].Ruling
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
	table := tableWith(slices.Concat(
		self.admit("deepest").flood(1, 0), grandchild.flood(1, 0), child.flood(Max-2, 0))...)
	update := founder.admit("grandchild").evict(nodeID(0), 2)
	batch := []Sealed{root.evict(nodeID(0), 1), update, root.evict(nodeID(1), 1)}
	table.Take(now, batch)
	for i, s := range batch {
		if !holds(table, s) {
			t.Errorf("record %d of the batch is missing", i)
		}
	}
	checkInvariants(t, table)
}

func TestSizeCoversPayloadSignatureAndChain(t *testing.T) {
	for s := root; ; s = s.admit(fmt.Sprint("depth ", s.chain.Depth())) {
		record := s.flood(1, pki.MaxKept)[0]
		content := len(record.Payload()) + len(record.Sealer) + pki.SealSize + len(s.chain.Bytes())
		if size := record.Size(); size < content || size > MaxBatchBytes {
			t.Errorf("depth %d: Size() = %d, want %d to %d", s.chain.Depth(), size, content, MaxBatchBytes)
		}
		if s.chain.NominateError() != nil {
			return
		}
	}
}

func TestSpreadsIsRateLimitedPerSigner(t *testing.T) {
	table := tableWith()
	for _, step := range []struct {
		name   string
		signer signer
		after  time.Duration
		want   int
	}{
		{"initial burst", child, 0, records.PushBurst},
		{"another signer", root, 0, records.PushBurst},
		{"one per second", child, 3 * time.Second, 3},
		{"burst after an idle hour", child, time.Hour, records.PushBurst},
	} {
		got := 0
		for range 2 * records.PushBurst {
			if table.Spreads(now.Add(step.after), step.signer.Key()) {
				got++
			}
		}
		if got != step.want {
			t.Errorf("%s: %d records forwarded, want %d", step.name, got, step.want)
		}
	}
}

func TestRejectedRecordDropsNothing(t *testing.T) {
	eviction := grandchild.evict(self.ID(), 1)
	table := tableWith(eviction)
	flood := child.flood(Max, 250)
	fits := (MaxBytes - eviction.Size()) / flood[0].Size()
	table.Take(now, flood[:fits])
	if !accepts(table, flood[fits]) && !holds(table, eviction) {
		t.Error("a rejected record displaced another")
	}
	checkInvariants(t, table)
}

// The signer has rejoined closer to the founder, so the record that it replaces is also the first
// candidate for dropping. Its size must not be subtracted twice.
func TestUpdateWithAShorterChainKeepsTheByteLimit(t *testing.T) {
	table := tableWith(slices.Concat(grandchild.flood(1, 150), root.flood(800, pki.MaxKept))...)
	for i := Max; table.bytes+root.evict(nodeID(i), 1).Size() <= MaxBytes; i++ {
		table.put(root.issue(pki.Ruling{Node: nodeID(i), Version: 1, Kept: make([]pki.ChainPin, min(100, (MaxBytes-table.bytes)/200))}))
	}
	table.changed()
	checkInvariants(t, table)
	update := pki.Ruling{Node: nodeID(0), Version: 2, Out: true, Kept: make([]pki.ChainPin, pki.MaxKept)}
	table.Take(now, []Sealed{root.admit("grandchild").issue(update)})
	checkInvariants(t, table)
}

// The eviction of a member that has filled the table must displace one of that member's records, not a deeper one.
func TestEvictionDisplacesTheRecordsOfItsSubject(t *testing.T) {
	honest := grandchild.evict(nodeID(0), 1)
	table := tableWith(append(sibling.flood(7, 0), honest)...)
	table.Limit = 8
	if _, err := table.Displaces(now, []Sealed{root.evict(nodeID(1), 1)}); !errors.Is(err, records.ErrFull) {
		t.Errorf("Displaces for a record that would drop one in force: got %v, want ErrFull", err)
	}
	batch := []Sealed{root.evict(nodeID(1), 1), root.evict(sibling.ID(), 1)}
	if dropped, err := table.Displaces(now, batch); err != nil || len(dropped) != 2 {
		t.Errorf("Displaces returned %d records, %v; want 2", len(dropped), err)
	}
	if taken := table.Take(now, batch); len(taken) != 2 || !holds(table, honest) {
		t.Errorf("took %d records and kept the deeper one = %t, want 2 and true", len(taken), holds(table, honest))
	}
}

func TestReplayedEvictionDisplacesNothing(t *testing.T) {
	table := tableWith(append(sibling.flood(7, 0), root.issue(pki.Ruling{Node: sibling.ID(), Version: 2}))...)
	table.Limit = 8
	if taken := table.Take(now, []Sealed{root.evict(sibling.ID(), 1), grandchild.evict(nodeID(0), 1)}); len(taken) > 0 {
		t.Errorf("took %d records, want 0", len(taken))
	}
}

// An old network's table stays full. If nodes kept different records, they would pull from each other forever.
func TestTablesFullOfEvictedSignersConverge(t *testing.T) {
	old, eviction := sibling.flood(13, 0), root.evict(sibling.ID(), 1)
	token := sibling.issue(pki.Ruling{Token: pki.TokenID{1}, Mode: pki.Server, Version: 1})
	a, b := tableWith(append(old[:6:6], token, eviction)...), tableWith(append(old[6:], eviction)...)
	a.Limit, b.Limit = 8, 8
	for range 3 {
		a.Take(now, b.All())
		b.Take(now, a.All())
	}
	if a.Hash() != b.Hash() || !holds(b, token) {
		t.Errorf("tables equal = %t and standing token kept = %t, want both", a.Hash() == b.Hash(), holds(b, token))
	}
}
