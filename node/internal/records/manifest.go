package records

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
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
