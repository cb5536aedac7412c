package records

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var certNow = time.Unix(1_800_000_000, 0)

// chainFrom returns a chain whose nominator is determined by seed.
func chainFrom(seed byte) pki.Chain {
	founder := testutil.IdentityFromSeed(bytes.Repeat([]byte{seed}, 32))
	genesis := testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "home", certNow))
	return testutil.Must(pki.AdmitRoot(founder, genesis, testutil.IdentityFromSeed(make([]byte, 32)).Key(), certNow))
}

// revocation returns a member record with which member i revokes its certificates from before the given time.
func revocation(i int, at time.Time, chain pki.Chain) *view.MemberRecord {
	return &view.MemberRecord{
		ID: pki.ID{1, byte(i >> 8), byte(i)}, MinEpoch: uint64(at.Unix()), NotAfter: at.Add(72 * time.Hour).Unix(), Chain: chain,
		Envelope: pki.Envelope{Payload: make([]byte, 1000)},
	}
}

// Only a higher epoch replaces a revocation. A revocation is kept while a certificate that it revokes can be valid, and
// is dropped after that, even if its epoch is far in the future.
func TestRevocationsLastAsLongAsCertificates(t *testing.T) {
	table, chain := NewCertRevocationTable(), chainFrom(1)
	first, second := revocation(1, certNow, chain), revocation(1, certNow.Add(time.Hour), chain)
	if !table.Add(certNow, first) || table.Add(certNow, first) || !table.Add(certNow, second) || table.Add(certNow, first) {
		t.Error("want only a higher epoch to replace a revocation")
	}
	future := revocation(2, certNow, chain)
	future.MinEpoch = 1 << 63
	table.Add(certNow, future)
	noneEvicted := func(pki.Chain) bool { return false }
	epochs := map[pki.ID]uint64{}
	// The longest certificate from before the second revocation is valid for 720 hours.
	table.Prune(certNow.Add(time.Hour+720*time.Hour), noneEvicted)
	table.Raise(epochs)
	if epochs[first.ID] != second.MinEpoch || epochs[future.ID] != future.MinEpoch {
		t.Errorf("while the longest certificate is valid: got minimum epochs %v, want both revocations kept", epochs)
	}
	// The member records expire after 72 hours, which also limits the revocation with the future epoch.
	later := certNow.Add(72*time.Hour + CertRevocationLife + time.Second)
	if !table.Prune(later, noneEvicted) || table.Hash() != 0 || table.Add(later, second) {
		t.Errorf("%d revocations remain after their certificates have expired", len(table.All()))
	}
}

// A table takes MaxCertRevocationsPerIssuer revocations from one issuer, and MaxCertRevocations in all. When it is full, it still raises an epoch,
// and evicting an issuer frees capacity.
func TestTableIsBounded(t *testing.T) {
	table, chains := NewCertRevocationTable(), []pki.Chain{chainFrom(1), chainFrom(2), chainFrom(3)}
	added := make([]int, len(chains))
	for i := range len(chains) * MaxCertRevocations {
		if table.Add(certNow, revocation(i, certNow, chains[i/MaxCertRevocations])) {
			added[i/MaxCertRevocations]++
		}
	}
	if added[0] != MaxCertRevocationsPerIssuer || added[1] != MaxCertRevocations-MaxCertRevocationsPerIssuer || added[2] != 0 {
		t.Errorf("added %v per issuer, want [%d %d 0]", added, MaxCertRevocationsPerIssuer, MaxCertRevocations-MaxCertRevocationsPerIssuer)
	}
	if !table.Add(certNow, revocation(0, certNow.Add(time.Second), chains[0])) {
		t.Error("a full table must still raise an epoch")
	}
	table.Prune(certNow, func(c pki.Chain) bool { return c.Nominator() == chains[0].Nominator() })
	if !table.Add(certNow, revocation(3*MaxCertRevocations, certNow, chains[2])) {
		t.Error("evicting an issuer freed no capacity")
	}
}

// Two tables with random, partly conflicting revocations become equal by pulling batches of limited size from each
// other in turn.
func TestCertRevocationTablesConverge(t *testing.T) {
	random, chain := rand.New(rand.NewPCG(1, 1)), chainFrom(1)
	a, b := NewCertRevocationTable(), NewCertRevocationTable()
	for range 500 {
		table := []*CertRevocationTable{a, b}[random.IntN(2)]
		member := random.IntN(300)
		at := certNow.Add(time.Duration(random.IntN(3)) * time.Second)
		table.Add(certNow, revocation(member, at, chain))
	}
	for round := 0; a.Hash() != b.Hash(); round++ {
		if round == 20 {
			t.Fatal("the tables did not converge")
		}
		size := 0
		for _, c := range b.Missing(a.Held(), random) {
			a.Add(certNow, c)
			size += c.Size()
		}
		if size > MaxBatchBytes {
			t.Fatalf("a batch has %d bytes, want at most %d", size, MaxBatchBytes)
		}
		a, b = b, a
	}
}
