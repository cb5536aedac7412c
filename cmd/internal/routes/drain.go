package routes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/complete"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// providerSearchTime limits the search for other providers beyond the node's view, which only serves a warning.
const providerSearchTime = 3 * time.Second

// A drainRequest holds the arguments and flags of route drain.
type drainRequest struct {
	services []string
	all      bool
	undo     bool
	timeout  time.Duration
}

func routeDrainCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "drain SERVICE...",
		Short: "Take routes out of service without ending their calls",
		Long: `Makes the route for each SERVICE refuse new calls and connections, so that callers use other providers,
and waits until those in flight have ended. The backend can then be stopped. Other members see the
route as unhealthy. Go services, forwards and relaying continue. For 2 seconds, a gRPC route still
accepts the streams that a caller may be unable to repeat elsewhere, so the wait lasts at least that long.

The command saves drain = true in g2g.toml and reloads the node, so a route keeps draining after a
restart, until you pass --undo. That tests the backend, and warns if it is still down. If the node is
not running, only the file is changed. Routes from G2G_ROUTE or from flags cannot be drained.

The command never ends a call. If some are left after --timeout, it exits with status 6 and the routes
keep draining; repeat it to wait longer. It exits with status 5, and changes nothing, if a service has
no route in the file, and with status 3 if the node stops during the wait or does not answer.`,
		Example: "  g2g route drain postgres --timeout 10m\n  g2g route drain --all\n  g2g route drain --all --undo",
	}
	var r drainRequest
	c.Flags().BoolVar(&r.all, "all", false, "select every route in g2g.toml")
	c.Flags().BoolVar(&r.undo, "undo", false, "accept calls and connections again")
	cli.DurationFlag(c, &r.timeout, "timeout", time.Minute, "maximum time to wait for calls to end; 0 skips waiting")
	f := cli.Output(c)
	c.Args = r.checkUsage
	c.ValidArgsFunction = func(c *cobra.Command, typed []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		routes := api.Matching(complete.Snapshot(c.Context(), a).Self.Routes, func(route api.RouteView) bool {
			applies := route.Drain || !r.undo
			return applies && !r.all && !slices.Contains(typed, route.Service)
		})
		return servicesOf(routes), cobra.ShellCompDirectiveNoFileComp
	}
	c.RunE = func(c *cobra.Command, services []string) error {
		r.services = services
		return r.run(c.Context(), a, f)
	}
	return c
}

func (r *drainRequest) checkUsage(c *cobra.Command, services []string) error {
	switch {
	case r.all && len(services) > 0:
		return cli.WrongUsage("--all cannot be combined with a SERVICE", "")
	case !r.all && len(services) == 0:
		return cli.WrongUsage("missing SERVICE", "name the routes, or pass --all; g2g route list shows them")
	case r.timeout < 0:
		return cli.WrongUsage("--timeout must not be negative", "0 skips waiting")
	case r.undo && c.Flags().Changed("timeout"):
		return cli.WrongUsage("--timeout does not apply to --undo", "")
	}
	return nil
}

func (r drainRequest) run(ctx context.Context, a *cli.App, f *cli.Format) error {
	if err := checkRoutesAreFromFile(ctx, a); err != nil {
		return err
	}
	before, _ := api.Fetch(ctx, a) // editRules reports any error
	embedded := goServices(before)
	selected, applied, err := r.save(ctx, a, embedded)
	if err != nil {
		return err
	}
	if !applied {
		if err := checkNodeIsStopped(a); err != nil {
			return err
		}
	}
	services := cli.Map(selected, func(p config.Passage) string { return p.Service })
	if r.all && !r.undo {
		// The reload may have removed routes that were no longer in the file. Their calls count too.
		services = append(services, servicesOf(before.Self.Routes)...)
		if len(embedded) > 0 {
			a.Warn("Go services are not routes, and still accept calls: %s", cli.ListFirst(embedded))
		}
	}
	slices.Sort(services)
	services = slices.Compact(services)
	if len(services) == 0 {
		a.Warn("%s has no routes", config.FileName)
	}
	if !applied || len(services) == 0 {
		return writeForScripts[api.RouteView](a, f, nil, nil) // nothing is in effect
	}
	return api.Call(ctx, a, func(node *api.Client) error {
		if r.undo {
			return reportUndo(ctx, a, node, selected, f.Value)
		}
		warnOfLastProviders(ctx, a, node, services)
		return drainWait{services: services, timeout: r.timeout}.run(ctx, a, node, f.Value)
	})
}

// save sets the key of the selected routes. It returns them as they were before, and whether a running node has put the
// change into effect. embedded lists the node's Go services.
func (r drainRequest) save(ctx context.Context, a *cli.App, embedded []string) (selected []config.Passage, applied bool, err error) {
	for _, service := range r.services {
		if slices.Contains(embedded, service) {
			return nil, false, &cli.Failure{
				Why:  fmt.Errorf("%s is a Go service of the program that runs this node, and only routes can be drained", service),
				Hint: "stop that program gracefully instead", Code: cli.ExitNobody,
			}
		}
	}
	_, applied, err = editRules(ctx, a, config.Route, func(file config.Config) (config.Edit, error) {
		selected = file.Routes
		if !r.all {
			if selected, err = rulesFor(config.Route, file.Routes, r.services, ""); err != nil {
				return config.Edit{}, err
			}
		}
		changed := slices.Clone(selected)
		for i := range changed {
			changed[i].Drain = !r.undo
		}
		return config.EditRules(config.Route, func(p config.Passage) bool { return slices.Contains(selected, p) }, changed...)
	})
	if errors.Is(err, local.ErrRejected) && strings.Contains(err.Error(), "unknown") && strings.Contains(err.Error(), "drain") {
		err = api.TooOld("draining routes, so " + config.FileName + " was left as it was")
	}
	return selected, applied, err
}

