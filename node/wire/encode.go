package wire

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Encode converts a gossip message to protobuf. Within the limits of package gossip, the result is
// smaller than MaxMessage. A request's Observed field is not sent.
func Encode(m gossip.Message) proto.Message {
	switch m := m.(type) {
	case gossip.JoinRequest:
		return &gossippb.JoinRequest{
			Contact: Envelope(m.Contact.Sealed), Beat: joinHeartbeatBytes(m.Beat, m.Contact), Active: m.Active, Urgent: m.Urgent,
		}
	case gossip.JoinResponse:
		return &gossippb.JoinResponse{
			Contact: Envelope(m.Contact.Sealed), Beat: joinHeartbeatBytes(m.Beat, m.Contact), Active: m.Active,
			ObservedAddress: m.Observed, Contacts: envelopes(m.Contacts),
		}
	case gossip.ExchangeRequest:
		pb := exchangeRequestWith(m.Hashes)
		pb.Salt, pb.Digest, pb.Beats, pb.AliveHash = m.Salt, digestBytes(m.Digest), heartbeatBytes(m.Beats), m.AliveHash
		pb.Hints, pb.Exited, pb.Full, pb.Active = hintBytes(m.Hints), exitedBits(m.Hints), m.Full, m.Active
		pb.Signature, pb.SignatureHeld, pb.Gives, pb.DataHash = summaryEnvelope(m.Summary), m.SummaryHeld, m.Gives, m.DataHash
		return pb
	case gossip.ExchangeResponse:
		pb := exchangeResponseWith(m.Hashes)
		pb.Beats, pb.Contacts, pb.AliveHash = heartbeatBytes(m.Beats), envelopes(m.Contacts), m.AliveHash
		pb.Hints, pb.Exited, pb.Passive, pb.Idle = hintBytes(m.Hints), exitedBits(m.Hints), m.Passive, m.Idle
		pb.Signature, pb.SignatureHeld, pb.Gives, pb.DataHash = summaryEnvelope(m.Summary), m.SummaryHeld, m.Gives, m.DataHash
		return pb
	case gossip.PushRequest:
		pb := pushRequestWith(m.Records)
		pb.Contacts, pb.Beats, pb.Reached, pb.Parted = envelopes(m.Contacts), heartbeatBytes(m.Beats), m.Reached, m.Parted
		pb.RulingsHash, pb.GrantsHash = m.Hashes[gossip.Rulings], m.Hashes[gossip.Grants]
		pb.Absences = lists.Map(m.Absences, absenceMessage)
		return pb
	case gossip.PushResponse:
		return &gossippb.PushResponse{}
	case gossip.PullRequest:
		return encodePullRequest(m)
	case gossip.PullResponse:
		return encodePullResponse(m)
	case gossip.ProbeRequest:
		return &gossippb.ProbeRequest{Contact: uint32(m.Contact), Beat: ownHeartbeatBytes(m.Beat)}
	case gossip.ProbeResponse:
		return probeResponseBytes(m)
	case gossip.HintRequest:
		return &gossippb.HintRequest{Hints: hintBytes(m.Hints), Exited: exitedBits(m.Hints)}
	case gossip.HintResponse:
		return &gossippb.HintResponse{
			Beats: heartbeatBytes(m.Beats), Contacts: envelopes(m.Contacts),
			Hints: hintBytes(m.Hints), Exited: exitedBits(m.Hints),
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

func envelopes(records []*view.Contact) []*gossippb.Envelope {
	return lists.Map(records, func(c *view.Contact) *gossippb.Envelope { return Envelope(c.Sealed) })
}

func joinHeartbeatBytes(heartbeat view.Beat, c *view.Contact) []byte {
	return ownHeartbeatBytes(gossip.IndexedBeat{Contact: low(c), Beat: heartbeat})
}
