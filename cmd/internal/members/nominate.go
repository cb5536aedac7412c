package members

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const nominateLong = `Issues a join token and prints it to stdout. The token is not stored and cannot be shown again.
Anyone who has it can join the network, so send it over a secure channel. By default, a token
admits one node, expires after 30 minutes, and works only while this node is running.

Use --standing for pods and other short-lived machines. A standing token admits any number of nodes,
even while its issuer is offline. Their memberships outlast the token by a third of its lifetime
(--ttl): by default, the token expires after 90 days, and the memberships 30 days later. Replace the
token before it expires.

With --role, the nodes that join hold those roles from the start (see "g2g roles"). They cannot
issue tokens, unless you also pass --may-grant. When you replace a standing token, pass the same
--label and --role. If the previous token with that label gives roles, --role is required.

If this node is reached through relays, the token also contains their registration addresses, and the
command warns if none of them accepts a connection. The node's relays can change, so give a standing
token a stable address with --at.

With --founder-key, the founder key is the issuer, and the token must be a standing token.

To prevent further joins with a token, use "g2g token revoke". To also evict the nodes that joined
with it, use "g2g evict --token".`

// NewNominateCommand returns the nominate command.
func NewNominateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "nominate",
		Short: "Issue a token that lets another node join",
		Long:  nominateLong,
		Example: `  g2g nominate | ssh other g2g join -
  g2g nominate --mode client --ttl 24h --uses 10 --label "build machines"
  g2g nominate --role db | ssh db-1 g2g join -
  g2g nominate --dir a | g2g join - --dir b
  g2g nominate --standing --ttl 90d --label web --role web --at mesh.example:7402 | g2g generate secret | kubectl apply -f -`,
		Args: cli.ExactArgs(0),
	}

	var n api.Nomination
	c.Flags().StringVar(&n.Mode, "mode", api.ModeServer, "mode of the joining node: server or client")
	cli.DurationFlag(c, &n.TTL, "ttl", 30*time.Minute,
		"token lifetime, in whole seconds; --standing changes the default to 90d")
	c.Flags().Uint32Var(&n.Uses, "uses", 1, "number of nodes that can join with the token")
	c.Flags().StringVar(&n.ForID, "for", "", "restrict the token to the node with this ID")
	c.Flags().StringVar(&n.Label, "label", "", "description to show in g2g token list")
	c.Flags().BoolVar(&n.NoNominate, "no-nominate", false, "prevent nodes that join with the token from issuing tokens")
	c.Flags().StringSliceVar(&n.At, "at", nil,
		"registration address to include in the token (repeatable; default: the advertised addresses)")
	c.Flags().BoolVar(&n.Standing, "standing", false, "issue a reusable token that works even while this node is offline")
	c.Flags().StringSliceVar(&n.Roles, "role", nil, "role to give to the nodes that join (repeatable)")
	c.Flags().StringSliceVar(&n.MayGrant, "may-grant", nil, "role that the nodes that join may grant (repeatable; '*' for all)")
	cli.MustComplete(c, "role", api.CompleteRoles(a))
	cli.MustComplete(c, "may-grant", api.CompleteRoles(a))
	keyFile := local.FounderFlag(c)
	f := cli.Output(c)
	cli.MustComplete(c, "mode", cobra.FixedCompletions([]string{api.ModeServer, api.ModeClient}, cobra.ShellCompDirectiveNoFileComp))

	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := checkStandingFlags(&n, c.Flags().Changed, *keyFile); err != nil {
			return err
		}
		if err := cmp.Or(checkRoleFlags(&n, c.Flags().Changed), checkNomination(n)); err != nil {
			return err
		}

		var issued api.IssuedTokenView
		err := local.CallWithKey(c.Context(), a, *keyFile, func(node *api.Client, founder *pki.Identity) (err error) {
			issued, err = nominate(c.Context(), a, node, n, founder)
			return err
		})
		if err != nil {
			return err
		}

		if err := printToken(a, f.Value, issued); err != nil {
			return err
		}
		checkTokenRelays(c.Context(), a, n)
		reportIssued(a, n, issued)
		return nil
	}
	return c
}

// nominate issues a token, with the founder key if it is not nil.
func nominate(ctx context.Context, a *cli.App, node *api.Client, n api.Nomination, founder *pki.Identity) (issued api.IssuedTokenView, err error) {
	var previous api.NominationView
	var replaces bool
	if n.Standing {
		previous, replaces = previousToken(ctx, a, node, n)
	}
	// Pods switch to a new token by themselves, so they would all lose their roles.
	if replaces && n.Label != "" && len(n.Roles) == 0 && len(previous.Roles) > 0 {
		return issued, cli.WrongUsage(
			fmt.Sprintf("missing --role, because the previous token with this label, %s, gives %s", previous.TokenID, cli.List(previous.Roles)),
			"to replace that token, pass --role "+cli.List(previous.Roles)+"; for a token without roles, choose another label")
	}

	if founder != nil {
		issued, err = nominateAs(ctx, node, n, founder)
	} else {
		issued, err = node.Nominate(ctx, n)
	}
	if err == nil && replaces {
		warnOfOtherRoles(a, previous, issued.NominationView, founder != nil)
	}
	return issued, err
}

// checkRoleFlags validates --role and --may-grant, and normalizes their lists.
func checkRoleFlags(n *api.Nomination, given func(flag string) bool) error {
	switch {
	case given("role") && len(n.Roles) == 0: // an empty variable in a script would give a token that may nominate
		return cli.WrongUsage("--role must not be empty", "")
	case len(n.MayGrant) > 0 && (n.Standing || n.NoNominate || n.Mode == api.ModeClient):
		return cli.WrongUsage("--may-grant cannot be used with --standing, --no-nominate or --mode client: "+
			"only a member that can issue tokens can grant roles", "")
	}
	return normalizeRoles(&n.Roles, &n.MayGrant)
}

