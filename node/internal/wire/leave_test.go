package wire

import (
	"bytes"
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// leaveNotices returns n different notices.
func leaveNotices(n int) (notices []view.LeaveNotice) {
	for i := range n {
		notices = append(notices, view.LeaveNotice{Prefix: math.MaxUint64 - uint64(i), Sequence: math.MaxUint32 - 1, Secret: view.Link{15: byte(i)}})
	}
	return notices
}

// Any list of notices that parses is within the limit, and encodes to the same bytes.
func FuzzLeaveNotices(f *testing.F) {
	f.Add(leaveNoticeBytes(leaveNotices(2)))
	f.Add(leaveNoticeBytes(leaveNotices(gossip.MaxLeaveNotices + 1)))
	f.Add(make([]byte, leaveNoticeSize-1))
	f.Fuzz(func(t *testing.T, b []byte) {
		notices, err := parseLeaveNotices(b)
		if err != nil {
			if notices != nil {
				t.Fatalf("got %v with error %v, want nil", notices, err)
			}
			return
		}
		if got := leaveNoticeBytes(notices); !bytes.Equal(got, b) || len(notices) > gossip.MaxLeaveNotices {
			t.Fatalf("got %d notices:\ngot  %x\nwant %x", len(notices), got, b)
		}
	})
}

// The gate limits how long a peer can make leaves spread as member records.
func TestFullLeavesAreLimited(t *testing.T) {
	req := testutil.Must(newNetwork().gate.Request(now, &gossippb.PushRequest{FullLeavesS: math.MaxUint32}))
	if got := req.(gossip.PushRequest).FullLeaves; got != gossip.MaxFullLeaves {
		t.Errorf("got %s, want %s", got, gossip.MaxFullLeaves)
	}
}

// A member record carries its leave proof, unless it has no space for it. A proof of another length is invalid.
func TestLeaveProofInAMemberRecord(t *testing.T) {
	nw := newNetwork()
	proof := view.Link{1, 2, 3}

	small := nw.serverRecord
	small.LeaveProof = proof
	signed := nw.sign(nw.server, small)
	if got := testutil.Must(nw.gate.MemberRecord(now, Envelope(signed.Envelope))).LeaveProof; got != proof {
		t.Errorf("got the proof %x, want %x", got, proof)
	}

	largest := *nw.largestRecord(10)
	largest.LeaveProof = proof
	_, owner := nw.chainOfDepth(largest.Chain.Depth(), 10)
	if got := nw.sign(owner, largest).LeaveProof; got != (view.Link{}) {
		t.Errorf("the largest record has the proof %x, want none", got)
	}

	pb := memberRecordPayload(nw.genesis.Network(), signed)
	pb.LeaveProof = proof[:15]
	_, err := nw.gate.MemberRecord(now, nw.signPayload(nw.server, testutil.Must(proto.Marshal(pb))))
	expectError(t, err, "read member record: leave proof is 15 bytes long, expected 16")
}
