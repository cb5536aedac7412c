package admin

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/queries"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Forget asks every server-mode member to stop listing dead or left peers.
func (s *service) Forget(ctx context.Context, pb *adminpb.ForgetRequest) (*adminpb.ForgetResponse, error) {
	if n := len(pb.GetPeers()); n == 0 || n > queries.MaxForget {
		return nil, invalidf("forget: got %d peers, expected 1 to %d", n, queries.MaxForget)
	}

	var peers []pki.ID
	for _, text := range pb.GetPeers() {
		id, err := pki.ParseID(text)
		if err != nil {
			return nil, invalidf("forget: %w", err)
		}
		peers = append(peers, id)
	}

	f, err := s.node.Queries.Forget(ctx, peers)
	if err != nil {
		return nil, err
	}

	resp := &adminpb.ForgetResponse{
		Forgot: count(f.Forgot), Unlisted: count(f.Unlisted), FailedCount: count(len(f.Failed)),
		Coverage: f.Coverage.String(), Clients: f.Clients,
	}

	// List as many of the failed members as fit. FailedCount has the full number.
	remaining := MaxMessage / 2
	for _, h := range f.Failed {
		member := &adminpb.QueryMember{Id: h.ID.String(), Name: h.Name, Reason: utf8Of(h.Reason)}
		remaining -= proto.Size(member)
		if remaining < 0 {
			break
		}
		resp.Failed = append(resp.Failed, member)
	}
	return resp, nil
}
