package cmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A ruledView is what a ruling came to.
type ruledView struct {
	ID      string   `json:"id"`   // of the peer; empty for a token
	Name    string   `json:"name"` // empty for a token
	TokenID string   `json:"token_id"`
	Below   []string `json:"below"`     // the members that the peer or the token let in
	Old     []string `json:"old_peers"` // do not know rulings
}

// A rulingView says that a peer or a token is out, or is so no longer.
type rulingView struct {
	ID      string     `json:"id"` // of the peer; empty for a token
	TokenID string     `json:"token_id"`
	Name    string     `json:"name"`
	By      string     `json:"by"` // empty for the founder key
	ByName  string     `json:"by_name"`
	Reason  string     `json:"reason"`
	Time    *time.Time `json:"time"`
	Kept    uint32     `json:"kept"` // members below it that stay

	out bool
}

// founderFlag gives a command --founder-key.
func founderFlag(c *cobra.Command) *string {
	return c.Flags().String("founder-key", "", "file of the network's founder key, or - for standard input, to act in its name; the node does not see it")
}

// askAs is ask for a command with --founder-key. Without that the call gets no key, and the node rules itself.
func (a *app) askAs(ctx context.Context, keyFile string, call func(*client, *pki.Identity) error) error {
	if keyFile == "" {
		return a.ask(ctx, func(node *client) error { return call(node, nil) })
	}
	key, err := a.founderKey(ctx, keyFile)
	if err != nil {
		return err
	}
	return a.ask(ctx, func(node *client) error {
		p, err := node.Picture(ctx)
		if err != nil {
			return err
		}
		for _, link := range p.self.Chain {
			if link.Depth == 1 && link.Nominator != key.ID().String() {
				if keyFile == "-" {
					keyFile = "the key on standard input"
				}
				return &failure{why: fmt.Errorf("%s is not the founder key of this node's network", keyFile), hint: "g2g init wrote that to founder.key", code: exitRefused}
			}
		}
		if err := call(node, key); err != nil {
			return err
		}
		if p.self.status.Evicted != "" { // no reason to refuse: where all are out, the repair has to begin at one of them
			a.Hint("this node was out itself, and members that still refuse it hear nothing of this: run the command at one of them")
		}
		return nil
	})
}

func (a *app) founderKey(ctx context.Context, file string) (*pki.Identity, error) {
	if file == "-" {
		text, err := readAll(ctx, a.in, "founder key", maxKeyText)
		if err != nil {
			return nil, err
		}
		key, err := pki.ParseIdentity([]byte(text))
		if err != nil {
			return nil, fmt.Errorf("read the founder key from standard input: %w", err)
		}
		return key, nil
	}
	path, err := atHome(file)
	if err != nil {
		return nil, err
	}
	return store.ReadKey(path)
}

// maxKeyText bounds a key that is read from standard input, in bytes.
const maxKeyText = 4 << 10

// Evict shuts a peer or a token out.
func (c *client) Evict(ctx context.Context, req *adminpb.EvictRequest, founder *pki.Identity) (ruledView, error) {
	wanted := func(r pki.Ruling) bool {
		if len(r.Kept) > 0 && !req.GetKeepOthers() {
			return false
		}
		return r.Out && (req.GetToken() == "" && r.Node.String() == req.GetPeer() || r.Token.String() == req.GetToken())
	}
	ruled, _, err := rule(ctx, founder, wanted, func(ctx context.Context, founder bool, sealed []byte) (*adminpb.EvictResponse, error) {
		req.Founder, req.Sealed = founder, sealed
		return c.rpc.Evict(ctx, req)
	})
	return ruled, err
}

// Vouch puts a wrong eviction right. Some rulings are about another peer, which let this one in: these name this one as kept. The founder key overrules
// one ruling at a time, until the peer is back.
func (c *client) Vouch(ctx context.Context, peer string, founder *pki.Identity) (ruled ruledView, err error) {
	wanted := func(r pki.Ruling) bool { return !r.Out && r.Node.String() == peer || r.Out && len(r.Kept) > 0 }
	for range pki.MaxDepth {
		var sealed bool
		ruled, sealed, err = rule(ctx, founder, wanted, func(ctx context.Context, founder bool, sealed []byte) (*adminpb.EvictResponse, error) {
			return c.rpc.Vouch(ctx, &adminpb.VouchRequest{Peer: peer, Founder: founder, Sealed: sealed})
		})
		if err != nil || !sealed {
			return ruled, err
		}
		p, err := c.Picture(ctx)
		if err != nil || !slices.ContainsFunc(p.peers, func(p peerView) bool { return p.ID == peer && p.State == stateEvicted }) {
			return ruled, err
		}
	}
	return ruled, errors.New("too many rulings stand against it: try again")
}

