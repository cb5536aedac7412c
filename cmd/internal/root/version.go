package root

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

func (a *App) versionCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "version",
		Short: "Show the version of this binary",
		Long: `Shows the version of g2g, its commit, its Go version and the range of protocol versions that it
supports. Unless the commit is tagged, the version ends with a plus sign and the commit's time and
hash.`,
		Example: "  g2g version -o json",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(*cobra.Command, []string) error {
		v := cli.BuildVersion()
		return cli.WriteObject(a.Out, f.Value, v, v.Version, []cli.Field{
			{Label: "version", Value: v.Version},
			{Label: "commit", Value: v.Commit},
			{Label: "go", Value: v.Go},
			{Label: "protocol", Value: fmt.Sprintf("%d to %d", v.ProtocolMin, v.ProtocolMax)},
		})
	}
	return c
}
