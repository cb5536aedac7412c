package members

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const rolesHelp = `Lists the members and tokens that hold roles or may grant them, and who granted that. A role is a
name that an authorized member gives to another, and that an allow list accepts as role:NAME. The
list includes absent members. In the table, the members of a standing token share its row.

With PEER, the command shows that member's roles and every grant about it, in order of precedence.
It says why a grant has no effect, or less than it states. PEER is a node name, an ID or a unique ID
prefix.

To give roles to nodes as they join, use "g2g nominate --role". See docs/reference/roles.md.

Exits with status 3 after printing if some members could not be asked, or 5 if the peer is not found.`

// roleHoldersView is the JSON output of g2g roles.
type roleHoldersView struct {
	Members []api.AdmissionView  `json:"members"`
	Tokens  []api.NominationView `json:"tokens"`
}

// NewRolesCommand returns the roles command.
func NewRolesCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:               "roles [PEER]",
		Short:             "List and change the roles of members",
		Long:              rolesHelp,
		Example:           "  g2g roles\n  g2g roles db-1\n  g2g roles set db-1 db backup",
		Args:              cli.ExactArgs(0, "PEER"),
		ValidArgsFunction: api.CompletePeers(a),
	}
	c.AddCommand(rolesSetCommand(a))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	c.RunE = func(c *cobra.Command, args []string) error {
		return api.Call(c.Context(), a, func(node *api.Client) error { return showRoles(c.Context(), a, node, args, f.Value) })
	}
	return c
}

// showRoles prints the grants about the peer in args, or all holders of roles if args is empty.
func showRoles(ctx context.Context, a *cli.App, node *api.Client, args []string, format string) error {
	p, err := node.Snapshot(ctx)
	var peer api.AdmissionView
	if err == nil && len(args) > 0 {
		peer, err = node.Member(ctx, args[0], api.ToShow)
	}
	if err != nil {
		return err
	}

	list, err := node.Admissions(ctx, peer.ID)
	switch {
	case err != nil:
	case len(args) == 0:
		err = writeHolders(ctx, a, node, list.Members, format)
	case len(list.Members) == 0:
		err = api.NoSuchPeer(nil, args[0])
	default:
		err = writeGrants(a.Out, list.Members[0], format)
	}
	if err != nil {
		return err
	}

	if p.Self.RolesState == "synchronizing" {
		a.Warn("this node is still fetching the grants that it missed, so the roles may be out of date")
	}
	return list.ReportGaps(a)
}

// writeHolders prints the members that have roles, and the tokens that give roles to present or future members.
func writeHolders(ctx context.Context, a *cli.App, node *api.Client, members []api.AdmissionView, format string) error {
	tokens, err := node.Nominations(ctx)
	if err != nil {
		return err
	}

	members = cli.Matching(members, func(m api.AdmissionView) bool { return m.HasGranted(false) })
	now := time.Now()
	byToken := map[string][]api.AdmissionView{}
	for _, m := range members {
		byToken[m.TokenID] = append(byToken[m.TokenID], m)
	}

	tokens = cli.Matching(tokens, func(t api.NominationView) bool {
		hasMembers := t.Standing && len(byToken[t.TokenID]) > 0
		return t.HasGranted(false) && (t.State(now).Usable() || hasMembers)
	})

	if !cli.IsTable(format) {
		return cli.WriteObject(a.Out, format, roleHoldersView{cli.NonNil(members), cli.NonNil(tokens)}, "", nil)
	}

	var rows []holder
	// The members of a standing token get no rows of their own, because they share the token's row.
	for _, m := range members {
		if !slices.ContainsFunc(tokens, func(t api.NominationView) bool { return t.Standing && t.TokenID == m.TokenID }) {
			rows = append(rows, holder{m.Name, cli.ShortID(m.ID), m.State, cli.List(m.Roles), cli.List(m.MayGrant), grantedBy(m)})
		}
	}

	for _, t := range tokens {
		name := strings.TrimSpace("token " + t.Label)
		by := nominatorName(t)
		if joined := byToken[t.TokenID]; t.Standing && len(joined) > 0 {
			name = fmt.Sprintf("%s (%s)", name, health.Count(len(joined), "member"))
			by = grantedBy(joined[0])
		}
		rows = append(rows, holder{name, t.TokenID, string(t.State(now)), cli.List(t.Roles), cli.List(t.MayGrant), by})
	}

	return holderListing.Write(a.Out, format, rows)
}

// A holder is a member or a token in the table of g2g roles.
type holder struct{ name, id, state, roles, mayGrant, grantedBy string }

var holderListing = cli.Listing[holder]{Columns: []cli.Column[holder]{
	{Title: "NAME", Cell: func(h holder) string { return h.name }},
	{Title: "ID", Spare: 3, Cell: func(h holder) string { return h.id }},
	{Title: "STATE", Spare: 2, Cell: func(h holder) string { return h.state }},
	{Title: "ROLES", List: true, Cell: func(h holder) string { return h.roles }},
	{Title: "MAY GRANT", List: true, Cell: func(h holder) string { return h.mayGrant }},
	{Title: "GRANTED BY", Spare: 1, Cell: func(h holder) string { return h.grantedBy }},
}}

