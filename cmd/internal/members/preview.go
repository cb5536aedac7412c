package members

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// changeOptions are the flags that evict, vouch, token revoke and roles set share.
type changeOptions struct {
	dryRun, force bool
	seenWithin    *time.Duration // nil unless the flag is set
	format        *cli.Format

	// review, if set, receives the preview in place of the table of members. An error cancels the change.
	review func(api.MembershipChangeView) error
}

func (o *changeOptions) addFlags(c *cobra.Command, formats ...string) {
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "list the affected members without changing anything")
	o.format = cli.Output(c, formats...)
}

// addKeepFlags adds --seen-within and --force to a command that can keep members. Call finish after the flags are
// parsed; it validates --seen-within and stores it in o.
func (o *changeOptions) addKeepFlags(c *cobra.Command, forceUsage string) (finish func() error) {
	var within time.Duration
	cli.DurationFlag(c, &within, "seen-within", 0, "keep only the members that are running or were seen within this time")
	c.Flags().BoolVar(&o.force, "force", false, forceUsage)
	return func() error {
		if within < 0 {
			return cli.WrongUsage("--seen-within must not be negative", "")
		}
		if c.Flags().Changed("seen-within") {
			o.seenWithin = &within
		}
		return nil
	}
}

// request returns an eviction request with the options set.
func (o *changeOptions) request(keepOthers bool) *adminpb.EvictRequest {
	req := &adminpb.EvictRequest{KeepOthers: keepOthers, DropAbsent: keepOthers, Force: o.force}
	if o.seenWithin != nil {
		req.SeenWithinMs = new(o.seenWithin.Milliseconds())
	}
	return req
}

// A change is an operation that affects who is a member, or their roles.
type change struct {
	*changeOptions
	preview *adminpb.PreviewRequest              // nil for a change of roles
	asks    bool                                 // whether confirm prompts, so that the list must be shown
	confirm func(api.MembershipChangeView) error // receives the preview
	apply   func(preview api.MembershipChangeView) (api.MembershipChangeView, error)
}

// applyChange lists the members that a change affects, asks for confirmation and applies it.
func applyChange(ctx context.Context, a *cli.App, node *api.Client, c change) (api.MembershipChangeView, error) {
	preview, err := node.Preview(ctx, c.preview)
	if err != nil {
		return preview, err
	}
	preview.Warnings = append(preview.Warnings, relayWarnings(ctx, node, preview)...)
	return applyPreviewed(a, preview, c)
}

// applyPreviewed is applyChange for a caller that already has the preview.
func applyPreviewed(a *cli.App, preview api.MembershipChangeView, c change) (api.MembershipChangeView, error) {
	if err := showPreview(a, preview, c); err != nil || c.dryRun {
		return preview, err
	}
	if err := c.confirm(preview); err != nil {
		return api.MembershipChangeView{}, err
	}
	done, err := c.apply(preview)
	if err == nil {
		reportDifferences(a, preview, done)
	}
	return done, err
}

// relayWarnings warns about the members that stay in the network but lose all their relays.
func relayWarnings(ctx context.Context, node *api.Client, preview api.MembershipChangeView) []string {
	evicted := map[string]bool{}
	for _, m := range preview.Members {
		if m.Action == "evict" {
			evicted[m.ID] = true
		}
	}
	if len(evicted) == 0 {
		return nil
	}
	p, err := node.Snapshot(ctx)
	if err != nil {
		return []string{"cannot check whether members lose their relays: " + err.Error()}
	}
	names := p.RelayedOnlyBy(evicted)
	if len(names) == 0 {
		return nil
	}
	return []string{"this evicts every relay of " + cli.ListFirst(names) + "; unless they can use another reachable " +
		"member, they are cut off, and not even g2g vouch reaches them"}
}

// printsPreview reports whether the affected members are printed as a table. A user who is asked to
// confirm sees them even with --quiet.
func (c change) printsPreview(quiet bool) bool {
	if c.dryRun {
		return cli.IsTable(c.format.Value)
	}
	return c.asks || !quiet
}

