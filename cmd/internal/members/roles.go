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
