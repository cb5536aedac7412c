package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func printEvicted(ctx context.Context, a *cli.App, f string) error {
	var list api.RevocationList
	var p api.Picture
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		if list, err = node.VerifiedRevocations(ctx); err == nil {
			p, err = node.Picture(ctx)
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
		a.Warn("cannot rule out that a listed node has joined again: %s", list.Gap)
	}
	if slices.ContainsFunc(all, api.RevocationView.Evicts) {
		api.WarnOldPeers(a, list.Old)
	}
	for _, r := range all {
		if r.Status == api.Void {
			a.Warn("%s has access although %s evicted it: %s", r.Label(), signerOf(r), r.WhyVoid)
		}
	}
	return revocationListing.Write(a.Out, f, slices.DeleteFunc(all, func(r api.RevocationView) bool { return !r.Evicts() }))
}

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
		{Title: "TARGET", Cell: func(r api.RevocationView) string {
			what := "node " + cli.ShortID(r.ID)
			if r.ID == "" {
				what = "token " + r.TokenID
			}
			if r.Kept > 0 {
				what += fmt.Sprintf(", kept branches: %d", r.Kept)
			}
			return what
		}},
		{Title: "BY", Cell: signerOf},
		{Title: "REASON", Cell: func(r api.RevocationView) string { return r.Reason }},
		{Title: "WHEN", Cell: func(r api.RevocationView) string { return cli.Moment(r.Time) }},
		{Title: "STATUS", Cell: func(r api.RevocationView) string { return r.Status }},
		{Title: "ALSO EVICTS", Cell: func(r api.RevocationView) string {
			named := r.Members[:min(len(r.Members), cli.MaxNamed)]
			if more := r.MemberCount - len(named); more > 0 {
				return fmt.Sprintf("%s and %d more", cli.List(named), more)
			}
			return cli.List(named)
		}},
	},
}
