package routes

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// NewCatalogCommand returns the catalog command.
func NewCatalogCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "catalog [SERVICE]",
		Short: "List gRPC and TCP services and their providers",
		Long: `Lists the services that members provide through routes or Go programs, with each provider's health
and its round-trip time from this node. SERVICE may have tags, as in postgres?zone=eu.

  healthy       the backend passes its health checks
  unchecked     the service is offered but not checked, such as a TCP route or a Go service
  errors        most of the recent calls that this node sent to it or served ended with an error
  unhealthy     the backend is failing, the route is draining, or a Go service reports NOT_SERVING,
                so calls go to other providers
  draining      this node's own route is draining; see "g2g route drain"
  late, dead    the provider's node has stopped making progress
  unreachable   this node cannot connect to the provider's node

A backend's failure can take 15 seconds to show. The command tests nothing; "g2g why SERVICE" does.
If roles are in use, ROLES shows those of each provider, and says "excluded" if this node's forwards for
the service do not allow it. While a forward is failing, its last error says why it cannot use each provider.
HEALTH says "in use" if a forward of this node is sending calls to a provider.
LATENCY says "throttled" if a relay's rate limit is slowing the connections to a provider.
In a large network, the command queries every member, but knows only the roles of those in the view.

With SERVICE, exits with status 5 if every provider is down, or has denied or failed such a forward.
Exits with status 3 if some members could not be queried.`,
		Example:           "  g2g catalog\n  g2g catalog postgres -o json | jq -r '.[].providers[].name'",
		Args:              cli.ExactArgs(0, "SERVICE"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := cli.Output(c)
	api.OnFlag(a, c)
	c.RunE = func(c *cobra.Command, args []string) error {
		var want pki.Selector
		if len(args) > 0 {
			var err error
			if want, err = pki.ParseSelector(args[0]); err != nil {
				return cli.WrongUsage(err.Error(), "")
			}
		}
		return api.Call(c.Context(), a, func(node *api.Client) error { return printCatalog(c.Context(), a, node, want, f.Value) })
	}
	return c
}

// printCatalog prints the services that match want, with their providers. After printing, it fails if the list may
// be incomplete, or if want names a service that has no available provider.
func printCatalog(ctx context.Context, a *cli.App, node *api.Client, want pki.Selector, format string) error {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}
	warnOfEviction(a, p)

	members := api.MembersView{Peers: p.Peers, Complete: true}
	unsearched := p.Self.PartialView && p.On != nil // an inspected member cannot be made to ask the others
	if p.Self.PartialView && !unsearched {
		if members, err = node.Members(ctx, &adminpb.MembersRequest{Tags: want.Tags}); err != nil {
			return err
		}
	}

	entries := selectServices(p.Catalog(members.Peers), want)
	usesRoles := slices.ContainsFunc(p.Self.Forwards, func(f api.ForwardView) bool { return slices.ContainsFunc(f.Allow, api.IsRole) })
	for _, e := range entries {
		usesRoles = usesRoles || slices.ContainsFunc(e.Providers, func(p api.ProviderView) bool { return len(p.Roles) > 0 })
	}
	if err := writeCatalog(a, format, entries, usesRoles); err != nil {
		return err
	}

	api.WarnThrottled(a, cli.Matching(p.Peers, func(peer api.PeerView) bool {
		return slices.ContainsFunc(entries, func(e api.ServiceEntry) bool {
			return slices.ContainsFunc(e.Providers, func(p api.ProviderView) bool { return p.ID == peer.ID })
		})
	})...)

	switch {
	case unsearched:
		return &cli.Failure{
			Why:  fmt.Errorf("the list may be incomplete: %s knows only part of the network", p.On.Name),
			Hint: "without --on, the command asks every member", Code: cli.ExitUnreachable,
		}
	case !members.Complete:
		return &cli.Failure{Why: fmt.Errorf("the list may be incomplete: %s", members.Gap()), Code: cli.ExitUnreachable}
	case want.Service != "" && (len(entries) == 0 || entries[0].Available == 0):
		why := fmt.Errorf("%s has no available provider", want)
		if len(entries) > 0 && slices.ContainsFunc(entries[0].Providers, onlyOpenWorks) {
			why = fmt.Errorf("open connections to %s work, but new ones cannot be made", want)
		}
		return &cli.Failure{
			Why: why, Code: cli.ExitNobody,
			Hint: "run g2g why --service " + cli.ShellWord(want.String()) + p.On.Flags() + ", or g2g route list on the node that should provide it",
		}
	case len(entries) == 0:
		a.Note("no member provides a service; add one with g2g route add on the node next to its backend")
	}
	return nil
}

