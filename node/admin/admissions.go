package admin

import (
	"slices"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// admissionsPerMessage keeps each message of an Admissions stream below MaxMessage.
const admissionsPerMessage = 4096

// Admissions lists the members that some node has a record of.
func (s *service) Admissions(pb *adminpb.AdmissionsRequest, stream grpc.ServerStreamingServer[adminpb.AdmissionsResponse]) error {
	list, err := s.node.Admissions(stream.Context(), pb.GetPeer())
	if err != nil {
		return err
	}
	for members := range slices.Chunk(list.Members, admissionsPerMessage) {
		part := &adminpb.AdmissionsResponse{}
		for _, m := range members {
			part.Members = append(part.Members, admissionOf(m))
		}
		if err := stream.Send(part); err != nil {
			return err
		}
	}
	return stream.Send(&adminpb.AdmissionsResponse{Gap: utf8Of(list.Gap), Incomplete: list.Incomplete})
}

func admissionOf(m access.Member) *adminpb.Admission {
	pb := &adminpb.Admission{
		Id: m.ID.String(), Name: m.Name, Mode: m.Mode.String(), State: string(m.State), Nominator: m.Nominator.String(),
		NominatorName: m.NominatorName, SeenMs: m.Seen, Ends: m.Ends, Action: string(m.Action),
		FormerNames: m.Former(), EvictedMs: m.EvictedAt,
	}
	if !m.Token.IsZero() {
		pb.TokenId = m.Token.String()
	}
	return pb
}
