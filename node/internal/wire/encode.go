package wire

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Encode converts a gossip message to protobuf. Within the limits of package gossip, the result is
// smaller than MaxMessage. A request's Observed field is not sent.
func Encode(m gossip.Message) proto.Message {
	switch m := m.(type) {
	case gossip.JoinRequest:
		return &gossippb.JoinRequest{
			Contact: Envelope(m.MemberRecord.Envelope), Beat: joinHeartbeatBytes(m.Heartbeat, m.MemberRecord),
			Active: m.Active, Urgent: m.Urgent, Sample: m.Sample, Parted: m.Parted,
		}
	case gossip.JoinResponse:
		return &gossippb.JoinResponse{
			Contact: Envelope(m.MemberRecord.Envelope), Beat: joinHeartbeatBytes(m.Heartbeat, m.MemberRecord), Active: m.Active,
			ObservedAddress: m.Observed, Contacts: envelopes(m.MemberRecords),
		}
	case gossip.ExchangeRequest:
		return encodeExchangeRequest(m)
	case gossip.ExchangeResponse:
		return encodeExchangeResponse(m)
	case gossip.PushRequest:
		return encodePushRequest(m)
	case gossip.PushResponse:
		return &gossippb.PushResponse{}
	case gossip.PullRequest:
		return encodePullRequest(m)
	case gossip.PullResponse:
		return encodePullResponse(m)
	case gossip.ProbeRequest:
		return &gossippb.ProbeRequest{Contact: uint32(m.RecordSequence), Beat: ownHeartbeatBytes(m.Heartbeat)}
	case gossip.ProbeResponse:
		return probeResponseBytes(m)
	case gossip.HintRequest:
		return &gossippb.HintRequest{Hints: hintBytes(m.Hints), Exited: exitedBits(m.Hints)}
	case gossip.HintResponse:
		return &gossippb.HintResponse{
			Beats: heartbeatBytes(m.Heartbeats), Contacts: envelopes(m.MemberRecords),
			Hints: hintBytes(m.Hints), Exited: exitedBits(m.Hints), LeaveNotices: leaveNoticeBytes(m.LeaveNotices),
		}
	case gossip.SignatureRequest:
		return &gossippb.SignatureRequest{}
	case gossip.SignatureResponse:
		return &gossippb.SignatureResponse{Signature: summaryEnvelope(m.Full)}
	case gossip.ReachRequest:
		return &gossippb.ReachRequest{Address: m.Address}
	case gossip.ReachResponse:
		return &gossippb.ReachResponse{Error: m.Error, Slow: m.Slow}
	case gossip.PingRequest:
		return &gossippb.PingRequest{}
	case gossip.PingResponse:
		return &gossippb.PingResponse{} // only the caller knows the RTTs
	}
	panic(fmt.Sprintf("wire: cannot encode message type %T", m)) // a bug in g2g
}

func encodeExchangeRequest(m gossip.ExchangeRequest) proto.Message {
	pb := exchangeRequestWith(m.Hashes)
	pb.Salt = m.Salt
	pb.Digest = digestBytes(m.Digest)
	pb.Beats = heartbeatBytes(m.Heartbeats)
	pb.AliveHash = m.AliveHash
	pb.Hints = hintBytes(m.Hints)
	pb.Exited = exitedBits(m.Hints)
	pb.Full = m.Full
	pb.Refill = uint32(m.Refill) //nolint:gosec // at most MaxMemberRecords
	pb.Active = m.Active
	pb.Signature = summaryEnvelope(m.Summary)
	pb.SignatureHeld = m.SummaryHeld
	pb.Returning = m.Returning
	pb.Gives = m.Gives
	pb.DataHash = m.DataHash
	return pb
}

func encodeExchangeResponse(m gossip.ExchangeResponse) proto.Message {
	pb := exchangeResponseWith(m.Hashes)
	pb.Beats = heartbeatBytes(m.Heartbeats)
	pb.Contacts = envelopes(m.MemberRecords)
	pb.AliveHash = m.AliveHash
	pb.Hints = hintBytes(m.Hints)
	pb.Exited = exitedBits(m.Hints)
	pb.Passive = m.Passive
	pb.Idle = m.Idle
	pb.LeaveNotices = leaveNoticeBytes(m.LeaveNotices)
	pb.FullLeavesS = fullLeavesSeconds(m.FullLeaves)
	pb.Signature = summaryEnvelope(m.Summary)
	pb.SignatureHeld = m.SummaryHeld
	pb.Returning = m.Returning
	pb.Gives = m.Gives
	pb.DataHash = m.DataHash
	return pb
}

func encodePushRequest(m gossip.PushRequest) proto.Message {
	pb := pushRequestWith(m.Records)
	pb.Contacts = envelopes(m.MemberRecords)
	pb.Beats = heartbeatBytes(m.Heartbeats)
	pb.Reached = m.Reached
	pb.Parted = m.Parted
	pb.RulingsHash = m.Hashes[gossip.Revocations]
	pb.GrantsHash = m.Hashes[gossip.Grants]
	pb.Absences = lists.Map(m.Absences, absenceMessage)
	pb.LeaveNotices = leaveNoticeBytes(m.LeaveNotices)
	pb.FullLeavesS = fullLeavesSeconds(m.FullLeaves)
	return pb
}

// envelopes returns the signed form of each member record.
func envelopes(records []*view.MemberRecord) []*gossippb.Envelope {
	return lists.Map(records, func(c *view.MemberRecord) *gossippb.Envelope { return Envelope(c.Envelope) })
}

// joinHeartbeatBytes encodes the optional heartbeat of a join's sender, whose member record is c.
func joinHeartbeatBytes(heartbeat view.Heartbeat, c *view.MemberRecord) []byte {
	return ownHeartbeatBytes(gossip.IndexedHeartbeat{RecordSequence: lowSequence(c), Heartbeat: heartbeat})
}
