package routes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// hangupGrace is how long the command runs after SIGHUP, which ssh sends without waiting for its last
// bytes to be delivered.
const hangupGrace = 500 * time.Millisecond

// NewConnectCommand returns the connect command.
func NewConnectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "connect SERVICE [PEER]",
		Short: "Join standard input and output to a member's TCP service",
		Long: `Connects to a TCP service through the running node, without a forward. Standard input goes to the
service, and standard output receives only what the service sends. The end of input is a half-close.
The command exits when both sides have closed, with status 0 only if the connection ended normally.
If standard input is a terminal, it exits as soon as the service closes.

PEER is a node ID, role:NAME, '*' for any member, or a name or ID prefix that exactly one member has.
Without PEER, the command uses the nearest provider that this node's forwards for the service allow,
whatever their tags. If there are no such forwards, it exits with status 2.`,
		Example: "  ssh -o ProxyCommand='g2g connect ssh %h' web-1\n  printf 'PING\\r\\n' | g2g connect redis role:cache",
		Args:    cli.ExactArgs(1, "SERVICE", "PEER"),
		ValidArgsFunction: func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return api.CompletePeers(a)(c, args, typed)
			}
			return api.ServicesOfPeers(c.Context(), a, func(p api.PeerView) []string { return p.Serves }), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, args []string) error {
			hangup, stop := signal.NotifyContext(c.Context(), syscall.SIGHUP)
			defer stop()
			ctx, cancel := context.WithCancel(c.Context())
			defer cancel()
			defer context.AfterFunc(hangup, func() { time.AfterFunc(hangupGrace, cancel) })()
			// MuteInterrupt checks the command's context, so this also silences an error that follows SIGHUP.
			c.SetContext(hangup)
			return cli.MuteInterrupt(c, api.Call(ctx, a, func(node *api.Client) error { return connect(ctx, a, node, args[0], args[1:]) }))
		},
	}
}

// connect connects the standard streams to a service until the connection ends. The slice peer holds the PEER
// argument, or is empty if the node's forwards name the providers.
func connect(ctx context.Context, a *cli.App, node *api.Client, service string, peer []string) error {
	p, err := node.Snapshot(ctx)
	if evicted := p.Self.Status.Evicted; evicted != "" {
		return &cli.Failure{Why: errors.New("this node is no longer a member: " + evicted), Hint: "on this node, run g2g doctor", Code: cli.ExitRefused}
	}

	request := &adminpb.ConnectRequest{Service: service, Allow: slices.Clone(peer)}
	if err == nil && len(peer) > 0 {
		request.Allow[0], err = identify(ctx, a, peer[0], api.ToConnect)
	}
	if err != nil {
		return err
	}
	name, _, _ := strings.Cut(service, "?")
	hasForward := slices.ContainsFunc(p.Self.Forwards, func(f api.ForwardView) bool { return config.Rule{Service: f.Service}.Name() == name })
	if len(peer) == 0 && !hasForward {
		return cli.WrongUsage("missing argument PEER, because this node has no forward for "+cli.Printable(name),
			"name the members that may provide it, with role:ROLE, a member's name, or '*' for every member")
	}
	if slices.Contains(request.GetAllow(), p.Self.ID) {
		return cli.WrongUsage(fmt.Sprintf("cannot connect to %q: it is the local node", peer[0]), "connect to the backend in g2g route list directly")
	}

	stream, check, err := openConnection(ctx, node, p, request)
	isolation := slices.IndexFunc(p.Self.Status.Findings, func(f api.FindingView) bool { return f.Kind == health.Isolated })

	// A provider may be outside the view. Only a search that has covered the network shows that there is none.
	if err == nil && check.Cause == health.CauseNoProvider && p.Self.PartialView && isolation < 0 {
		if err := node.SearchProvider(ctx, service, strings.Join(request.GetAllow(), "")); err != nil {
			return err
		}
		stream, check, err = openConnection(ctx, node, p, request)
	}
	if err != nil {
		return err
	}

	// If this node is isolated, that is the real reason why it finds or reaches no provider.
	isolationSymptoms := []health.Cause{health.CauseNoProvider, health.CauseUnreachable, health.CauseRelay}
	if isolation >= 0 && slices.Contains(isolationSymptoms, check.Cause) {
		f := p.Self.Status.Findings[isolation]
		return &cli.Failure{Why: fmt.Errorf("%s: this node is isolated: %s", service, f.Detail), Hint: f.Advice, Code: cli.ExitUnreachable}
	}
	if check.Cause != "" {
		return connectFailure(check, service, peer)
	}

	if len(peer) == 0 {
		a.Note("connected to %s (%s)", check.Name, check.Provider)
	}
	if err = copyStreams(ctx, a, stream); status.Code(err) == codes.Unavailable {
		return explainLoss(ctx, node, check, err)
	}
	return err
}

