package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// demoSocket is the name of the socket in a demo's folder over which other processes act on its nodes: a line VERB NODE there,
// a line ok or error TEXT back.
const demoSocket = "demo.sock"

const (
	demoLine    = 256              // bytes of a request
	demoActTime = 30 * time.Second // for one act, such as a start
)

// A demoAct is something that can be done to nodes of a demo, by a command and by a key of its dashboard.
type demoAct struct {
	verb, short string
	key, brief  string // of the dashboard, where it acts on the selected node
	do          func(*demo, context.Context, *demoNode) error
}

var demoActs = []demoAct{
	{"stop", "Stop a node: it says goodbye", "X", "stop", (*demo).halt},
	{"stall", "Stall a node: no signs of life", "Z", "stall", (*demo).stall},
	{"cut", "Cut a node off from all others", "C", "cut", (*demo).cut},
	{"heal", "End a node's stall and cut", "H", "heal", (*demo).heal},
	{"restart", "Start a node again", "B", "back", (*demo).again},
	{"rotate", "Renew a node's certificate", "O", "rotate", (*demo).rotate},
}

func demoActCommand(a *cli.App, act demoAct) *cobra.Command {
	return &cobra.Command{
		Use:   act.verb + " NODE",
		Short: act.short,
		Long: act.short + `.

NODE is a name that the demo printed, region-N, or all. The nodes of a region that is cut off still reach each other.
--dir is the folder of the demo or of one of its nodes; without it, the demo with temporary folders on this machine is
meant.`,
		Example: "  g2g demo " + act.verb + " node-2\n  g2g demo " + act.verb + " region-2",
		Args:    cli.ExactArgs(1, "NODE"),
		RunE: func(c *cobra.Command, args []string) error {
			path, err := controlSocket(a)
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

// controlSocket finds the socket of a demo that runs.
func controlSocket(a *cli.App) (string, error) {
	var candidates []string
	if a.DirFlag != "" {
		dir, err := a.Dir()
		if err != nil {
			return "", err
		}
		candidates = []string{filepath.Join(dir, demoSocket), filepath.Join(filepath.Dir(dir), demoSocket)}
	} else {
		candidates, _ = filepath.Glob(filepath.Join(os.TempDir(), "g2g-demo-*", demoSocket)) // the pattern is a good one
	}
	var found []string
	for _, path := range candidates {
		if _, err := os.Lstat(path); err == nil {
			found = append(found, path)
		}
	}
	switch {
	case len(found) == 0:
		return "", &cli.Failure{Why: errors.New("no demo runs"), Hint: "start one: g2g demo --headless; or say where: --dir", Code: cli.ExitUnreachable}
	case len(found) > 1 && a.DirFlag == "":
		return "", cli.WrongUsage(fmt.Sprintf("%d demos run", len(found)), "say which: --dir "+cli.ShellWord(filepath.Dir(found[0])))
	}
	return found[0], nil
}

// errNoTarget means that a name matches no node of the demo.
var errNoTarget = errors.New("no node")

// The control socket answers "ok" or "error MESSAGE". For errNoTarget, a line with noTargetCode
// follows. Released binaries know no such line, and expect the message to start with legacyNoTarget.
const (
	noTargetCode   = "NOT_FOUND"
	legacyNoTarget = "no node"
)

// actOn has a demo do something to one of its nodes.
func actOn(ctx context.Context, path, verb, name string) error {
	ctx, cancel := context.WithTimeout(ctx, demoActTime)
	defer cancel()
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return &cli.Failure{Why: fmt.Errorf("reach the demo: %w", err), Hint: "start one: g2g demo --headless", Code: cli.ExitUnreachable}
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if _, err := fmt.Fprintf(c, "%s %s\n", verb, name); err != nil {
		return fmt.Errorf("reach the demo: %w", err)
	}
	lines := bufio.NewReader(io.LimitReader(c, 1<<12))
	answer, err := lines.ReadString('\n')
	code, _ := lines.ReadString('\n') // optional
	answer = strings.TrimSpace(answer)
	switch text, failed := strings.CutPrefix(answer, "error "); {
	case answer == "ok":
		return nil
	case failed && (strings.TrimSpace(code) == noTargetCode || strings.HasPrefix(text, legacyNoTarget)):
		return &cli.Failure{Why: errors.New(text), Hint: "the demo printed its nodes' names", Code: cli.ExitNobody}
	case failed:
		return fmt.Errorf("%s %s: %s", verb, name, text)
	}
	return fmt.Errorf("reach the demo: %w", err)
}

// listen opens the demo's socket; what is returned closes it.
func (d *demo) listen(ctx context.Context) (stop func(), err error) {
	path := filepath.Join(d.dir, demoSocket)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) { // of a demo that was killed: the nodes' folders are locked
		return nil, fmt.Errorf("open the demo's socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open the demo's socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("open the demo's socket: %w", err), l.Close())
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go d.answer(ctx, c)
		}
	}()
	return func() { _ = l.Close() }, nil
}

// answer does what one connection asks.
func (d *demo) answer(ctx context.Context, c net.Conn) {
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(demoActTime))
	line, err := bufio.NewReader(io.LimitReader(c, demoLine)).ReadString('\n')
	if err != nil {
		return
	}
	verb, name, _ := strings.Cut(strings.TrimSpace(line), " ")
	err = fmt.Errorf("no act %q", verb)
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
