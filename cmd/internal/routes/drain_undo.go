package routes

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// reportUndo tests the backends of the routes whose drain was undone, and prints the routes. before holds them as they were.
func reportUndo(ctx context.Context, a *cli.App, node *api.Client, before []config.Rule, format string) error {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}
	routes := routesIn(p, cli.Map(before, func(p config.Rule) string { return p.Service }))

	// The last regular check may be from before the backend was stopped or started.
	errs := make([]error, len(routes))
	var tests sync.WaitGroup
	for i := range routes {
		tests.Go(func() { routes[i], errs[i] = testRoute(ctx, node, routes[i]) })
	}
	tests.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	for i, r := range routes {
		wasDraining := slices.ContainsFunc(before, func(p config.Rule) bool { return p.Service == r.Service && p.Drain })
		switch {
		case errs[i] != nil:
			a.Warn("the backend of %s was not tested: %s", r.Service, cli.Reason(errs[i]))
		case r.Error != "":
			warnOfBackend(a, r)
		case wasDraining:
			a.Note("%s accepts calls again", r.Service)
		default:
			a.Note("%s was not draining", r.Service)
		}
	}

	return routeListing(ctx, node).Write(a.Out, format, routes)
}

// testRoute tests the backend of a route, and returns the route with the result. It waits briefly for the node's regular
// checks to agree, because only they change what the node advertises.
func testRoute(ctx context.Context, node *api.Client, route api.RouteView) (api.RouteView, error) {
	p, err := node.CheckService(ctx, route.Service)
	if err != nil || len(p.Self.Routes) == 0 {
		return route, err
	}
	route = p.Self.Routes[0] // the result lists only the tested route
	down := route.Error != ""
	agrees := func(current api.RouteView) bool {
		if down {
			return current.Health == health.Unhealthy
		}
		return health.Available(current.Health)
	}
	for deadline := time.Now().Add(firstCheckTime); !agrees(route) && time.Now().Before(deadline); {
		cli.Pause(ctx, cli.RetryInterval)
		if p, err = node.Snapshot(ctx); err != nil {
			return route, err
		}
		// A route without health checks never agrees that its backend is down, and must keep the test's error.
		if current := routesIn(p, []string{route.Service}); len(current) > 0 && agrees(current[0]) {
			route = current[0]
		}
	}
	return route, nil
}
