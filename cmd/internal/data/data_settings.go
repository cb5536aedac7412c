package data

import (
	"context"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// whyDataStaysLocal returns the reasons why the node does not replicate its samples, its data.rate, and whether it
// is a member that is not running. It ignores a membership or configuration that it cannot read, because that need
// not prevent a load.
func whyDataStaysLocal(ctx context.Context, a *cli.App) (reasons []string, rate uint64, stopped bool) {
	dir, err := a.Dir()
	if err != nil {
		return nil, 0, false
	}
	if m, running, err := local.CurrentMembership(ctx, dir); err == nil {
		stopped = !running && m.ID != ""
		if m.Mode == pki.Client.String() {
			reasons = append(reasons, "the node is in client mode")
		}
		if m.Evicted() {
			reasons = append(reasons, "the node is no longer a member")
		}
	}
	source, rate := dataSettings(ctx, a, dir)
	if source == config.SourceApplication {
		reasons = append(reasons, `signature.source is "application"`)
	}
	if source != "" && rate == 0 {
		reasons = append(reasons, `data.rate is "0"`)
	}
	return reasons, rate, stopped
}

// dataSettings returns signature.source and data.rate of the running node, or else of the
// configuration. The source is empty if neither can be read.
func dataSettings(ctx context.Context, a *cli.App, dir string) (source string, rate uint64) {
	if node, err := api.OpenDir(ctx, dir); err == nil {
		defer node.Close()
		if stat, err := (nodeData{node}).stat(ctx); err == nil {
			return stat.GetSource(), stat.GetRate()
		}
	}
	loaded, err := config.Load(dir, a.Getenv, nil)
	if err != nil {
		return "", 0
	}
	return loaded.Config.Signature.Source, uint64(max(0, loaded.Config.Data.Rate))
}
