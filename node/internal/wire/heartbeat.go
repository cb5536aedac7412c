package wire

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A heartbeat is encoded in big-endian order as: index u16, low bits of its member record's
// sequence u16, sequence u16, age u16, hash chain link (16 bytes).
//
// A digest entry is: salted hash u32, heartbeat sequence u16, and the low 32 bits of the member
// record's sequence as a zigzag varint delta from the previous entry. Those sequences follow the
// clock, so most are close together.
const (
	heartbeatSize  = 2 + 2 + 2 + 2 + len(view.Link{})
	minDigestEntry = 4 + 2 + 1

	ageUnit = 10 * time.Millisecond // of a heartbeat's age
)

// parseHeartbeats parses up to gossip.MaxHeartbeats heartbeats with distinct indexes below limit.
func parseHeartbeats(b []byte, limit int) ([]gossip.IndexedHeartbeat, error) {
	n, err := countOf("heartbeats", b, heartbeatSize, gossip.MaxHeartbeats)
	if err != nil || n == 0 {
		return nil, err
	}
	heartbeats := make([]gossip.IndexedHeartbeat, 0, n)
	seen := make(map[int]bool, n)
	for ; len(b) > 0; b = b[heartbeatSize:] {
		heartbeat := parseHeartbeat(b)
		switch {
		case heartbeat.Index >= limit:
			return nil, fmt.Errorf("heartbeat index %d is out of range (%d entries)", heartbeat.Index, limit)
		case seen[heartbeat.Index]:
			return nil, fmt.Errorf("duplicate heartbeat at index %d", heartbeat.Index)
		case heartbeat.Sequence == 0 || heartbeat.Sequence > view.HashChainLength:
			return nil, fmt.Errorf("heartbeat sequence %d is out of range (1 to %d)", heartbeat.Sequence, view.HashChainLength)
		}
		seen[heartbeat.Index] = true
		heartbeats = append(heartbeats, heartbeat)
	}
	return heartbeats, nil
}

// parseHeartbeat decodes the first heartbeatSize bytes of b without validating the fields.
func parseHeartbeat(b []byte) gossip.IndexedHeartbeat {
	return gossip.IndexedHeartbeat{
		Index:          int(binary.BigEndian.Uint16(b)),
		RecordSequence: binary.BigEndian.Uint16(b[2:]),
		Heartbeat: view.Heartbeat{
			Sequence: uint64(binary.BigEndian.Uint16(b[4:])),
			Age:      time.Duration(binary.BigEndian.Uint16(b[6:])) * ageUnit,
			Link:     view.Link(b[8:heartbeatSize]),
		},
	}
}

// countOf returns the number of items of the given size in b. It returns an error if the last item
// is incomplete or there are more than limit. The items are called what in errors.
func countOf(what string, b []byte, size, limit int) (int, error) {
	if len(b)%size != 0 {
		return 0, fmt.Errorf("%s: length %d is not a multiple of %d bytes", what, len(b), size)
	}
	if n := len(b) / size; n > limit {
		return 0, fmt.Errorf("%d %s exceed the limit of %d", n, what, limit)
	}
	return len(b) / size, nil
}

// checkIndexes returns an error if a heartbeat does not match the member record at its index. Index
// firstRecord refers to records[0]. Lower indexes refer to entries of the request, such as its
// digest, and are not checked here.
func checkIndexes(heartbeats []gossip.IndexedHeartbeat, firstRecord int, records []*view.MemberRecord) error {
	for _, b := range heartbeats {
		if b.Index >= firstRecord && b.RecordSequence != lowSequence(records[b.Index-firstRecord]) {
			return fmt.Errorf("heartbeat at index %d does not match its member record", b.Index)
		}
	}
	return nil
}

// lowSequence returns the low 16 bits of a member record's sequence, which a heartbeat carries.
func lowSequence(c *view.MemberRecord) uint16 { return uint16(c.Sequence) } //nolint:gosec // truncation is intended

// heartbeatBytes encodes heartbeats in the format that parseHeartbeats reads.
func heartbeatBytes(heartbeats []gossip.IndexedHeartbeat) []byte {
	b := make([]byte, 0, len(heartbeats)*heartbeatSize)
	for _, heartbeat := range heartbeats {
		b = binary.BigEndian.AppendUint16(b, uint16(heartbeat.Index)) //nolint:gosec // below MaxDigest and MaxMemberRecords
		b = binary.BigEndian.AppendUint16(b, heartbeat.RecordSequence)
		b = binary.BigEndian.AppendUint16(b, uint16(heartbeat.Sequence)) //nolint:gosec // at most HashChainLength
		b = binary.BigEndian.AppendUint16(b, ageUnits(heartbeat.Age))
		b = append(b, heartbeat.Link[:]...)
	}
	return b
}