// checkRoutesAreFromFile fails if a variable or a flag overrides the routes in g2g.toml. For a node that is not running,
// it assumes the environment of this command.
func checkRoutesAreFromFile(ctx context.Context, a *cli.App) error {
	running, err := api.Ask(ctx, a, func(node *api.Client) (api.ConfigView, error) { return node.Config(ctx) })
	setting, known := running.Setting(string(config.Route))
	if errors.Is(err, api.ErrNoNode) && a.Getenv("G2G_ROUTE") != "" {
		setting.Origin = "G2G_ROUTE"
		known = true
	}
	if !known || setting.Origin == "default" || setting.FromFile() {
		return nil // editRules reports any other error
	}
	return &cli.Failure{
		Why: fmt.Errorf("nothing was drained or changed, because the node's routes come from %s, which overrides %s",
			setting.Origin, config.FileName),
		Hint: "move the routes to " + config.FileName + ", and restart the node without that override", Code: cli.ExitFailed,
	}
}

// checkNodeIsStopped fails if a process holds the data directory. A node whose admin socket was deleted looks stopped, but
// still takes calls.
func checkNodeIsStopped(a *cli.App) error {
	dir, _ := a.Dir() // editRules has resolved it
	if _, err := local.MembershipIn(dir); !errors.Is(err, store.ErrBusy) {
		return nil
	}
	return &cli.Failure{
		Why:  errors.New("the change is saved but not in effect: a process holds the data directory, and does not answer on the admin socket"),
		Hint: "run g2g doctor, or repeat the command if the node is starting", Code: cli.ExitUnreachable,
	}
}

// goServices returns the services that the node provides without a route.
func goServices(p api.Picture) (names []string) {
	routes := servicesOf(p.Self.Routes)
	for _, own := range p.Catalog(nil) {
		if p.Self.HasRules && !slices.Contains(routes, own.Service) {
			names = append(names, own.Service)
		}
	}
	return names
}

func servicesOf(routes []api.RouteView) []string {
	return cli.Map(routes, func(r api.RouteView) string { return r.Service })
}

// warnOfLastProviders warns of the services for which the node knows no other available provider.
func warnOfLastProviders(ctx context.Context, a *cli.App, node *api.Client, services []string) {
	p, err := node.Picture(ctx)
	if err != nil {
		return // the wait reports it
	}
	ctx, cancel := context.WithTimeout(ctx, providerSearchTime)
	defer cancel()
	var last []string
	for _, route := range routesIn(p, services) {
		if p.Self.PartialView && !hasOtherProvider(p, route) {
			if searched, err := node.PictureServing(ctx, route.Service); err == nil {
				p = searched
			}
		}
		if !hasOtherProvider(p, route) {
			last = append(last, route.Service)
		}
	}
	if len(last) > 0 {
		a.Warn("this node knows no other available provider of %s, so new calls may fail until you pass --undo", cli.ListFirst(last))
	}
}

// hasOtherProvider reports whether an available peer offers the service of a route, with the same protocol.
func hasOtherProvider(p api.Picture, route api.RouteView) bool {
	return slices.ContainsFunc(p.Catalog(p.Peers), func(e api.ServiceEntry) bool {
		return e.Service == route.Service && slices.ContainsFunc(e.Providers, func(v api.ProviderView) bool {
			return !v.Self && v.Protocol == route.Protocol && health.Available(v.Health)
		})
	})
}

// routesIn returns the routes that p has for the services.
func routesIn(p api.Picture, services []string) []api.RouteView {
	return api.Matching(p.Self.Routes, func(r api.RouteView) bool { return slices.Contains(services, r.Service) })
}

// reportUndo tests the backends of the routes whose drain was undone, and prints the routes. before holds them as they were.
func reportUndo(ctx context.Context, a *cli.App, node *api.Client, before []config.Passage, format string) error {
	p, err := node.Picture(ctx)
	if err != nil {
		return err
	}
	routes := routesIn(p, cli.Map(before, func(p config.Passage) string { return p.Service }))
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
		wasDraining := slices.ContainsFunc(before, func(p config.Passage) bool { return p.Service == r.Service && p.Drain })
		switch {
		case errs[i] != nil:
			a.Warn("the backend of %s was not tested: %s", r.Service, cli.Reason(errs[i]))
		case r.Error != "":
			a.Warn("%s gets no calls until its backend is up: %s", r.Service, r.Error)
			a.Hint("%s", r.BackendAdvice())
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
		if p, err = node.Picture(ctx); err != nil {
			return route, err
		}
		// A route without health checks never agrees that its backend is down, and must keep the test's error.
		if current := routesIn(p, []string{route.Service}); len(current) > 0 && agrees(current[0]) {
			route = current[0]
		}
	}
	return route, nil
}
