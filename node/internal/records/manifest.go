package records

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// The node that loads a sample is its origin and gives it a serial number. The origin's manifest
// lists the serial numbers that are still in use. A deletion is therefore the absence of a number,
// and takes no space however many samples were deleted.
//
// A tombstone for each deleted sample would need unlimited space, and a sample would return once its tombstone was
// forgotten. A generation number per load would avoid that, but replacing one row would then invalidate all the
// others. The labels of samples are not signed, because that would add 64 bytes and a verification to each.

const (
	// MaxSerialSet is the maximum size of a manifest's encoded set, in bytes.
	MaxSerialSet = 32 << 10

	purgeSize  = len(pki.ID{}) + 8
	headerSize = purgeSize + len(pki.Key{}) + pki.SignatureSize
)

// A ManifestHeader identifies one version of an origin's manifest.
type ManifestHeader struct {
	Origin pki.ID
	// Version increases with each change and exceeds every serial number that the origin has used.
	Version uint64
	// PurgeManifest marks a manifest that another member issued to delete the origin's samples. It is empty
	// and unsigned, and the origin can override it.
	Purge bool
}

// ManifestClock returns the version that corresponds to a time. Versions follow the clock so that a node
// does not reuse serial numbers after it is restored from a backup.
func ManifestClock(now time.Time) uint64 { return uint64(max(0, now.UnixMicro())) }

// Supersedes reports whether h is newer than other, which may be the zero ManifestHeader.
func (h ManifestHeader) Supersedes(other ManifestHeader) bool {
	if h.Version != other.Version {
		return h.Version > other.Version
	}
	return h.Purge && !other.Purge
}

