package inspect

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/tui"
)

// topFlags holds the flags of g2g top.
type topFlags struct {
	once           bool
	batch          bool
	n              int
	record, replay string
	actions        bool
	interval       time.Duration
	theme          string
	ascii, mouse   bool
	size           string
	view, filter   string
}

// NewTopCommand returns the top command.
func NewTopCommand(a *cli.App, connect api.Connect) *cobra.Command {
	c := &cobra.Command{
		Use:   "top",
		Short: "Open a live dashboard of the network",
		Long: `Opens a terminal dashboard that shows the network as this node sees it. The overview has the
latency groups, the query order and each peer's signature staleness, below a summary of what is
wrong. It adds the services, relays, roles and data that the network uses. Keys 2 to 5 open the
views for a peer, events, services and tokens. Press ? for all keys.

Press < and > to step through the last ten minutes of history. If the node stops, the dashboard
keeps the last data on screen and reconnects when the node returns.

Press @ to see the network as the selected peer sees it, and again to return. With --on, the
dashboard starts from that member's point of view. Both need the role g2g.inspect. Actions and
tokens are available only for the local node.

The dashboard is read-only by default. With --allow-actions, you can ping, evict, vouch for and
forget peers, set roles, issue and revoke tokens, edit this node's tags and rotate its certificate.
Every change needs confirmation, and shows the equivalent g2g command.

Without a terminal, the command exits with status 2 unless you pass --once or --batch.`,
		Example: `  g2g top
  g2g top --on db-2
  g2g top --once
  g2g top --once --view services
  g2g top --filter tag:zone=eu --allow-actions
  g2g top --record trouble.jsonl
  g2g top --replay trouble.jsonl`,
		Args: cli.ExactArgs(0),
	}

	f := &topFlags{}
	c.Flags().BoolVar(&f.once, "once", false, "print one screen as text and exit")
	c.Flags().BoolVar(&f.batch, "batch", false, "print one screen as text per interval")
	c.Flags().IntVarP(&f.n, "screens", "n", 1, "number of screens to print with --batch")
	c.Flags().StringVar(&f.record, "record", "", "record the session to this file, which must not already exist")
	c.Flags().StringVar(&f.replay, "replay", "", "replay this recording instead of connecting to a node")
	c.Flags().BoolVar(&f.actions, "allow-actions", false,
		"enable the keys that change the node or the network, such as evict")
	cli.DurationFlag(c, &f.interval, "interval", time.Second, "minimum time between updates (at least 200ms)")
	c.Flags().StringVar(&f.theme, "theme", "auto", "color theme: "+strings.Join(tui.Themes, "|"))
	c.Flags().BoolVar(&f.ascii, "ascii", false, "draw with ASCII characters only")
	c.Flags().BoolVar(&f.mouse, "mouse", false, "enable mouse clicks and scrolling")
	c.Flags().StringVar(&f.size, "size", "", "size of text output as WIDTHxHEIGHT (default: the terminal size, or 120x36)")
	cli.MustComplete(c, "theme", cobra.FixedCompletions(tui.Themes, cobra.ShellCompDirectiveNoFileComp))
	c.Flags().StringVar(&f.view, "view", tui.Views[0], "view to open: "+strings.Join(tui.Views, "|"))
	c.Flags().StringVarP(&f.filter, "filter", "f", "", "initial filter, as typed after /")
	cli.MustComplete(c, "view", cobra.FixedCompletions(tui.Views, cobra.ShellCompDirectiveNoFileComp))
	cli.MustComplete(c, "filter", api.CompleteFilter(a))
	api.OnFlag(a, c)

	c.RunE = func(c *cobra.Command, _ []string) error { return top(c.Context(), a, f, connect) }
	return c
}

// check rejects invalid values and combinations.
func (f *topFlags) check() error {
	switch {
	case f.n < 1:
		return cli.WrongUsage(fmt.Sprintf("invalid -n %d: must be at least 1", f.n), "")
	case f.n > 1 && !f.batch:
		return cli.WrongUsage("-n requires --batch", fmt.Sprintf("try g2g top --batch -n %d", f.n))
	case f.interval < 200*time.Millisecond:
		return cli.WrongUsage(fmt.Sprintf("invalid --interval %s: must be at least 200ms", f.interval), "")
	case f.record != "" && f.replay != "":
		return cli.WrongUsage("--record and --replay cannot be used together", "")
	case !slices.Contains(tui.Themes, f.theme):
		return cli.WrongUsage(fmt.Sprintf("unknown theme %q", f.theme), "valid themes: "+strings.Join(tui.Themes, ", "))
	case !slices.Contains(tui.Views, f.view):
		return cli.WrongChoice("view", f.view, tui.Views)
	case f.actions && (f.replay != "" || f.once || f.batch):
		return cli.WrongUsage("--allow-actions cannot be used with --replay, --once or --batch", "")
	}
	return nil
}

