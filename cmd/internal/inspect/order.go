package inspect

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// NewGroupsCommand returns the groups command.
func NewGroupsCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "groups",
		Short: "List the latency groups",
		Long: `Lists the latency groups, from farthest to nearest. A latency group is a set of peers with similar
round-trip times (RTTs) from this node, typically one site or region. Group A is the nearest. The
LATENCY column (label_ms in JSON) is the mean RTT of the group's members.

The groups are provisional for about two minutes after the node starts or many peers join, and the
command then says so.`,
		Example: "  g2g groups\n  g2g groups -o json | jq '.[].label_ms'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	api.OnFlag(a, c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		p, err := api.Fetch(c.Context(), a)
		if err != nil {
			return err
		}
		if p.ProvisionalGroups {
			a.Note("these groups are provisional: the node is still measuring its peers")
		}
		return groupListing.Write(a.Out, f.Value, p.Groups)
	}
	return c
}

var groupListing = cli.Listing[api.GroupView]{
	Name: func(g api.GroupView) string { return g.Letter },
	Columns: []cli.Column[api.GroupView]{
		{Title: "GROUP", Cell: func(g api.GroupView) string { return g.Letter }},
		{Title: "LATENCY", Cell: func(g api.GroupView) string { return cli.Fractional(g.LabelMS) }},
		{Title: "PEERS", Cell: func(g api.GroupView) string { return strconv.Itoa(len(g.Members)) }},
		{Title: "MEMBERS", List: true, Cell: func(g api.GroupView) string {
			names := make([]string, len(g.Members))
			for i, m := range g.Members {
				names[i] = m.Name
			}
			return cli.List(names)
		}},
	},
}

// maxLimit is the largest --limit. No view holds that many peers.
const maxLimit = 1_000_000

const orderLong = `Shows the order in which this node queries its peers. The order alternates between latency groups:
a peer from the farthest group, then one from the nearest, then one from the second farthest, and
so on. Peers change positions within their group each time the order is rebuilt. Only server-mode
peers that are alive and reachable are included.

With --pick near, the command lists the nearest group first. This nearest-first order applies to
gRPC calls made to g2g:///pkg.Service or through a [[forward]] proxy rule in g2g.toml. Those calls
are balanced across the peers in the nearest group that responds, and overflow to farther groups
while that one is busy.

A service name can include tags, as in pkg.Search?zone=eu. With --filter, the order is computed from
only the peers that match every filter. The command exits with status 5 if --service or --filter
matches no peers. It never lists this node, whose own route comes first for a forward that includes it.`

// NewOrderCommand returns the order command.
func NewOrderCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "order",
		Short: "Show the virtual query order",
		Long:  orderLong,
		Example: `  g2g order --limit 5
  g2g order --filter tag:zone=eu
  g2g order --service 'pkg.Search?zone=eu' -o name
  g2g order --service pkg.Search --pick near`,
		Args: cli.ExactArgs(0),
	}

	limit := c.Flags().Int("limit", 0, "maximum number of peers to show (0 for all)")
	service := c.Flags().String("service", "", "include only peers with this service or seed address")
	tags := c.Flags().StringArrayP("filter", "f", nil,
		"include only peers that match tag:KEY=VALUE, tag:KEY or role:NAME (repeatable)")
	pick := c.Flags().String("pick", config.PickOrder,
		"peer selection policy: order (virtual query order) or near (nearest first)")
	f := cli.Output(c)
	api.OnFlag(a, c)
	cli.MustComplete(c, "service", completeService(a))
	cli.MustComplete(c, "filter", api.CompleteTagFilter(a))
	cli.MustComplete(c, "pick", cobra.FixedCompletions([]cobra.Completion{config.PickOrder, config.PickNear}, cobra.ShellCompDirectiveNoFileComp))

	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := checkOrderFlags(*pick, *limit, *service); err != nil {
			return err
		}
		filters, err := api.ParseTagFilters(*tags)
		if err != nil {
			return err
		}

		p, err := api.FetchServing(c.Context(), a, *service)
		if err != nil {
			return err
		}

		p.Peers = api.SelectPeers(p.Peers, filters)
		places := p.Order
		if len(filters) > 0 {
			places = p.Only(func(api.PeerView) bool { return true }) // p.Peers is already filtered
			if len(places) == 0 {
				return emptyOrder("no peers in the query order match the filter", "run g2g peers"+p.On.Flags()+" to see each peer's tags and roles")
			}
		}

		if c.Flags().Changed("service") {
			p.WarnIfUnsearched(a)
			places = p.Serving(*service)
			if len(places) == 0 {
				return emptyOrder(fmt.Sprintf("no peer in the query order serves %q", *service), "run g2g catalog"+p.On.Flags()+" to list the services")
			}
		}

		if *pick == config.PickNear {
			places = p.Nearest(places)
		}
		if *limit > 0 {
			places = places[:min(*limit, len(places))]
		}
		return orderListing.Write(a.Out, f.Value, places)
	}
	return c
}

// emptyOrder returns the failure for flags that select no peer.
func emptyOrder(why, hint string) error {
	return &cli.Failure{Why: errors.New(why), Hint: hint, Code: cli.ExitNobody}
}

// checkOrderFlags validates --pick, --limit and --service.
func checkOrderFlags(pick string, limit int, service string) error {
	if pick != config.PickOrder && pick != config.PickNear {
		return cli.WrongUsage(fmt.Sprintf("invalid --pick %s: must be order or near", pick), "")
	}
	if err := cli.CheckRange("--limit", limit, 0, maxLimit); err != nil {
		return err
	}
	// A value without tags may be a seed address, which need not be a valid service name.
	if _, err := pki.ParseSelector(service); err != nil && strings.Contains(service, "?") {
		return cli.WrongUsage(err.Error(), "try --service 'pkg.Search?zone=eu'")
	}
	return nil
}

var orderListing = cli.Listing[api.PlaceView]{
	Name: func(p api.PlaceView) string { return p.Name },
	Columns: []cli.Column[api.PlaceView]{
		{Title: "POS", Cell: func(p api.PlaceView) string { return strconv.Itoa(p.Position) }},
		{Title: "NAME", Cell: func(p api.PlaceView) string { return p.Name }},
		{Title: "GROUP", Cell: func(p api.PlaceView) string { return p.Group }},
		{Title: "GROUP-RTT", Cell: func(p api.PlaceView) string { return latencyText(p.GroupLabelMS) }},
		{Title: "LATENCY", Cell: func(p api.PlaceView) string { return latencyText(p.LatencyMS) }},
		{Title: "ADDRESS", Spare: 1, Cell: func(p api.PlaceView) string { return p.Address }},
		{Title: "ID", Wide: true, Cell: func(p api.PlaceView) string { return cli.ShortID(p.ID) }},
	},
}

// completeService completes the services and seed addresses of the peers.
func completeService(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		named := func(p api.PeerView) []string { return slices.Concat(p.Serves, p.Seeds) }
		return api.ServicesOfPeers(c.Context(), a, named), cobra.ShellCompDirectiveNoFileComp
	}
}

// latencyText formats milliseconds, or returns "" for nil.
func latencyText(ms *float64) string {
	if ms == nil {
		return ""
	}
	return cli.Fractional(*ms)
}

// countText formats n, or returns "" for 0.
func countText(n uint32) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}