// selectServices returns the entries that match want, or all if it names no service.
func selectServices(entries []api.ServiceEntry, want pki.Selector) []api.ServiceEntry {
	if want.Service == "" {
		return entries
	}
	i := slices.IndexFunc(entries, func(e api.ServiceEntry) bool { return e.Service == want.Service })
	if i < 0 {
		return nil
	}
	providers := cli.Matching(entries[i].Providers, func(p api.ProviderView) bool { return pki.HasTags(p.Tags, want.Tags) })
	if len(providers) == 0 {
		return nil
	}
	return []api.ServiceEntry{{
		Service: want.Service, Providers: providers, Available: len(cli.Matching(providers, api.ProviderView.Available)),
	}}
}

// writeCatalog prints a table with a row per provider. The other formats have an item per service.
func writeCatalog(a *cli.App, format string, entries []api.ServiceEntry, usesRoles bool) error {
	if !cli.IsTable(format) {
		return cli.Listing[api.ServiceEntry]{Name: func(e api.ServiceEntry) string { return e.Service }}.Write(a.Out, format, entries)
	}
	var rows []offer
	for _, e := range entries {
		for _, p := range e.Providers {
			p.Health = p.Condition()
			if p.InUse {
				p.Health += " (in use)"
			}
			rows = append(rows, offer{p, e.Service, usesRoles})
		}
	}
	return offerListing.Write(a.Out, format, rows)
}

// An offer is a row of the catalog: one provider of one service.
type offer struct {
	api.ProviderView
	service   string
	usesRoles bool
}

var offerListing = cli.Listing[offer]{
	Columns: []cli.Column[offer]{
		{Title: "SERVICE", Cell: func(o offer) string { return o.service }},
		{Title: "PROTOCOL", Spare: 2, Cell: func(o offer) string { return o.Protocol }},
		{Title: "PROVIDER", Cell: func(o offer) string { return o.Name }},
		{Title: "ID", Wide: true, Cell: func(o offer) string { return cli.ShortID(o.ID) }},
		{Title: "HEALTH", Cell: func(o offer) string { return o.Health }},
		{Title: "LATENCY", Spare: 1, Cell: offer.latency},
		{Title: "ROLES", Optional: true, Cell: offer.roles},
		{Title: "LAST ERROR", Optional: true, Wide: true, Cell: offer.lastError},
	},
	Notes: []cli.Column[offer]{{Title: "last error", Cell: offer.lastError}},
}

// latency returns the LATENCY cell.
func (o offer) latency() (text string) {
	if o.Self {
		text = "this node"
	} else if o.LatencyMS != nil {
		text = cli.Fractional(*o.LatencyMS)
	}
	if o.Throttled {
		return cli.Cell(text) + " (throttled)"
	}
	return cli.Cell(text)
}

// roles returns the ROLES cell. It is empty if roles are not in use, which hides the column.
func (o offer) roles() string {
	switch {
	case !o.usesRoles:
		return ""
	case o.Excluded:
		return cli.Cell(cli.List(o.Roles)) + " (excluded)"
	case o.Roles == nil:
		return "unknown"
	}
	return cli.Cell(cli.List(o.Roles))
}

func (o offer) lastError() string {
	if o.LastError == nil {
		return ""
	}
	if o.LastError.OpenWorks {
		return o.LastError.Message
	}
	return string(o.LastError.Cause) + ": " + o.LastError.Message
}

// onlyOpenWorks reports whether a forward reaches the provider over an open connection, but cannot make another.
func onlyOpenWorks(p api.ProviderView) bool { return p.LastError != nil && p.LastError.OpenWorks }
