package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const joinHelp = `Joins a network using a token from "g2g nominate". Pass - to read the token from standard input or
@FILE to read it from a file, or set G2G_TOKEN. If you pass the token itself, other users can see it
in the process list.

If the node is running, it joins immediately. Otherwise, the command joins the network on the node's
behalf and exits. Peers list the node once you start it with "g2g serve". If the data directory is
new, the command creates an identity key and a g2g.toml with the settings that you passed as flags.

Each additional node on one machine needs its own --dir, --name and ports. With --listen :0 and
--register :0, the node picks free ports and reuses them when it restarts.

If the node is already a member of the token's network, the command succeeds without changing
anything, and warns of flags that differ from the node's settings. It cannot restore a membership,
so it fails if the node knows that it was evicted or that its membership has expired. A node learns
of its eviction when peers reject it, so the command usually cannot detect the eviction of a stopped
node.

If the node belongs to a different network, the command fails unless you pass --leave-network. The
node then archives the old network's founder key, if it has it, and the samples of its former peers.
Tokens that the node issued stop working, except for standing (reusable) tokens.

With --founder-key and --at, the node needs no token and joins as a root. Like the first node, a root
can admit members and grant every role in its own branch. Its identity must never have been a member.

Exits with status 3 if no member can be reached, or 4 if the token or key is rejected or the node
was evicted.`

// NewJoinCommand returns the join command.
func NewJoinCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "join [TOKEN|-|@FILE]",
		Short: "Join a network with a token or the founder key",
		Long:  joinHelp,
		Example: `  g2g join @token.txt
  ssh member g2g nominate | g2g join - --name node-b
  g2g nominate --dir a | g2g join - --dir b --name b --listen :0 --register :0
  g2g join - --at 192.0.2.7:7402 < token.txt
  g2g join --founder-key founder.key --at 192.0.2.7:7402`,
		Args: cli.ExactArgs(0, "TOKEN"),
	}

	var o joinOptions
	c.Flags().StringVar(&o.at, "at", "", "registration address (HOST:PORT) to use instead of the addresses in the token")
	c.Flags().BoolVar(&o.leaveNetwork, "leave-network", false, "abandon the node's current network before joining")
	keyFile := c.Flags().String("founder-key", "", "join as a root with the founder key in this file (- for stdin); the key is neither stored nor sent")
	f := cli.Output(c)
	flags := cli.WithNodeFlags(c, "log-format")
	cli.MustComplete(c, "at", cobra.NoFileCompletions)

	c.RunE = func(c *cobra.Command, args []string) error {
		var err error
		if o.dir, err = a.Dir(); err != nil {
			return err
		}
		o.flags = flags.Values()
		if err := api.CheckSupported(c.Context(), o.dir); err != nil {
			return err
		}

		if c.Flags().Changed("founder-key") {
			if *keyFile == "" || o.at == "" || len(args) > 0 || o.leaveNetwork {
				return cli.WrongUsage("--founder-key requires a file and --at, and cannot be combined with a token or --leave-network",
					"in a new data directory, run g2g join --founder-key FILE --at HOST:PORT with a running server's registration address")
			}
			if o.founder, err = local.FounderKey(c.Context(), a, *keyFile); err != nil {
				return err
			}
		} else if o.token, err = local.JoinToken(c.Context(), a, cli.FirstArg(args)); err != nil {
			if done, ok := tokenGone(c.Context(), a, o, args, err); ok {
				warnOfUnappliedFlags(c.Context(), a, o.dir, o.flags)
				return reportJoined(a, done, o, f.Value)
			}
			return err
		}

		if err := local.CheckAt(&o.at); err != nil {
			return err
		}

		joined, err := join(c.Context(), a, o)
		if err != nil {
			return local.JoinFailure(err)
		}

		warnOfUnappliedFlags(c.Context(), a, o.dir, o.flags)
		hintDialBack(c.Context(), a, joined, o)
		return reportJoined(a, joined, o, f.Value)
	}
	return c
}

