// Package demo implements g2g demo, which runs a network in a single process and lets the user
// inject faults. Its nodes listen only on the loopback interface, and it does not measure them; see
// packages bench and sim.
package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/health"
)

// maxDemoNodes fits in one process and in one node's view.
const maxDemoNodes = 64

// NewCommand returns the demo command.
func NewCommand(a *cli.App, connect api.Connect) *cobra.Command {
	c := &cobra.Command{
		Use:   "demo",
		Short: "Run a local demo network in a single process",
		Long: `Runs a network of real nodes in a single process, connected over the loopback interface, and opens
the dashboard for the first node while the others join. Quitting the dashboard stops all nodes.

Select a node in the dashboard and use these keys to inject faults:

` + demoKeys() + `
  K  Disconnect a node's region from the other regions
  L  Undo all faults
  A  Rotate the certificates of all nodes

You can perform the same actions from another terminal with subcommands such as "g2g demo stall".
Press @ to see the network as the selected node sees it; node-1 holds the role g2g.inspect.

With --headless, the demo runs until it is interrupted. Once every node lists all others as alive,
it prints one line per node, with the flag that selects that node in other commands:

  node NAME --dir DIR

Each node has its own temporary data directory. Pass --dir to keep the directories so that you can
run the same demo again.

Nodes are assigned to simulated regions in round-robin order: node-1 to region-1, node-2 to
region-2, and so on. The round-trip time is 1 ms within a region and 8 to 240 ms between regions.
node-1 makes five calls a second to the service demo.Greeter, which node-2 to node-4 provide.
The caller needs the role frontend, and the providers the role greeter. To take a role away, run
"g2g roles set node-2 --none" with the --dir flag of node-1.`,
		Example: "  g2g demo\n  g2g demo --headless --nodes 8 --regions 3 --seed 7\n  g2g peers --dir DIR\n  g2g demo cut node-2",
		Args:    cli.ExactArgs(0),
	}

	headless := c.Flags().Bool("headless", false, "print each node's data directory instead of opening the dashboard")
	nodes := c.Flags().Int("nodes", 12, fmt.Sprintf("number of nodes to run (1 to %d)", maxDemoNodes))
	regions := c.Flags().Int("regions", 4, fmt.Sprintf("number of simulated regions (1 to %d)", maxRegions))
	seed := c.Flags().Uint64("seed", 1, "random seed for the simulated latencies, jitter and sample data")

	c.RunE = func(c *cobra.Command, _ []string) error {
		if !*headless && !a.Interactive() {
			return cli.WrongUsage("the dashboard requires a terminal",
				"run g2g demo --headless, then run g2g peers --dir DIR --watch in another terminal")
		}
		if err := cmp.Or(cli.CheckRange("--nodes", *nodes, 1, maxDemoNodes), cli.CheckRange("--regions", *regions, 1, maxRegions)); err != nil {
			return err
		}

		d := &demo{a: a, net: newDemoNet(*regions, *seed), size: *nodes, connect: connect}
		return d.run(c.Context(), *headless)
	}

	for _, act := range demoActs {
		c.AddCommand(demoActCommand(a, act))
	}
	return c
}

// A demo is a network of nodes in this process. The first node is the founder.
type demo struct {
	a        *cli.App
	net      *demoNet
	size     int // number of nodes
	connect  api.Connect
	dir      string
	nodes    []*demoNode
	backends []*backend
	forming  sync.WaitGroup // done when the network has formed, or has failed to
	acting   sync.Mutex     // serializes actions, and guards each node's Running
	over     bool           // the demo has shut down
}

type demoNode struct {
	name, dir string
	index     int
	stalled   atomic.Bool
	backend   *backend // nil unless the node provides the demo service
	forwards  bool     // it forwards calls to the demo service; see addForward
	*local.Running
}

