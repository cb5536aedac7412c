package admin

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

func groupsOf(groups []gossip.Group) []*adminpb.Group {
	out := make([]*adminpb.Group, len(groups))
	for i, g := range groups {
		out[i] = &adminpb.Group{Letter: g.Letter, LabelMs: g.Label}
		for _, m := range g.Members {
			out[i].Members = append(out[i].Members, &adminpb.Member{Id: m.ID.String(), Name: m.Name, LatencyMs: floatMillis(m.RTT)})
		}
	}
	return out
}

// orderOf converts the virtual query order. Positions start at 1.
func orderOf(places []gossip.Place) []*adminpb.Place {
	out := make([]*adminpb.Place, len(places))
	for i, p := range places {
		out[i] = &adminpb.Place{
			Position: count(i + 1), Id: p.ID.String(), Name: p.Name, Group: p.Group, GroupLabelMs: p.GroupLabel,
			LatencyMs: floatMillis(p.RTT),
		}
		if len(p.Addresses) > 0 {
			out[i].Address = p.Addresses[0]
		}
	}
	return out
}

// Why returns the measurements behind a peer's state and its position in the query order.
func (s *service) Why(ctx context.Context, pb *adminpb.WhyRequest) (*adminpb.WhyResponse, error) {
	id, err := pki.ParseID(pb.GetPeer())
	if err != nil {
		return nil, invalidf("why: %v", err)
	}
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if p.Gossip != nil {
		for _, peer := range p.Gossip.Peers {
			if peer.ID == id {
				return whyOf(p, peer), nil
			}
		}
	}
	return nil, status.Errorf(codes.NotFound, "why: unknown peer %s", id)
}

func whyOf(p core.Snapshot, peer gossip.Peer) *adminpb.WhyResponse {
	out := &adminpb.WhyResponse{CountsMs: millis(peer.Path.Counts), Floor: p.Gossip.Floor, Verdict: verdictOf(peer)}
	for _, sample := range peer.Path.Samples {
		out.RoundTrips = append(out.RoundTrips, &adminpb.RoundTrip{AgeMs: millis(p.Now.Sub(sample.At)), RttUs: sample.RTT.Microseconds()})
	}
	return out
}

// verdictOf converts the evidence against a dead peer. It returns nil for any other.
func verdictOf(peer gossip.Peer) *adminpb.Verdict {
	v := peer.Verdict
	if v == nil {
		return nil
	}
	return &adminpb.Verdict{
		TimeMs: unixMillis(v.At), Cause: string(v.Cause), AgeMs: millis(v.Age), LimitMs: millis(v.Limit), OwnMs: millis(v.Interval),
		Failures: count(v.Failures), Witnesses: count(v.Witnesses), Resumed: peer.Recovery.Resumed, HoldMs: millis(peer.Recovery.Hold),
	}
}
