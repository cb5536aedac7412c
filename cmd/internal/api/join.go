package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// FoundedView is the result of creating a network.
type FoundedView struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	Network     string   `json:"network"`
	NetworkName string   `json:"network_name"`
	Dir         string   `json:"dir"`
	Files       []string `json:"files"`
	ServerToken string   `json:"server_token"` // empty if the node's addresses are not known yet
	ClientToken string   `json:"client_token"`
	TokenTTLS   int64    `json:"token_ttl_s"`
	DryRun      bool     `json:"dry_run"`

	Running bool   `json:"-"` // a running node created it
	KeyOut  string `json:"-"` // where the founder key is, if not in the data directory
}

// Found has the node create a network, and issue a token for each mode if withTokens is set.
func (c *Client) Found(ctx context.Context, network string, withTokens bool) (FoundedView, error) {
	f, err := within(ctx, CallTimeout, c.RPC.Found, &adminpb.FoundRequest{Network: network, WithoutTokens: !withTokens})
	if err != nil {
		return FoundedView{}, err
	}
	return FoundedView{
		ID: f.GetId(), Name: f.GetName(), Network: f.GetNetwork(), NetworkName: cmp.Or(network, f.GetName()), Files: f.GetFiles(),
		ServerToken: f.GetServerToken(), ClientToken: f.GetClientToken(), TokenTTLS: f.GetTokenTtlS(), Running: true,
	}, nil
}

// JoinedView is the result of joining a network.
type JoinedView struct {
	Network   string `json:"network"`
	Acceptor  string `json:"acceptor"`
	Nominator string `json:"nominator"`
	Mode      string `json:"mode"`
	Depth     int    `json:"depth"`
	Observed  string `json:"observed"` // this node's host as the acceptor saw it
	Warning   string `json:"warning"`  // why the acceptor could not connect back, if so

	Advice string `json:"advice,omitempty"` // what else may keep the node from connecting

	Running bool `json:"-"` // a running node joined
	Already bool `json:"-"` // it was a member already
}

// Join has the node join a network with a token.
func (c *Client) Join(ctx context.Context, token, at string) (JoinedView, error) {
	return c.join(ctx, &adminpb.JoinRequest{Token: token, At: at})
}

// JoinRoot has the node join as a root through the server at the given address. The first call fetches the genesis
// record and the node's key. JoinRoot signs the admission in this process, and the second call delivers it.
func (c *Client) JoinRoot(ctx context.Context, founder *pki.Identity, at string) (JoinedView, error) {
	reply, err := within(ctx, joinTime, c.RPC.Join, &adminpb.JoinRequest{Founder: true, At: at})
	if err != nil {
		return JoinedView{}, err
	}
	genesis, err := pki.ParseGenesis(reply.GetGenesis())
	if err != nil || len(reply.GetKey()) != len(pki.Key{}) {
		return JoinedView{}, errors.New("join: the node returned an invalid genesis record or key")
	}
	// Date the admission after the genesis record, because an equal time identifies the first node.
	chain, err := pki.AdmitRoot(founder, genesis, pki.Key(reply.GetKey()), time.Unix(max(time.Now().Unix(), genesis.CreatedAt+1), 0))
	if err != nil {
		return JoinedView{}, &cli.Failure{Code: cli.ExitRefused, Why: fmt.Errorf(
			"join: the server at %s belongs to network %s, which has a different founder key", at, cli.Named(genesis.Network().String(), genesis.Name))}
	}
	return c.join(ctx, &adminpb.JoinRequest{Founder: true, At: at, Chain: chain.Bytes()})
}

func (c *Client) join(ctx context.Context, req *adminpb.JoinRequest) (JoinedView, error) {
	reply, err := within(ctx, joinTime, c.RPC.Join, req)
	if err != nil {
		return JoinedView{}, err
	}
	return JoinedView{
		Network: reply.GetNetwork(), Acceptor: reply.GetAcceptor(), Nominator: reply.GetNominator(), Mode: reply.GetMode(),
		Depth: int(reply.GetDepth()), Warning: reply.GetWarning(), Observed: reply.GetObservedAddress(), Advice: reply.GetAdvice(),
	}, nil
}

