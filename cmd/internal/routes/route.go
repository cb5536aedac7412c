// Package routes implements g2g route, forward and catalog, which offer, reach and list gRPC and
// TCP services, and g2g handler. It edits the rules in g2g.toml, and leaves their effect to the node.
package routes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// firstCheckTime is how long route add waits for the first health check of a gRPC backend.
const firstCheckTime = 3 * time.Second

// NewRouteCommand returns the route command.
func NewRouteCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "route",
		Short: "Offer a local gRPC or TCP service to other members",
		Long: `A route passes calls or connections from other members to a backend on this host. Members reach it
through a forward; see "g2g forward". Routes are stored as [[route]] tables in g2g.toml.

Without a command, lists the routes.`,
		Example: "  g2g route add postgres --protocol tcp --backend 127.0.0.1:5432 --allow role:web\n  g2g route",
	}, routeAddCommand(a), ruleAllowCommand(a, config.Route), routeDrainCommand(a),
		ruleRemoveCommand(a, config.Route), routeListCommand(a))
}

func routeAddCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "add SERVICE... --backend ADDRESS",
		Short: "Add or change a route",
		Long: `Offers each SERVICE to other members, and passes their calls or connections to the backend.

  --protocol grpc-app   every service of a gRPC server, under a name of your choice
  --protocol tcp        any TCP server, under a name of your choice
  --protocol grpc       one gRPC service, under its full name, such as hello.Greeter (default)

Names consist of letters, digits, underscores and dots, and must not start with a digit. A name of
your choice can also contain hyphens, as in redis-cache.

Only the members in --allow, which is required, can use the route.` + ruleAddHelp,
		Example: `  g2g route add etcd-prod --protocol grpc-app --backend 127.0.0.1:2379 --allow role:app
  g2g route add redis --protocol tcp --backend 127.0.0.1:6379 --allow role:web,laptop`,
	}
	c.Flags().String("backend", "", "address of the local server, as HOST:PORT or unix:PATH")
	return ruleAddCommand(a, c, config.Route, reportRoutes)
}

// reportRoutes prints the routes that were added, and warns if a backend fails its first check or a test.
func reportRoutes(ctx context.Context, a *cli.App, node *api.Client, added []config.Rule, format string) error {
	var routes []api.RouteView
	// Wait for the first health check, if these routes have one. All added rules have the same options.
	for deadline := time.Now().Add(firstCheckTime); ; cli.Pause(ctx, cli.RetryInterval) {
		p, err := node.Snapshot(ctx)
		if err != nil {
			return err
		}

		routes = cli.Matching(p.Self.Routes, func(r api.RouteView) bool {
			return slices.ContainsFunc(added, func(rule config.Rule) bool { return rule.Service == r.Service })
		})
		pending := slices.ContainsFunc(routes, func(r api.RouteView) bool { return r.Health == health.Unchecked })
		if !pending || added[0].TCP() || added[0].NoHealthCheck || time.Now().After(deadline) {
			break
		}
	}

	if len(routes) == 0 {
		a.Warn("the route takes effect when this node has joined a network in server mode")
	}

	for i, r := range routes {
		if r.Health == health.Unchecked {
			if p, err := node.CheckService(ctx, r.Service); err != nil {
				a.Note("the backend of %s was not tested: %s", r.Service, cli.Reason(err))
			} else if len(p.Self.Routes) > 0 {
				r = p.Self.Routes[0] // the result lists only the tested route
				routes[i] = r
			}
		}

		var listed []string
		if r.Health == health.Healthy && r.Protocol == config.ProtocolGRPC {
			listed = reflectedServices(ctx, r.Backend)
		}

		isListed := slices.Contains(listed, r.Service)
		switch {
		case r.Error != "":
			warnOfBackend(a, r)
		case len(listed) > 0 && !isListed:
			a.Warn("the backend does not list %s among its services: %s", r.Service, cli.ListFirst(listed))
		}
		if !isListed && !r.NotGRPC() {
			suggestApplication(a, config.Rule{Service: r.Service, Protocol: r.Protocol})
		}
	}

	return routeListing(ctx, node).Write(a.Out, format, routes)
}

// warnOfBackend reports the Error of a route, and what to do about it.
func warnOfBackend(a *cli.App, r api.RouteView) {
	if _, hidden := r.HiddenBackend(); hidden || r.NotGRPC() {
		a.Warn("%s gets no calls: %s", r.Service, r.Error)
	} else {
		a.Warn("%s gets no calls until its backend is up: %s", r.Service, r.Error)
	}
	a.Hint("%s", r.BackendAdvice())
}