// reportIssued prints a note on the limits and roles of a new token.
func reportIssued(a *cli.App, n api.Nomination, issued api.IssuedTokenView) {
	var roles string
	if issued.HasGranted(false) {
		roles = "; roles: " + issued.RolesText()
	}
	if !n.Standing {
		a.Note("issued a %s-mode token: %s, expires in %s%s", issued.Mode, health.Count(int(issued.Uses), "use"),
			health.InDays(n.TTL), roles)
		return
	}
	membershipTTL := n.TTL
	if issued.Ends != nil && issued.NotAfter != nil {
		// Memberships end a while after the token itself has expired at NotAfter.
		membershipTTL += issued.Ends.Sub(*issued.NotAfter)
	}
	a.Note("issued standing token %s: the token expires in %s, and memberships expire in %s%s", issued.TokenID,
		health.InDays(n.TTL), health.InDays(membershipTTL), roles)
}

// printToken prints only the token, unless the format is JSON.
func printToken(a *cli.App, format string, issued api.IssuedTokenView) error {
	if cli.IsTable(format) {
		format = cli.AsName
	}
	return cli.WriteObject(a.Out, format, issued, issued.Token, nil)
}

// checkNomination applies the node's own checks before the node is called.
func checkNomination(n api.Nomination) error {
	switch {
	case n.Mode != api.ModeServer && n.Mode != api.ModeClient:
		return cli.WrongChoice("mode", n.Mode, []string{api.ModeServer, api.ModeClient})
	case n.TTL < time.Second || n.TTL%time.Second != 0:
		return cli.WrongUsage(fmt.Sprintf("invalid --ttl %s: must be a whole number of seconds, at least 1s", n.TTL),
			"try --ttl 30m")
	case n.Standing && (n.TTL < time.Minute || n.TTL > pki.MaxStandingLife):
		return cli.WrongUsage(fmt.Sprintf("invalid --ttl %s: must be between 1m and %s", health.InDays(n.TTL),
			health.InDays(pki.MaxStandingLife)), "")
	case !n.Standing && n.TTL > pki.MaxTokenLife:
		return cli.WrongUsage(fmt.Sprintf("--ttl %s exceeds the maximum of %s", health.InDays(n.TTL),
			health.InDays(pki.MaxTokenLife)), "use --standing for a long-lived, reusable token")
	case !n.Standing && (n.Uses == 0 || n.Uses > pki.MaxUses):
		return cli.WrongUsage(fmt.Sprintf("invalid --uses %d: must be between 1 and %d", n.Uses, pki.MaxUses), "")
	case len(n.At) > pki.MaxTokenAddresses:
		return cli.WrongUsage(fmt.Sprintf("too many --at addresses: got %d, the maximum is %d", len(n.At),
			pki.MaxTokenAddresses), "")
	}

	for i := range n.At {
		if err := local.CheckAt(&n.At[i]); err != nil {
			return err
		}
	}

	if n.ForID == "" {
		return nil
	}
	if err := cli.CheckID(n.ForID); err != nil {
		return cli.WrongUsage(fmt.Sprintf("--for: %v", err),
			"to find the ID, run this on the joining node: g2g status -o json | jq -r .id")
	}
	return nil
}

// relayProbeTimeout is how long a relay's registration port has to accept a connection.
const relayProbeTimeout = time.Second

// checkTokenRelays warns if the node depends on relays in a way that may keep a new token from working.
func checkTokenRelays(ctx context.Context, a *cli.App, n api.Nomination) {
	if n.Standing && len(n.At) > 0 {
		return // the token does not depend on this node
	}

	p, err := api.Fetch(ctx, a)
	if err != nil {
		return // the token is valid regardless
	}

	r := p.Self.Status.Relay
	if r.Needed && len(r.Relays) == 0 {
		a.Warn("some peers cannot connect to this node and it has no relay, so joining with this token may fail; "+
			"issue the token on another member, or run g2g doctor%s", a.AtDir(a.DirFlag))
	}

	if len(r.Relays) == 0 || len(n.At) > 0 {
		return
	}

	// A relay that registers on its gossip port needs no probe, because the node is connected to that port.
	sharesPort := func(relay api.RelayView) bool { return slices.Contains(relay.Addresses, relay.RegisterAddress) }
	addresses := r.RegisterAddresses()
	// Without a route, the probe proves nothing: the node itself may reach its relays through NAT64.
	if slices.ContainsFunc(addresses, hasRoute) && !slices.ContainsFunc(r.Relays, sharesPort) && !anyAccepts(ctx, addresses) {
		a.Warn("cannot connect to the registration port of any of this node's relays (%s), so joining with this token "+
			"may fail; open that port, or pass another member's registration address with --at", strings.Join(addresses, ", "))
	}

	if n.Standing {
		a.Hint("the token contains the addresses of this node's current relays, which can change before it expires; " +
			"consider --at with a stable DNS name")
	}
}

// hasRoute reports whether this machine has a route to host:port, and assumes so for a name. It sends no packet.
func hasRoute(address string) bool {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return true
	}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// anyAccepts reports whether any of the addresses accepts a TCP connection within relayProbeTimeout.
func anyAccepts(ctx context.Context, addresses []string) bool {
	ctx, cancel := context.WithTimeout(ctx, relayProbeTimeout)
	defer cancel()
	var accepted atomic.Bool
	var wg sync.WaitGroup
	for _, address := range addresses {
		wg.Go(func() {
			if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
				_ = conn.Close()
				accepted.Store(true)
				cancel()
			}
		})
	}
	wg.Wait()
	return accepted.Load()
}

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