// grantedBy names the signers of the grants that have their full effect on a member. If there are none, it says
// why.
func grantedBy(m api.AdmissionView) string {
	var signers []string
	for _, g := range m.Grants {
		if g.WhyLimited == "" && g.HasGranted(false) {
			signers = append(signers, g.Signer())
		}
	}
	isRoot := m.TokenID == ""
	if len(signers) == 0 && !m.HasGranted(isRoot) {
		return "default for a root"
	}
	return cmp.Or(strings.Join(signers, ", "), "limited; see g2g roles "+m.Label())
}

// writeGrants prints a member's roles and the grants about it.
func writeGrants(w io.Writer, m api.AdmissionView, format string) error {
	for i, g := range m.Grants {
		if m.State == api.StateEvicted || m.State == "expired" {
			m.Grants[i].WhyLimited = cmp.Or(g.WhyLimited, "the member is "+m.State)
		}
	}
	fields := []cli.Field{
		{Label: "name", Value: m.Name}, {Label: "id", Value: m.ID}, {Label: "state", Value: m.State},
		{Label: "roles", Value: cli.List(m.Roles)}, {Label: "may grant", Value: cli.List(m.MayGrant)},
	}
	if err := cli.WriteObject(w, format, m, "", fields); err != nil || !cli.IsTable(format) || len(m.Grants) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return grantListing.Write(w, format, m.Grants)
}

var grantListing = cli.Listing[api.GrantView]{Columns: []cli.Column[api.GrantView]{
	{Title: "GRANTED BY", Cell: api.GrantView.Signer},
	{Title: "TOKEN", Spare: 1, Cell: func(g api.GrantView) string { return g.TokenID }},
	{Title: "ROLES", List: true, Cell: func(g api.GrantView) string { return cli.List(g.Roles) }},
	{Title: "MAY GRANT", List: true, Cell: func(g api.GrantView) string { return cli.List(g.MayGrant) }},
	{Title: "SIGNED", Spare: 2, Cell: func(g api.GrantView) string { return cli.Moment(g.Time) }},
	{Title: "STATUS", Text: true, Cell: func(g api.GrantView) string { return cmp.Or(g.WhyLimited, "in effect") }},
}}

const rolesSetHelp = `Replaces the roles that PEER holds. The change needs no restart, and ends the calls that needed a
removed role. PEER is a node name, an ID or a unique ID prefix. It can be this node, and need not be
running. With --token, the command sets the roles of all members that joined with that token, which
is the only way to change those of a standing token's members.

The roles that PEER may grant change only with --may-grant or --none. With --may-grant and no ROLE,
PEER keeps the roles that an ancestor gave it. A node cannot change what it may grant itself.

A node can grant only the roles that it may grant, and only to itself and its descendants, which are
the nodes that joined through it. For any other change, pass --founder-key.

The command first lists every known member whose roles change. On a terminal, it asks for
confirmation if that is more than one member; in a script, it proceeds.

Unless the change only adds roles, the command exits with status 3 if no other server confirms it,
as "g2g evict" does. Also exits with status 3 if the search for a name is incomplete, 4 if the grant
is not permitted or would not have the requested effect, or 5 if the peer or token is not found.`

// A roleChange holds the arguments and flags of g2g roles set.
type roleChange struct {
	changeOptions
	peer, token             string // exactly one is set
	roles, mayGrant         []string
	keepRoles, keepMayGrant bool
	asks                    bool // prompt if several members are affected
}

func rolesSetCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "set [PEER] [ROLE...]",
		Short: "Replace the roles of a member or a token",
		Long:  rolesSetHelp,
		Example: `  g2g roles set db-1 db backup
  g2g roles set laptop --none
  g2g roles set --token 93f43563e7f08a56 web --dry-run
  g2g roles set provisioner --may-grant web,db
  g2g roles set node-a --may-grant '' --founder-key /media/key/founder.key`,
		Args: cobra.ArbitraryArgs,
	}

	var r roleChange
	c.Flags().StringVar(&r.token, "token", "", "set the roles of the members that joined with the token with this ID")
	c.Flags().StringSliceVar(&r.mayGrant, "may-grant", nil, "replace the roles that it may grant (repeatable; '*' for all, '' for none)")
	none := c.Flags().Bool("none", false, "remove all roles, and the right to grant any unless --may-grant is given")
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	keyFile := local.FounderFlag(c)
	r.addFlags(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	cli.MustComplete(c, "token", completeTokens(a))
	cli.MustComplete(c, "may-grant", api.CompleteRoles(a))
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) == 0 && r.token == "" {
			return api.CompletePeers(a)(c, args, typed)
		}
		return api.CompleteRoles(a)(c, args, typed)
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		r.roles = args
		if !c.Flags().Changed("token") && len(args) > 0 {
			r.peer, r.roles = args[0], args[1:]
		}
		r.keepRoles = !*none && len(r.roles) == 0
		r.keepMayGrant = !*none && !c.Flags().Changed("may-grant")
		r.asks = a.CanPrompt() && !*yes
		if err := r.check(*none); err != nil {
			return err
		}

		var result api.MembershipChangeView
		err := local.CallWithKey(c.Context(), a, *keyFile, func(node *api.Client, founder *pki.Identity) (err error) {
			result, err = setRoles(c.Context(), a, node, &r, founder)
			return err
		})
		if err != nil {
			return err
		}

		reportRolesSet(a, result, r)
		return cli.WriteObject(a.Out, r.format.Value, result, "", nil)
	}
	return c
}

