package members

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// defaultStandingTTL is the default lifetime of a standing token.
const defaultStandingTTL = 90 * cli.Day

// checkStandingFlags rejects the flags that conflict with --standing or require it, and applies the
// defaults of a standing token.
func checkStandingFlags(n *api.Nomination, given func(flag string) bool, founderKey string) error {
	if !n.Standing {
		if founderKey != "" {
			return cli.WrongUsage("--founder-key requires --standing: the founder key can issue only standing tokens",
				"add --standing, or omit --founder-key to issue the token as this node")
		}
		return nil
	}
	for _, flag := range []string{"uses", "for", "no-nominate"} {
		if given(flag) {
			return cli.WrongUsage(fmt.Sprintf("--%s cannot be used with --standing: a standing token admits any node, "+
				"and those nodes cannot issue tokens", flag), "")
		}
	}
	if !given("ttl") {
		n.TTL = defaultStandingTTL
	}
	n.Uses = 0
	return nil
}

// nominateAs signs a standing token with the founder key, and has the node publish its record.
func nominateAs(ctx context.Context, c *api.Client, n api.Nomination, founder *pki.Identity) (api.IssuedTokenView, error) {
	fail := func(err error) (api.IssuedTokenView, error) { return api.IssuedTokenView{}, err }
	p, err := c.Picture(ctx)
	if err != nil {
		return fail(err)
	}
	network, err := pki.ParseNetworkID(p.Self.Network)
	if err != nil {
		return fail(&cli.Failure{
			Why:  errors.New("this node has not joined a network"),
			Hint: "join a network with g2g join",
			Code: cli.ExitFailed,
		})
	}
	mode, err := pki.ParseMode(n.Mode)
	if err != nil {
		return fail(err)
	}
	if len(n.At) == 0 {
		n.At = registerAddresses(p.Self.Status)
	}
	if len(n.At) == 0 {
		return fail(cli.WrongUsage("this node has no registration address to include in the token",
			"specify an address with --at HOST:PORT"))
	}
	token, record, err := pki.NewStanding(rand.Reader, founder, pki.Chain{}, network, mode, time.Now(), n.TTL, n.Label, n.At)
	if err != nil {
		return fail(err)
	}
	signed, err := record.Seal(founder, network)
	if err != nil {
		return fail(err)
	}
	ctx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()
	reply, err := c.RPC.Evict(ctx, &adminpb.EvictRequest{Sealed: signed.AppendBinary(nil)})
	if err != nil {
		return fail(err)
	}
	return api.IssuedTokenView{Token: token.Reveal(), Old: reply.GetOld(), NominationView: api.NominationView{
		TokenID: token.ID().String(), Nominator: founder.ID().String(), Mode: n.Mode, Label: n.Label, Users: []api.UseView{}, Standing: true,
		NotBefore: api.AtSecond(time.Now().Unix()), NotAfter: api.AtSecond(token.NotAfter), Ends: api.AtSecond(token.Ends()),
	}}, nil
}

// registerAddresses returns the addresses for a token, in the order that the node uses for its own
// tokens: its first advertised host with its registration port, its relays, then its other hosts.
func registerAddresses(s api.StatusView) (out []string) {
	var own []string
	if _, port, err := net.SplitHostPort(s.RegisterAddress); err == nil {
		for _, a := range s.Advertised {
			if host, _, err := net.SplitHostPort(a); err == nil {
				own = append(own, net.JoinHostPort(host, port))
			}
		}
	}
	for _, at := range slices.Insert(own, min(1, len(own)), s.Relay.RegisterAddresses()...) {
		if !slices.Contains(out, at) && len(out) < pki.MaxTokenAddresses {
			out = append(out, at)
		}
	}
	return out
}
