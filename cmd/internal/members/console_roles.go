package members

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/tui"
)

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
