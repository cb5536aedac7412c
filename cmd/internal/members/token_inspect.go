package members

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
)

func tokenInspectCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "inspect [TOKEN|-|@FILE]",
		Short: "Decode a token",
		Long: `Decodes a token offline and shows its ID, mode, network, nominator (the node that issued it), expiry
and addresses. The token's secret is never printed. Pass - to read the token from standard input, or
@FILE to read it from a file.

To see which roles the token gives, or whether it has been used up or revoked, run "g2g token list"
on a member.`,
		Example: "  g2g token inspect @token.txt\n  g2g nominate | g2g token inspect - -o json",
		Args:    cli.ExactArgs(0, "TOKEN"),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		text, err := a.TokenText(c.Context(), cli.FirstArg(args))
		if err != nil {
			return err
		}
		token, err := local.ParseToken(text)
		if err != nil {
			return err
		}
		return cli.WriteObject(a.Out, f.Value, token, token.TokenID, tokenFields(token, time.Now()))
	}
	return c
}

func tokenFields(t local.TokenView, now time.Time) []cli.Field {
	fields := []cli.Field{
		{Label: "token", Value: t.TokenID},
		{Label: "mode", Value: t.Mode},
		{Label: "network", Value: t.NetworkPrefix},
		{Label: "nominator", Value: t.NominatorPrefix},
		{Label: "expires", Value: cli.Until(t.NotAfter, now)},
		{Label: "addresses", Value: cli.List(t.Addresses)},
	}
	if t.Standing {
		fields = append(fields, cli.Field{Label: "members until", Value: cli.Until(t.Ends, now)})
	}
	return fields
}
