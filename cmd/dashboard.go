package cmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui"
)

// A console implements the dashboard's actions with the code of the corresponding commands.
type console struct {
	dir     string
	dirFlag string // to append to a displayed command
}

// connectDashboard points a dashboard at the node in dir.
func connectDashboard(opt *tui.Options, dir string) {
	c := console{dir: dir}
	if opt.Dir != "" {
		c.dirFlag = " --dir " + opt.Dir
	}
	opt.Name, opt.Dial, opt.Console, opt.ParseFilter = dir, api.TopDial(dir), c, dashboardFilter
}

// dashboardFilter parses a filter of g2g peers for the dashboard.
func dashboardFilter(term string) (tui.Match, error) {
	f, err := parseFilter(term)
	if err != nil {
		return nil, &hintedError{cli.Explain(err)}
	}
	return func(p *adminpb.Peer) bool { return f.fits(api.PeerOf(p)) }, nil
}

// A hintedError includes a failure's hint in its text.
type hintedError struct{ cli.Failure }

func (e *hintedError) Error() string {
	if e.Hint == "" {
		return e.Failure.Error()
	}
	return e.Failure.Error() + "\nhint: " + strings.Replace(e.Hint, "try --filter ", "try ", 1)
}

// Unwrap returns the failure, which has the exit code.
func (e *hintedError) Unwrap() error { return &cli.Failure{Why: e.Why, Code: e.Code} }

// capture calls f with a connection to the node, and returns what it printed.
func (c console) capture(ctx context.Context, f func(*app, *api.Client) error) (string, error) {
	var out strings.Builder
	a := newApp(strings.NewReader(""), &out, &out, nil)
	a.DirFlag = c.dir
	err := a.ask(ctx, func(node *api.Client) error { return f(a, node) })
	text := strings.ReplaceAll("\n"+out.String(), "\ng2g: ", "\n")[1:]
	if err != nil {
		return text, &hintedError{cli.Explain(err)}
	}
	return text, nil
}

// Why implements tui.Console.
func (c console) Why(ctx context.Context, id string) (e tui.Explanation, err error) {
	e.Full, err = c.capture(ctx, func(a *app, node *api.Client) error {
		view, now, err := explain(ctx, node, id)
		if err != nil {
			return err
		}
		e.Reasons = view.reasons()
		return cli.WriteObject(a.Out, cli.AsTable, view, "", whyFields(view, now))
	})
	return e, err
}

// EditTags implements tui.Console.
func (c console) EditTags(_ context.Context, edits string) (tui.Plan, error) {
	var tags, remove []string
	for edit := range strings.SplitSeq(edits, ",") {
		edit = strings.TrimSpace(edit)
		if key, ok := strings.CutPrefix(edit, "-"); ok {
			remove = append(remove, key)
		} else if edit != "" {
			tags = append(tags, edit)
		}
	}
	set, err := parseTags(tags)
	if err == nil {
		err = checkTagKeys(remove)
	}
	if err != nil {
		return tui.Plan{}, &hintedError{cli.Explain(err)}
	}
	for _, key := range remove {
		if _, both := set[key]; both {
			return tui.Plan{}, fmt.Errorf("cannot both set and remove the tag %s", key)
		}
	}
	if len(set)+len(remove) == 0 {
		return tui.Plan{Preview: "no changes were entered"}, nil
	}
	var preview, commands []string
	describe := func(verb string, items []string) {
		if len(items) == 0 {
			return
		}
		command := "g2g tags " + verb
		for _, item := range items {
			preview, command = append(preview, verb+" "+item), command+" "+cli.ShellWord(item)
		}
		commands = append(commands, command+c.dirFlag)
	}
	describe("set", pki.TagList(set))
	describe("remove", remove)
	return tui.Plan{
		Command: strings.Join(commands, " && "), Question: "Change the tags?",
		Preview: strings.Join(preview, "\n") + "\n\nThese changes are lost when the node restarts.",
		Apply: func(ctx context.Context) (string, error) {
			return c.capture(ctx, func(a *app, _ *api.Client) error { return a.tellTags(ctx, cli.AsTable, set, remove) })
		},
	}, nil
}