// openConnection sends the request. The check says which provider the node has reached, or why it reached none.
func openConnection(
	ctx context.Context, node *api.Client, p api.Snapshot, request *adminpb.ConnectRequest,
) (adminpb.Admin_ConnectClient, health.Check, error) {
	stream, err := node.RPC.Connect(ctx)
	if err != nil {
		return nil, health.Check{}, err
	}
	_ = stream.Send(request) // Recv reports any error
	first, err := stream.Recv()
	if err != nil {
		return nil, health.Check{}, err
	}
	return stream, p.Explain(request.GetService(), first.GetPath()), nil
}

// explainLoss returns the error for a tunnel to the provider of check that has become unavailable.
func explainLoss(ctx context.Context, node *api.Client, check health.Check, cause error) error {
	// A provider's status is missing if it was queued behind data. Its leave then shows the stop.
	p, err := node.Snapshot(ctx)
	left := slices.ContainsFunc(p.Peers, func(peer api.PeerView) bool { return peer.ID == check.Provider && peer.State == api.StateLeft })

	message := status.Convert(cause).Message()
	_, providerStopping := reason.Match(reason.ProviderStoppingFormat, message)
	_, callerStopping := reason.Match(reason.CallerStoppingFormat, message)

	var which string
	switch {
	case p.Self.Status.Evicted != "":
		return &cli.Failure{Why: fmt.Errorf("the connection ended because this node is no longer a member: %s", p.Self.Status.Evicted), Code: cli.ExitRefused}
	case providerStopping, left:
		which = "the node " + cmp.Or(check.Name, check.Provider)
	case callerStopping, errors.Is(cause, api.ErrStopped), hasStopped(err):
		which = "the local node"
	default:
		return fmt.Errorf("lost the connection to %s or to its relay: %w", check.Name, cause)
	}
	return &cli.Failure{
		Why: fmt.Errorf("the connection ended because %s stopped", which), Hint: "connect again when it is running", Code: cli.ExitUnreachable,
	}
}

// connectFailure returns the error for a check that has failed.
func connectFailure(c health.Check, service string, peer []string) error {
	f := &cli.Failure{Why: fmt.Errorf("%s: %s", service, c), Hint: c.Advice, Code: cli.ExitUnreachable}
	switch named := len(peer) > 0 && peer[0] != config.AnyMember; {
	case c.Cause == health.CauseNoProvider && named:
		f.Why = fmt.Errorf("no other member that matches %q provides %s", peer[0], service)
		f.Code = cli.ExitNobody
		f.Hint = "run g2g catalog to list the providers, or g2g peers --admitted to see whether the member is absent or evicted"
	case c.Cause == health.CauseNoProvider:
		f.Code = cli.ExitNobody
	case c.Cause == health.CauseProtocol:
		f.Why = fmt.Errorf("%s provides %s over gRPC, not TCP", c.Name, service)
		f.Hint = "call it through a forward; see g2g forward add"
		if c.OfferedProtocol == config.ProtocolGRPCApp {
			f.Why = fmt.Errorf("%s provides %s as a gRPC application, not over TCP", c.Name, service)
			f.Hint = "call it through a forward; add one with g2g forward add and --protocol grpc-app"
		}
		f.Code = cli.ExitFailed
	case c.Cause == health.CauseExcluded && named:
		f.Why = fmt.Errorf("%s was evicted and has joined again", c.Name)
		f.Hint = "if you trust it, pass role:NAME or ID@TIME, as in an allow list"
		f.Code = cli.ExitRefused
	case c.Cause == health.CauseExcluded, c.Cause == health.CauseDenied:
		f.Code = cli.ExitRefused
	}
	return f
}

// copyStreams copies between the standard streams and a connection until the connection ends. It then returns
// without waiting for a read or write that is still blocked.
func copyStreams(ctx context.Context, a *cli.App, stream adminpb.Admin_ConnectClient) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)

	input, feed := io.Pipe() // unlike standard input, it can be ended during a read
	go func() {
		if _, err := io.Copy(feed, a.In); err != nil {
			end(fmt.Errorf("read standard input: %w", err))
		} else {
			_ = feed.Close()
		}
	}()

	// Send the input to the service, and half-close the connection at its end.
	go func() {
		buffer := make([]byte, 32<<10)
		n, err := input.Read(buffer)
		for err == nil && stream.Send(&adminpb.ConnectRequest{Data: buffer[:n]}) == nil {
			n, err = input.Read(buffer)
		}
		_ = stream.CloseSend() // Recv reports why a send has failed
	}()

	// Copy what the service sends to standard output.
	go func() {
		for ctx.Err() == nil {
			r, err := stream.Recv()
			// When the service closes, stop reading a terminal. Piped input continues, because the service
			// may still be reading.
			if r.GetEof() && cli.IsTerminal(a.In) {
				_ = feed.Close()
			}

			// Close standard output too, because the program that reads it may wait for that before it ends the input.
			if out, ok := a.Out.(io.Closer); ok && r.GetEof() {
				err = out.Close()
			} else if err == nil {
				_, err = a.Out.Write(r.GetData())
			}
			if err != nil {
				end(err)
			}
		}
	}()

	// The receiver ends ctx with io.EOF when the stream ends normally.
	<-ctx.Done()
	if errors.Is(context.Cause(ctx), io.EOF) {
		return nil
	}
	return context.Cause(ctx)
}
