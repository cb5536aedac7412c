package settings

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

const seedsLong = `Lists the seed addresses that this node knows. A seed address is a DNS name, load balancer or
Kubernetes Service that leads to a member of the network. The node dials its seed addresses
periodically to discover peers.

The ORIGIN column shows where each address came from:

  config  g2g.toml, the environment or a "g2g serve" flag
  added   "g2g seeds add"
  peers   advertised by a peer; dialed only while this node has no active peer, and for an hour after`

// NewSeedsCommand returns the seeds command.
func NewSeedsCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:     "seeds",
		Short:   "Manage the seed addresses used to discover peers",
		Long:    seedsLong,
		Example: "  g2g seeds\n  g2g seeds add mesh.example:7401",
	}, seedsListCommand(a), seedsAddCommand(a), seedsRemoveCommand(a))
}

func seedsListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List seed addresses",
		Long:    seedsLong,
		Example: "  g2g seeds list -o json | jq -r '.[] | select(.error != \"\") | .address'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error { return listSeeds(a, c, f.Value) }
	return c
}

// listSeeds prints the seed addresses of the running node.
func listSeeds(a *cli.App, c *cobra.Command, format string) error {
	return api.Call(c.Context(), a, func(node *api.Client) error {
		services, err := node.Seeds(c.Context())
		if err != nil {
			return err
		}
		return SeedListing(time.Now()).Write(a.Out, format, services)
	})
}

func seedsAddCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "add ADDRESS",
		Short: "Add a seed address",
		Long: `Adds ADDRESS (HOST:PORT) to the seed addresses that this node dials to discover peers. The node
dials the address immediately, advertises it to its peers and keeps it across restarts. A node can
have up to 64 seed addresses.`,
		Example:           "  g2g seeds add mesh.example:7401",
		Args:              seedArgument,
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	f := cli.Output(c)

	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, args []string) error {
		address := pki.CleanAddress(args[0])
		services, err := node.AddSeed(ctx, address)
		if err != nil {
			return err
		}

		s, ok := api.SeedAt(services, address)
		if !ok || s.Origin == api.OriginPeers {
			return &cli.Failure{
				Why:  fmt.Errorf("the node already has the maximum of %d seed addresses", config.MaxSeeds),
				Hint: "remove an address first with g2g seeds remove ADDRESS", Code: cli.ExitFailed,
			}
		}

		a.Note("using seed address %s (origin: %s)", s.Address, s.Origin)
		return cli.WriteObject(a.Out, f.Value, s, s.Address, nil)
	})
	return c
}

func seedsRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove ADDRESS",
		Short: "Remove a seed address",
		Long: `Removes a seed address that was added with "g2g seeds add". To remove a configured address,
edit the configuration instead. An address advertised by a peer must be removed on that peer.
Exits with status 5 if the address is not found.`,
		Example:           "  g2g seeds remove mesh.example:7401",
		Args:              seedArgument,
		ValidArgsFunction: completeAdded(a),
	}

	f := cli.Output(c)

	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, args []string) error {
		address := pki.CleanAddress(args[0])
		before, err := node.Seeds(ctx)
		if err != nil {
			return err
		}
		gone, err := removable(before, address)
		if err != nil {
			return err
		}

		if _, err := node.RemoveSeed(ctx, address); err != nil {
			return err
		}
		a.Note("removed seed address %s", gone.Address)
		return cli.WriteObject(a.Out, f.Value, gone, gone.Address, nil)
	})
	return c
}

// seedArgument requires one valid address.
func seedArgument(c *cobra.Command, args []string) error {
	if err := cli.ExactArgs(1, "ADDRESS")(c, args); err != nil {
		return err
	}
	if err := pki.CheckAddress(pki.CleanAddress(args[0])); err != nil {
		return cli.WrongUsage(err.Error(), "use the form HOST:PORT, such as mesh.example:7401")
	}
	return nil
}

// removable returns the seed address to remove, or an error that explains why it cannot be removed.
func removable(services []api.SeedView, address string) (api.SeedView, error) {
	s, ok := api.SeedAt(services, address)
	switch {
	case !ok:
		return s, &cli.Failure{
			Why:  fmt.Errorf("seed address %q not found", address),
			Hint: "run g2g seeds to list the seed addresses",
			Code: cli.ExitNobody,
		}
	case s.Origin == api.OriginConfig:
		return s, &cli.Failure{
			Why: fmt.Errorf("seed address %q is set in the configuration", address),
			Hint: "remove it from g2g.toml and run g2g reload; if a flag or environment variable sets it, " +
				"stop the node and start it without that", Code: cli.ExitFailed,
		}
	case s.Origin == api.OriginPeers:
		return s, &cli.Failure{
			Why:  fmt.Errorf("seed address %q was learned from peers: %s", address, cli.List(s.LearnedFrom)),
			Hint: "remove the address on those peers", Code: cli.ExitFailed,
		}
	}
	return s, nil
}

// SeedListing returns the output of g2g seeds.
func SeedListing(now time.Time) cli.Listing[api.SeedView] {
	return cli.Listing[api.SeedView]{
		Name: func(s api.SeedView) string { return s.Address },
		Columns: []cli.Column[api.SeedView]{
			{Title: "ADDRESS", Cell: func(s api.SeedView) string { return s.Address }},
			{Title: "ORIGIN", Cell: func(s api.SeedView) string { return s.Origin }},
			{Title: "DIALS", Spare: 3, Cell: func(s api.SeedView) string { return fmt.Sprint(s.Visits) }},
			{Title: "LAST", Spare: 1, Cell: func(s api.SeedView) string { return ago(s.LastVisit, now) }},
			{Title: "ANSWERED", Brief: answerer, Cell: func(s api.SeedView) string { return cmp.Or(s.Error, answerer(s)) }},
			{Title: "LEARNED FROM", Spare: 2, List: true, Cell: func(s api.SeedView) string { return cli.List(s.LearnedFrom) }},
		},
		Notes: []cli.Column[api.SeedView]{{Title: "error", Cell: func(s api.SeedView) string { return s.Error }}},
	}
}

// answerer returns the member that answered at a seed address, if one did.
func answerer(s api.SeedView) string {
	switch {
	case s.Error != "":
		return ""
	case s.Self:
		return "this node"
	case s.LastName != "":
		return s.LastName
	}
	return cli.ShortID(s.LastID)
}

// ago formats the time since t for a table.
func ago(t *time.Time, now time.Time) string {
	if t == nil {
		return "never"
	}
	return health.Span(max(0, now.Sub(*t))) + " ago"
}

// completeAdded completes the seed addresses that can be removed. It ignores errors and timeouts.
func completeAdded(a *cli.App) cobra.CompletionFunc {
	return api.CompleteFromNode(a, func(ctx context.Context, node *api.Client) (added []cobra.Completion, err error) {
		services, err := node.Seeds(ctx)
		for _, s := range services {
			if s.Origin == api.OriginAdded {
				added = append(added, cobra.CompletionWithDesc(s.Address, s.Origin))
			}
		}
		return added, err
	})
}