// JoinRetry returns why the node is retrying a join, or "" if it is not or does not say.
func (c *Client) JoinRetry(ctx context.Context) string {
	reply, _ := c.RPC.JoinStatus(ctx, &adminpb.JoinStatusRequest{})
	return reply.GetRetrying()
}

// Leave has the node leave gracefully and stop.
func (c *Client) Leave(ctx context.Context) error {
	_, err := within(ctx, CallTimeout, c.RPC.Leave, &adminpb.LeaveRequest{})
	return err
}

// Nomination holds the parameters of Nominate.
type Nomination struct {
	Mode       string
	TTL        time.Duration
	Uses       uint32
	ForID      string
	Label      string
	NoNominate bool
	At         []string
	Standing   bool
	Roles      []string
	MayGrant   []string
}

// IssuedTokenView is a new token with its nomination.
type IssuedTokenView struct {
	Token string `json:"token"`
	NominationView
}

// Nominate issues a token. The node does not store it, so it cannot be shown again.
func (c *Client) Nominate(ctx context.Context, n Nomination) (IssuedTokenView, error) {
	// The timeout is doubled because the node may first wait for a relay.
	reply, err := within(ctx, 2*CallTimeout, c.RPC.Nominate, &adminpb.NominateRequest{
		Mode: n.Mode, TtlS: int64(n.TTL / time.Second), Uses: n.Uses, For: n.ForID, Label: n.Label,
		NoNominate: n.NoNominate, At: n.At, Standing: n.Standing, Roles: n.Roles, MayGrant: n.MayGrant,
	})
	if err != nil {
		return IssuedTokenView{}, err
	}
	return IssuedTokenView{Token: reply.GetToken(), NominationView: NominationOf(reply.GetNomination())}, nil
}

// Nominations lists the tokens that the node knows.
func (c *Client) Nominations(ctx context.Context) ([]NominationView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.Tokens, &adminpb.TokensRequest{})
	return viewsOf(reply.GetNominations(), NominationOf), err
}

// Revoke revokes a token that this node issued and that is not a standing one.
func (c *Client) Revoke(ctx context.Context, id string) error {
	_, err := within(ctx, CallTimeout, c.RPC.RevokeToken, &adminpb.RevokeTokenRequest{TokenId: id})
	return err
}

// Nomination returns what the node knows about the token with the given ID, which may be nothing.
func (c *Client) Nomination(ctx context.Context, id string) (NominationView, error) {
	all, err := c.Nominations(ctx)
	for _, n := range all {
		if n.TokenID == id {
			return n, nil
		}
	}
	return NominationView{TokenID: id, Users: []UseView{}, RolesView: NewRolesView(nil, nil)}, err
}

// TokenID expands a prefix to a token ID. A token that the node does not know needs its full ID.
func (c *Client) TokenID(ctx context.Context, text string) (string, error) {
	all, err := c.Nominations(ctx)
	if err != nil {
		return "", err
	}
	var matches []string
	for _, n := range all {
		if strings.HasPrefix(n.TokenID, text) {
			matches = append(matches, n.TokenID)
		}
	}
	switch {
	case len(matches) == 1:
		return matches[0], nil
	case len(matches) > 1:
		return "", cli.WrongUsage(fmt.Sprintf("%q matches %d tokens: %s", text, len(matches), cli.ListFirst(matches)),
			"use a longer prefix of the token ID")
	case len(text) == len(pki.TokenID{}.String()):
		return text, nil
	}
	return "", &cli.Failure{
		Why:  fmt.Errorf("no token matches %q", text),
		Hint: "run g2g token list to see the known tokens", Code: cli.ExitNobody,
	}
}