// Hash returns a hash of the header.
func (h ManifestHeader) Hash() uint64 {
	b := h.append(nil)
	if h.Purge {
		b = append(b, 1)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// append appends the origin and the version to b.
func (h ManifestHeader) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(append(b, h.Origin[:]...), h.Version)
}

// A Manifest lists the serial numbers of the samples that an origin has not deleted.
type Manifest struct {
	ManifestHeader
	Live    SerialSet
	Encoded []byte
}

// SignManifest returns the identity's manifest. All numbers in live must be below version.
func SignManifest(identity *pki.Identity, version uint64, live SerialSet) (Manifest, error) {
	h, set := ManifestHeader{Origin: identity.ID(), Version: version}, live.Encode()
	signed, err := identity.Sign(pki.DomainManifest, pki.NetworkID{}, payload(h, set))
	if err != nil {
		return Manifest{}, fmt.Errorf("sign manifest: %w", err)
	}
	return Manifest{h, live, slices.Concat(h.append(nil), signed.Key[:], signed.Signature, set)}, nil
}

// PurgeManifest returns a manifest that deletes the origin's samples up to a version.
func PurgeManifest(origin pki.ID, version uint64) Manifest {
	h := ManifestHeader{Origin: origin, Version: version, Purge: true}
	return Manifest{ManifestHeader: h, Encoded: h.append(nil)}
}

// payload returns the bytes that a manifest's signature covers: the header and the hash of the encoded set.
func payload(h ManifestHeader, set []byte) []byte {
	sum := sha256.Sum256(set)
	return append(h.append(nil), sum[:]...)
}

// ParseManifestHeader reads the header of an encoded manifest without verifying it.
func ParseManifestHeader(b []byte) (ManifestHeader, error) {
	tooShort := len(b) != purgeSize && len(b) < headerSize
	if tooShort || len(b) > headerSize+MaxSerialSet {
		return ManifestHeader{}, fmt.Errorf("invalid manifest length (%d bytes)", len(b))
	}
	h := ManifestHeader{Origin: pki.ID(b), Version: binary.BigEndian.Uint64(b[len(pki.ID{}):]), Purge: len(b) == purgeSize}
	if h.Origin.IsZero() || h.Version == 0 || h.Version > math.MaxInt64 {
		return ManifestHeader{}, errors.New("invalid manifest origin or version")
	}
	return h, nil
}

// ParseManifest verifies and decodes a manifest. The result does not share memory with b.
func ParseManifest(b []byte) (Manifest, error) {
	h, err := ParseManifestHeader(b)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{ManifestHeader: h, Encoded: slices.Clone(b)}
	if h.Purge {
		return m, nil
	}
	set := b[headerSize:]
	signed := pki.Envelope{Key: pki.Key(b[purgeSize:]), Payload: payload(h, set), Signature: b[headerSize-pki.SignatureSize : headerSize]}
	if signed.Key.ID() != h.Origin {
		return Manifest{}, errors.New("the manifest is not signed by its origin")
	}
	if err := signed.Verify(pki.DomainManifest, pki.NetworkID{}); err != nil {
		return Manifest{}, fmt.Errorf("verify manifest: %w", err)
	}
	if m.Live, err = decodeSet(set, h.Version); err != nil {
		return Manifest{}, err
	}
	return m, nil
}

// A SerialRun is the serial numbers from From up to, but not including, To.
type SerialRun struct{ From, To uint64 }

// A SerialSet is a set of serial numbers. Its runs are sorted, are not empty and do not touch each other.
type SerialSet []SerialRun

// SerialSetOf returns the set of the given numbers. It sorts its argument.
func SerialSetOf(serials []uint64) (s SerialSet) {
	slices.Sort(serials)
	for _, n := range serials {
		s = s.extend(SerialRun{n, n + 1})
	}
	return s
}

// With returns the union of s and r, which must not start before the last run of s does.
func (s SerialSet) With(r SerialRun) SerialSet { return slices.Clone(s).extend(r) }

// extend is like With, but modifies s.
func (s SerialSet) extend(r SerialRun) SerialSet {
	last := len(s) - 1
	switch {
	case r.From >= r.To: // r is empty
	case last >= 0 && r.From <= s[last].To:
		s[last].To = max(s[last].To, r.To)
	default:
		s = append(s, r)
	}
	return s
}

// Has reports whether the set contains a number.
func (s SerialSet) Has(serial uint64) bool {
	i, found := slices.BinarySearchFunc(s, serial, func(r SerialRun, n uint64) int { return cmp.Compare(r.From, n) })
	inPreviousRun := i > 0 && serial < s[i-1].To
	return found || inPreviousRun
}

// Minus returns the numbers of s that are not in other.
func (s SerialSet) Minus(other SerialSet) (rest SerialSet) {
	for _, r := range s {
		for ; len(other) > 0 && other[0].From < r.To; other = other[1:] {
			rest = rest.extend(SerialRun{r.From, other[0].From})
			r.From = max(r.From, other[0].To)
			if other[0].To > r.To {
				break // it may also cover part of the next run
			}
		}
		rest = rest.extend(r)
	}
	return rest
}

// Union returns the numbers that are in s or in other.
func (s SerialSet) Union(other SerialSet) SerialSet {
	// The union is the complement of what is in neither set.
	all := SerialSet{{0, math.MaxUint64}}
	return all.Minus(all.Minus(s).Minus(other))
}

// Shrink returns s if its encoding fits in limit bytes. Otherwise it omits the shortest runs until a
// quarter of the limit is free.
func (s SerialSet) Shrink(limit int) SerialSet {
	if len(s.Encode()) <= limit {
		return s
	}
	longest := slices.Clone(s)
	slices.SortStableFunc(longest, func(a, b SerialRun) int { return cmp.Compare(b.To-b.From, a.To-a.From) })
	for len(s.Encode()) > limit*3/4 {
		longest = longest[:len(longest)*9/10]
		s = slices.SortedFunc(slices.Values(longest), func(a, b SerialRun) int { return cmp.Compare(a.From, b.From) })
	}
	return s
}

// Encode returns the lengths of the gaps and runs, alternating, in the Elias gamma code. The first
// gap starts at -1, so that no length is 0.
func (s SerialSet) Encode() (b []byte) {
	bitsUsed := 0
	write := func(n uint64) {
		width := bits.Len64(n)
		// The code of n is width-1 zeros, followed by the width bits of n.
		for i := 2*width - 2; i >= 0; i-- {
			if bitsUsed%8 == 0 {
				b = append(b, 0)
			}
			b[bitsUsed/8] |= byte(n>>i&1) << (7 - bitsUsed%8)
			bitsUsed++
		}
	}
	end := ^uint64(0)
	for _, r := range s {
		write(r.From - end)
		write(r.To - r.From)
		end = r.To
	}
	return b
}

var errSet = errors.New("malformed set of serial numbers")

// ParseSerialSet parses a set that is not part of a manifest.
func ParseSerialSet(b []byte) (SerialSet, error) {
	if len(b) > MaxSerialSet {
		return nil, errSet
	}
	return decodeSet(b, math.MaxInt64)
}

// decodeSet parses the result of Encode. All numbers must be below limit.
func decodeSet(b []byte, limit uint64) (s SerialSet, err error) {
	var (
		n            uint64 // the length that is being read
		zeros, width int    // leading zeros of its code, and bits read after them
		from         uint64
		inRun        bool
	)
	at := ^uint64(0) // the first gap starts at -1
	for i := range 8 * len(b) {
		bit := uint64(b[i/8] >> (7 - i%8) & 1)
		if width == 0 && bit == 0 {
			zeros++
			continue
		}

		n = n<<1 | bit
		width++
		if width <= zeros {
			continue
		}

		at += n
		if zeros > 62 || at > limit {
			return nil, errSet
		}
		if inRun {
			s = append(s, SerialRun{from, at})
		}

		from = at
		inRun = !inRun // gaps and runs alternate
		n = 0
		zeros, width = 0, 0
	}

	// The input must end after a whole run, with less than a byte of padding.
	if inRun || width > 0 || zeros > 7 {
		return nil, errSet
	}
	return s, nil
}
