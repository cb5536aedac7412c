package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// RuledView is what a ruling came to.
type RuledView struct {
	ID      string   `json:"id"`   // of the peer; empty for a token
	Name    string   `json:"name"` // empty for a token
	TokenID string   `json:"token_id"`
	Below   []string `json:"below"`     // the members that the peer or the token let in
	Old     []string `json:"old_peers"` // do not know rulings
}

// RulingView says that a peer or a token is out, or is so no longer.
type RulingView struct {
	ID      string     `json:"id"` // of the peer; empty for a token
	TokenID string     `json:"token_id"`
	Name    string     `json:"name"`
	By      string     `json:"by"` // empty for the founder key
	ByName  string     `json:"by_name"`
	Reason  string     `json:"reason"`
	Time    *time.Time `json:"time"`
	Kept    uint32     `json:"kept"` // members below it that stay

	Out bool `json:"-"`
}

// Evict shuts a peer or a token out.
func (c *Client) Evict(ctx context.Context, req *adminpb.EvictRequest, founder *pki.Identity) (RuledView, error) {
	wanted := func(r pki.Ruling) bool {
		if len(r.Kept) > 0 && !req.GetKeepOthers() {
			return false
		}
		return r.Out && (req.GetToken() == "" && r.Node.String() == req.GetPeer() || r.Token.String() == req.GetToken())
	}
	ruled, _, err := rule(ctx, founder, wanted, func(ctx context.Context, founder bool, sealed []byte) (*adminpb.EvictResponse, error) {
		req.Founder, req.Sealed = founder, sealed
		return c.RPC.Evict(ctx, req)
	})
	return ruled, err
}

// Vouch puts a wrong eviction right. Some rulings are about another peer, which let this one in: these name this one as kept. The founder key overrules
// one ruling at a time, until the peer is back.
func (c *Client) Vouch(ctx context.Context, peer string, founder *pki.Identity) (ruled RuledView, err error) {
	wanted := func(r pki.Ruling) bool { return !r.Out && r.Node.String() == peer || r.Out && len(r.Kept) > 0 }
	for range pki.MaxDepth {
		var sealed bool
		ruled, sealed, err = rule(ctx, founder, wanted, func(ctx context.Context, founder bool, sealed []byte) (*adminpb.EvictResponse, error) {
			return c.RPC.Vouch(ctx, &adminpb.VouchRequest{Peer: peer, Founder: founder, Sealed: sealed})
		})
		if err != nil || !sealed {
			return ruled, err
		}
		p, err := c.Picture(ctx)
		if err != nil || !slices.ContainsFunc(p.Peers, func(p PeerView) bool { return p.ID == peer && p.State == StateEvicted }) {
			return ruled, err
		}
	}
	return ruled, errors.New("the peer is still evicted by other revocation records; run the command again")
}

// rule asks a node for a ruling. One of the founder key takes two calls, with its seal between them; none where all is so already.
func rule(
	ctx context.Context, founder *pki.Identity, wanted func(pki.Ruling) bool,
	call func(ctx context.Context, founder bool, sealed []byte) (*adminpb.EvictResponse, error),
) (ruled RuledView, sealed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	reply, err := call(ctx, founder != nil, nil)
	if err != nil {
		return RuledView{}, false, err
	}
	if len(reply.GetPayload()) > 0 && founder != nil {
		seal, err := sealRuling(founder, reply, wanted)
		if err == nil {
			_, err = call(ctx, false, seal)
		}
		if err != nil {
			return RuledView{}, false, err
		}
		sealed = true
	}
	return RuledView{Name: reply.GetName(), TokenID: reply.GetTokenId(), Below: cli.NonNil(reply.GetBelow()), Old: cli.NonNil(reply.GetOld())}, sealed, nil
}

// sealRuling seals what a node asks to have sealed, if it is what was wanted.
func sealRuling(founder *pki.Identity, asked *adminpb.EvictResponse, wanted func(pki.Ruling) bool) ([]byte, error) {
	r, err := pki.ParseRuling(asked.GetPayload())
	if err != nil {
		return nil, err
	}
	if !wanted(r) {
		return nil, errors.New("refusing to sign: the node's revocation record does not match the request")
	}
	network, err := pki.ParseNetworkID(asked.GetNetwork())
	if err != nil {
		return nil, err
	}
	e, err := founder.Seal(pki.DomainRuling, network, asked.GetPayload())
	return e.AppendBinary(nil), err
}

