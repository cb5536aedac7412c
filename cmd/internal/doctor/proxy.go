package doctor

import (
	"context"
	"net"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// passages looks at both ends of routes and forwards: the programs that routes lead to, and the peers that forwards do.
func (d *doctor) passages(ctx context.Context, node *api.Client, c config.Config, p api.Picture) {
	if p.Self.Mode != api.ModeServer && len(c.Routes) > 0 {
		d.warn("route", "remove the routes, or rejoin with a server-mode token",
			"routes have no effect because a client-mode node cannot serve calls")
		return
	}
	unsure := ""
	if d.unread() {
		unsure = "; routes added to " + config.FileName + " take effect on restart"
	}
	dialing, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for _, r := range c.Routes {
		conn, err := new(net.Dialer).DialContext(dialing, "tcp", r.Address)
		if err != nil {
			d.warn("route", "start the backend, or correct the route's backend setting",
				"cannot connect to the backend for %s: %s", r.Service, cli.Reason(err))
			continue
		}
		_ = conn.Close()
		d.ok("route", "backend %s for %s is accepting connections%s", r.Address, r.Service, unsure)
	}
	if p.Self.Status.Evicted != "" {
		return // no peer is available to a non-member, whatever routes it has
	}
	for _, f := range c.Forwards {
		if p.Self.PartialView && len(p.Serving(f.Service)) == 0 {
			if found, err := node.PictureServing(ctx, f.Service); err == nil {
				p = found
			}
		}
		if n := len(p.Serving(f.Service)); n > 0 {
			d.ok("forward", "%s available for %s", cli.Count(n, "peer"), f.Service)
			continue
		}
		d.warn("forward", "add a [[route]] for the service on the node next to its backend, then restart that node",
			"no available peer serves %s", f.Service)
	}
}
