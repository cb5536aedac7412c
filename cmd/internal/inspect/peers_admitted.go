package inspect

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// printAdmitted lists every known member, running or not. It fails after printing if some members
// could not be asked.
func printAdmitted(ctx context.Context, a *cli.App, f string) error {
	list, err := api.Ask(ctx, a, func(node *api.Client) (api.AdmissionList, error) { return node.Admissions(ctx, "") })
	if err != nil {
		return err
	}
	if err := api.AdmissionListing(time.Now(), false).Write(a.Out, f, list.Members); err != nil {
		return err
	}
	return list.ReportGaps(a)
}