// showPreview prints the affected members and any warnings. The list goes to standard output in a dry run, whose
// result it is, and otherwise to standard error.
func showPreview(a *cli.App, preview api.MembershipChangeView, c change) error {
	changesMembership := c.preview != nil
	to := a.Err
	if c.dryRun {
		to = a.Out
	}

	if c.review != nil {
		if err := c.review(preview); err != nil {
			return err
		}
	} else if c.printsPreview(a.Quiet) {
		format := c.format.Value
		if !cli.IsTable(format) {
			format = cli.AsTable
		}
		if err := writePreview(to, format, preview, changesMembership); err != nil {
			return err
		}
	}

	if omitted := preview.MemberCount - len(preview.Members); omitted > 0 {
		a.Warn("the list omits %s because of its size limit", health.Count(omitted, "member"))
	}
	for _, warning := range preview.Warnings {
		a.Warn("%s", warning)
	}
	return nil
}

// writePreview prints the affected members and, for a change of membership, the grants that it signs again.
func writePreview(w io.Writer, format string, preview api.MembershipChangeView, changesMembership bool) (err error) {
	if len(preview.Members) > 0 {
		err = api.AdmissionListing(time.Now(), changesMembership).Write(w, format, preview.Members)
	}
	if err != nil || !changesMembership || len(preview.Grants) == 0 {
		return err
	}
	var rows [][]string
	for _, g := range preview.Grants {
		rows = append(rows, []string{g.Name, cli.List(g.Roles), cli.List(g.MayGrant), g.Signer()})
	}
	fmt.Fprintln(w)
	return cli.Table(w, []string{"GRANT FOR", "ROLES", "MAY GRANT", "SIGNED AGAIN BY"}, rows)
}

// reportRoleEffects reports what a change of membership did to the roles of the remaining members.
func reportRoleEffects(a *cli.App, r api.MembershipChangeView) {
	if r.DryRun {
		return
	}
	if len(r.Grants) > 0 {
		a.Note("replaced %s whose signer is evicted; review the roles with g2g roles", health.Count(len(r.Grants), "grant"))
	}
	if names := withAction(r, "roles"); len(names) > 0 {
		a.Note("this also changed the roles of %s", cli.ListFirst(names))
	}
}

// unlistedEffects returns the members that a later result treats in a way that the preview did not list.
func unlistedEffects(preview, later api.MembershipChangeView) []api.AdmissionView {
	type effect struct{ id, action, roles string }
	listed := map[effect]bool{}
	for _, m := range preview.Members {
		listed[effect{m.ID, m.Action, m.RolesChange()}] = true
	}
	return cli.Matching(later.Members, func(m api.AdmissionView) bool { return !listed[effect{m.ID, m.Action, m.RolesChange()}] })
}

// reportDifferences reports what a change did beyond its preview.
func reportDifferences(a *cli.App, preview, done api.MembershipChangeView) {
	for _, m := range unlistedEffects(preview, done) {
		a.Warn("the network changed after the preview; also applied: %s %s (%s)", m.Action, m.Label(), m.ID)
	}
	for _, warning := range done.Warnings {
		if !slices.Contains(preview.Warnings, warning) {
			a.Warn("%s", warning)
		}
	}
}

func reportDryRun(a *cli.App, r api.MembershipChangeView) {
	a.Note("dry run, so nothing was changed; known members affected: %d", r.MemberCount)
}

// askToProceed returns a confirmation that prompts if asks is set and any member is affected.
func askToProceed(ctx context.Context, a *cli.App, asks bool, question string) func(api.MembershipChangeView) error {
	return func(preview api.MembershipChangeView) error {
		if !asks || len(preview.Members) == 0 {
			return nil
		}
		return a.Confirm(ctx, question)
	}
}

// withAction returns the names of the members that a change treats in the given way, except for the target of the
// change.
func withAction(r api.MembershipChangeView, action string) (names []string) {
	for _, m := range r.Members {
		if m.Action == action && m.ID != r.ID {
			names = append(names, m.Label())
		}
	}
	return names
}
