package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	// startTimeout is how long the old program may take to stop once its calls have ended, and the new one to be ready.
	startTimeout = time.Minute

	// absenceTimeout is how long the admin socket may be missing. It is so only while a node returns to its previous settings.
	absenceTimeout = 5 * time.Second
	redialPause    = 50 * time.Millisecond
)

// A restartView is the result of g2g restart.
type restartView struct {
	Program         string `json:"program"`
	PreviousRelease string `json:"previous_release"`
	Release         string `json:"release"`
	Kept            int    `json:"kept"`   // TCP connections that have paused and continued
	Paused          int    `json:"paused"` // those that still wait for the other node
	Cut             int    `json:"cut"`    // connections, calls, handlers, queries and commands

	// Pending says that the restart follows the handler that has run the command. Release is then empty, and the counts are 0.
	Pending bool `json:"pending"`
}

// NewRestartCommand returns the restart command.
func NewRestartCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "restart",
		Short: "Restart or upgrade the node without closing its ports",
		Long: `Makes "g2g serve" replace its program with the binary that is now at the same path, and read g2g.toml
again. The process keeps its ID, flags and environment. Its ports stay open, its TCP connections
pause and continue, and peers see no change.

The new binary first checks the configuration and any new ports. If that fails, the old program
keeps running. The node then serves for up to stop.timeout, until the work that cannot pause has
ended: gRPC calls, handlers, queries, other commands such as "g2g data load", and the sessions of
"g2g connect" on this machine. If it has to cut any, the command warns with their number, and still
exits with status 0.

Exit status 0 means that the new program is running and ready. Once the check has passed, the
restart continues even if this command is interrupted. In a handler of the same node, the command
returns right after the check, and the node waits for that handler as for any other.

On Windows, and for a node that is embedded in a program, stop the node and start it again instead.`,
		Example: "  g2g restart\n  g2g restart -o json | jq .cut",
		Args:    cli.ExactArgs(0),
	}

	f := cli.Output(c)

	c.RunE = func(c *cobra.Command, _ []string) error {
		if runtime.GOOS == "windows" {
			return &cli.Failure{
				Why:  errors.New("a program cannot replace itself on Windows"),
				Hint: "restart the node's service or task, or run g2g leave and then g2g serve", Code: cli.ExitFailed,
			}
		}
		view, err := api.Ask(c.Context(), a, func(node *api.Client) (restartView, error) { return restart(c.Context(), a, node) })
		if err != nil {
			return err
		}

		if view.Pending {
			a.Note("the new program has passed its check, and the node restarts when this handler has ended, or after stop.timeout")
		} else {
			a.Note("the node has restarted")
		}
		return cli.WriteObject(a.Out, f.Value, view, view.Release, view.fields())
	}
	return c
}

func (v restartView) fields() []cli.Field {
	program := cli.Field{Label: "program", Value: v.Program}
	if v.Pending {
		return []cli.Field{program}
	}

	work := fmt.Sprintf("%d kept, %d cut", v.Kept, v.Cut)
	if v.Paused > 0 {
		work += fmt.Sprintf(", %d still paused", v.Paused)
	}
	return []cli.Field{program, {Label: "release", Value: v.Release + " (was " + v.PreviousRelease + ")"}, {Label: "in progress", Value: work}}
}

// restart restarts the node, waits until it is ready, and warns of what it has lost.
func restart(ctx context.Context, a *cli.App, node *api.Client) (restartView, error) {
	previous := node.Release(ctx)
	tags := runtimeTags(ctx, node)

	// Ask for the report first, because the node may have stopped a moment after Restart.
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	stop, err := node.RPC.WatchStop(watching, &adminpb.WatchStopRequest{})
	if err != nil {
		return restartView{}, err
	}
	plan, err := node.RPC.Restart(ctx, &adminpb.RestartRequest{})
	if err != nil {
		return restartView{}, refusal(err)
	}

	// The node waits for its handlers, so a handler must not wait for the node.
	if plan.GetHandlers() > 0 && runsInHandler(a, node.Dir) {
		return restartView{Program: plan.GetProgram(), PreviousRelease: previous, Pending: true}, nil
	}

	timeout := time.Duration(plan.GetTimeoutMs()) * time.Millisecond
	noteAwaited(a, plan, timeout)
	defer time.AfterFunc(timeout+startTimeout, cancel).Stop()
	report, err := stop.Recv()
	if err != nil {
		return restartView{}, unfinished(ctx, "the node exited or hung before it had stopped for the restart", err)
	}
	warnOfRestartLosses(a, report)

	outcome, err := awaitRestart(ctx, node.Dir, plan.GetId())
	if err != nil {
		return restartView{}, err
	}
	outcome.warn(a)
	warnOfLostTags(a, tags, outcome.tags)
	cut := report.GetCalls() + report.GetAbsent() + report.GetHandlers() + report.GetQueries() + report.GetCommands()
	return restartView{
		Program: plan.GetProgram(), PreviousRelease: previous, Release: outcome.release, Paused: outcome.paused,
		Kept: int(report.GetPaused()) - outcome.dropped - outcome.paused, Cut: int(cut) + outcome.dropped,
	}, nil
}

// runsInHandler reports whether this process has the environment of a handler of the node in dir.
func runsInHandler(a *cli.App, dir string) bool {
	// SameFile is false after an error.
	handlersDir, _ := os.Stat(a.Getenv("G2G_DIR"))
	nodesDir, _ := os.Stat(dir)
	return a.Getenv("G2G_EVENT") != "" && os.SameFile(handlersDir, nodesDir)
}

