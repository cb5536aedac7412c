package local

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

// FounderFlag adds --founder-key to a command.
func FounderFlag(c *cobra.Command) *string {
	return c.Flags().String("founder-key", "",
		"sign with the founder key in this file (- for stdin); the key is not sent to the node")
}

// CallWithKey is like api.Call, but also reads and checks the founder key in keyFile. If keyFile is
// empty, call receives a nil key, and the node signs with its own.
func CallWithKey(ctx context.Context, a *cli.App, keyFile string, call func(*api.Client, *pki.Identity) error) error {
	if keyFile == "" {
		return api.Call(ctx, a, func(node *api.Client) error { return call(node, nil) })
	}

	key, err := FounderKey(ctx, a, keyFile)
	if err != nil {
		return err
	}

	return api.Call(ctx, a, func(node *api.Client) error {
		p, err := node.Snapshot(ctx)
		if err != nil {
			return err
		}

		for _, link := range p.Self.Chain {
			// The founder key is the nominator of the first link in every admission chain.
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

		// An evicted node is not an error: if every member is evicted, recovery must start on one of them.
		if p.Self.Status.Evicted != "" {
			a.Hint("this node was evicted, so members that still reject it will not receive this change; " +
				"run the command on one of those members")
		}
		return nil
	})
}