// reflectedServices returns the services of a gRPC server, or nil if it does not support reflection.
func reflectedServices(ctx context.Context, address string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		return nil
	}
	defer conn.Close()
	stream, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	if err != nil {
		return nil
	}
	// After any error, reply is nil and lists no services.
	_ = stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	reply, _ := stream.Recv()
	for _, s := range reply.GetListServicesResponse().GetService() {
		names = append(names, s.GetName())
	}
	return names
}

func routeListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the routes of the running node",
		Long: `Lists the routes that are in effect. HEALTH is healthy, failing after one failed check, or unhealthy
after two. An unhealthy route gets no calls. A TCP backend is unchecked until a connection to it fails.
HEALTH says draining after "g2g route drain", and errors if over half of at least ten recent calls
ended with an error; "g2g why SERVICE" names the methods.
ACTIVE counts the calls or connections in flight. ALLOW shows members by name, or by ID with -o wide.
HOLD appears if a route has --hold, and SOURCE says member if it has --member-address.`,
		Example: "  g2g route list -o json | jq -r '.[] | select(.error != \"\") | .service'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	api.OnFlag(a, c)
	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, _ []string) error {
		p, err := node.Snapshot(ctx)
		if err != nil {
			return err
		}
		if p.Self.Mode != api.ModeServer {
			a.Note("only a server-mode member has routes in effect")
		}
		return routeListing(ctx, node).Write(a.Out, f.Value, p.Self.Routes)
	})
	return c
}

func routeListing(ctx context.Context, node *api.Client) cli.Listing[api.RouteView] {
	return cli.Listing[api.RouteView]{
		Name: func(r api.RouteView) string { return r.Service },
		Columns: []cli.Column[api.RouteView]{
			{Title: "SERVICE", Cell: func(r api.RouteView) string { return r.Service }},
			{Title: "PROTOCOL", Spare: 1, Cell: func(r api.RouteView) string { return protocolCell(r.Protocol, r.Balance, "") }},
			{Title: "BACKEND", Cell: func(r api.RouteView) string { return r.Backend }},
			{Title: "HEALTH", Cell: api.RouteView.Condition},
			{Title: "ACTIVE", Spare: 2, Cell: func(r api.RouteView) string { return fmt.Sprint(r.Running) }},
			{Title: "HOLD", Optional: true, Spare: 3, Cell: holdCell},
			{Title: "SOURCE", Optional: true, Spare: 4, Cell: sourceCell},
			allowColumn(ctx, node, func(r api.RouteView) []string { return r.Allow }),
		},
		Notes: []cli.Column[api.RouteView]{{Title: "backend", Cell: drainingBackendError}},
	}
}

// holdCell returns a route's hold, or "" if it has none.
func holdCell(r api.RouteView) string {
	if r.HoldMS == 0 {
		return ""
	}
	return cli.Milliseconds(r.HoldMS)
}

// sourceCell returns the kind of source address that a route's backend sees, or "" for the node's own.
func sourceCell(r api.RouteView) string {
	if r.MemberAddress {
		return "member"
	}
	return ""
}

// drainingBackendError returns why the backend of a draining route is down, which its HEALTH cell does not show.
func drainingBackendError(r api.RouteView) string {
	if r.Drain {
		return r.Error
	}
	return ""
}

// protocolCell returns the PROTOCOL cell of a route or forward, with a suffix if it balances connections or has
// fallen back from doing so.
func protocolCell(protocol, balance, fallback string) string {
	if fallback != "" {
		return protocol + "/fallback"
	} else if balance == config.BalanceConnection {
		return protocol + "/" + balance
	}
	return protocol
}

// allowColumn returns the column of an allow list. The default table names the members, and the wide
// one has their IDs.
func allowColumn[T any](ctx context.Context, node *api.Client, list func(T) []string) cli.Column[T] {
	names := sync.OnceValue(func() func(id string) string { return node.Labeler(ctx) })
	return cli.Column[T]{
		Title: "ALLOW", List: true,
		Cell:  func(row T) string { return cli.ListFirst(allowLabels(list(row), cli.ShortID)) },
		Brief: func(row T) string { return cli.List(allowLabels(list(row), names())) },
	}
}

// allowLabels returns the entries of an allow list, with label applied to each ID.
func allowLabels(entries []string, label func(id string) string) []string {
	if len(entries) == 0 {
		return []string{"nobody"}
	}
	return cli.Map(entries, func(entry string) string {
		if api.IsRole(entry) || entry == config.AnyMember {
			return entry
		}
		id := api.EntryID(entry)
		date, _, _ := strings.Cut(entry[len(id):], "T") // of an ID@TIME entry
		return label(id) + date
	})
}
