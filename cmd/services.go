package cmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

const servicesLong = `Services are addresses that many nodes share: a Kubernetes Service, a load balancer, a DNS name. The node visits its
own now and then, and introduces itself to the node that answers.

Origins: config, from g2g.toml or the flags of serve; added, with "g2g services add"; peers, named by a peer and
visited only by a node that reaches no other.`

func (a *app) servicesCommand() *cobra.Command {
	c := cli.Group(&cobra.Command{
		Use:     "services",
		Short:   "List and change the shared addresses",
		Long:    servicesLong,
		Example: "  g2g services\n  g2g services add mesh.example:7401",
	}, a.servicesListCommand(), a.servicesAddCommand(), a.servicesRemoveCommand())
	c.Use = "services [COMMAND]"
	f := cli.Output(c)
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.UnknownCommand(c, c.CommandPath(), args[0])
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, _ []string) error { return a.listServices(c, f.Value) }
	return c
}

func (a *app) servicesListCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List the shared addresses",
		Long:    servicesLong,
		Example: "  g2g services list -o json | jq -r '.[] | select(.error != \"\") | .address'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error { return a.listServices(c, f.Value) }
	return c
}

func (a *app) listServices(c *cobra.Command, f string) error {
	return a.ask(c.Context(), func(node *api.Client) error {
		services, err := node.Services(c.Context())
		if err != nil {
			return err
		}
		return serviceListing(time.Now()).Write(a.Out, f, services)
	})
}

func (a *app) servicesAddCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "add ADDRESS",
		Short: "Add a shared address",
		Long: `Adds ADDRESS, host:port, to the services of the node in the folder, for good. It is visited at once, and told to the
peers. A node has at most 64.`,
		Example:           "  g2g services add mesh.example:7401",
		Args:              cli.ExactArgs(1, "ADDRESS"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		args[0] = pki.CleanAddress(args[0])
		if err := checkService(args[0]); err != nil {
			return err
		}
		return a.ask(c.Context(), func(node *api.Client) error {
			services, err := node.AddService(c.Context(), args[0])
			if err != nil {
				return err
			}
			s, ok := api.ServiceAt(services, args[0])
			if !ok || s.Origin == api.OriginPeers {
				return &cli.Failure{
					Why:  fmt.Errorf("the node has %d services, which is as many as it can have", config.MaxServices),
					Hint: "make room: g2g services remove ADDRESS", Code: cli.ExitFailed,
				}
			}
			a.Note("%s is a service of this node (%s)", s.Address, s.Origin)
			return a.tellService(s, f.Value)
		})
	}
	return c
}

func (a *app) servicesRemoveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "remove ADDRESS",
		Short:             "Remove an address that was added",
		Long:              `Undoes "g2g services add". Addresses of the configuration are changed there; those of peers are theirs.`,
		Example:           "  g2g services remove mesh.example:7401",
		Args:              cli.ExactArgs(1, "ADDRESS"),
		ValidArgsFunction: a.completeAdded,
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		args[0] = pki.CleanAddress(args[0])
		if err := checkService(args[0]); err != nil {
			return err
		}
		return a.ask(c.Context(), func(node *api.Client) error {
			before, err := node.Services(c.Context())
			if err != nil {
				return err
			}
			gone, err := removable(before, args[0])
			if err != nil {
				return err
			}
			if _, err := node.RemoveService(c.Context(), args[0]); err != nil {
				return err
			}
			a.Note("%s is no service of this node any more", gone.Address)
			return a.tellService(gone, f.Value)
		})
	}
	return c
}

func checkService(address string) error {
	if err := pki.CheckAddress(address); err != nil {
		return cli.WrongUsage(err.Error(), "give it as HOST:PORT, such as mesh.example:7401")
	}
	return nil
}

// tellService prints the service that a command changed; to people its note has said enough.
func (a *app) tellService(s api.ServiceView, f string) error {
	if f == cli.AsTable {
		return nil
	}
	return cli.WriteObject(a.Out, f, s, s.Address, nil)
}

// removable finds the service to remove, or says why it cannot be removed here, before the node is asked.
func removable(services []api.ServiceView, address string) (api.ServiceView, error) {
	s, ok := api.ServiceAt(services, address)
	switch {
	case !ok:
		return s, &cli.Failure{Why: fmt.Errorf("no service %q", address), Hint: "see them: g2g services", Code: cli.ExitNobody}
	case s.Origin == api.OriginConfig:
		return s, &cli.Failure{
			Why:  fmt.Errorf("service %q is one of the configuration", address),
			Hint: "take it out of g2g.toml, and send the node SIGHUP; one of the environment or of the flags of serve needs a new start", Code: cli.ExitFailed,
		}
	case s.Origin == api.OriginPeers:
		return s, &cli.Failure{
			Why:  fmt.Errorf("service %q is named by peers only: %s", address, cli.List(s.ToldBy)),
			Hint: "remove it there", Code: cli.ExitFailed,
		}
	}
	return s, nil
}

func serviceListing(now time.Time) cli.Listing[api.ServiceView] {
	return cli.Listing[api.ServiceView]{
		Name: func(s api.ServiceView) string { return s.Address },
		Columns: []cli.Column[api.ServiceView]{
			{Title: "ADDRESS", Cell: func(s api.ServiceView) string { return s.Address }},
			{Title: "ORIGIN", Cell: func(s api.ServiceView) string { return s.Origin }},
			{Title: "VISITS", Cell: func(s api.ServiceView) string { return fmt.Sprint(s.Visits) }},
			{Title: "LAST", Cell: func(s api.ServiceView) string { return ago(s.LastVisit, now) }},
			{Title: "ANSWERED", Cell: answered},
			{Title: "TOLD BY", Cell: func(s api.ServiceView) string { return cli.List(s.ToldBy) }},
		},
	}
}

// answered is who answered at a service, or why nobody did.
func answered(s api.ServiceView) string {
	switch {
	case s.Error != "":
		return s.Error
	case s.Self:
		return "this node itself"
	case s.LastName != "":
		return s.LastName
	}
	return cli.ShortID(s.LastID)
}

// ago is how long something is past, in a table.
func ago(t *time.Time, now time.Time) string {
	if t == nil {
		return "never"
	}
	return cli.Span(max(0, now.Sub(*t))) + " ago"
}

// completeAdded offers the addresses that can be removed, silently nothing when the node does not tell them in time.
func (a *app) completeAdded(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var added []cobra.Completion
	ctx, cancel := context.WithTimeout(c.Context(), cli.CompletionTimeout)
	defer cancel()
	_ = a.ask(ctx, func(node *api.Client) error {
		services, err := node.Services(ctx)
		for _, s := range services {
			if s.Origin == api.OriginAdded {
				added = append(added, cobra.CompletionWithDesc(s.Address, s.Origin))
			}
		}
		return err
	})
	return added, cobra.ShellCompDirectiveNoFileComp
}