// joinOptions holds the arguments and flags of g2g join.
type joinOptions struct {
	dir, token, at string
	leaveNetwork   bool
	flags          config.Values
	founder        *pki.Identity // replaces the token
}

// joinWith has the running node join with the founder key if there is one, and otherwise calls withToken.
func joinWith(
	ctx context.Context, a *cli.App, o joinOptions, withToken func(ctx context.Context, token, at string) (api.JoinedView, error),
) (joined api.JoinedView, err error) {
	if o.founder == nil {
		return withToken(ctx, o.token, o.at)
	}
	err = api.Call(ctx, a, func(node *api.Client) error {
		joined, err = node.JoinRoot(ctx, o.founder, o.at)
		return err
	})
	if err == nil {
		return joined, nil
	}
	f := cli.Explain(cmp.Or(context.Cause(ctx), err))
	if f.Code == cli.ExitRefused {
		f.Hint = "check that --at names a server of your network, and that the key is the founder.key that g2g init created for it"
	}
	return joined, &f
}

// join has the running node join the network. If none is running, it starts one for the duration.
func join(ctx context.Context, a *cli.App, o joinOptions) (api.JoinedView, error) {
	progress := a.Progress("joining")
	defer progress.End()

	if done, err := joinedBefore(ctx, a, o); done.Already || err != nil {
		return done, err
	}

	running, err := api.OpenDir(ctx, o.dir)
	switch {
	case err == nil:
		defer running.Close()
		return joinRunning(ctx, a, running, o, progress)
	case !errors.Is(err, api.ErrNoNode):
		return api.JoinedView{}, err
	}

	loaded, err := local.LoadForJoin(a, o.dir, o.flags, o.token)
	if err != nil {
		return api.JoinedView{}, err
	}

	if o.leaveNetwork {
		// The issuer's clock decides whether a token has expired, but a membership is too much to risk on that.
		if token, _ := local.ParseToken(o.token); token.Expired {
			return api.JoinedView{}, cli.BadToken(errors.New("the token has expired, so the node stays in its current network"))
		}

		progress.Step("leaving the old network")
		if err := local.GiveUpNetwork(o.dir); err != nil {
			return api.JoinedView{}, err
		}
	}
	return joinWithTempNode(ctx, a, o, loaded, progress)
}

// joinedBefore returns the result of an earlier join that makes this one unnecessary, as when the
// command is repeated or was killed just before it finished.
func joinedBefore(ctx context.Context, a *cli.App, o joinOptions) (api.JoinedView, error) {
	if o.founder != nil {
		// A member cannot join as a root. Refuse it here, because starting its node would change the data directory.
		membership, _, err := local.CurrentMembership(ctx, o.dir)
		if membership.ID != "" {
			err = fmt.Errorf("this node has already joined %s; a root needs a new data directory", membership.Network())
		}
		if membership.Joined().Depth == 1 {
			err = fmt.Errorf("this node has already joined %s as a root; only another root needs a new data directory",
				membership.Network())
		}
		return api.JoinedView{}, local.BusyHint(err)
	}

	token, err := local.ParseToken(o.token)
	if err != nil {
		return api.JoinedView{}, err
	}

	membership, running, err := local.CurrentMembership(ctx, o.dir)
	if err != nil || !membership.Holds(token) {
		return api.JoinedView{}, local.BusyHint(err)
	}

	joined := membership.Joined()
	joined.Running = running
	if membership.Ignores(token) {
		a.Warn("the token was not used; to switch a member to another standing token, start it with g2g serve --join @FILE")
	}
	return joined, membership.CheckValid()
}

