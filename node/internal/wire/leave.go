package wire

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
)

// A leave notice is encoded in big-endian order as: ID prefix u64, sequence u32, secret (16 bytes).
const leaveNoticeSize = 8 + 4 + len(view.Link{})

// parseLeaveNotices parses up to gossip.MaxLeaveNotices notices. Only the state machine can verify them.
func parseLeaveNotices(b []byte) ([]view.LeaveNotice, error) {
	n, err := countOf("leave notices", b, leaveNoticeSize, gossip.MaxLeaveNotices)
	if err != nil || n == 0 {
		return nil, err
	}
	notices := make([]view.LeaveNotice, 0, n)
	for ; len(b) > 0; b = b[leaveNoticeSize:] {
		notices = append(notices, view.LeaveNotice{
			Prefix:   binary.BigEndian.Uint64(b),
			Sequence: binary.BigEndian.Uint32(b[8:]),
			Secret:   view.Link(b[12:leaveNoticeSize]),
		})
	}
	return notices, nil
}

// leaveNoticeBytes encodes notices in the format that parseLeaveNotices reads.
func leaveNoticeBytes(notices []view.LeaveNotice) (b []byte) {
	for _, n := range notices {
		b = binary.BigEndian.AppendUint64(b, n.Prefix)
		b = binary.BigEndian.AppendUint32(b, n.Sequence)
		b = append(b, n.Secret[:]...)
	}
	return b
}

// parseFullLeaves returns the time for which a peer asks for leaves as member records, within its limit.
func parseFullLeaves(seconds uint32) time.Duration {
	return min(time.Duration(seconds)*time.Second, gossip.MaxFullLeaves)
}

// fullLeavesSeconds encodes the time that parseFullLeaves reads.
func fullLeavesSeconds(d time.Duration) uint32 {
	return uint32(d / time.Second) //nolint:gosec // at most gossip.MaxFullLeaves
}

// parseLeaveProof parses the optional field of a member record.
func parseLeaveProof(b []byte) (view.Link, error) {
	switch len(b) {
	case 0:
		return view.Link{}, nil
	case len(view.Link{}):
		return view.Link(b), nil
	}
	return view.Link{}, fmt.Errorf("leave proof is %d bytes long, expected %d", len(b), len(view.Link{}))
}

// leaveProofBytes encodes the field that parseLeaveProof reads.
func leaveProofBytes(proof view.Link) []byte {
	if proof == (view.Link{}) {
		return nil
	}
	return proof[:]
}
