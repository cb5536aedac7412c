package admin

import (
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Admissions streams the members that some node has a record of, in parts that each fit in a message.
// The last message has no members, and says whether the list is complete.
func (s *service) Admissions(pb *adminpb.AdmissionsRequest, stream grpc.ServerStreamingServer[adminpb.AdmissionsResponse]) error {
	lister := s.node.Evictor.Admissions
	if pb.GetLocal() {
		lister = s.node.Evictor.LocalAdmissions
	}
	list, err := lister(stream.Context(), naming.FoldName(pb.GetPeer()))
	if err != nil {
		return err
	}

	part, size := &adminpb.AdmissionsResponse{}, 0
	for i, m := range list.Members {
		member := admissionOf(m)
		member.Grants = grantsOf(list.Grants[m.ID])
		part.Members = append(part.Members, member)
		size += proto.Size(member)
		if size < MaxMessage/2 && i < len(list.Members)-1 {
			continue
		}

		if err := stream.Send(part); err != nil {
			return err
		}
		part, size = &adminpb.AdmissionsResponse{}, 0
	}

	return stream.Send(&adminpb.AdmissionsResponse{Gap: utf8Of(list.Gap), Incomplete: list.Incomplete})
}

func admissionOf(m access.Member) *adminpb.Admission {
	pb := &adminpb.Admission{
		Id: m.ID.String(), Name: m.Name, Mode: m.Mode.String(), State: string(m.State), Nominator: m.Nominator.String(),
		NominatorName: m.NominatorName, SeenMs: m.Seen, Ends: m.Ends, Action: string(m.Action),
		FormerNames: m.Former(), EvictedMs: m.EvictedAt,
		Roles: m.Roles.Roles.Names(), MayGrant: m.Roles.MayGrant.Names(),
		RolesAfter: m.RolesAfter.Roles.Names(), MayGrantAfter: m.RolesAfter.MayGrant.Names(),
	}
	pb.TokenId = textOf(m.Token)
	return pb
}
