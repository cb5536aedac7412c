package routes

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// NewForwardCommand returns the forward command.
func NewForwardCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "forward",
		Short: "Reach another member's gRPC or TCP service on a local port",
		Long: `A forward listens on a local port or Unix socket and passes calls or connections to members that
provide a service; see "g2g catalog". Any client that can connect acts as this node.
Forwards are stored as [[forward]] tables in g2g.toml.

Without a command, lists the forwards.`,
		Example: "  g2g forward add postgres --protocol tcp --listen 127.0.0.1:15432 --allow role:db\n  g2g forward",
	}, forwardAddCommand(a), ruleAllowCommand(a, config.Forward), ruleRemoveCommand(a, config.Forward), forwardListCommand(a))
}

func forwardAddCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "add SERVICE... --listen ADDRESS",
		Short: "Add or change a forward",
		Long: `Listens on a local address and passes calls or connections to the nearest providers of SERVICE.
To use only providers with certain tags, write 'postgres?zone=eu'.

  --protocol grpc-app     every service of a gRPC server
  --protocol tcp          a TCP service
  --protocol http-proxy   an HTTP proxy for TCP services, named SERVICE.g2g or SERVICE.MEMBER.g2g
  --protocol grpc         one gRPC service (default); several can share an address

An HTTP proxy for the service '*' reaches every TCP service. Proxy rules for single services can share
its address, and their lists and tags then apply instead of those of '*'.

For clustered software, --listen members:PORT listens on the member address of each member in --allow,
and each address leads only to that member. "g2g peers -o wide" shows the addresses, which are the same
on every machine. It requires --protocol tcp. With --local, it also listens on this node's own address.

Any user on this host can connect to a loopback port, and only the node's user to a Unix socket.
Any other address requires --source.

Only the members in --allow are used as providers. It is required, because any member can claim to
provide a service and would then receive the client's password. This node's own route is a provider
too if the list allows it; for tcp and grpc, that also requires --local.

--replace also deletes the forwards with the same service and tags at other addresses, and names
them. If one has a different allow list than the forward at --listen, the command changes nothing,
exits with status 2, and prints a command that changes only the forward at --listen. If there is
one at --listen, passing --local, or changing a rule of an HTTP proxy, deletes no other forward.` + ruleAddHelp,
		Example: `  g2g forward add etcd-prod --protocol grpc-app --listen 127.0.0.1:12379 --allow role:etcd
  g2g forward add redis --protocol tcp --listen 127.0.0.1:16379 --allow role:cache --local
  g2g forward add etcd-peer --protocol tcp --listen members:2380 --allow role:db --local
  g2g forward add '*' --protocol http-proxy --listen 127.0.0.1:1055 --allow role:web`,
	}
	c.Flags().String("listen", "", "address to listen on, as IP:PORT, members:PORT or unix:PATH")
	return ruleAddCommand(a, c, config.Forward, reportForwards)
}

// checkNewPorts refuses a forward that would share a port with another program. That program's clients
// would otherwise reach a remote service without noticing.
func checkNewPorts(existing, added []config.Rule, sharesPort func(address string) bool) error {
	for _, rule := range added {
		_, port, err := net.SplitHostPort(rule.Address)
		if rule.Socket() != "" || err != nil {
			continue
		}
		// On the port of an existing forward, the program that answers is the node itself.
		ownPort := slices.ContainsFunc(existing, func(old config.Rule) bool { return strings.HasSuffix(old.Address, ":"+port) })
		if !ownPort && sharesPort(rule.Address) {
			return &cli.Failure{
				Why:  fmt.Errorf("another program already accepts connections at %s, and its clients could reach the forward instead", rule.Address),
				Hint: "choose a different port for --listen, or stop that program", Code: cli.ExitFailed,
			}
		}
	}
	return nil
}

// reportForwards prints the forwards that were added, and warns of those that fail a test.
func reportForwards(ctx context.Context, a *cli.App, node *api.Client, added []config.Rule, format string) error {
	checkCtx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()

	var tested []api.ForwardView
	for _, rule := range added {
		if _, err := node.SnapshotServing(ctx, rule.Service); err != nil { // the forward is in effect regardless
			a.Warn("the forward for %s was added, but the search for a provider failed: %v", rule.Service, err)
			continue
		}
		// The node remembers a failed test, so the snapshot below has the result. A node that is in no network
		// cannot test, which is not worth an error.
		result, _ := node.CheckService(checkCtx, rule.Service)
		tested = append(tested, result.Self.Forwards...)
	}

	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}
	forwards := cli.Matching(p.Self.Forwards, func(f api.ForwardView) bool {
		return slices.ContainsFunc(added, func(rule config.Rule) bool {
			// A forward on port 0 is listed with the port that the system chose.
			return rule.Service == f.Service && (rule.Address == f.Listen || strings.HasSuffix(rule.Address, ":0"))
		})
	})

	for _, f := range forwards {
		if hidden, ok := p.HiddenSocket(f.Listen); ok {
			a.Warn("other programs cannot see the socket of the forward for %s: %s", f.Service, hidden)
			a.Hint("%s", hidden.ForwardAdvice())
		}

		if f.ForMembers() {
			warnOfMembers(a, f, tested)
		} else if c, failed := f.Failure(); failed {
			a.Warn("the forward for %s does not work yet: %s", f.Service, c)
			a.Hint("%s", c.Advice)
		} else if f.Providers == 0 && !api.IsWildcard(f.Service) {
			a.Warn("no allowed member provides %s over %s at the moment; see g2g catalog", f.Service, f.Protocol)
		} else if f.Fallback != "" {
			a.Warn("the forward for %s balances single calls for now: %s", f.Service, f.Fallback)
		}

		// If a member provides the service, the name is right, or the advice above names the protocol.
		if c, _ := f.Failure(); f.Providers == 0 && c.Provider == "" {
			suggestApplication(a, config.Rule{Service: f.Service, Protocol: f.Protocol})
		}
	}

	warnOfSplitPorts(checkCtx, a, node, p.Self.Forwards, forwards)
	return forwardListing(ctx, node).Write(a.Out, format, forwards)
}

