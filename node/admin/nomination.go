package admin

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/trust/access"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// names maps the IDs of this node and its known peers to their names.
type names map[pki.ID]string

func namesOf(p Picture) names {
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
func tokensOf(p Picture, audit access.Audit) *adminpb.TokensResponse {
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

// RegisterAddresses returns the registration addresses for the tokens of a node. Its ports are bound to
// gossip and register, and it advertises the given gossip addresses. Configured says whether those come
// from gossip.advertise.
//
// Usually, the result is each advertised host with the registration port. If the two ports are the same,
// it is the advertised addresses themselves, whose ports differ behind port forwarding. If the registration
// port is bound to a host of its own, the result has that address, and has the advertised hosts only if
// they are configured, as they are behind NAT.
func RegisterAddresses(advertised []string, configured bool, gossip, register string) (out []string) {
	if gossip == register {
		return slices.Clone(advertised[:min(len(advertised), pki.MaxTokenAddresses)])
	}

	registerHost, port, err := net.SplitHostPort(register)
	if err != nil {
		return nil
	}

	gossipHost, _, _ := net.SplitHostPort(gossip)
	hasOwnHost := registerHost != gossipHost && registerHost != "" && !net.ParseIP(registerHost).IsUnspecified()
	if hasOwnHost {
		if !configured {
			advertised = nil
		}
		advertised = append(slices.Clone(advertised[:min(len(advertised), pki.MaxTokenAddresses-1)]), register)
	}

	for _, a := range advertised {
		host, _, err := net.SplitHostPort(a)
		host, _, _ = strings.Cut(host, "%") // a zone means nothing on another machine
		address := net.JoinHostPort(host, port)
		if err == nil && !slices.Contains(out, address) && len(out) < pki.MaxTokenAddresses {
			out = append(out, address)
		}
	}
	return out
}