// ageUnits converts a heartbeat's age to multiples of ageUnit, up to the maximum of 16 bits. It
// rounds up, so that forwarding never makes a heartbeat younger.
func ageUnits(age time.Duration) uint16 {
	if age <= 0 {
		return 0
	}
	units := age / ageUnit
	if age%ageUnit > 0 {
		units++
	}
	return uint16(min(units, math.MaxUint16))
}

// parseOwnHeartbeat parses the optional heartbeat of a message's sender. Sequence is 0 for none.
func parseOwnHeartbeat(b []byte) (gossip.IndexedHeartbeat, error) {
	// Only index 0 is valid, so there is at most one heartbeat. cmp.Or returns it, or the zero
	// value.
	heartbeats, err := parseHeartbeats(b, 1)
	return cmp.Or(heartbeats...), err
}

// checkOwnHeartbeat returns an error if there is a heartbeat and it does not match c.
func checkOwnHeartbeat(heartbeat gossip.IndexedHeartbeat, c *view.MemberRecord) error {
	if heartbeat.Sequence == 0 {
		return nil
	}
	return checkIndexes([]gossip.IndexedHeartbeat{heartbeat}, 0, []*view.MemberRecord{c})
}

// ownHeartbeatBytes encodes the optional heartbeat of a message's sender. It returns nil if Sequence
// is 0, which means that there is none.
func ownHeartbeatBytes(heartbeat gossip.IndexedHeartbeat) []byte {
	if heartbeat.Sequence == 0 {
		return nil
	}
	return heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat})
}

// parseDigest decodes a digest of up to gossip.MaxDigest entries. The format is described above
// heartbeatSize.
func parseDigest(b []byte) ([]view.Version, error) {
	digest := make([]view.Version, 0, min(len(b)/minDigestEntry, gossip.MaxDigest))
	var sequence uint32
	for len(b) > 0 {
		if len(digest) == gossip.MaxDigest {
			return nil, fmt.Errorf("digest has too many entries (maximum %d)", gossip.MaxDigest)
		}
		if len(b) < minDigestEntry {
			return nil, errors.New("digest entry is truncated")
		}
		// The varint follows the 6 fixed bytes. minDigestEntry includes its first byte.
		delta, deltaSize := binary.Varint(b[minDigestEntry-1:])
		if deltaSize <= 0 || delta != int64(int32(delta)) { //nolint:gosec // the conversion is the range check
			return nil, errors.New("sequence delta in digest entry is not a valid 32-bit varint")
		}
		sequence += uint32(delta) //nolint:gosec // modulo 2^32, as in digestBytes
		digest = append(digest, view.Version{
			Hash:           binary.BigEndian.Uint32(b),
			Heartbeat:      uint32(binary.BigEndian.Uint16(b[4:])),
			RecordSequence: sequence,
		})
		b = b[minDigestEntry-1+deltaSize:]
	}
	return digest, nil
}

// digestBytes encodes a digest in the format that parseDigest reads.
func digestBytes(digest []view.Version) []byte {
	b := make([]byte, 0, len(digest)*(minDigestEntry+1))
	var sequence uint32
	for _, v := range digest {
		b = binary.BigEndian.AppendUint32(b, v.Hash)
		b = binary.BigEndian.AppendUint16(b, uint16(v.Heartbeat))           //nolint:gosec // at most HashChainLength
		b = binary.AppendVarint(b, int64(int32(v.RecordSequence-sequence))) //nolint:gosec // modulo 2^32
		sequence = v.RecordSequence
	}
	return b
}

// digestSize returns the length of digestBytes(digest).
func digestSize(digest []view.Version) (n int) {
	var sequence uint32
	for _, v := range digest {
		delta := int32(v.RecordSequence - sequence) //nolint:gosec // modulo 2^32
		n += minDigestEntry - 1 + protowire.SizeVarint(protowire.EncodeZigZag(int64(delta)))
		sequence = v.RecordSequence
	}
	return n
}
