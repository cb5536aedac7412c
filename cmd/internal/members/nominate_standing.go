package members

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// defaultStandingTTL is the default lifetime of a standing token.
const defaultStandingTTL = 90 * health.Day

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

// nominateAs signs a standing token with the founder key, and has the node publish its record and its grant.
func nominateAs(ctx context.Context, c *api.Client, n api.Nomination, founder *pki.Identity) (api.IssuedTokenView, error) {
	fail := func(err error) (api.IssuedTokenView, error) { return api.IssuedTokenView{}, err }

	if err := text.CheckPortable(n.Label); err != nil {
		return fail(cli.WrongUsage("label "+err.Error(), ""))
	}

	p, err := c.Snapshot(ctx)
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
		// If the settings are unavailable, registerAddresses assumes that gossip.advertise is not set.
		running, _ := c.Config(ctx)
		n.At = registerAddresses(p.Self.Status, running.Settings)
	}
	if len(n.At) == 0 {
		return fail(cli.WrongUsage("this node has no registration address to include in the token",
			"specify an address with --at HOST:PORT"))
	}

	token, record, err := pki.NewStanding(rand.Reader, founder, pki.Chain{}, network, mode, time.Now(), n.TTL, n.Label, n.At)
	if err != nil {
		return fail(err)
	}
	signed, err := record.Sign(founder, network)
	if err != nil {
		return fail(err)
	}

	ctx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()

	if len(n.Roles) > 0 {
		roles, _ := pki.NewRoles(n.Roles...) // checkRoleFlags has validated them
		grant, err := pki.Grant{Token: token.ID(), Version: record.Version, Until: token.Ends(), Name: n.Label, Roles: roles}.Sign(founder, network)
		if err == nil {
			_, err = c.RPC.SetRoles(ctx, &adminpb.SetRolesRequest{SignedGrants: [][]byte{grant.AppendBinary(nil)}})
		}
		if err != nil {
			return fail(err)
		}
	}

	// The Evict call publishes any signed revocation record, including this one, which only announces the token.
	_, err = c.RPC.Evict(ctx, &adminpb.EvictRequest{Sealed: signed.AppendBinary(nil)})
	if err != nil {
		return fail(err)
	}

	return api.IssuedTokenView{Token: token.Reveal(), NominationView: api.NominationView{
		TokenID: token.ID().String(), Nominator: founder.ID().String(), Mode: n.Mode, Label: n.Label, Users: []api.UseView{}, Standing: true,
		NotBefore: api.AtSecond(time.Now().Unix()), NotAfter: api.AtSecond(token.NotAfter), Ends: api.AtSecond(token.Ends()),
		RolesView: api.NewRolesView(n.Roles, nil),
	}}, nil
}

// previousToken returns the standing token that a new one probably replaces: the latest with the same label, preferably
// one that is not revoked. Tokens without a label may be unrelated, so they count only if the new one gives no roles.
func previousToken(ctx context.Context, a *cli.App, node *api.Client, next api.Nomination) (previous api.NominationView, found bool) {
	all, err := node.Nominations(ctx)
	if err != nil {
		a.Warn("cannot compare the roles with those of earlier tokens: %s", cli.Reason(err))
	}

	earlier := cli.Matching(all, func(n api.NominationView) bool { return n.Standing && n.Label == next.Label })
	mayBeUnrelated := next.Label == "" && len(next.Roles) > 0
	if len(earlier) == 0 || mayBeUnrelated {
		return previous, false
	}

	unrevoked := slices.IndexFunc(earlier, func(n api.NominationView) bool { return n.RevokedAt == nil })
	previous = earlier[max(0, unrevoked)] // the first one if all are revoked
	// A token whose issuer is evicted is listed without roles, whatever it gave.
	rolesUnknown := previous.RevokedAt != nil && len(previous.Roles) == 0
	return previous, !rolesUnknown
}

// warnOfOtherRoles warns if a new standing token gives other roles than the one that it probably replaces.
func warnOfOtherRoles(a *cli.App, previous, issued api.NominationView, byFounder bool) {
	if slices.Equal(previous.Roles, issued.Roles) {
		return
	}

	arguments := cmp.Or(cli.List(previous.Roles), "--none")
	if byFounder {
		arguments += " --founder-key FILE"
	}
	a.Warn("this token gives %s, but the previous one with the same label, %s, gives %s; if it replaces that one, "+
		"run g2g roles set --token %s %s", cmp.Or(cli.List(issued.Roles), "no roles"), previous.TokenID,
		cmp.Or(cli.List(previous.Roles), "no roles"), issued.TokenID, arguments)
}

// registerAddresses returns the addresses for a token, in the order that the node uses for its own
// tokens: its first advertised host with its registration port, its relays, then its other hosts.
func registerAddresses(s api.StatusView, settings []api.SettingView) (out []string) {
	configured := slices.ContainsFunc(settings, func(s api.SettingView) bool { return s.Key == "gossip.advertise" && s.Value != "" })
	own := host.RegisterAddresses(s.Advertised, configured, s.GossipAddress, s.RegisterAddress)
	for _, at := range slices.Insert(own, min(1, len(own)), s.Relay.RegisterAddresses()...) {
		if !slices.Contains(out, at) && len(out) < pki.MaxTokenAddresses {
			out = append(out, at)
		}
	}
	return out
}