// check validates the arguments, and normalizes the lists of roles.
func (r *roleChange) check(none bool) error {
	switch {
	case r.peer == "" && r.token == "":
		return cli.WrongUsage("specify either PEER or --token", "list peers with g2g peers, or tokens with g2g token list")
	case cli.IsToken(r.token):
		return cli.WrongUsage("expected a token ID, not the token itself", "use g2g token inspect to find the token's ID")
	case none && len(r.roles) > 0:
		return cli.WrongUsage("--none cannot be used with a ROLE", "")
	case r.keepRoles && r.keepMayGrant:
		return cli.WrongUsage("specify a ROLE, --may-grant or --none", "to remove all roles, pass --none")
	}
	return normalizeRoles(&r.roles, &r.mayGrant)
}

// normalizeRoles validates both lists, splits their entries at commas, and sorts them as a grant does.
func normalizeRoles(held, mayGrant *[]string) error {
	for _, list := range []*[]string{held, mayGrant} {
		if len(*list) == 0 {
			continue
		}
		roles, err := pki.NewRoles(strings.Split(cli.List(*list), ",")...)
		if err != nil {
			return cli.WrongUsage(err.Error(), "")
		}
		*list = roles.Names()
	}
	if slices.Contains(*held, pki.AnyRole) {
		return cli.WrongUsage(`"*" is not a role that a member can hold`, "to let it grant every role, pass --may-grant '*'")
	}
	return nil
}

// setRoles looks up the peer or token in r, previews the change of roles, asks for confirmation and applies it. It
// signs with the founder key if that is not nil.
func setRoles(ctx context.Context, a *cli.App, node *api.Client, r *roleChange, founder *pki.Identity) (result api.MembershipChangeView, err error) {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return result, err
	}

	req := &adminpb.SetRolesRequest{
		Roles: r.roles, MayGrant: r.mayGrant, KeepRoles: r.keepRoles, KeepMayGrant: r.keepMayGrant, Founder: founder != nil,
	}

	var peer api.AdmissionView
	switch {
	case r.token != "":
		req.Token, err = node.TokenID(ctx, r.token)
	case len(r.roles)+len(r.mayGrant) == 0:
		peer, err = node.Member(ctx, r.peer, api.ToRemove)
	default:
		if peer, err = node.Member(ctx, r.peer, api.ToGrant); err == nil && peer.ID != r.peer {
			a.Note("%s is %s, admitted by %s", r.peer, peer.ID, peer.Sponsor())
		}
	}
	if err != nil {
		return result, err
	}

	req.Peer = peer.ID
	changesOwnRoles := peer.ID == p.Self.ID && founder == nil
	if changesOwnRoles && !r.keepRoles && len(r.mayGrant) == 0 {
		// A node cannot change which roles it may grant, but --none must still remove those that it holds.
		req.KeepMayGrant = true
	}

	preview, err := node.PreviewRoles(ctx, req)
	if err != nil {
		return result, err
	}

	question := fmt.Sprintf("Change the roles of %s?", health.Count(preview.MemberCount, "member"))
	result, err = applyPreviewed(a, preview, change{
		changeOptions: &r.changeOptions, asks: r.asks, confirm: askToProceed(ctx, a, r.asks && preview.MemberCount > 1, question),
		apply: func(api.MembershipChangeView) (api.MembershipChangeView, error) {
			return node.SetRoles(ctx, req, founder, preview.Grants)
		},
	})
	result.ID, result.Name = peer.ID, peer.Name
	return result, err
}

// reportRolesSet prints a note on the roles that the peer or token has after the change r.
func reportRolesSet(a *cli.App, result api.MembershipChangeView, r roleChange) {
	var clauses []string
	subject := result.Name
	holds := "holds "
	mayGrant := "may grant "
	if r.token != "" {
		subject = "token " + result.TokenID
		holds = "gives "
		mayGrant = "lets its members grant "
	}

	if !r.keepRoles {
		clauses = append(clauses, holds+cmp.Or(cli.List(r.roles), "no roles"))
	}
	if !r.keepMayGrant && (r.keepRoles || len(r.mayGrant) > 0) {
		clauses = append(clauses, mayGrant+cmp.Or(cli.List(r.mayGrant), "no roles"))
	}

	switch {
	case result.DryRun:
		reportDryRun(a, result)
	case result.Unchanged:
		a.Note("%s already %s; signed a grant anyway, in case other members hold a different one",
			subject, strings.Join(clauses, " and "))
	default:
		a.Note("%s now %s", subject, strings.Join(clauses, " and "))
	}
}
