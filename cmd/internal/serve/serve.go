// Package serve implements g2g serve, which runs a node as a daemon. It adds configuration
// reloading, monitoring endpoints, systemd notifications and event handlers. What a program that
// embeds a node also needs belongs in package node instead.
package serve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	_ "google.golang.org/grpc/encoding/gzip" // lets routes and forwards carry compressed calls

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// Name is the name of the command that runs a node.
const Name = "serve"

// NewCommand returns the serve command.
func NewCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     Name,
		Aliases: []string{"agent"},
		Short:   "Run a node in the foreground",
		Long: `Runs a node in the foreground, using the identity and configuration in its data directory. Logs are
written to stderr.

The node prints one line to stdout as soon as it has joined a network and opened its ports. Fields
that do not apply are shown as "-":

  ready name=NAME id=ID gossip=ADDRESS register=ADDRESS admin=SOCKET

If the node is not a member of a network yet, it waits for you to run "g2g join" or "g2g init" with
the same data directory. A node that has already joined does not need a token to start.

To join a network automatically, provide a token with --join or the G2G_TOKEN environment variable.
The node keeps trying to join until a member accepts or rejects the token. With --join @FILE, the
node waits for the file if it does not exist yet. A node that joined with a standing token switches
to a different standing token that it is given at startup or later finds in that file.

On SIGINT or SIGTERM, the node leaves gracefully and exits with status 0. A second signal, sent at
least half a second after the first, makes it exit immediately.

On "g2g reload" or SIGHUP, the node reloads its configuration. If the new configuration is invalid,
the node logs the error and keeps its current settings. Run "g2g help config" to see which settings
require a restart. "g2g restart" applies those too, or a new binary, without closing the node's ports.

Under systemd, the node sends readiness, reload, shutdown and watchdog notifications. It reports
readiness as soon as it accepts commands, even if it has not joined a network. To wait until it has,
run "g2g wait --for joined".`,
		Example: `  g2g serve
  g2g serve --dir /var/lib/g2g --log-format json
  g2g serve --join @/run/secrets/g2g-token --advertise 192.0.2.7:7401`,
		Args: cli.ExactArgs(0),
	}
	token := c.Flags().String("join", "", "token to join with at startup: TOKEN, @FILE, or - for standard input")
	at := c.Flags().String("at", "", "with --join, the registration address to use instead of the addresses in the token")
	flags := cli.WithNodeFlags(c)
	check := c.Flags().Bool(checkFlag, false, "check that this binary could take over the running node")
	c.Flags().Lookup(checkFlag).Hidden = true
	c.RunE = func(c *cobra.Command, _ []string) error {
		o := serveOptions{given: *token, join: c.Flags().Changed("join"), at: *at, flags: flags.Values()}
		var err error
		if o.dir, err = a.Dir(); err != nil {
			return err
		}
		if err := local.CheckAt(&o.at); err != nil {
			return err
		}
		if *check {
			return answerCheck(c.Context(), a, o)
		}
		return serve(c.Context(), a, o)
	}
	return c
}

// serveOptions holds the flags of g2g serve.
type serveOptions struct {
	dir       string
	join      bool   // whether --join was set
	given, at string // the values of --join and --at
	flags     config.Values
}

// QueueStderr makes writes to standard error asynchronous, so that a blocked reader can neither stall
// the node nor keep it from exiting. Further calls do nothing.
func QueueStderr(a *cli.App) {
	if a.Async == nil {
		a.Async = cli.NewAsyncWriter(withPriorities(a.Err, a.Getenv("JOURNAL_STREAM")))
		a.Err = a.Async
	}
}