// tokenGone reports whether tokenErr can be ignored because the node is a valid member whose token has been
// removed since it joined, and returns the result of that join. Scripts often run g2g join before every start.
func tokenGone(ctx context.Context, a *cli.App, o joinOptions, args []string, tokenErr error) (api.JoinedView, bool) {
	tokenGiven := len(args) > 0 || a.Getenv("G2G_TOKEN") != ""
	gone := tokenGiven && (errors.Is(tokenErr, fs.ErrNotExist) || cli.CodeOf(tokenErr) == cli.ExitUsage)
	if !gone || o.leaveNetwork {
		return api.JoinedView{}, false
	}
	membership, running, err := local.CurrentMembership(ctx, o.dir)
	joined := membership.Joined()
	joined.Running = running
	return joined, err == nil && membership.ID != "" && membership.CheckValid() == nil
}

// joinRunning has the running node join. It refuses the options that need a stopped node.
func joinRunning(
	ctx context.Context, a *cli.App, running *api.Client, o joinOptions, progress *cli.Progress,
) (api.JoinedView, error) {
	if o.leaveNetwork {
		return api.JoinedView{}, &cli.Failure{
			Why:  fmt.Errorf("cannot switch networks while the node in %s is running", o.dir),
			Hint: "stop the node first with g2g leave" + a.AtDir(o.dir) + cli.StopEndsLogins, Code: cli.ExitFailed,
		}
	}
	if len(o.flags) > 0 {
		progress.End()
		if err := refuseFlags(ctx, a, running, o.flags); err != nil {
			return api.JoinedView{}, err
		}
	}
	joined, err := watchJoin(ctx, a, progress, func() (api.JoinedView, error) { return joinWith(ctx, a, o, running.Join) })
	joined.Running = true
	return joined, err
}

// watchJoin calls join and meanwhile shows why the node retries. If the join succeeds, it warns of a
// live peer with the same name.
func watchJoin(
	ctx context.Context, a *cli.App, progress *cli.Progress, join func() (api.JoinedView, error),
) (api.JoinedView, error) {
	watching, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		_ = api.Call(watching, a, func(node *api.Client) error {
			for cli.Pause(watching, time.Second); watching.Err() == nil; cli.Pause(watching, time.Second) {
				if reason := node.JoinRetry(watching); reason != "" {
					progress.Step("retrying: %s", reason)
				}
			}
			return nil
		})
	})

	joined, err := join()
	stop()
	wg.Wait()
	progress.End()
	if err != nil {
		return joined, err
	}

	p, _ := api.Fetch(ctx, a) // only for the warning
	name := p.Self.Status.Name
	namesake := func(peer api.PeerView) bool { return peer.Name == name && peer.State == api.StateAlive }
	if slices.ContainsFunc(p.Peers, namesake) {
		a.Warn("another member is also named %s; rename this node with g2g config set name NAME%s",
			name, a.AtDir(a.DirFlag))
	}
	return joined, nil
}

// refuseFlags warns of the configuration flags that a running node does not apply, and returns a usage error for them. It
// returns nil for a node that has a network, which refuses the command itself, with or without the flags.
func refuseFlags(ctx context.Context, a *cli.App, node *api.Client, flags config.Values) error {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}

	warnOfUnappliedFlags(ctx, a, node.Dir, flags)
	if p.Self.Network != "" {
		return nil
	}
	return cli.WrongUsage("cannot apply configuration flags: the node in "+node.Dir+" is already running",
		"omit the configuration flags, and change the settings with g2g config set")
}