// noteAwaited says what the node waits for before it restarts.
func noteAwaited(a *cli.App, plan *adminpb.RestartResponse, timeout time.Duration) {
	if n := int(plan.GetCalls()); n > 0 {
		a.Note("waiting up to %s for %s that cannot pause", timeout, health.Count(n, "call"))
	}
	if work := describeWork(plan); work != "" {
		a.Note("waiting up to %s for %s", timeout, work)
	}
	if n := int(plan.GetRelayed()); n > 0 {
		a.Note("waiting up to %s for %s to use another relay", timeout, health.Count(n, "relayed connection"))
	}
}

// workCounts counts the work of a node other than calls.
type workCounts interface {
	GetHandlers() uint32
	GetQueries() uint32
	GetCommands() uint32
}

// describeWork returns a text such as "1 handler, 2 commands", which is empty if there is no work.
func describeWork(w workCounts) string {
	var kinds []string
	add := func(n uint32, one, several string) {
		if n == 1 {
			kinds = append(kinds, "1 "+one)
		} else if n > 1 {
			kinds = append(kinds, fmt.Sprint(n, " ", several))
		}
	}
	add(w.GetHandlers(), "handler", "handlers")
	add(w.GetQueries(), "query", "queries")
	add(w.GetCommands(), "command", "commands")
	return strings.Join(kinds, ", ")
}

// A restartOutcome is what the new program reports.
type restartOutcome struct {
	release         string
	dropped, paused int      // connections that have not continued
	tags            []string // see runtimeTags
	evicted         string   // why the node is no longer a member, or ""
}

func (o restartOutcome) warn(a *cli.App) {
	if o.dropped > 0 {
		a.Warn("the node reset %s; its log names the cause unless a route or forward has changed", health.Count(o.dropped, "paused connection"))
	}
	if o.paused > 0 {
		a.Warn("the other node has not yet continued %s; that must happen within 30 s", health.Count(o.paused, "paused connection"))
	}
	if o.evicted != "" {
		a.Warn("the node is no longer a member: %s", o.evicted)
	}
}

func warnOfRestartLosses(a *cli.App, r *adminpb.StopReport) {
	if n := r.GetCalls(); n > 0 {
		a.Warn("the node cut the calls and connections that were still open and could not pause: %d", n)
		a.Hint("gRPC calls and this node's g2g connect must end within stop.timeout; " +
			"other TCP connections need the other node to respond")
	}
	if work := describeWork(r); work != "" {
		a.Warn("the node cut the work that had not ended in time: %s", work)
		a.Hint("to let such work finish, raise stop.timeout")
	}
	if n := int(r.GetUnconfirmed()); n > 0 {
		a.Warn("callers had not confirmed the responses on %s, so their calls may have failed", health.Count(n, "connection"))
	}
	warnOfLostPaths(a, r)
}

// warnOfLostTags names the tags that a restart has dropped. Release 0.8 did not store them, and a stored tag yields to a
// change of the configuration.
func warnOfLostTags(a *cli.App, before, after []string) {
	lost := cli.Matching(before, func(tag string) bool { return !slices.Contains(after, tag) })
	if len(lost) > 0 {
		a.Warn("the node no longer has some tags from g2g tags set; to restore them, run g2g tags set %s%s", api.CommandLine(lost), a.AtDir(a.DirFlag))
	}
}

// runtimeTags returns the tags that are not from the configuration, as key=value. A node that cannot list its tags has none.
func runtimeTags(ctx context.Context, node *api.Client) (set []string) {
	tags, _ := node.ChangeTags(ctx, nil, nil)
	for _, tag := range tags {
		if tag.Origin == "set" {
			set = append(set, tag.Key+"="+tag.Value)
		}
	}
	return set
}

// refusal explains why a node has not accepted the restart.
func refusal(err error) error {
	if status.Code(err) == codes.Unknown {
		return &cli.Failure{Why: err, Hint: "the node keeps running as before", Code: cli.ExitFailed, Outdated: true}
	}
	return err
}

// unfinished returns the error for a restart whose outcome is unknown.
func unfinished(ctx context.Context, what string, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w; the restart continues", context.Cause(ctx))
	}
	return &cli.Failure{Why: fmt.Errorf("%s: %w", what, err), Hint: "the node's log has the details", Code: cli.ExitFailed}
}

// awaitRestart waits until the new program is ready.
func awaitRestart(ctx context.Context, dir, id string) (outcome restartOutcome, err error) {
	waiting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	// The socket stays open, so a connection usually just waits for the new program.
	for seen := time.Now(); time.Since(seen) < absenceTimeout && waiting.Err() == nil; cli.Pause(waiting, redialPause) {
		var node *api.Client
		if node, err = api.Dial(waiting, dir); err != nil {
			continue
		}
		outcome, err = askOutcome(waiting, node, id)
		node.Close()

		switch status.Code(err) {
		case codes.OK:
			return outcome, nil
		case codes.Unavailable, codes.Canceled:
			seen = time.Now()
		default:
			return outcome, unfinished(ctx, "the restart has failed", err)
		}
	}
	return outcome, unfinished(ctx, "the node has stopped, and is not running again", err)
}

func askOutcome(ctx context.Context, node *api.Client, id string) (restartOutcome, error) {
	reply, err := node.RPC.AwaitRestart(ctx, &adminpb.AwaitRestartRequest{Id: id})
	if err != nil {
		return restartOutcome{}, err
	}
	outcome := restartOutcome{release: node.Release(ctx), dropped: int(reply.GetDropped()), paused: int(reply.GetPaused())}
	outcome.tags = runtimeTags(ctx, node)
	if p, err := node.Snapshot(ctx); err == nil {
		outcome.evicted = p.Self.Status.Evicted
	}
	return outcome, nil
}
