package admin

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxNamedMembers limits the names per revocation record, so that a full table fits in one message.
const maxNamedMembers = 16

// Evict revokes a member or a token.
func (s *service) Evict(ctx context.Context, pb *adminpb.EvictRequest) (*adminpb.EvictResponse, error) {
	req, err := evictRequest(pb)
	if err != nil {
		return nil, err
	}
	return s.applyRevocation(ctx, req)
}

// Vouch undoes an eviction.
func (s *service) Vouch(ctx context.Context, pb *adminpb.VouchRequest) (*adminpb.EvictResponse, error) {
	req, err := vouchRequest(pb)
	if err != nil {
		return nil, err
	}
	return s.applyRevocation(ctx, req)
}

// Preview reports what Evict or Vouch would do.
func (s *service) Preview(ctx context.Context, pb *adminpb.PreviewRequest) (*adminpb.EvictResponse, error) {
	req, err := evictRequest(pb.GetEvict())
	if pb.GetVouch() != nil {
		req, err = vouchRequest(pb.GetVouch())
	}
	if err != nil {
		return nil, err
	}
	if len(req.Signed) > 0 {
		return nil, invalidf("preview: signed records cannot be previewed")
	}
	req.DryRun = true
	return s.applyRevocation(ctx, req)
}

// evictRequest validates and converts an Evict request, which may be nil. A request with signed records
// is not validated further, because the records say what to do.
func evictRequest(pb *adminpb.EvictRequest) (req members.RevocationRequest, err error) {
	req.RevocationRequest = gossip.RevocationRequest{
		Token: pb.GetToken(), Reason: pb.GetReason(), KeepOthers: pb.GetKeepOthers(), Founder: pb.GetFounder(),
		Reinstate: pb.GetReinstate(), DropAbsent: pb.GetDropAbsent(), Force: pb.GetForce(),
	}
	req.Signed, req.SignedGrants = signedRecords(pb.GetSealed(), pb.GetMoreSealed()), pb.GetSignedGrants()
	if pb != nil && pb.SeenWithinMs != nil {
		req.SeenWithin = new(time.Duration(min(pb.GetSeenWithinMs(), maxSince)) * time.Millisecond)
	}

	switch {
	case len(req.Signed) > 0:
		return req, nil
	case (pb.GetPeer() == "") == (pb.GetToken() == ""):
		return req, invalidf("evict: specify either a peer or a token")
	case len(req.Reason) > pki.MaxReason:
		return req, invalidf("evict: reason is too long: %d bytes (limit %d)", len(req.Reason), pki.MaxReason)
	case pb.GetSeenWithinMs() < 0:
		return req, invalidf("evict: seen_within_ms must not be negative")
	case !req.KeepOthers && (req.Reinstate || req.SeenWithin != nil):
		return req, invalidf("evict: reinstate and seen_within_ms require keep_others")
	case pb.GetPeer() != "":
		if req.Peer, err = pki.ParseID(pb.GetPeer()); err != nil {
			return req, invalidf("evict: %w", err)
		}
	}
	return req, nil
}

// vouchRequest is like evictRequest for a Vouch request.
func vouchRequest(pb *adminpb.VouchRequest) (req members.RevocationRequest, err error) {
	req.Vouch = true
	req.Founder = pb.GetFounder()
	req.Signed = signedRecords(pb.GetSealed(), pb.GetMoreSealed())
	if len(req.Signed) > 0 {
		return req, nil
	}
	if pb.GetPeer() == "" {
		return req, invalidf("vouch: a peer is required")
	}
	if req.Peer, err = pki.ParseID(pb.GetPeer()); err != nil {
		return req, invalidf("vouch: %w", err)
	}
	return req, nil
}

// signedRecords returns the signed records of a request, or nil if there is none about the target. That
// record comes last, as it does in a plan.
func signedRecords(target []byte, more [][]byte) [][]byte {
	if len(target) == 0 {
		return nil
	}
	return append(slices.Clip(more), target)
}

