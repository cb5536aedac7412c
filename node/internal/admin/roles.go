package admin

import (
	"context"
	"errors"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// SetRoles replaces the roles of a member, or of the members of a token.
func (s *service) SetRoles(ctx context.Context, pb *adminpb.SetRolesRequest) (*adminpb.EvictResponse, error) {
	req, err := rolesRequest(pb)
	if err != nil {
		return nil, invalidf("set roles: %w", err)
	}
	r, err := s.node.Evictor.SetRoles(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminpb.EvictResponse{Unchanged: r.Repeats}
	return withPlan(out, r, req.Founder && !req.DryRun), nil
}

// rolesRequest validates and converts a SetRoles request. If it has signed grants, its other fields are ignored.
func rolesRequest(pb *adminpb.SetRolesRequest) (req members.RolesRequest, err error) {
	req.Signed = pb.GetSignedGrants()
	if len(req.Signed) > 0 {
		return req, nil
	}
	req.Token = pb.GetToken()
	req.Founder = pb.GetFounder()
	req.DryRun = pb.GetDryRun()
	req.KeepRoles = pb.GetKeepRoles()
	req.KeepMayGrant = pb.GetKeepMayGrant()
	switch {
	case (pb.GetPeer() == "") == (req.Token == ""):
		return req, errors.New("specify either a peer or a token")
	case req.Token == "":
		if req.Peer, err = pki.ParseID(pb.GetPeer()); err != nil {
			return req, err
		}
	}
	req.Roles, req.MayGrant, err = roleLists(pb.GetRoles(), pb.GetMayGrant())
	return req, err
}

// roleLists validates and converts the roles that a member is to hold, and those that it may grant.
func roleLists(held, grantable []string) (roles, mayGrant pki.Roles, err error) {
	if roles, err = pki.NewRoles(held...); err == nil {
		mayGrant, err = pki.NewRoles(grantable...)
	}
	if err == nil {
		// The token and the version are placeholders, so that Check can fail only because of the roles.
		err = pki.Grant{Token: pki.TokenID{1}, Version: 1, Roles: roles}.Check()
	}
	return roles, mayGrant, err
}

func grantsOf(list []access.Grant) (out []*adminpb.Grant) {
	for _, g := range list {
		pb := &adminpb.Grant{
			ByName: g.ByName, Name: g.Name, Roles: g.Roles.Names(), MayGrant: g.MayGrant.Names(), WhyLimited: string(g.Why),
			TimeMs: int64(g.Version), //nolint:gosec // Unix milliseconds, unless the signer misbehaves
		}
		pb.By = textOf(g.By)
		pb.TokenId = textOf(g.Token)
		out = append(out, pb)
	}
	return out
}
