package doctor

import (
	"context"
	"net"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// proxy checks the node's routes and forwards. It asks the node to test them. If that node cannot, as when it is
// evicted, doctor itself connects to the backends and counts the providers.
func (d *doctor) proxy(ctx context.Context, node *api.Client, c config.Config, p api.Snapshot) {
	// The node's finding explains only the first backend that is down, and the others may need another fix.
	var explained string
	down := cli.Matching(p.Self.Routes, func(r api.RouteView) bool { return r.Down() && !r.Drain })
	if len(down) > 0 && d.reportedKind(health.Backend) {
		explained = down[0].Service
	}

	if tested, err := node.CheckService(ctx, ""); err == nil && p.Self.Status.Evicted == "" {
		d.found = slices.DeleteFunc(d.found, func(f Finding) bool { return f.Kind == health.Forward }) // the test is newer
		p = tested
		d.tested = true

		// The test can be the first connection since a TCP backend has recovered.
		recovered := slices.ContainsFunc(p.Self.Routes, func(r api.RouteView) bool { return r.Service == explained && !r.Down() })
		if recovered {
			d.found = slices.DeleteFunc(d.found, func(f Finding) bool { return f.Kind == health.Backend })
		}
	}

	if p.Self.Mode != api.ModeServer && len(c.Routes) > 0 {
		d.warn("route", "remove the routes, or rejoin with a server-mode token",
			"routes have no effect because a client-mode node cannot serve calls")
	} else {
		d.routes(ctx, p.Self.Routes, explained)
	}

	if p.Self.Status.Evicted == "" { // no peer is available to a non-member
		d.forwards(ctx, node, p)
	}
}

// routes reports whether the backend of each route works. It connects to the backends unless the node has just
// tested them. It skips the service explained while that is unhealthy.
func (d *doctor) routes(ctx context.Context, routes []api.RouteView, explained string) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()

	for _, r := range routes {
		if r.Drain { // its backend may be stopped on purpose
			d.ok("route", "the route for %s is draining; to accept calls, run g2g route drain %[1]s --undo", r.Service)
			continue
		}

		if r.Untested() {
			d.ok("route", "backend %s for %s is not tested, because the route has health_check = false", r.Backend, r.Service)
			continue
		}

		advice := r.BackendAdvice()
		if r.Health == health.Unhealthy && r.Service == explained {
			continue // the node has reported it
		}

		var err error
		if !d.tested {
			err = connectOnce(ctx, r.Backend)
		}

		switch {
		case d.tested && r.Error != "":
			d.problem("route", advice, "the backend for %s failed its test: %s", r.Service, r.Error)
		case err != nil:
			d.problem("route", advice, "cannot connect to the backend for %s: %s", r.Service, cli.Reason(err))
		case r.Error != "":
			d.warn("route", advice, "the backend for %s failed its last health check: %s", r.Service, r.Error)
		default:
			d.ok("route", "backend %s for %s is accepting connections", r.Backend, r.Service)
		}
	}
}

// connectOnce opens and closes a connection to host:port or unix:PATH.
func connectOnce(ctx context.Context, address string) error {
	network := "tcp"
	if socket := (config.Rule{Address: address}).Socket(); socket != "" {
		network = "unix"
		address = socket
	}

	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// forwards reports whether each forward has a usable provider. It uses the result of the test by the node if there
// is one, and otherwise counts the providers in p.
func (d *doctor) forwards(ctx context.Context, node *api.Client, p api.Snapshot) {
	for i, f := range p.Self.Forwards {
		if _, failed := f.Failure(); api.IsWildcard(f.Service) && !failed {
			d.ok("forward", "the HTTP proxy for %s listens on %s; g2g why SERVICE tests one service", f.Service, f.Listen)
			continue
		}
		if len(f.Checks) > 0 {
			d.reportForwardTest(f)
			continue
		}

		// The providers may be outside the node's view, so ask the node to search for them.
		if p.Self.PartialView && len(p.Serving(f.Service)) == 0 {
			if found, err := node.SnapshotServing(ctx, f.Service); err == nil {
				p = found
			}
		}

		serving := len(p.Serving(f.Service))
		usable := serving
		// The node counts only the providers that it may use. A reload during the search may have removed the forward.
		if i < len(p.Self.Forwards) {
			usable = int(p.Self.Forwards[i].Providers)
		}

		switch {
		case usable > 0:
			d.ok("forward", "%s available for %s", health.Count(usable, "provider"), f.Service)
		case serving > 0:
			d.warn("forward", "compare g2g forward list with g2g catalog",
				"the forward's allow list or protocol excludes every provider of %s", f.Service)
		default:
			missing := p.Explain(f.Service, &adminpb.PathCheck{Cause: string(health.CauseNoProvider)})
			d.warn("forward", missing.Advice, "no available peer serves %s", f.Service)
		}
	}
}

// reportForwardTest reports the result of the node's test of a forward. As long as one provider works, the
// failures of the others are only warnings, except on members:PORT.
func (d *doctor) reportForwardTest(f api.ForwardView) {
	if _, failed := f.Failure(); failed {
		failures := f.Checks[:1]
		if f.ForMembers() {
			failures = cli.Matching(f.Checks, func(c health.Check) bool { return c.Cause != "" })
		}
		for _, c := range failures {
			found := Finding{Level: LevelProblem, Check: "forward", What: f.Service + ": " + c.String(), Hint: c.Advice, Kind: health.Forward}
			if c.Cause == health.CauseNoProvider && c.Address == "" { // the service may not be deployed yet
				found.Level = LevelWarning
			}
			d.found = append(d.found, found)
		}
		return
	}

	working := cli.Matching(f.Checks, func(c health.Check) bool { return c.Cause == "" })
	d.ok("forward", "%s available for %s", health.Count(len(working), "provider"), f.Service)
	if f.Fallback != "" {
		d.warn("forward", "on the provider, run g2g route add with --balance connection --replace",
			"the forward for %s balances single calls instead of connections: %s", f.Service, f.Fallback)
	}
	for _, c := range f.Checks {
		if c.Message != "" && c.Cause != health.CauseExcluded {
			d.warn("forward", c.Advice, "%s: %s", f.Service, c)
		}
	}
}