// rule asks a node for a ruling. One of the founder key takes two calls, with its seal between them; none where all is so already.
func rule(
	ctx context.Context, founder *pki.Identity, wanted func(pki.Ruling) bool,
	call func(ctx context.Context, founder bool, sealed []byte) (*adminpb.EvictResponse, error),
) (ruled ruledView, sealed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	reply, err := call(ctx, founder != nil, nil)
	if err != nil {
		return ruledView{}, false, err
	}
	if len(reply.GetPayload()) > 0 && founder != nil {
		seal, err := sealRuling(founder, reply, wanted)
		if err == nil {
			_, err = call(ctx, false, seal)
		}
		if err != nil {
			return ruledView{}, false, err
		}
		sealed = true
	}
	return ruledView{Name: reply.GetName(), TokenID: reply.GetTokenId(), Below: nonNil(reply.GetBelow()), Old: nonNil(reply.GetOld())}, sealed, nil
}

// sealRuling seals what a node asks to have sealed, if it is what was wanted.
func sealRuling(founder *pki.Identity, asked *adminpb.EvictResponse, wanted func(pki.Ruling) bool) ([]byte, error) {
	r, err := pki.ParseRuling(asked.GetPayload())
	if err != nil {
		return nil, err
	}
	if !wanted(r) {
		return nil, errors.New("the node asks for the seal of another ruling than was asked of it: nothing was sealed")
	}
	network, err := pki.ParseNetworkID(asked.GetNetwork())
	if err != nil {
		return nil, err
	}
	e, err := founder.Seal(pki.DomainRuling, network, asked.GetPayload())
	return e.AppendBinary(nil), err
}

// Rulings lists those that the node knows, newest first.
func (c *client) Rulings(ctx context.Context) ([]rulingView, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	reply, err := c.rpc.Rulings(ctx, &adminpb.RulingsRequest{})
	views := make([]rulingView, 0, len(reply.GetRulings()))
	for _, r := range reply.GetRulings() {
		views = append(views, rulingView{
			ID: r.GetPeer(), TokenID: r.GetTokenId(), Name: r.GetName(), By: r.GetBy(), ByName: r.GetByName(), Reason: r.GetReason(),
			Time: atMilli(r.GetTimeMs()), Kept: r.GetKept(), out: r.GetOut(),
		})
	}
	return views, err
}

// some joins names for a sentence, not more than fit there.
func some(names []string) string {
	text := strings.Join(names[:min(len(names), maxNamed)], ", ")
	if more := len(names) - maxNamed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// member finds the peer to rule on, also one that is no longer listed: a ruling names it, or its whole ID does. With out it looks among the evicted first,
// else among the others. Two with one name, such as a stolen machine and the one that replaced it, are refused.
func (c *client) member(ctx context.Context, text string, out bool) (peerView, error) {
	p, err := c.Picture(ctx)
	if err != nil {
		return peerView{}, err
	}
	rulings, err := c.Rulings(ctx)
	if err != nil {
		return peerView{}, err
	}
	known := append([]peerView{{ID: p.self.ID, Name: p.self.Name, State: stateAlive}}, p.peers...)
	for _, r := range rulings {
		if r.ID != "" && !slices.ContainsFunc(known, func(p peerView) bool { return p.ID == r.ID }) {
			state := stateLeft
			if r.out {
				state = stateEvicted
			}
			known = append(known, peerView{ID: r.ID, Name: r.Name, State: state})
		}
	}
	first := matching(known, func(p peerView) bool { return (p.State == stateEvicted) == out })
	if named := matching(first, func(p peerView) bool { return p.Name == text }); len(named) > 1 {
		return peerView{}, ambiguous(named, text)
	}
	found, err := resolve(first, text)
	if err != nil && codeOf(err) == exitNobody {
		found, err = resolve(known, text)
	}
	if err != nil && checkID(text) == nil {
		return peerView{ID: text, Name: text}, nil
	}
	return found, err
}

func (a *app) printEvicted(ctx context.Context, f string) error {
	var all []rulingView
	err := a.ask(ctx, func(node *client) (err error) {
		all, err = node.Rulings(ctx)
		return err
	})
	if err != nil {
		return err
	}
	return rulingListing.write(a.out, f, slices.DeleteFunc(all, func(r rulingView) bool { return !r.out }))
}

var rulingListing = listing[rulingView]{
	name: func(r rulingView) string { return cmp.Or(r.Name, r.ID, r.TokenID) },
	columns: []column[rulingView]{
		{"NAME", func(r rulingView) string { return r.Name }},
		{"WHAT", func(r rulingView) string {
			what := "node " + shortID(r.ID)
			if r.ID == "" {
				what = "token " + r.TokenID
			}
			if r.Kept > 0 {
				what += fmt.Sprintf(", keeps %d", r.Kept)
			}
			return what
		}},
		{"BY", func(r rulingView) string {
			if r.By == "" {
				return "the founder key"
			}
			return cmp.Or(r.ByName, shortID(r.By))
		}},
		{"REASON", func(r rulingView) string { return r.Reason }},
		{"WHEN", func(r rulingView) string { return moment(r.Time) }},
	},
}
