// Package root builds the tree of all commands and runs a command line. It owns the help topics and the
// commands about the binary itself (version, completion and docs). Every other command belongs in
// another package under cmd/internal; this package never calls a node.
package root

import (
	"cmp"
	"context"
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/serve"
	"github.com/g2g-net/g2g/node/config"
)

// An App is one run of g2g, with the methods that build and execute the command tree.
type App struct {
	*cli.App
	templates fs.FS
}

// New returns an App whose g2g generate reads the directory "generate" of templates.
func New(a *cli.App, templates fs.FS) *App { return &App{App: a, templates: templates} }

// Run executes one command line and returns the exit code.
func (a *App) Run(ctx context.Context, args []string) int {
	defer func() { a.Async.Flush() }()

	a.postponeGC(args)
	root := a.TreeFor(args)
	root.SetArgs(args)
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		return cli.ExitDone
	}

	failure := cli.Explain(err)
	if !failure.Mute {
		// The operation defaults to the name of the command, such as "token revoke".
		if failure.What == "" {
			failure.What = strings.TrimPrefix(strings.TrimPrefix(c.CommandPath(), root.Name()), " ")
			if strings.HasPrefix(failure.Error(), failure.What+": "+failure.What+": ") {
				failure.What = "" // the node's error already names the operation
			}
		}

		// If g2g serve failed before it opened its log, report the error in the format that the log would have had.
		if a.Log == nil && c.Name() == serve.Name {
			serve.QueueStderr(a.App)
			if a.wantsJSONLog(c, args) {
				a.Log = cli.JSONLog(a.Err)
			}
		}

		a.Failed(failure, c.UseLine(), wantsJSON(c, args))
	}
	return failure.Code
}

// postponeGC lets a command with a small heap end before its first garbage collection, unless the environment sets GOGC.
// With Go's default, that collection comes at a few dozen peers, and adds a third to the command's CPU time.
func (a *App) postponeGC(args []string) {
	const gcPercent = 200 // it also doubles the heap at which Go first collects
	c, _ := a.commandNamedBy(args)
	if c.smallHeap && a.OwnsProcess && a.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// wantsJSON reports whether -o asks for JSON, even if parsing failed before that flag.
func wantsJSON(c *cobra.Command, args []string) bool {
	if f := c.Flags().Lookup("output"); f != nil && f.Changed {
		return f.Value.String() == cli.AsJSON || f.Value.String() == cli.AsLines
	}
	value := rawFlagValue(args, "--output", "-o")
	return value == cli.AsJSON || value == cli.AsLines || slices.Contains(args, "--json")
}

// wantsJSONLog reports whether a node that failed before opening its log is configured to log JSON lines. It checks the
// flag, then the environment, then g2g.toml.
func (a *App) wantsJSONLog(c *cobra.Command, args []string) bool {
	if f := c.Flags().Lookup("log-format"); f != nil && f.Changed {
		return f.Value.String() == cli.AsJSON
	}
	if value := cmp.Or(rawFlagValue(args, "--log-format", ""), a.Getenv("G2G_LOG_FORMAT")); value != "" {
		return value == cli.AsJSON
	}
	dir, err := a.Dir()
	if err != nil {
		return false
	}
	file, err := config.LoadFile(filepath.Join(dir, config.FileName))
	return err == nil && file.Config.Log.Format == cli.AsJSON
}

// rawFlagValue returns the value of a flag from the unparsed arguments, or "". It is needed when parsing failed before
// that flag. It accepts --long=V, --long V, -sV, -s=V and -s V. If the flag has no shorthand, short is empty.
func rawFlagValue(args []string, long, short string) string {
	for i, arg := range args {
		value, found := strings.CutPrefix(arg, long+"=")
		if !found && short != "" {
			value, found = strings.CutPrefix(arg, short)
			value = strings.TrimPrefix(value, "=")
		}
		if (arg == long || arg == short) && i+1 < len(args) {
			value, found = args[i+1], true
		}
		if found {
			return value
		}
	}
	return ""
}