// run starts the network, and then shows the dashboard or, if headless, prints the nodes and waits. It stops all
// nodes before it returns.
func (d *demo) run(ctx context.Context, headless bool) (err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP) // also clean up if the terminal is closed
	defer stop()

	a := d.a
	if a.DirFlag != "" {
		if d.dir, err = a.Dir(); err != nil {
			return err
		}
	} else {
		if d.dir, err = os.MkdirTemp("", temporaryPrefix); err != nil {
			return fmt.Errorf("create temporary directory: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(d.dir)) }()
		// Nothing here has to survive a power failure, and each of the many syncs takes milliseconds on a Mac.
		store.SkipSync()
	}

	defer func() { err = cli.IgnoreInterrupt(ctx, errors.Join(err, d.stop())) }()
	progress := a.Progress("starting")
	defer progress.End()
	if err := d.start(ctx, progress); err != nil {
		return err
	}

	// Actions wait for the network, because a fault would keep it from forming.
	d.forming.Add(1)
	formed := sync.OnceFunc(d.forming.Done)
	defer formed()
	stopListening, err := d.listen(ctx)
	if err != nil {
		return fmt.Errorf("open demo control socket: %w", err)
	}
	defer stopListening()

	var background sync.WaitGroup
	defer background.Wait()
	running, end := context.WithCancelCause(ctx)
	defer end(nil)

	if !headless {
		progress.End() // the dashboard shows the network forming
		background.Go(func() {
			if err := d.form(running, progress); err != nil {
				end(err) // closes the dashboard, which returns err
				return
			}
			formed()
			d.generateTraffic(running)
		})
		return d.dashboard(running)
	}

	if err := d.form(ctx, progress); err != nil {
		return err
	}
	progress.End()
	formed()
	background.Go(func() { d.generateTraffic(running) })
	d.printNodes()
	return d.watch(ctx)
}

// printNodes prints the flag that selects each node, and reports that the demo is ready.
func (d *demo) printNodes() {
	cli.IgnoreSIGPIPE()
	for _, node := range d.nodes {
		_, _ = fmt.Fprintf(d.a.Out, "node %s --dir %s\n", node.name, cli.ShellWord(node.dir)) // the reader may have closed the pipe
	}
	d.a.Note("%s running; press Ctrl-C to stop", health.Count(d.size, "node"))
}

// start starts all nodes. Only the first is a member, unless they have run before.
func (d *demo) start(ctx context.Context, p *cli.Progress) error {
	for i := range d.size {
		p.Step("starting node %d of %d", i+1, d.size)
		if err := d.add(ctx, fmt.Sprintf("node-%d", i+1)); err != nil {
			return fmt.Errorf("node-%d: %w", i+1, err)
		}
	}
	return nil
}

// form admits the nodes, waits until each lists all others as alive, and sets up the service.
func (d *demo) form(ctx context.Context, p *cli.Progress) error {
	p.Step("waiting for the nodes to join")
	if err := d.joinAll(ctx); err != nil {
		return err
	}
	for _, node := range d.nodes {
		p.Step("waiting for %s to discover all peers", node.name)
		if err := d.wait(ctx, node, fmt.Sprintf("alive==%d", d.size-1), completeTime); err != nil {
			return err
		}
	}
	if err := d.grantRoles(ctx); err != nil {
		return err
	}
	return d.addForward(ctx)
}

// joinsAtOnce limits the concurrent joins. A join mostly waits for simulated round trips.
const joinsAtOnce = 4

// joinAll admits the nodes that are not members yet. It returns the first error.
func (d *demo) joinAll(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var joins sync.WaitGroup
	slots := make(chan struct{}, joinsAtOnce)
	for _, node := range d.nodes {
		slots <- struct{}{}
		joins.Go(func() {
			defer func() { <-slots }()
			if err := d.admit(ctx, node); err != nil {
				fail(node.failure(err))
			}
		})
	}
	joins.Wait()
	return context.Cause(ctx)
}

// add starts one more node. The first creates the network, unless it has one.
func (d *demo) add(ctx context.Context, name string) error {
	node := &demoNode{name: name, dir: filepath.Join(d.dir, name), index: len(d.nodes)}
	if len(d.nodes) == 0 {
		if _, err := local.Found(node.dir, demoConfig(name), local.FoundOptions{Network: "demo"}); err != nil && !cli.HasNetwork(err) {
			return err
		}
	}

	var err error
	if d.provides(node) {
		if node.backend, err = startBackend(); err != nil {
			return err
		}
		d.backends = append(d.backends, node.backend)
	}

	if node.Running, err = local.StartWith(ctx, node.dir, d.configOf(node), d.options(node)); err != nil {
		return err
	}
	d.nodes = append(d.nodes, node)

	return d.loadSamples(ctx, node)
}

// admit has a node join the network, unless it is a member.
func (d *demo) admit(ctx context.Context, node *demoNode) error {
	if node.Info().Member {
		return nil
	}
	for try := 1; ; try++ { // an attempt can time out on a busy machine
		err := d.join(ctx, node)
		if err == nil || try == demoTries || ctx.Err() != nil {
			return err
		}
	}
}

// demoTries is the number of join attempts for each node.
const demoTries = 3

// join admits a node with a token that it gets through the founder's admin socket.
func (d *demo) join(ctx context.Context, node *demoNode) error {
	founder, err := api.Dial(ctx, d.nodes[0].dir)
	if err != nil {
		return err
	}
	defer founder.Close()
	issued, err := founder.Nominate(ctx, api.Nomination{Mode: api.ModeServer, TTL: 5 * time.Minute, Uses: 1})
	if err == nil {
		_, err = node.Join(ctx, issued.Token, "")
	}
	return err
}

// demoConfig returns the basic settings of a node.
func demoConfig(name string) config.Config {
	c := config.Default()
	c.Name = name
	c.Gossip.Listen = "127.0.0.1:0"
	c.Register.Listen = "127.0.0.1:0"
	return c
}

// completeTime is how long the nodes may take to discover each other.
const completeTime = 60 * time.Second

// wait waits until a node meets a condition in the syntax of g2g wait. It prints no progress.
func (d *demo) wait(ctx context.Context, node *demoNode, condition string, timeout time.Duration) error {
	c, err := api.ParseCondition(condition)
	if err != nil {
		return err
	}
	quiet := *d.a.Terminal
	quiet.Quiet = true
	w := api.Waiter{App: &cli.App{Terminal: &quiet}, Conditions: []api.Condition{c}}
	return node.failure(w.Wait(ctx, node.dir, timeout))
}

// watch blocks until ctx is done, a node fails or all nodes have stopped.
func (d *demo) watch(ctx context.Context) error {
	d.acting.Lock()
	ended := make(chan error, len(d.nodes))
	for _, node := range d.nodes {
		running := node.Running // a restart replaces node.Running
		go func() {
			<-running.Node.Done() // at the latest when stop has been called
			ended <- node.failure(running.Stop())
		}()
	}
	d.acting.Unlock()

	for range d.nodes {
		select {
		case <-ctx.Done():
			return nil
		case err := <-ended:
			if err != nil {
				return err
			}
		}
	}

	if d.anyRunning() {
		<-ctx.Done() // every node has stopped once, but some were restarted
	}
	return nil
}

func (d *demo) anyRunning() bool {
	d.acting.Lock()
	defer d.acting.Unlock()
	return slices.ContainsFunc(d.nodes, func(n *demoNode) bool { return !n.Ended() })
}

// stop stops all nodes concurrently, which is faster than having them leave one by one.
func (d *demo) stop() error {
	d.acting.Lock()
	defer d.acting.Unlock()
	d.over = true
	errs := make([]error, len(d.nodes))
	var all sync.WaitGroup
	for i, node := range d.nodes {
		all.Go(func() { errs[i] = node.failure(node.Stop()) })
	}
	all.Wait()
	for _, b := range d.backends {
		b.server.Stop()
	}
	return errors.Join(errs...)
}

// failure prefixes err with the node's name.
func (n *demoNode) failure(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", n.name, err)
}