// applyRevocation passes a request to the node and converts the result. If the founder key is to sign, the response
// includes the payloads of the revocation records, for the client to sign.
func (s *service) applyRevocation(ctx context.Context, req members.RevocationRequest) (*adminpb.EvictResponse, error) {
	result, err := s.node.Evictor.ApplyRevocation(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &adminpb.EvictResponse{Below: result.Below(req.RevocationRequest), Unchanged: len(result.Revocations) == 0 && len(req.Signed) == 0}
	toSign := req.Founder && !req.DryRun
	if last := len(result.Revocations) - 1; toSign && last >= 0 {
		out.Payload = result.Revocations[last].Payload()
		for _, record := range result.Revocations[:last] {
			out.MorePayloads = append(out.MorePayloads, record.Payload())
		}
	}
	return withPlan(out, result, toSign), nil
}

// withPlan adds to out the fields that evictions and changes of roles share, and as many of the affected
// members as fit in a message. If toSign is true, it also adds the grant payloads for the founder key to sign.
func withPlan(out *adminpb.EvictResponse, r members.RevocationResult, toSign bool) *adminpb.EvictResponse {
	out.Name = r.Name
	out.Network = r.Network.String()
	out.MemberCount = count(len(r.Members))
	for _, warning := range r.Warnings {
		out.Warnings = append(out.Warnings, utf8Of(warning))
	}

	out.TokenId = textOf(r.Token)
	out.Grants = grantsOf(r.Grants)
	for _, g := range r.Grants {
		if toSign {
			out.GrantPayloads = append(out.GrantPayloads, g.Payload())
			out.SubjectChain = r.Subject.Bytes()
		}
	}

	remaining := MaxMessage - proto.Size(out)
	for _, m := range r.Members {
		const frame = 8 // bytes allowed for the protobuf tag and length of a member
		pb := admissionOf(m)
		remaining -= frame + proto.Size(pb)
		if remaining < 0 {
			break
		}
		out.Members = append(out.Members, pb)
	}
	return out
}

// Rulings lists the revocation records and their effect.
func (s *service) Rulings(ctx context.Context, req *adminpb.RulingsRequest) (*adminpb.RulingsResponse, error) {
	p, err := s.node.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if p.Gossip == nil {
		return nil, core.ErrNoNetwork
	}

	audit, err := s.node.Evictor.Audit(ctx, req.GetVerify())
	if err != nil {
		return nil, err
	}

	out := &adminpb.RulingsResponse{Gap: utf8Of(audit.Gap), LimitsChecked: true}
	for _, w := range audit.Limits {
		out.LimitWarnings = append(out.LimitWarnings, &adminpb.LimitWarning{Check: w.Check, Message: w.Message, Advice: w.Advice})
	}

	for _, r := range audit.Verdicts {
		pb := &adminpb.Ruling{
			Name: r.Name, Reason: r.Reason, Out: r.Out, Kept: count(len(r.Kept)), Status: string(r.Status), WhyVoid: r.WhyVoid,
			Members: r.Members[:min(len(r.Members), maxNamedMembers)], MemberCount: count(len(r.Members)),
			TimeMs: int64(r.Version), //nolint:gosec // Unix milliseconds, unless the signer misbehaves
		}
		if r.Node.IsZero() {
			pb.TokenId = r.Token.String()
		} else {
			pb.Peer = r.Node.String()
		}

		// An empty By field stands for the founder key.
		if r.Signer != p.Genesis.Founder {
			pb.By, pb.ByName = r.Signer.ID().String(), audit.Names[r.Signer.ID()]
		}
		out.Rulings = append(out.Rulings, pb)
	}
	return out, nil
}

// standingTokensOf lists the standing tokens that revocation records mention, each once.
func standingTokensOf(p core.Snapshot, known names, audit access.Audit) (out []*adminpb.Nomination) {
	listed := map[pki.TokenID]*adminpb.Nomination{}
	for _, r := range p.Gossip.Revocations {
		if r.Mode == 0 { // only a record about a standing token has a mode
			continue
		}

		n := listed[r.Token]
		if n == nil {
			status := audit.Tokens[r.Token]
			n = &adminpb.Nomination{
				TokenId: r.Token.String(), Mode: r.Mode.String(), NotAfter: r.Joins, Label: r.Name, Standing: true,
				RevokedAt: status.RevokedAt, Ends: status.Ends, Used: count(status.Members),
				Roles: status.Roles.Roles.Names(),
			}
			listed[r.Token] = n
			out = append(out, n)
		}

		// A record that does not evict announces the token, so it shows who issued the token and when.
		// Without such a record, the signer of the first eviction is shown as the nominator.
		if !r.Out || n.Nominator == "" {
			n.Nominator, n.NominatorName = r.Signer.ID().String(), known[r.Signer.ID()]
		}
		n.Ends = max(n.Ends, r.Until)
		if !r.Out {
			n.NotBefore = int64(r.Version / 1000) //nolint:gosec // below 2^54
		}
	}
	return out
}
