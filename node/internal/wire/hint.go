package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A hint is encoded in big-endian order as: ID (32 bytes), incarnation u64, sequence u16, kind u8.
const hintSize = len(pki.ID{}) + 8 + 2 + 1

const (
	hintSilent  = 1
	hintStalled = 2
)

// parseHints parses up to gossip.MaxHints hints. Bit i of exited is the Exited flag of hint i. Bits
// that belong to no hint are ignored.
func parseHints(b []byte, exited uint64) ([]gossip.Hint, error) {
	n, err := countOf("hints", b, hintSize, gossip.MaxHints)
	if err != nil || n == 0 {
		return nil, err
	}
	hints := make([]gossip.Hint, 0, n)
	for ; len(b) > 0; b = b[hintSize:] {
		rest := b[len(pki.ID{}):]
		kind := rest[10]
		h := gossip.Hint{
			ID: pki.ID(b[:len(pki.ID{})]), Incarnation: binary.BigEndian.Uint64(rest),
			Sequence: uint64(binary.BigEndian.Uint16(rest[8:])), Stalled: kind == hintStalled,
			Exited: exited>>len(hints)&1 == 1, // len(hints) is this hint's index
		}
		switch {
		case kind != hintSilent && kind != hintStalled:
			return nil, fmt.Errorf("unknown hint type %d, expected %d or %d", kind, hintSilent, hintStalled)
		case h.Sequence > view.HashChainLength:
			return nil, fmt.Errorf("hint sequence %d is out of range (0 to %d)", h.Sequence, view.HashChainLength)
		}
		hints = append(hints, h)
	}
	return hints, nil
}

// hintBytes encodes hints in the format that parseHints reads. For the Exited flags, see exitedBits.
func hintBytes(hints []gossip.Hint) []byte {
	if len(hints) == 0 {
		return nil
	}
	b := make([]byte, 0, len(hints)*hintSize)
	for _, h := range hints {
		kind := byte(hintSilent)
		if h.Stalled {
			kind = hintStalled
		}
		b = append(b, h.ID[:]...)
		b = binary.BigEndian.AppendUint64(b, h.Incarnation)
		b = binary.BigEndian.AppendUint16(b, uint16(h.Sequence)) //nolint:gosec // at most HashChainLength
		b = append(b, kind)
	}
	return b
}

// exitedBits encodes the Exited flags of hints. They have a field of their own because nodes
// reject a message with an unknown kind of hint.
func exitedBits(hints []gossip.Hint) (bits uint64) {
	const _ uint64 = 1 << (gossip.MaxHints - 1) // every hint must have a bit
	for i, h := range hints {
		if h.Exited {
			bits |= 1 << i
		}
	}
	return bits
}

func hintRequest(pb *gossippb.HintRequest) (m gossip.HintRequest, err error) {
	m.Hints, err = parseHints(pb.GetHints(), pb.GetExited())
	return m, err
}

// hintResponse validates the response to a request with hintsSent hints. Heartbeat indexes below
// that number refer to those hints, and the others to the response's member records.
func (g *Gate) hintResponse(now time.Time, pb *gossippb.HintResponse, hintsSent int) (m gossip.HintResponse, err error) {
	if m.LeaveNotices, err = parseLeaveNotices(pb.GetLeaveNotices()); err != nil {
		return m, err
	}
	m.Heartbeats, m.MemberRecords, err = g.recordsWithHeartbeats(now, pb.GetBeats(), hintsSent, pb.GetContacts(), gossip.MaxMemberRecords)
	if err != nil {
		return m, err
	}
	m.Hints, err = parseHints(pb.GetHints(), pb.GetExited())
	return m, err
}

// probeRequest validates a probe. Its contact field holds the low 16 bits of a member record's
// sequence.
func probeRequest(pb *gossippb.ProbeRequest) (m gossip.ProbeRequest, err error) {
	if pb.GetContact() > math.MaxUint16 {
		return m, fmt.Errorf("member record sequence %d does not fit in 16 bits", pb.GetContact())
	}
	m.RecordSequence = uint16(pb.GetContact()) //nolint:gosec // checked above
	m.Heartbeat, err = parseOwnHeartbeat(pb.GetBeat())
	return m, err
}

// probeResponse validates the response to a probe. Its heartbeat and its member record are both
// optional, but must match if both are present.
func (g *Gate) probeResponse(now time.Time, pb *gossippb.ProbeResponse) (m gossip.ProbeResponse, err error) {
	m.Suspected = pb.GetSuspected()
	if m.Heartbeat, err = parseOwnHeartbeat(pb.GetBeat()); err != nil || pb.GetContact() == nil {
		return m, err
	}
	if m.MemberRecord, err = g.MemberRecord(now, pb.GetContact()); err != nil {
		return m, err
	}
	return m, checkOwnHeartbeat(m.Heartbeat, m.MemberRecord)
}

func probeResponseBytes(m gossip.ProbeResponse) *gossippb.ProbeResponse {
	pb := &gossippb.ProbeResponse{Beat: ownHeartbeatBytes(m.Heartbeat), Suspected: m.Suspected}
	if m.MemberRecord != nil {
		pb.Contact = Envelope(m.MemberRecord.Envelope)
	}
	return pb
}
