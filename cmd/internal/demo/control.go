package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// A request on the control socket is the line "VERB NODE", and the response is the line "ok" or "error TEXT".
const (
	demoLine    = 256              // bytes of a request
	demoActTime = 30 * time.Second // for one action, such as a start
)

// A demoAct is an action on a demo's nodes. Each has a subcommand and a dashboard key.
type demoAct struct {
	verb, short string
	key, brief  string // of the dashboard, where it acts on the selected node
	do          func(*demo, context.Context, *demoNode) error
}

var demoActs = []demoAct{
	{"stop", "Stop a node gracefully", "X", "stop", (*demo).halt},
	{"stall", "Pause a node's heartbeats", "Z", "stall", (*demo).stall},
	{"cut", "Disconnect a node", "C", "cut", (*demo).cut},
	{"heal", "Undo a node's faults", "H", "heal", (*demo).heal},
	{"restart", "Restart a node", "B", "restart", (*demo).restart},
	{"rotate", "Rotate a node's certificate", "O", "rotate", (*demo).rotate},
	{"fail", "Make a node's backend fail", "U", "fail backend", (*demo).failBackend},
}

// demoActHelp holds the first help paragraph of each subcommand, by verb.
var demoActHelp = map[string]string{
	"stop": `Stops a node in a running demo. The node leaves gracefully, so its peers show it as left rather than
dead. Use "g2g demo restart" to start it again.`,
	"stall": `Simulates a hung node in a running demo. The node keeps responding to its peers but stops producing
heartbeats. Use "g2g demo heal" to resume the heartbeats.`,
	"cut": `Simulates a network partition in a running demo by blocking all traffic to and from a node. If you
specify a region or "all", only traffic between regions is blocked, and nodes in the same region can
still reach each other. Use "g2g demo heal" to end the partition.`,
	"heal": `Undoes "g2g demo stall", "cut" and "fail" in a running demo. To reconnect a partitioned region,
specify the region or "all" rather than one of its nodes.`,
	"fail": `Makes a provider of demo.Greeter fail its calls and health checks in a running demo. The node stays
alive, and calls move to the other providers once it reports its backend as unhealthy. Use
"g2g demo heal" to fix the backend.`,
	"restart": `Restarts a node in a running demo, or starts a node that was stopped with "g2g demo stop".`,
	"rotate": `Rotates the TLS certificate of a node in a running demo. This is equivalent to running "g2g cert
rotate" on that node.`,
}

func demoActCommand(a *cli.App, act demoAct) *cobra.Command {
	return &cobra.Command{
		Use:   act.verb + " NODE",
		Short: act.short,
		Long: demoActHelp[act.verb] + `

NODE is a node name such as node-2, a region such as region-2, or "all".

By default, this command finds the demo that is running in a temporary directory on this machine. To
select another, set --dir to its directory or to that of one of its nodes.`,
		Example: "  g2g demo " + act.verb + " node-2\n  g2g demo " + act.verb + " region-2",
		Args:    cli.ExactArgs(1, "NODE"),
		RunE: func(c *cobra.Command, args []string) error {
			path, err := findSocket(c.Context(), a)
			if err != nil {
				return err
			}
			if err := actOn(c.Context(), path, act.verb, args[0]); err != nil {
				return err
			}
			a.Note("%s: %s", args[0], act.verb)
			return nil
		},
	}
}

// errNoTarget means that a name matches no node of the demo.
var errNoTarget = errors.New("no node")

// The control socket answers "ok" or "error MESSAGE". For errNoTarget, a line with noTargetCode
// follows.
const noTargetCode = "NOT_FOUND"

// actOn asks the demo whose control socket is at path to apply an action to the named nodes.
func actOn(ctx context.Context, path, verb, name string) error {
	ctx, cancel := context.WithTimeout(ctx, demoActTime)
	defer cancel()

	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return &cli.Failure{
			Why:  fmt.Errorf("cannot reach the demo: %w", err),
			Hint: "start a demo with g2g demo --headless", Code: cli.ExitUnreachable,
		}
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	if _, err := fmt.Fprintf(c, "%s %s\n", verb, name); err != nil {
		return fmt.Errorf("cannot reach the demo: %w", err)
	}

	lines := bufio.NewReader(io.LimitReader(c, 1<<12))
	answer, err := lines.ReadString('\n')
	code, _ := lines.ReadString('\n') // the second line is optional
	answer = strings.TrimSpace(answer)

	text, failed := strings.CutPrefix(answer, "error ")
	switch {
	case answer == "ok":
		return nil
	case failed && strings.TrimSpace(code) == noTargetCode:
		return &cli.Failure{Why: errors.New(text), Hint: "specify node-N, region-N or all", Code: cli.ExitNobody}
	case failed:
		return fmt.Errorf("%s %s: %s", verb, name, text)
	}
	return fmt.Errorf("cannot reach the demo: %w", err)
}

// listen serves the control socket until stop is called.
func (d *demo) listen(ctx context.Context) (stop func(), err error) {
	l, err := listenIn(d.dir)
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go d.serveControl(ctx, c)
		}
	}()
	return func() { _ = l.Close() }, nil
}

// serveControl handles the request on one connection.
func (d *demo) serveControl(ctx context.Context, c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(demoActTime))
	line, err := bufio.NewReader(io.LimitReader(c, demoLine)).ReadString('\n')
	if err != nil {
		return
	}
	verb, name, _ := strings.Cut(strings.TrimSpace(line), " ")
	err = fmt.Errorf("unknown action %q", verb) // replaced if an action matches
	for _, act := range demoActs {
		if act.verb == verb {
			err = d.act(ctx, act, name)
		}
	}
	if err != nil {
		fmt.Fprintf(c, "error %s\n", strings.ReplaceAll(err.Error(), "\n", "; "))
		if errors.Is(err, errNoTarget) {
			fmt.Fprintln(c, noTargetCode)
		}
		return
	}
	fmt.Fprintln(c, "ok")
}
