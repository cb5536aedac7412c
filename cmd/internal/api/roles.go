package api

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// RolesView lists the roles that a member holds, and those that it may grant.
type RolesView struct {
	Roles    []string `json:"roles"`
	MayGrant []string `json:"may_grant"` // "*" stands for all roles
}

// NewRolesView returns a view whose lists are never null in JSON.
func NewRolesView(roles, mayGrant []string) RolesView {
	return RolesView{cli.NonNil(roles), cli.NonNil(mayGrant)}
}

// RolesText describes both lists. It returns "" if both are empty.
func (v RolesView) RolesText() string {
	if len(v.MayGrant) == 0 {
		return cli.List(v.Roles)
	}
	return strings.TrimSpace(cli.List(v.Roles) + " (may grant " + cli.List(v.MayGrant) + ")")
}

// HasGranted reports whether a member has more than it would without any grants. If first is true, it is the network's
// first member, which may grant all roles by default.
func (v RolesView) HasGranted(first bool) bool {
	grantsByDefault := first && len(v.MayGrant) > 0 && v.MayGrant[0] == pki.AnyRole
	return len(v.Roles) > 0 || (len(v.MayGrant) > 0 && !grantsByDefault)
}

// GrantView is a signed record that gives roles to a member or to the members of a token.
type GrantView struct {
	By      string `json:"by"` // empty for the founder key
	ByName  string `json:"by_name"`
	Name    string `json:"name"`     // of the member, or the token's label
	TokenID string `json:"token_id"` // set if the grant names a token
	RolesView
	Time       *time.Time `json:"time"`
	WhyLimited string     `json:"why_limited"` // empty if the grant has its full effect
}

// Signer returns the name of the grant's signer.
func (g GrantView) Signer() string {
	if g.By == "" {
		return "the founder key"
	}
	return cmp.Or(g.ByName, cli.ShortID(g.By))
}

func grantViews(list []*adminpb.Grant) (views []GrantView) {
	for _, g := range list {
		views = append(views, GrantView{
			By: g.GetBy(), ByName: g.GetByName(), Name: g.GetName(), TokenID: g.GetTokenId(),
			RolesView: NewRolesView(g.GetRoles(), g.GetMayGrant()), Time: atMilli(g.GetTimeMs()), WhyLimited: g.GetWhyLimited(),
		})
	}
	return views
}

// PreviewRoles returns what SetRoles would do.
func (c *Client) PreviewRoles(ctx context.Context, req *adminpb.SetRolesRequest) (MembershipChangeView, error) {
	req.DryRun = true
	reply, err := within(ctx, findTime, c.RPC.SetRoles, req)
	result := membershipChangeOf(reply)
	result.DryRun = true
	return result, err
}

// SetRoles replaces the roles of a member or a token. If founder is not nil, that key signs the grant,
// provided that it matches both the request and the previewed grant.
func (c *Client) SetRoles(
	ctx context.Context, req *adminpb.SetRolesRequest, founder *pki.Identity, previewed []GrantView,
) (MembershipChangeView, error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()

	req.DryRun = false
	req.Founder = founder != nil
	reply, err := c.RPC.SetRoles(ctx, req)
	nothingToSign := len(reply.GetGrantPayloads()) == 0 && reply.GetUnchanged()
	if err != nil || founder == nil || nothingToSign {
		return membershipChangeOf(reply), err
	}

	signed, err := signGrants(founder, reply, previewed, func(g pki.Grant) bool {
		node, standing := g.Subject(reply.GetSubjectChain())
		token := cmp.Or(g.Token, standing)

		// A member can have several admissions. Beside the main grant, accept those that give nothing.
		emptiesOtherAdmission := req.GetPeer() != "" && g.Token.IsZero() && g.Roles.IsZero() && g.MayGrant.IsZero()
		if emptiesOtherAdmission && len(reply.GetGrantPayloads()) > 1 {
			return true
		}

		isPeer := !node.IsZero() && node.String() == req.GetPeer()
		isToken := !token.IsZero() && token.String() == req.GetToken()
		rolesMatch := req.GetKeepRoles() || slices.Equal(g.Roles.Names(), req.GetRoles())
		mayGrantMatches := req.GetKeepMayGrant() || slices.Equal(g.MayGrant.Names(), req.GetMayGrant())
		return (isPeer || isToken) && rolesMatch && mayGrantMatches
	})

	if err == nil {
		_, err = c.RPC.SetRoles(ctx, &adminpb.SetRolesRequest{SignedGrants: signed})
	}
	return membershipChangeOf(reply), err
}

// signGrants signs the grants in a response with the founder key. Each must be wanted, and must be one
// that the preview listed.
func signGrants(
	founder *pki.Identity, reply *adminpb.EvictResponse, previewed []GrantView, wanted func(pki.Grant) bool,
) (signed [][]byte, err error) {
	network, err := pki.ParseNetworkID(reply.GetNetwork())
	if err != nil {
		return nil, err
	}
	for _, payload := range reply.GetGrantPayloads() {
		g, err := pki.ParseGrant(payload)
		if err != nil {
			return nil, err
		}
		if !wanted(g) || !slices.ContainsFunc(previewed, func(v GrantView) bool {
			return v.Name == g.Name && slices.Equal(v.Roles, g.Roles.Names()) && slices.Equal(v.MayGrant, g.MayGrant.Names())
		}) {
			return nil, errors.New("refusing to sign: the node's grant does not match the request and its preview")
		}
		e, err := g.Sign(founder, network)
		if err != nil {
			return nil, err
		}
		signed = append(signed, e.AppendBinary(nil))
	}
	return signed, nil
}

// carriesOver returns a function that reports whether a grant is for a member, and gives only roles that the previewed
// members hold or may grant. A member that is being reinstated has no roles yet, so those that it gets back count.
func carriesOver(preview MembershipChangeView) func(pki.Grant) bool {
	known := map[string]bool{}
	for _, m := range preview.Members {
		names := slices.Concat(m.Roles, m.MayGrant)
		if m.Action == "reinstate" {
			names = slices.Concat(m.RolesAfter, m.MayGrantAfter)
		}
		for _, name := range names {
			known[name] = true
		}
	}
	return func(g pki.Grant) bool {
		unknown := func(name string) bool { return !known[name] && !known[pki.AnyRole] }
		return g.Token.IsZero() && !slices.ContainsFunc(g.Roles.Union(g.MayGrant).Names(), unknown)
	}
}