// serve runs the node until ctx is done, which is not an error.
func serve(ctx context.Context, a *cli.App, o serveOptions) error {
	cli.IgnoreSIGPIPE()
	QueueStderr(a)
	if err := handleCrashes(); err != nil {
		a.Warn("cannot disable core dumps, so systemd may not restart this node after a crash: %v", err)
	}
	p, err := newProcess(a, o.dir)
	if err != nil {
		return err
	}
	defer startReaper(p.restarted())()

	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // SIGHUP now requests a reload instead of killing the process
	defer signal.Stop(hangups)

	loaded, err := a.Load(o.dir, o.flags)
	if err != nil {
		var restarted bool
		if loaded, restarted = p.previousSettings(err); !restarted {
			return preventRestart(a, o.dir, err)
		}
	}

	log, err := cli.NewNodeLog(a.Err, loaded.Config.Log)
	if err != nil {
		return err
	}
	a.Async.Log.Store(log.To(a.Async.To))
	a.Log = &log
	if a.OwnsProcess { // gRPC's logger must not change while gRPC is in use
		log.TakeAll(a.Getenv)
	}

	if names := config.ForeignVariables(a.Environ); len(names) > 0 {
		log.Debug("ignoring unrecognized environment variables", "names", cli.List(names))
	}
	logWarnings(log, loaded)
	return runNodes(ctx, p, o, loaded, log, hangups)
}

// runNodes runs the node, and replaces the program when it stops for a restart. It runs the node again if a restart fails.
func runNodes(ctx context.Context, p *process, o serveOptions, loaded config.Loaded, log cli.NodeLog, hangups chan os.Signal) error {
	for {
		if p.failure != nil {
			log.Error("failed to restart", "error", p.failure)
		}
		reload := &restarter{reloader: newReloader(p.a, o, log, loaded), process: p, options: o, monitor: new(monitored)}
		err := runNode(ctx, p.a, o, loaded, reload, hangups)

		next := p.handedOver()
		switch {
		case ctx.Err() != nil:
			return err
		case next != nil:
			if err != nil {
				log.Warn("the node did not stop cleanly for its restart", "error", err)
			}
			loaded = config.Loaded{Config: reload.settings()}
			p = p.replace(ctx, next)
			if ctx.Err() != nil {
				return nil //nolint:nilerr // a signal is no error
			}
			signal.Notify(hangups, syscall.SIGHUP)
		case err == nil:
			return nil
		default:
			var restarted bool
			if loaded, restarted = p.previousSettings(err); !restarted {
				return err
			}
			_ = log.Set(loaded.Config.Log) // they were valid before
		}
	}
}

func logWarnings(log cli.NodeLog, loaded config.Loaded) {
	for _, m := range local.MissingLists(loaded, "") {
		log.Error("a rule serves no one", "detail", m.String())
	}
	for _, warning := range loaded.Config.Warnings() {
		log.Warn("check the configuration", "detail", warning)
	}
}

// runNode runs the node with its monitoring endpoints and handlers, once the process is set up.
func runNode(ctx context.Context, a *cli.App, o serveOptions, loaded config.Loaded, reload *restarter, hangups <-chan os.Signal) error {
	log, p := reload.log, reload.process
	loss, lost := cli.FindConfigLoss(o.dir, loaded)
	if lost {
		log.Warn("check the configuration", "detail", loss.What+"; "+loss.Remedy)
	}

	monitorAddress := loaded.Config.Monitor.Listen
	endMonitor, err := reload.monitor.open(monitorAddress, p.takeMonitor(monitorAddress), p.ready, log.Logger)
	if err != nil {
		return err
	}
	defer endMonitor()

	token, err := startToken(ctx, a, o, p.from, log.Logger)
	awaitsTokenFile := errors.Is(err, errNoTokenYet)
	if err != nil && !awaitsTokenFile {
		return cli.IgnoreInterrupt(ctx, err)
	}

	// A new file would hide the loss of the old one.
	savesName := !lost && isNewNode(o.dir)

	limitHeap()
	reload.gc = tuneGC(loaded.Config)
	defer reload.gc.stop()

	endStandBy := func() {}
	r, err := local.StartWith(ctx, o.dir, loaded.Config, host.Options{
		Log: log.Logger, Token: token, Renew: newestToken(a, o.given), At: o.at, Reloader: reload, Program: reload, Standalone: true,
		Setup: func(n *host.Node) error {
			// Keep the saved copy of a lost file, so that the next start warns again, and that of a file that is not in use.
			if !lost && p.failure == nil {
				cli.RememberConfig(o.dir)
			}
			reload.handlers = newHandlers(n, loaded.Config, o.dir, a.Environ, log.Logger)
			reload.node = reload.handlers
			if token != "" {
				endStandBy = standBy(ctx, a, &local.Running{Node: n}, reload, hangups)
			}
			reload.monitor.watch(n.Node)
			return nil
		},
	})
	endStandBy()
	defer reload.closeHandlers()
	if errors.Is(err, node.ErrStopped) {
		return nil // g2g leave stopped the node before it was a member
	}
	if err != nil {
		return cli.IgnoreInterrupt(ctx, local.StartFailure(err))
	}

	reload.handlers.start()
	defer context.AfterFunc(ctx, reload.handlers.cancel)()

	var joinFailed <-chan error
	if awaitsTokenFile {
		joinFailed = joinLater(ctx, a, r, o, loaded.Config)
	}
	return supervise(ctx, a, r, reload, hangups, joinFailed, savesName)
}

