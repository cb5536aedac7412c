package root

import (
	"context"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/inspect"
	"github.com/g2g-net/g2g/cmd/internal/members"
	"github.com/g2g-net/g2g/cmd/internal/settings"
	"github.com/g2g-net/g2g/tui"
)

// console implements tui.Console with the code of the corresponding commands.
type console struct {
	inspect.Explainer
	members.Actions
	settings.TagEditor
}

// connectDashboard points a dashboard at the node in dir. Packages inspect and demo receive it as an
// argument, so that they need not import other commands.
func connectDashboard(opt *tui.Options, dir string) {
	c := api.Console{Dir: dir}
	if opt.Dir != "" {
		c.DirFlag = " --dir " + opt.Dir
	}
	opt.Name = dir
	opt.Dial = c.Dial
	opt.ParseFilter = api.DashboardFilter
	opt.Console = console{inspect.Explainer{Console: c}, members.Actions{Console: c}, settings.TagEditor{Console: c}}
	opt.Inspect = func(ctx context.Context, member string) (*tui.Viewpoint, error) {
		remote, localName, err := c.Inspect(ctx, member)
		if err != nil {
			return nil, cli.WithHint(err)
		}
		return &tui.Viewpoint{
			ID: remote.On.ID, Name: remote.On.Name, From: localName, Dial: remote.Dial, Why: inspect.Explainer{Console: remote}.Why,
		}, nil
	}
}
