package cmd

import (
	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

func (a *app) broadcastCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "broadcast NAME [PAYLOAD]",
		Short: "Tell all members a small message",
		Long: `Tells every member of the network, this node among them, a message of at most 1,024 bytes: once each, in no promised
order. Members that come back or join within ten minutes get it, too. PAYLOAD - is read from standard input.

Members see it in "g2g events" and in their programs, and run what [[on]] in g2g.toml names for it. A node sends at most
32 within ten minutes.`,
		Example: `  g2g broadcast deploy v2
  g2g broadcast reload
  sha256sum app.tar | g2g broadcast fetch -`,
		Args:              cli.ExactArgs(1, "NAME", "PAYLOAD"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		b := pki.Broadcast{Name: args[0]}
		if len(args) > 1 {
			b.Payload = []byte(args[1])
		}
		if len(args) > 1 && args[1] == "-" {
			text, err := cli.ReadAll(c.Context(), a.In, "payload", pki.MaxBroadcast)
			if err != nil {
				return err
			}
			b.Payload = []byte(text)
		}
		if err := b.Check(); err != nil {
			return cli.WrongUsage(err.Error(), "")
		}
		return a.ask(c.Context(), func(node *api.Client) error {
			if err := node.Broadcast(c.Context(), b.Name, b.Payload); err != nil {
				return err
			}
			a.Note("all members are told of %s", b.Name)
			return nil
		})
	}
	return c
}
