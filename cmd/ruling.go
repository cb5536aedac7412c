package cmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// founderFlag gives a command --founder-key.
func founderFlag(c *cobra.Command) *string {
	return c.Flags().String("founder-key", "",
		"sign with the founder key in this file (- for stdin); the key is not sent to the node")
}

// askAs is ask for a command with --founder-key. Without that the call gets no key, and the node rules itself.
func (a *app) askAs(ctx context.Context, keyFile string, call func(*api.Client, *pki.Identity) error) error {
	if keyFile == "" {
		return a.ask(ctx, func(node *api.Client) error { return call(node, nil) })
	}
	key, err := a.founderKey(ctx, keyFile)
	if err != nil {
		return err
	}
	return a.ask(ctx, func(node *api.Client) error {
		p, err := node.Picture(ctx)
		if err != nil {
			return err
		}
		for _, link := range p.Self.Chain {
			if link.Depth == 1 && link.Nominator != key.ID().String() {
				if keyFile == "-" {
					keyFile = "the key on standard input"
				}
				return &cli.Failure{
					Why:  fmt.Errorf("%s is not the founder key of this node's network", keyFile),
					Hint: "use the founder.key file that g2g init created for this network", Code: cli.ExitRefused,
				}
			}
		}
		if err := call(node, key); err != nil {
			return err
		}
		if p.Self.Status.Evicted != "" { // no reason to refuse: where all are out, the repair has to begin at one of them
			a.Hint("this node was evicted, so members that still reject it will not receive this change; " +
				"run the command on one of those members")
		}
		return nil
	})
}

func (a *app) founderKey(ctx context.Context, file string) (*pki.Identity, error) {
	if file == "-" {
		text, err := cli.ReadAll(ctx, a.In, "founder key", maxKeyText)
		if err != nil {
			return nil, err
		}
		key, err := pki.ParseIdentity([]byte(text))
		if err != nil {
			return nil, fmt.Errorf("read the founder key from standard input: %w", err)
		}
		return key, nil
	}
	path, err := cli.ExpandHome(file)
	if err != nil {
		return nil, err
	}
	return store.ReadKey(path)
}

// maxKeyText bounds a key that is read from standard input, in bytes.
const maxKeyText = 4 << 10

func (a *app) printEvicted(ctx context.Context, f string) error {
	var list api.RulingList
	var p api.Picture
	err := a.ask(ctx, func(node *api.Client) (err error) {
		if list, err = node.VerifiedRulings(ctx); err == nil {
			p, err = node.Picture(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	all := list.Rulings
	if why := p.Self.Status.Evicted; why != "" {
		a.Warn("the list may be out of date, because this node is no longer a member: %s", why)
	} else if list.Gap != "" {
		a.Warn("cannot rule out that a listed node has joined again: %s", list.Gap)
	}
	if slices.ContainsFunc(all, api.RulingView.Evicts) {
		a.warnOld(list.Old)
	}
	for _, r := range all {
		if r.Status == api.Void {
			a.Warn("%s has access although %s evicted it: %s", rulingListing.Name(r), signerOf(r), r.WhyVoid)
		}
	}
	return rulingListing.Write(a.Out, f, slices.DeleteFunc(all, func(r api.RulingView) bool { return !r.Evicts() }))
}

func signerOf(r api.RulingView) string {
	if r.By == "" {
		return "the founder key"
	}
	return cmp.Or(r.ByName, cli.ShortID(r.By))
}

var rulingListing = cli.Listing[api.RulingView]{
	Name: func(r api.RulingView) string { return cmp.Or(r.Name, r.ID, r.TokenID) },
	Columns: []cli.Column[api.RulingView]{
		{Title: "NAME", Cell: func(r api.RulingView) string { return r.Name }},
		{Title: "TARGET", Cell: func(r api.RulingView) string {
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
		{Title: "REASON", Cell: func(r api.RulingView) string { return r.Reason }},
		{Title: "WHEN", Cell: func(r api.RulingView) string { return cli.Moment(r.Time) }},
		{Title: "STATUS", Cell: func(r api.RulingView) string { return r.Status }},
		{Title: "ALSO EVICTS", Cell: func(r api.RulingView) string {
			named := r.Members[:min(len(r.Members), cli.MaxNamed)]
			if more := r.MemberCount - len(named); more > 0 {
				return fmt.Sprintf("%s and %d more", cli.List(named), more)
			}
			return cli.List(named)
		}},
	},
}
