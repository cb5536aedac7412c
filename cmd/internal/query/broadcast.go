package query

import (
	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

// NewBroadcastCommand returns the broadcast command.
func NewBroadcastCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "broadcast NAME [PAYLOAD]",
		Short: "Broadcast a small message to all members",
		Long: `Sends a message of up to 1,024 bytes to every member of the network, including this node. Each
member receives the message once, but messages may arrive in any order. Members that reconnect or
join within ten minutes also receive it. If PAYLOAD is -, the payload is read from standard input.
NAME can contain letters, digits, hyphens, dots, underscores and colons.

Each member records the broadcast in "g2g events", delivers it to applications, and runs any
matching [[on]] handlers from its g2g.toml. The command does not wait for delivery. A node can send
at most 32 broadcasts in ten minutes.`,
		Example: `  g2g broadcast deploy v2
  g2g broadcast reload
  sha256sum app.tar | g2g broadcast fetch -`,
		Args:              cli.ExactArgs(1, "NAME", "PAYLOAD"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}

	c.RunE = func(c *cobra.Command, args []string) error {
		payload, err := readPayload(c.Context(), a, cli.FirstArg(args[1:]), pki.MaxBroadcast)
		if err != nil {
			return err
		}

		b := pki.Broadcast{Name: args[0], Payload: payload}
		if err := b.Check(); err != nil {
			return cli.WrongUsage(err.Error(), "")
		}

		return api.Call(c.Context(), a, func(node *api.Client) error {
			if err := node.Broadcast(c.Context(), b.Name, b.Payload); err != nil {
				return err
			}
			a.Note("broadcast %s queued", b.Name)
			return nil
		})
	}
	return c
}
