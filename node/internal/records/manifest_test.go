package records

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// randomSet returns a random subset of the numbers below size, both as a SerialSet and as a map.
func randomSet(random *rand.Rand, size int) (SerialSet, map[uint64]bool) {
	var serials []uint64
	members := map[uint64]bool{}
	density := random.Float64()
	for n := range uint64(size) {
		if random.Float64() < density {
			serials = append(serials, n)
			members[n] = true
		}
	}
	return SerialSetOf(serials), members
}

// A random set survives signing and parsing, and its operations agree with the same operations on maps. Shrink returns
// a subset that fits its limit.
func TestSetsMatchMaps(t *testing.T) {
	random, origin := rand.New(rand.NewPCG(1, 1)), testutil.Identity("origin")
	for range 300 {
		a, inA := randomSet(random, 200)
		b, inB := randomSet(random, 200)
		parsed := testutil.Must(ParseManifest(testutil.Must(SignManifest(origin, 200, a)).Encoded))
		if !slices.Equal(parsed.Live, a) || parsed.Origin != origin.ID() || parsed.Purge {
			t.Fatalf("%v was parsed as %+v", a, parsed)
		}
		difference, extended, shrunk := a.Minus(b), a.With(SerialRun{200, 205}), a.Shrink(16)
		for n := range uint64(210) {
			if a.Has(n) != inA[n] || difference.Has(n) != (inA[n] && !inB[n]) || extended.Has(n) != (inA[n] || n >= 200 && n < 205) ||
				shrunk.Has(n) && !inA[n] {
				t.Fatalf("wrong result for %d in %v and %v", n, a, b)
			}
		}
		if len(shrunk.Encode()) > 16 {
			t.Fatalf("Shrink(16) returned %v, which takes more than 16 bytes", shrunk)
		}
	}
}

// The serial numbers that remain after a random half of a full store is replaced, which is the worst case for one load,
// take at most half of MaxSerialSet. Such a load therefore needs no renumbering.
func TestHalfOfAFullStoreFits(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	var kept []uint64
	for n := range uint64(100_000) {
		if random.IntN(2) == 0 {
			kept = append(kept, 1<<50+n)
		}
	}
	if size := len(SerialSetOf(kept).Encode()); size > MaxSerialSet/2 {
		t.Errorf("the set takes %d bytes, want at most %d", size, MaxSerialSet/2)
	}
}

// Parse rejects manifests that are malformed or not signed by their origin, and a valid one with any byte changed. A
// member could otherwise forge a manifest to delete another node's samples.
func TestForgedManifestsAreRejected(t *testing.T) {
	victim, attacker := testutil.Identity("victim"), testutil.Identity("attacker")
	good := testutil.Must(SignManifest(victim, 100, SerialSet{{3, 9}})).Encoded
	id := victim.ID()
	forged := ManifestHeader{Origin: id, Version: 101}
	signed := testutil.Must(attacker.Sign("g2g/manifest/v1", [32]byte{}, payload(forged, nil)))
	bad := map[string][]byte{
		"another signer":                slices.Concat(forged.append(nil), signed.Key[:], signed.Signature),
		"an emptied set":                good[:headerSize],
		"a truncated header":            good[:headerSize-1],
		"numbers beyond its version":    testutil.Must(SignManifest(victim, 5, SerialSet{{3, 9}})).Encoded,
		"a version that cannot grow":    PurgeManifest(id, 1<<63).Encoded,
		"a purge of the unknown origin": PurgeManifest([32]byte{}, 1).Encoded,
	}
	for what, b := range bad {
		if _, err := ParseManifest(b); err == nil {
			t.Errorf("a manifest with %s was accepted", what)
		}
	}
	for i := range good {
		changed := bytes.Clone(good)
		changed[i] ^= 1
		if _, err := ParseManifest(changed); err == nil {
			t.Errorf("a change of byte %d was accepted", i)
		}
	}
}

// Every set has one encoding: whatever decodes without an error encodes to the same bytes.
func FuzzSet(f *testing.F) {
	f.Add(SerialSet{{0, 1}, {5, 900}, {1 << 50, 1<<50 + 7}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeSet(b, 1<<63-1); err == nil && !bytes.Equal(s.Encode(), b) {
			t.Errorf("%x decodes to %v, which encodes to %x", b, s, s.Encode())
		}
	})
}