// supervise announces that a running node is ready and handles SIGHUP, until the node stops or ctx is done. An
// error on joinFailed, from a join that continues in the background, stops the node. With savesName, it saves the
// node's name once the node is a member.
func supervise(
	ctx context.Context, a *cli.App, r *local.Running, reload *restarter, hangups <-chan os.Signal, joinFailed <-chan error,
	savesName bool,
) error {
	defer watchdog(a, r)()
	if !r.Info().Member {
		reload.log.Info("waiting to join or create a network", "for",
			"g2g join"+a.AtDir(reload.dir)+" or g2g init"+a.AtDir(reload.dir))
		notifyReady(a, "waiting for g2g join or g2g init in "+reload.dir)
		reload.process.markReady()
	}

	entered := r.Node.Entered()
	for {
		select {
		case <-entered:
			entered = nil
			if savesName {
				if err := saveName(ctx, reload.dir, r.Info().Name); err != nil {
					reload.log.Warn("failed to save the node's name; to keep it, run g2g config set name", "error", cli.Reason(err))
				}
			}
			if r.Node.AwaitRoles(ctx) == nil { // otherwise, the node is stopping
				announceReady(a, r, reload.log)
				reload.process.markReady()
			}
		case err := <-joinFailed:
			joinFailed = nil
			if err != nil {
				return errors.Join(err, r.Stop())
			}
		case <-r.Node.Done():
			if reload.process.handedOver() == nil {
				notifySystemd(a, "STOPPING=1")
			}
			return r.Stop()
		case <-ctx.Done():
			notifySystemd(a, "STOPPING=1")
			return r.Stop()
		case <-hangups:
			reload.onHangup(ctx)
		}
	}
}

// outputTimeout limits how long the node waits for a reader of its ready line or its notifications.
const outputTimeout = time.Second

// announceReady notifies scripts and the service manager that the node is up. If standard output is
// blocked, the ready line follows once it accepts writes again.
func announceReady(a *cli.App, r *local.Running, log cli.NodeLog) {
	line := readyLine(r.Info())
	written := make(chan struct{})
	go func() {
		defer close(written)
		if _, err := fmt.Fprintln(a.Out, line); err != nil {
			log.Warn("failed to write the ready line", "error", err) // the node keeps serving its peers
		}
	}()
	select {
	case <-written:
	case <-time.After(outputTimeout):
		log.Warn("the ready line is delayed because standard output is blocked")
	}
	notifyReady(a, "running as a network member")
}

// readyLine returns the line from which scripts read the addresses. Its format must not change.
func readyLine(i local.NodeInfo) string {
	return fmt.Sprintf("ready name=%s id=%s gossip=%s register=%s admin=%s",
		cli.Cell(i.Name), cli.Cell(i.ID), cli.Cell(i.Gossip), cli.Cell(i.Register), cli.Cell(i.Admin))
}
