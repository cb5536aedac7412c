package admin

import (
	"cmp"
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// names maps the IDs of this node and its known peers to their names.
type names map[pki.ID]string

func namesOf(p core.Snapshot) names {
	n := names{p.ID: p.Name}
	if p.Gossip != nil {
		for _, peer := range p.Gossip.Peers {
			n[peer.ID] = peer.Name
		}
	}
	return n
}

// all returns the name for each ID, or the short form of the ID if the name is unknown.
func (n names) all(ids []pki.ID) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = id.Short()
		if name, ok := n[id]; ok {
			out[i] = name
		}
	}
	return out
}

// tokensOf lists the tokens in p, followed by the standing tokens. It omits the users of all tokens if the
// response would exceed MaxMessage.
func tokensOf(p core.Snapshot, audit access.Audit) *adminpb.TokensResponse {
	known := names{}
	maps.Copy(known, audit.Names)
	maps.Copy(known, namesOf(p))
	r := &adminpb.TokensResponse{}
	for _, n := range p.Gossip.Nominations {
		n.RevokedAt = cmp.Or(n.RevokedAt, audit.Tokens[n.TokenID()].RevokedAt)
		pb := nominationOf(n.Nomination, known)
		granted := audit.Tokens[n.TokenID()].Roles
		pb.Roles, pb.MayGrant = granted.Roles.Names(), granted.MayGrant.Names()
		r.Nominations = append(r.Nominations, pb)
	}
	r.Nominations = append(r.Nominations, standingTokensOf(p, known, audit)...)
	if proto.Size(r) > MaxMessage {
		for _, n := range r.Nominations {
			n.Users = nil
		}
	}
	return r
}

func nominationOf(n pki.Nomination, known names) *adminpb.Nomination {
	nominator := n.Nominator.ID()
	out := &adminpb.Nomination{
		TokenId: n.TokenID().String(), Nominator: nominator.String(), NominatorName: known[nominator], Mode: n.Mode.String(),
		Uses: n.Uses, Used: n.Used, NotBefore: n.NotBefore, NotAfter: n.NotAfter, RevokedAt: n.RevokedAt, Label: n.Label,
		MayNominate: n.MayNominate,
	}
	out.For = textOf(n.For)
	for _, u := range n.Users {
		out.Users = append(out.Users, &adminpb.TokenUse{Id: u.Joiner.String(), Name: known[u.Joiner], Time: u.At})
	}
	return out
}