// joinWithTempNode starts a node, joins and stops the node. If a join with the founder key fails, it
// removes what the node has created.
func joinWithTempNode(ctx context.Context, a *cli.App, o joinOptions, loaded config.Loaded, progress *cli.Progress) (api.JoinedView, error) {
	progress.Step("starting a node in %s", o.dir)
	// Note which files the node is about to create. "." stands for the data directory itself.
	created := slices.DeleteFunc([]string{store.IdentityFile, store.StateFile, "."}, func(name string) bool {
		_, err := os.Lstat(filepath.Join(o.dir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})

	r, err := local.StartForJoin(ctx, o.dir, loaded.Config)
	if err != nil {
		return api.JoinedView{}, err
	}

	warnOfFileSystem(a, o.dir)
	progress.Step("joining")
	joined, err := watchJoin(ctx, a, progress, func() (api.JoinedView, error) {
		return saveAndJoin(ctx, a, r, o, loaded)
	})
	err = local.PortHint(err, o.dir, loaded.Config)

	// After a failed join with a token, the files stay: a member may have admitted the identity, which a retry needs.
	if o.founder != nil && !r.Entered() {
		for _, name := range created {
			_ = os.Remove(filepath.Join(o.dir, name)) // while the node holds the lock
		}
		if slices.Contains(created, ".") {
			defer func() { _ = os.Remove(o.dir) }() // it is empty only once the socket is closed
		}
	}

	if stopErr := r.Stop(); err == nil {
		err = stopErr
	}
	return joined, err
}

// saveAndJoin saves the settings in the data directory and joins, so that g2g serve starts the same
// node. It saves them first, so that they survive if the process is killed. If the join fails, it
// removes the file that it created.
func saveAndJoin(ctx context.Context, a *cli.App, r *local.Running, o joinOptions, loaded config.Loaded) (api.JoinedView, error) {
	created, err := keepConfig(o.dir, loaded)
	if err != nil {
		return api.JoinedView{}, err
	}
	joined, err := joinWith(ctx, a, o, r.Join)
	if created && err != nil && !r.Info().Member {
		err = errors.Join(err, os.Remove(filepath.Join(o.dir, config.FileName)))
	}
	return joined, err
}

// keepConfig writes g2g.toml atomically, unless it exists. It reports whether it created the file.
func keepConfig(dir string, loaded config.Loaded) (created bool, err error) {
	path := filepath.Join(dir, config.FileName)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if err := store.WriteDataFile(dir, config.FileName, false, initialConfig(loaded)); err != nil {
		return false, fmt.Errorf("write the configuration: %w", err)
	}
	return true, nil
}

// hintDialBack explains what happens next if the accepting member could not reach the node.
func hintDialBack(ctx context.Context, a *cli.App, j api.JoinedView, o joinOptions) {
	if j.Advice != "" {
		a.Warn("%s", j.Advice)
	}
	if j.Warning == "" {
		return
	}
	advice := "check the gossip port and --advertise"
	if usesRelays(ctx, a, j, o) {
		who := "g2g serve"
		if j.Running {
			who = "the node"
		}
		advice = who + " will look for a relay; to do without relays, forward the gossip port or set --advertise"
	}
	a.Hint("the accepting member could not connect back to this node (%s); %s", j.Warning, advice)
}

// usesRelays reports whether relay.use allows the node that joined to take a relay.
func usesRelays(ctx context.Context, a *cli.App, j api.JoinedView, o joinOptions) bool {
	if j.Running {
		p, err := api.Fetch(ctx, a)
		return err == nil && len(p.Self.Status.Relay.Use) > 0
	}
	loaded, err := a.Load(o.dir, o.flags)
	use := loaded.Config.Relay.Use
	return err == nil && len(use) > 0 && use[0] != config.RelayNone
}

func reportJoined(a *cli.App, j api.JoinedView, o joinOptions, format string) error {
	next := "next: " + cli.ServeCommand(o.dir, a.AtDir(o.dir))
	if j.Running {
		next = "next: g2g peers" + a.AtDir(o.dir)
	}
	if j.Already {
		a.Note("already a member in %s mode; %s", j.Mode, next)
		a.Note("a member does not join again, so it has not gained any roles")
		if !j.Running {
			a.Note("a stopped node cannot tell whether it has been evicted; start it and run g2g status to find out")
		}
	} else {
		a.Note("joined as %s; %s", j.Mode, next)
	}
	return cli.WriteObject(a.Out, format, j, j.Network, []cli.Field{
		{Label: "network", Value: j.Network},
		{Label: "mode", Value: j.Mode},
		{Label: "depth", Value: fmt.Sprint(j.Depth)},
		{Label: "nominator", Value: j.Nominator},
		{Label: "accepted by", Value: j.Acceptor},
		{Label: "observed", Value: j.Observed},
	})
}
