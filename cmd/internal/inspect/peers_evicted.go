package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// printEvicted lists the evictions in force. It warns of those that have no effect, and if the list may be out of
// date.
func printEvicted(ctx context.Context, a *cli.App, f string) error {
	var list api.RevocationList
	var p api.Snapshot
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		if list, err = node.VerifiedRevocations(ctx); err == nil {
			p, err = node.Snapshot(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}

	all := list.Records
	if why := p.Self.Status.Evicted; why != "" {
		a.Warn("the list may be out of date, because this node is no longer a member: %s", why)
	} else if list.Gap != "" {
		a.Warn("cannot rule out that a listed node regains access: %s", list.Gap)
	}

	for _, r := range all {
		if r.Status == api.Void {
			a.Warn("%s has access although %s evicted it: %s", withAccess(r), signerOf(r), r.WhyVoid)
		}
	}
	for _, warning := range list.Warnings {
		a.Warn("%s", warning)
	}

	return revocationListing.Write(a.Out, f, slices.DeleteFunc(all, func(r api.RevocationView) bool { return !r.Evicts() }))
}

// withAccess names the member or token that has access in spite of a void record.
func withAccess(r api.RevocationView) string {
	target := r.Label()
	if r.ID == "" {
		target = evictionTarget(r) // a token's label would read like the name of a member
	}
	if r.WhyVoid != api.SignerEvicted || len(r.Members) == 0 {
		return target
	}
	return fmt.Sprintf("%s, which joined through %s,", r.Members[0], target)
}

// signerOf returns the name or short ID of the signer of a revocation record.
func signerOf(r api.RevocationView) string {
	if r.By == "" {
		return "the founder key"
	}
	return cmp.Or(r.ByName, cli.ShortID(r.By))
}

var revocationListing = cli.Listing[api.RevocationView]{
	Name: api.RevocationView.Label,
	Columns: []cli.Column[api.RevocationView]{
		{Title: "NAME", Cell: func(r api.RevocationView) string { return r.Name }},
		{Title: "TARGET", Brief: evictionTarget, Cell: func(r api.RevocationView) string {
			if r.Kept > 0 {
				return evictionTarget(r) + ", kept branches: " + keptBranches(r)
			}
			return evictionTarget(r)
		}},
		{Title: "BY", Cell: signerOf},
		{Title: "REASON", Wide: true, Cell: evictionReason},
		{
			Title: "WHEN", Spare: 1, Cell: func(r api.RevocationView) string { return cli.Moment(r.Time) },
			Brief: func(r api.RevocationView) string { return cli.Date(r.Time) },
		},
		{Title: "STATUS", Cell: func(r api.RevocationView) string { return r.Status }},
		{Title: "ALSO EVICTS", Wide: true, Cell: alsoEvicts},
	},
	Notes: []cli.Column[api.RevocationView]{
		{Title: "reason", Cell: evictionReason},
		{Title: "kept branches", Cell: keptBranches},
		{Title: "also evicts", Cell: func(r api.RevocationView) string { return strings.ReplaceAll(alsoEvicts(r), ",", ", ") }},
	},
}

// evictionTarget names the token or node that a record evicts.
func evictionTarget(r api.RevocationView) string {
	if r.ID == "" {
		return "token " + r.TokenID
	}
	return "node " + cli.ShortID(r.ID)
}

func keptBranches(r api.RevocationView) string { return countText(r.Kept) }

func evictionReason(r api.RevocationView) string { return r.Reason }

// alsoEvicts names the first few members that lose access with the target, and counts the rest.
func alsoEvicts(r api.RevocationView) string {
	named := r.Members[:min(len(r.Members), cli.MaxNamed)]
	return health.AndMore(cli.List(named), r.MemberCount-len(named))
}
