package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/tui"
)

// Actions implements the part of tui.Console that changes the membership. It runs the code of the
// corresponding commands, so both apply the same checks.
type Actions struct{ api.Console }

// A membershipChange runs evict, vouch or token revoke with the given options.
type membershipChange func(context.Context, *cli.App, *api.Client, changeOptions) error

var errPreviewOutdated = errors.New("the affected members changed after the preview, so nothing was changed; try again")

// plan previews a change with a dry run. Applying the plan fails with errPreviewOutdated if the change would by
// then affect a member in a way that the preview did not list.
func (c Actions) plan(ctx context.Context, run membershipChange) (plan tui.Plan, preview api.MembershipChangeView, err error) {
	table := &cli.Format{Value: cli.AsTable}
	plan.Preview, err = c.Capture(ctx, func(a *cli.App, node *api.Client) error {
		a.Quiet = true
		return run(ctx, a, node, changeOptions{dryRun: true, format: table, review: func(r api.MembershipChangeView) error {
			preview = r
			return writeAffected(a, r)
		}})
	})
	plan.Apply = func(ctx context.Context) (string, error) {
		return c.Capture(ctx, func(a *cli.App, node *api.Client) error {
			return run(ctx, a, node, changeOptions{format: table, review: func(current api.MembershipChangeView) error {
				if len(unlistedEffects(preview, current)) > 0 || current.MemberCount > preview.MemberCount {
					return errPreviewOutdated
				}
				return nil
			}})
		})
	}
	return plan, preview, err
}

// writeAffected lists the members that a change affects.
func writeAffected(a *cli.App, r api.MembershipChangeView) error {
	if len(r.Members) == 0 {
		return nil
	}
	changesMembership := slices.ContainsFunc(r.Members, func(m api.AdmissionView) bool { return m.Action != "roles" })
	fmt.Fprintf(a.Out, "This affects %s:\n\n", health.Count(r.MemberCount, "known member"))
	return writePreview(a.Out, cli.AsTable, r, changesMembership)
}

// Evict implements tui.Console.
func (c Actions) Evict(ctx context.Context, id string) (tui.Plan, error) {
	var name string
	plan, _, err := c.plan(ctx, func(ctx context.Context, a *cli.App, node *api.Client, o changeOptions) error {
		e := eviction{changeOptions: o, peer: id, yes: true}
		result, err := evict(ctx, a, node, e, nil)
		if o.dryRun {
			name = result.Name
		} else if err == nil {
			reportEvicted(a, result, e)
		}
		return err
	})
	plan.Preview += "\nAll members will reject the evicted nodes. To keep those that joined through " + name +
		", run g2g evict --keep-others instead."
	plan.Command = "g2g evict " + id + c.DirFlag
	plan.Question = "Type " + name + " to confirm the eviction: "
	plan.Answer = name
	return orNoPlan(plan, err)
}

// Vouch implements tui.Console.
func (c Actions) Vouch(ctx context.Context, peer string) (tui.Plan, error) {
	var name string
	plan, preview, err := c.plan(ctx, func(ctx context.Context, a *cli.App, node *api.Client, o changeOptions) error {
		result, err := vouch(ctx, a, node, peer, &o, nil, false)
		if o.dryRun {
			// From here on, use the ID, so that the plan applies to the member in the preview.
			peer, name = result.ID, result.Name
		} else if err == nil {
			reportVouched(a, result)
		}
		return err
	})
	if err == nil && preview.Unchanged {
		return tui.Plan{Preview: name + " is not evicted; nothing was changed"}, nil
	}
	plan.Command, plan.Question = "g2g vouch "+peer+c.DirFlag, "Reinstate "+name+"?"
	return orNoPlan(plan, err)
}

// RevokeToken implements tui.Console.
func (c Actions) RevokeToken(ctx context.Context, id string) (tui.Plan, error) {
	plan, _, err := c.plan(ctx, func(ctx context.Context, a *cli.App, node *api.Client, o changeOptions) error {
		_, err := revoke(ctx, a, node, id, &o, nil, false)
		return withIssuerHint(err)
	})
	plan.Preview = "No more nodes can join with this token. Nodes that have joined with it remain members, unless the " +
		"list says otherwise. If the token has leaked, run g2g evict --token instead.\n\n" + plan.Preview
	plan.Command, plan.Question = "g2g token revoke "+id+c.DirFlag, "Revoke token "+id+"?"
	return orNoPlan(plan, err)
}

// Forget implements tui.Console.
func (c Actions) Forget(ctx context.Context, id string) (tui.Plan, error) {
	_, err := c.Capture(ctx, func(_ *cli.App, node *api.Client) error {
		_, err := node.Forgettable(ctx, id)
		return err
	})
	return orNoPlan(tui.Plan{
		Command: "g2g forget " + id + c.DirFlag, Question: "Forget this peer?",
		Preview: "Every server-mode member will stop listing this peer. Its credentials stay valid, and it is listed " +
			"again if it starts. To revoke them, evict it.",
		Apply: func(ctx context.Context) (string, error) {
			return c.Capture(ctx, func(a *cli.App, node *api.Client) error { return forget(ctx, a, node, id, cli.AsTable) })
		},
	}, err)
}

// orNoPlan returns plan, or an empty plan if err is not nil.
func orNoPlan(plan tui.Plan, err error) (tui.Plan, error) {
	if err != nil {
		return tui.Plan{}, err
	}
	return plan, nil
}

// SetRoles implements tui.Console.
func (c Actions) SetRoles(ctx context.Context, change tui.RoleChange) (tui.Plan, error) {
	r := roleChange{peer: change.Peer, token: change.Token, roles: change.Roles, keepMayGrant: len(change.Roles) > 0}
	if err := normalizeRoles(&r.roles, &r.mayGrant); err != nil {
		return tui.Plan{}, cli.WithHint(err)
	}

	plan, preview, err := c.plan(ctx, func(ctx context.Context, a *cli.App, node *api.Client, o changeOptions) error {
		r.changeOptions = o
		result, err := setRoles(ctx, a, node, &r, nil)
		if err == nil {
			a.Quiet = o.dryRun
			reportRolesSet(a, result, r)
		}
		return err
	})

	roles := cmp.Or(cli.List(r.roles), "no roles")
	subject := r.peer
	plan.Question = "Change the roles of " + health.Count(preview.MemberCount, "member") + "?"
	if r.token != "" {
		subject = "--token " + r.token
		plan.Question = "Change the roles of the token and all its members?"
		plan.Preview = fmt.Sprintf("The token will give %s to its members, and to those that join later.\n\n%s", roles, plan.Preview)
	} else if preview.MemberCount == 0 {
		plan.Question = "Sign the grant?"
		plan.Preview = "No roles change now. This node signs a grant for the member that gives it " + roles + ".\n" + plan.Preview
	}

	plan.Command = "g2g roles set " + subject + " " + cmp.Or(strings.Join(r.roles, " "), "--none") + c.DirFlag
	return orNoPlan(plan, err)
}
