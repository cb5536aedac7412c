package doctor

import (
	"context"
	"net"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// proxy checks the backends of the routes and the providers of the forwards. An older node does not
// report its rules, so those in the configuration are checked instead.
func (d *doctor) proxy(ctx context.Context, node *api.Client, c config.Config, p api.Picture) {
	routes, forwards, caveat := p.Self.Routes, p.Self.Forwards, ""
	if !p.Self.HasRules {
		if d.unread() {
			caveat = "; routes added to " + config.FileName + " take effect on restart"
		}
		for _, r := range c.Routes {
			routes = append(routes, api.RouteView{Service: r.Service, Backend: r.Address, Health: health.Unchecked})
		}
		for _, f := range c.Forwards {
			forwards = append(forwards, api.ForwardView{Service: f.Service})
		}
	}
	if p.Self.Mode != api.ModeServer && len(c.Routes) > 0 {
		d.warn("route", "remove the routes, or rejoin with a server-mode token",
			"routes have no effect because a client-mode node cannot serve calls")
	} else {
		d.routes(ctx, routes, caveat)
	}
	if p.Self.Status.Evicted == "" { // no peer is available to a non-member
		d.forwards(ctx, node, forwards, p)
	}
}

func (d *doctor) routes(ctx context.Context, routes []api.RouteView, caveat string) {
	const advice = "start the backend, or correct the route's backend setting"
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for _, r := range routes {
		if r.Health == health.Unhealthy {
			continue // the node reports it as a finding
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.Backend)
		if err == nil {
			_ = conn.Close()
		}
		switch {
		case err != nil:
			d.warn("route", advice, "cannot connect to the backend for %s: %s", r.Service, cli.Reason(err))
		case r.Error != "":
			d.warn("route", advice, "the backend for %s failed its last health check: %s", r.Service, r.Error)
		default:
			d.ok("route", "backend %s for %s is accepting connections%s", r.Backend, r.Service, caveat)
		}
	}
}

func (d *doctor) forwards(ctx context.Context, node *api.Client, forwards []api.ForwardView, p api.Picture) {
	for i, f := range forwards {
		if p.Self.PartialView && len(p.Serving(f.Service)) == 0 {
			if found, err := node.PictureServing(ctx, f.Service); err == nil {
				p = found
			}
		}
		serving := len(p.Serving(f.Service))
		usable := serving
		if i < len(p.Self.Forwards) {
			usable = int(p.Self.Forwards[i].Providers)
		}
		switch {
		case usable > 0:
			d.ok("forward", "%s available for %s", cli.Count(usable, "peer"), f.Service)
		case serving > 0:
			d.warn("forward", "compare g2g forward list with g2g catalog",
				"the forward's allow list or protocol excludes every provider of %s", f.Service)
		default:
			d.warn("forward", "run g2g catalog; to provide the service, run g2g route add on the node next to its backend",
				"no available peer serves %s", f.Service)
		}
	}
}
