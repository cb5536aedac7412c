package admin

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// peersPerMessage keeps a Members message below MaxMessage, even with the largest records.
const peersPerMessage = 128

// Find looks up a peer or a service beyond the view.
func (s *service) Find(ctx context.Context, pb *adminpb.FindRequest) (*adminpb.FindResponse, error) {
	if (pb.GetPeer() == "") == (pb.GetService() == "") {
		return nil, invalidf("find: specify either a peer or a service")
	}
	var selector pki.Selector
	if pb.GetService() != "" {
		var err error
		if selector, err = parseRuleSelector(pb.GetService()); err != nil {
			return nil, invalidf("find: %w", err)
		}
	}
	if selector.Service == upstream.AnyService { // a proxy looks up each service when a request names it
		return &adminpb.FindResponse{}, nil
	}
	err := s.node.Queries.Find(ctx, pb.GetPeer(), selector)
	if errors.Is(err, lookup.ErrInconclusive) {
		return &adminpb.FindResponse{Incomplete: lookup.ErrInconclusive.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	return &adminpb.FindResponse{}, nil
}

// Members streams the members of the whole network. The last message says how complete the list is.
func (s *service) Members(pb *adminpb.MembersRequest, stream grpc.ServerStreamingServer[adminpb.MembersResponse]) error {
	// A lookup of one peer requires signed records, so that a member that forwards it cannot direct an eviction at another node.
	wanted := naming.FoldName(pb.GetPeer())
	members, err := s.node.Queries.List(stream.Context(), wire.Lookup{Peer: wanted, Tags: pki.TagList(pb.GetTags()), Signed: wanted != ""})
	if err != nil {
		return err
	}
	p, err := s.node.Snapshot(stream.Context())
	if err != nil {
		return err
	}

	listed, relays := map[pki.ID]*adminpb.Peer{}, newRelayIndex(p)
	for _, peer := range p.Gossip.Peers {
		listed[peer.ID] = peerOf(p, peer, relays)
	}

	for records := range slices.Chunk(members.Records, peersPerMessage) {
		part := &adminpb.MembersResponse{}
		for _, r := range records {
			part.Peers = append(part.Peers, describe(r, listed[r.ID]))
		}
		if err := stream.Send(part); err != nil {
			return err
		}
	}

	remaining := MaxMessage / 2
	return stream.Send(&adminpb.MembersResponse{
		Coverage: members.Coverage.String(), Exhaustive: members.Exhaustive,
		Missed: membersOf(members.Missed, &remaining), MissedCount: count(len(members.Missed)),
	})
}

// describe converts a member's record. If listed, the member's entry in the local view, agrees with the
// record, describe returns listed instead, because it has more detail. Listed may be nil.
func describe(r wire.Record, listed *adminpb.Peer) *adminpb.Peer {
	if listed.GetState() == r.State.String() && listed.GetContactSequence() == r.Sequence {
		listed.AgeMs = min(listed.GetAgeMs(), millis(r.Age))
		return listed
	}
	out := &adminpb.Peer{
		Id: r.ID.String(), Name: r.Name, Mode: r.Mode.String(), State: r.State.String(), AgeMs: millis(r.Age),
		Addresses: r.Addresses, Serves: r.Serves, Tags: pki.TagMap(r.Tags), Depth: count(r.Depth), ContactSequence: r.Sequence,
		Offers: offersOf(r.Offers), MemberAddress: sockets.MemberAddress(r.ID).String(), Release: r.Release,
	}
	switch {
	case r.State == view.Dead && r.Stalled:
		out.Reason = liveness.Stalled.String()
	case r.State == view.Dead:
		out.Reason = liveness.Silent.String()
	}
	return out
}
