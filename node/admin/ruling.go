package admin

import (
	"context"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Evict shuts a member or a token out.
func (s *service) Evict(ctx context.Context, pb *adminpb.EvictRequest) (*adminpb.EvictResponse, error) {
	req := RuleRequest{Sealed: pb.GetSealed(), RuleRequest: gossip.RuleRequest{
		Token: pb.GetToken(), Reason: pb.GetReason(), KeepOthers: pb.GetKeepOthers(), Founder: pb.GetFounder(),
	}}
	if (pb.GetPeer() == "") == (pb.GetToken() == "") && len(req.Sealed) == 0 {
		return nil, invalidf("evict: specify either a peer or a token")
	}
	return s.rule(ctx, "evict", req, pb.GetPeer())
}

// Vouch puts a wrong eviction right.
func (s *service) Vouch(ctx context.Context, pb *adminpb.VouchRequest) (*adminpb.EvictResponse, error) {
	if pb.GetPeer() == "" && len(pb.GetSealed()) == 0 {
		return nil, invalidf("vouch: a peer is required")
	}
	return s.rule(ctx, "vouch", RuleRequest{Sealed: pb.GetSealed(), RuleRequest: gossip.RuleRequest{Vouch: true, Founder: pb.GetFounder()}}, pb.GetPeer())
}

func (s *service) rule(ctx context.Context, what string, req RuleRequest, peer string) (*adminpb.EvictResponse, error) {
	if peer != "" {
		id, err := pki.ParseID(peer)
		if err != nil {
			return nil, invalidf("%s: %w", what, err)
		}
		req.Peer = id
	}
	if len(req.Reason) > pki.MaxReason {
		return nil, invalidf("%s: reason is too long: %d bytes (limit %d)", what, len(req.Reason), pki.MaxReason)
	}
	r, err := s.node.Rule(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminpb.EvictResponse{Name: r.Name, Below: r.Below, Old: r.Old, Payload: r.Payload, Network: r.Network.String()}
	if !r.Token.IsZero() {
		out.TokenId = r.Token.String()
	}
	return out, nil
}

// Rulings lists who is out, and which standing tokens there are.
func (s *service) Rulings(ctx context.Context, _ *adminpb.RulingsRequest) (*adminpb.RulingsResponse, error) {
	p, err := s.node.Picture(ctx)
	if err != nil {
		return nil, err
	}
	if p.Gossip == nil {
		return nil, ErrNoNetwork
	}
	known, out := namesOf(p), &adminpb.RulingsResponse{}
	for _, r := range p.Gossip.Rulings {
		pb := &adminpb.Ruling{Name: r.Name, Reason: r.Reason, TimeMs: int64(r.Version), Out: r.Out, Kept: count(len(r.Kept))} //nolint:gosec // milliseconds, or a lie
		if r.Node.IsZero() {
			pb.TokenId = r.Token.String()
		} else {
			pb.Peer = r.Node.String()
		}
		if r.Sealer != p.Genesis.Founder {
			pb.By, pb.ByName = r.Sealer.ID().String(), known[r.Sealer.ID()]
		}
		out.Rulings = append(out.Rulings, pb)
	}
	return out, nil
}

// standingOf lists the standing tokens that rulings make known, each once: as its maker said last, and revoked if anybody says that it is out.
func standingOf(p Picture) (out []*adminpb.Nomination) {
	known, listed := namesOf(p), map[pki.TokenID]*adminpb.Nomination{}
	for _, r := range p.Gossip.Rulings {
		if r.Mode == 0 {
			continue
		}
		n := listed[r.Token]
		if n == nil {
			n = &adminpb.Nomination{TokenId: r.Token.String(), Mode: r.Mode.String(), NotAfter: r.Joins, Label: r.Name, Standing: true}
			listed[r.Token], out = n, append(out, n)
		}
		if !r.Out || n.Nominator == "" {
			n.Nominator, n.NominatorName = r.Sealer.ID().String(), known[r.Sealer.ID()]
		}
		n.Ends = max(n.Ends, r.Until)
		if r.Out {
			n.RevokedAt = int64(r.Version / 1000) //nolint:gosec // as above
		} else {
			n.NotBefore = int64(r.Version / 1000) //nolint:gosec // as above
		}
	}
	for _, peer := range p.Gossip.Peers {
		if id, ok := peer.Chain.StandingToken(); ok && listed[id] != nil {
			listed[id].Used++
		}
	}
	return out
}

// oldPeers names those whose version does not know rulings.
func oldPeers(peers []gossip.Peer) (names []string) {
	for _, p := range peers {
		if !p.State.Fallen() && p.Features&view.FeatureRulings == 0 {
			names = append(names, p.Name)
		}
	}
	return names
}