// warnOfMembers warns if a forward on members:PORT does not lead to all members. The node does not remember such a test, so
// this takes the result from the tested forwards.
func warnOfMembers(a *cli.App, f api.ForwardView, tested []api.ForwardView) {
	if i := slices.IndexFunc(tested, func(t api.ForwardView) bool { return t.Listen == f.Listen }); i >= 0 {
		f = tested[i]
	}
	if c, failed := f.Failure(); failed {
		a.Warn("the forward for %s does not reach every member yet: %s", f.Service, health.Verdict(f.Checks))
		a.Hint("%s", c.Advice)
	}
}

// warnOfSplitPorts warns of each earlier forward for reflection or health that has no provider, because it shares its
// port with added forwards for another server.
func warnOfSplitPorts(ctx context.Context, a *cli.App, node *api.Client, all, added []api.ForwardView) {
	advice := ""
	for _, f := range all {
		neighbors := cli.Matching(added, func(other api.ForwardView) bool { return other.Listen == f.Listen })
		isAdded := slices.ContainsFunc(neighbors, func(other api.ForwardView) bool { return other.Service == f.Service })
		isStandard := strings.HasPrefix(f.Service, "grpc.") // as reflection and health are; spares the others a test
		if len(neighbors) == 0 || isAdded || !isStandard {
			continue
		}

		tested, _ := node.CheckService(ctx, f.Service) // a node that cannot test returns no forwards
		for _, result := range tested.Self.Forwards {
			if c, _ := result.Failure(); result.Listen == f.Listen && c.Reason == reason.SplitPort {
				a.Warn("the forward for %s reaches no server: %s", f.Service, c.Message)
				advice = c.Advice
			}
		}
	}

	if advice != "" {
		a.Hint("%s", advice)
	}
}

func forwardListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "list",
		Short: "List the forwards of the running node",
		Long: `Lists the forwards that are in effect. PROVIDERS counts the available members that this node knows
and a forward can use. ACTIVE counts the calls or connections in flight. While a forward is failing,
its last error says why; "g2g why SERVICE" tests it again and says what to run. The last error is
"errors" if the path works, but over half of at least ten recent calls ended with an error. PROTOCOL
ends in /fallback while a provider keeps a forward with --balance connection from using that mode.
ALLOW shows members by name, or by ID with -o wide.`,
		Example: "  g2g forward list -o json | jq -r '.[].listen'",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	api.OnFlag(a, c)
	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, _ []string) error {
		p, err := node.Snapshot(ctx)
		if err != nil {
			return err
		}
		warnOfEviction(a, p)
		return forwardListing(ctx, node).Write(a.Out, f.Value, p.Self.Forwards)
	})
	return c
}

// warnOfEviction warns if the node is no longer a member.
func warnOfEviction(a *cli.App, p api.Snapshot) {
	if why := p.Self.Status.Evicted; why != "" {
		a.Warn("every provider refuses this node, because it is no longer a member: %s", why)
	}
}

// providersCell returns the number of a forward's providers. The rule for all services has no such number.
func providersCell(f api.ForwardView) string {
	if api.IsWildcard(f.Service) {
		return ""
	}
	return fmt.Sprint(f.Providers)
}

// lastError says why a forward is failing, if it is. on is the inspected member, if any.
func lastError(f api.ForwardView, on *api.Member) string {
	if _, failed := f.Failure(); failed {
		return health.Verdict(f.Checks)
	}
	if f.MostlyErrors {
		return api.Errors + ": most recent calls ended with an error; run g2g why --service " + cli.ShellWord(f.Service) + on.Flags()
	}
	return ""
}

func forwardListing(ctx context.Context, node *api.Client) cli.Listing[api.ForwardView] {
	errorCell := func(f api.ForwardView) string { return lastError(f, node.On) }
	return cli.Listing[api.ForwardView]{
		Name: func(f api.ForwardView) string { return f.Listen },
		Columns: []cli.Column[api.ForwardView]{
			{Title: "SERVICE", Cell: func(f api.ForwardView) string { return f.Service }},
			{Title: "PROTOCOL", Spare: 2, Cell: func(f api.ForwardView) string { return protocolCell(f.Protocol, f.Balance, f.Fallback) }},
			{Title: "LISTEN", Brief: func(f api.ForwardView) string { return f.Listen }, Cell: func(f api.ForwardView) string {
				return api.ListenText(f.Listen, strings.Join(f.Sources, " "), f.SocketMode)
			}},
			{Title: "PROVIDERS", Spare: 1, Cell: providersCell},
			{Title: "ACTIVE", Spare: 3, Cell: func(f api.ForwardView) string { return fmt.Sprint(f.Running) }},
			allowColumn(ctx, node, func(f api.ForwardView) []string { return f.Allow }),
			{Title: "LAST ERROR", Optional: true, Wide: true, Cell: errorCell},
		},
		Notes: []cli.Column[api.ForwardView]{
			{Title: "from", Cell: func(f api.ForwardView) string { return strings.Join(f.Sources, ", ") }},
			{Title: "socket mode", Cell: func(f api.ForwardView) string { return f.SocketMode }},
			{Title: "last error", Cell: errorCell},
		},
	}
}