// Rulings lists those that the node knows, newest first.
func (c *Client) Rulings(ctx context.Context) ([]RulingView, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	reply, err := c.RPC.Rulings(ctx, &adminpb.RulingsRequest{})
	views := make([]RulingView, 0, len(reply.GetRulings()))
	for _, r := range reply.GetRulings() {
		views = append(views, RulingView{
			ID: r.GetPeer(), TokenID: r.GetTokenId(), Name: r.GetName(), By: r.GetBy(), ByName: r.GetByName(), Reason: r.GetReason(),
			Time: atMilli(r.GetTimeMs()), Kept: r.GetKept(), Out: r.GetOut(),
		})
	}
	return views, err
}

// Kept returns how many members the latest revocation of a token has kept.
func (c *Client) Kept(ctx context.Context, tokenID string) (int, error) {
	rulings, err := c.Rulings(ctx)
	for _, r := range rulings {
		if r.TokenID == tokenID && r.Out {
			return int(r.Kept), nil
		}
	}
	return 0, err
}

// Member finds the peer to evict or, with out, to vouch for. It searches the whole network and the
// revocation records, and accepts any full ID. With out, evicted peers take precedence; otherwise the
// others do. It refuses a name that two peers have, such as a stolen machine and its replacement. For
// an eviction, it also refuses a name or ID prefix that a member that did not answer could have.
func (c *Client) Member(ctx context.Context, text string, out bool) (PeerView, error) {
	known, gap, err := c.candidates(ctx, text)
	if err != nil {
		return PeerView{}, err
	}
	first := Matching(known, func(p PeerView) bool { return (p.State == StateEvicted) == out })
	if named := Matching(first, func(p PeerView) bool { return p.Name == text }); len(named) > 1 {
		return PeerView{}, ambiguous(named, text)
	}
	found, err := Resolve(first, text)
	if err != nil && cli.CodeOf(err) == cli.ExitNobody {
		found, err = Resolve(known, text)
	}
	switch {
	case err != nil && cli.CheckID(text) == nil:
		return PeerView{ID: text, Name: text}, nil
	case gap != "" && err != nil && cli.CodeOf(err) == cli.ExitNobody:
		return PeerView{}, &cli.Failure{Why: fmt.Errorf("no peer matches %q, but %s", text, gap), Code: cli.ExitNobody}
	case gap != "" && err == nil && !out && found.ID != text:
		return PeerView{}, &cli.Failure{
			Why:  fmt.Errorf("cannot confirm that only one member matches %q: %s", text, gap),
			Hint: fmt.Sprintf("try again, or use the full ID; the match so far is %s (%s)", found.ID, Describe(found)),
			Code: cli.ExitUnreachable,
		}
	}
	return found, err
}

// candidates returns the members that text could mean, among others. Gap says why some may be
// missing, or is empty.
func (c *Client) candidates(ctx context.Context, text string) (known []PeerView, gap string, err error) {
	p, err := c.Picture(ctx)
	if err != nil {
		return nil, "", err
	}
	rulings, err := c.Rulings(ctx)
	if err != nil {
		return nil, "", err
	}
	known = append([]PeerView{{ID: p.Self.ID, Name: p.Self.Name, State: StateAlive}}, p.Peers...)
	listed := func(id string) bool { return slices.ContainsFunc(known, func(p PeerView) bool { return p.ID == id }) }
	for _, r := range rulings {
		if r.ID != "" && r.Out && !listed(r.ID) {
			known = append(known, PeerView{ID: r.ID, Name: r.Name, State: StateEvicted})
		}
	}
	if text != "" && !listed(text) {
		members, err := c.Members(ctx, &adminpb.MembersRequest{Peer: text})
		switch {
		case ctx.Err() != nil:
			return nil, "", context.Cause(ctx)
		case err != nil && p.Self.PartialView:
			gap = cli.Reason(err)
		case err == nil && !members.Exhaustive:
			gap = members.Gap()
		}
		known = append(known, Matching(members.Peers, func(p PeerView) bool { return !listed(p.ID) })...)
	}
	for _, r := range rulings {
		if r.ID != "" && !listed(r.ID) { // it was vouched for
			known = append(known, PeerView{ID: r.ID, Name: r.Name, State: StateLeft})
		}
	}
	return known, gap, nil
}