// top runs the dashboard or, with --once or --batch, prints its screens as text.
func top(ctx context.Context, a *cli.App, f *topFlags, connect api.Connect) error {
	if err := f.check(); err != nil {
		return err
	}
	if a.On != "" && (f.actions || f.replay != "" || f.view == "tokens") {
		return cli.WrongUsage("--on cannot be used with --allow-actions, --replay or --view tokens", "")
	}

	textOutput := f.once || f.batch
	if !textOutput && !a.Interactive() {
		return cli.WrongUsage("the dashboard needs a terminal",
			"use g2g top --once for text output; in scripts, use g2g peers -o json or g2g status -o json")
	}

	opt := tui.Options{
		In: a.In, Out: a.Out, Interval: f.interval, Theme: f.theme, ASCII: f.ascii || a.ASCII(), Mouse: f.mouse, AllowActions: f.actions,
		View: f.view, Filter: f.filter, ParseFilter: api.DashboardFilter,
	}
	if err := topSource(ctx, a, &opt, f, connect); err != nil {
		return err
	}

	if f.record != "" {
		file, err := os.OpenFile(f.record, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if err != nil {
			return fmt.Errorf("record: %w", err)
		}
		defer file.Close() // each write was checked
		opt.Record = file
	}

	if !textOutput {
		return tui.Run(ctx, opt)
	}

	size, err := textSize(a, f.size)
	if err != nil {
		return err
	}
	if !a.Screen && f.theme == "auto" {
		opt.Theme = "none"
	}

	return tui.Batch(ctx, opt, size, f.n)
}

// topSource sets the dashboard's source: the running node, another member or a recording.
func topSource(ctx context.Context, a *cli.App, opt *tui.Options, f *topFlags, connect api.Connect) error {
	if f.replay != "" {
		opt.Name = f.replay
		var err error
		opt.Replay, err = cli.Await(ctx, func() (*tui.Recording, error) { return tui.ReadRecording(f.replay, openText(f.replay)) })
		if err == nil && opt.Replay.Cut {
			a.Note("skipped the last line of %s because it is truncated", f.replay)
		}
		return err
	}
	dir, err := a.Dir()
	if err != nil {
		return err
	}
	// The dashboard would keep reconnecting to a node that is refused.
	if err := api.CheckSupported(ctx, dir); err != nil {
		return err
	}

	if a.DirFlag != "" {
		opt.Dir = cli.ShellWord(dir)
	}
	connect(opt, dir)
	if a.On == "" {
		return nil
	}

	// Report a refusal as other commands do, before the dashboard takes over the screen.
	id, err := api.Ask(ctx, a, func(node *api.Client) (string, error) { return node.On.ID, node.Probe(ctx) })
	if err != nil {
		return err
	}
	if opt.On, err = opt.Inspect(ctx, id); err == nil {
		opt.On.Argument = cli.ShellWord(a.On)
	}
	return err
}

// openText returns a function that opens a text file and decodes it with text.NewReader.
func openText(path string) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return nil, fmt.Errorf("replay: %s is not a regular file; a recording is read more than once", path)
		}
		file, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("replay: %w", err)
		}
		return struct {
			io.Reader
			io.Closer
		}{text.NewReader(file), file}, nil
	}
}

// textSize returns the screen size for text output: that of --size, or else the terminal's, or else a default.
func textSize(a *cli.App, sizeFlag string) (tui.Size, error) {
	const defaultSize, maxSide = "120x36", 1000
	if sizeFlag == "" {
		if w, h, ok := screenSize(a.Out); ok && a.Screen {
			return tui.Size{Width: w, Height: h - 1}, nil // leave a line for the prompt
		}
		sizeFlag = defaultSize
	}
	w, h, ok := strings.Cut(sizeFlag, "x")
	width, widthErr := strconv.Atoi(w)
	height, heightErr := strconv.Atoi(h)
	malformed := !ok || widthErr != nil || heightErr != nil
	outOfRange := width < 1 || height < 1 || width > maxSide || height > maxSide
	if malformed || outOfRange {
		return tui.Size{}, cli.WrongUsage(fmt.Sprintf("invalid --size %q: expected WIDTHxHEIGHT", sizeFlag), "try --size "+defaultSize)
	}
	return tui.Size{Width: width, Height: height}, nil
}

// screenSize returns the size of the terminal that out writes to. ok is false if there is none, or it has fewer
// than two lines.
func screenSize(out io.Writer) (w, h int, ok bool) {
	file, isFile := out.(*os.File)
	if !isFile {
		return 0, 0, false
	}
	w, h, err := term.GetSize(int(file.Fd()))
	return w, h, err == nil && w > 0 && h > 1
}
