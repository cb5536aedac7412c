package records

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var revocationNow = time.Unix(1_800_000_000, 0)

// The test network's admission tree. Tables belong to self, which is the deepest member, so depth
// alone never protects its records.
var (
	revocationFounder = revocationSigner{Identity: testutil.Identity("founder")}
	revocationGenesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), revocationFounder.Identity, "test", revocationNow))

	revocationRoot = revocationFounder.admit("root")
	child          = revocationRoot.admit("child")
	sibling        = revocationRoot.admit("sibling")
	grandchild     = child.admit("grandchild")
	self           = grandchild.admit("self")
)

// A revocationSigner issues revocation records. The founder key has no chain.
type revocationSigner struct {
	*pki.Identity
	chain pki.Chain
}

// admit returns a new member that joined through s.
func (s revocationSigner) admit(name string) revocationSigner {
	id := testutil.Identity(name)
	if s.chain.IsZero() {
		return revocationSigner{id, testutil.Must(pki.AdmitRoot(s.Identity, revocationGenesis, id.Key(), revocationNow))}
	}
	n := pki.Nomination{Network: revocationGenesis.Network(), Nominator: s.Key(), Mode: pki.Server, MayNominate: true}
	return revocationSigner{id, testutil.Must(s.chain.Admit(s.Identity, id.Key(), n, revocationNow))}
}

// issue returns r as a record from s. It omits the signature, which package wire verifies before a
// record reaches the table.
func (s revocationSigner) issue(r pki.Revocation) SignedRevocation {
	r.Signer = s.Key()
	return SignedRevocation{Revocation: r, Statement: pki.Envelope{Key: s.Key(), Payload: r.Payload()}, Chain: s.chain}
}

// evict returns a record by s that evicts the node id.
func (s revocationSigner) evict(id pki.ID, version uint64) SignedRevocation {
	return s.issue(pki.Revocation{Node: id, Version: version, Out: true})
}

// undo returns a record by s that withdraws its eviction of the node id.
func (s revocationSigner) undo(id pki.ID, version uint64) SignedRevocation {
	return s.issue(pki.Revocation{Node: id, Version: version})
}

// flood returns evictions of nodeID(0) to nodeID(n-1), each padded with the given number of pins.
func (s revocationSigner) flood(n, pins int) []SignedRevocation {
	list := make([]SignedRevocation, n)
	kept := make([]pki.ChainPin, pins)
	for i := range list {
		list[i] = s.issue(pki.Revocation{Node: nodeID(i), Version: 1, Out: true, Kept: kept})
	}
	return list
}

// nodeID returns a distinct node ID for each n. None belongs to a member of the test network.
func nodeID(n int) pki.ID {
	id := pki.ID{1}
	binary.BigEndian.PutUint32(id[1:], uint32(n))
	return id
}

// revocationsWith returns a table that received the records in one batch.
func revocationsWith(list ...SignedRevocation) *RevocationTable {
	table := NewRevocationTable(self.Key(), nil)
	table.Take(revocationNow, list)
	return table
}

// accepts offers one record to the table and reports whether it was stored.
func accepts(table *RevocationTable, s SignedRevocation) bool {
	return len(table.Take(revocationNow, []SignedRevocation{s})) == 1
}

// holds reports whether the table stores exactly this record.
func holds(table *RevocationTable, s SignedRevocation) bool {
	r, ok := table.Held(s.Signer, s.Revocation)
	return ok && bytes.Equal(r.Payload(), s.Payload())
}

// isEvicted reports whether the table's records evict the member s.
func isEvicted(table *RevocationTable, s revocationSigner) bool {
	_, err := table.Set().Judge(s.chain)
	return err != nil
}

func hashesOf(list []SignedRevocation) (hashes []uint64) {
	for _, s := range list {
		hashes = append(hashes, s.Hash())
	}
	return hashes
}

func sizeOf(list []SignedRevocation) (size int) {
	for _, s := range list {
		size += s.Size()
	}
	return size
}

// checkInvariants checks the table's limits, and that all derived state matches its records.
func checkInvariants(t *testing.T, table *RevocationTable) {
	t.Helper()
	all := table.All()
	if len(all) > MaxRevocations || sizeOf(all) > MaxRevocationBytes {
		t.Fatalf("table holds %d records of %d bytes, limits are %d and %d", len(all), sizeOf(all), MaxRevocations, MaxRevocationBytes)
	}
	if table.bytes != sizeOf(all) {
		t.Fatalf("table accounts for %d bytes but holds %d", table.bytes, sizeOf(all))
	}
	for i := 1; i < len(all); i++ {
		if all[i].Version > all[i-1].Version {
			t.Fatal("All is not sorted newest first")
		}
	}
	if !slices.Equal(table.Hashes(), slices.Sorted(slices.Values(hashesOf(all)))) {
		t.Fatalf("the %d hashes do not match the %d records", len(table.Hashes()), len(all))
	}
	if (table.Hash() == 0) != (len(all) == 0) {
		t.Fatalf("Hash() = %x with %d records", table.Hash(), len(all))
	}
	if restored := NewRevocationTable(self.Key(), all); restored.Hash() != table.Hash() {
		t.Fatalf("Hash() = %x after a restart, want %x", restored.Hash(), table.Hash())
	}
}
