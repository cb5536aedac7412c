// Package doctor implements g2g doctor, which checks a node and its data directory for problems and
// suggests fixes. It never repairs anything. Findings that the running node can detect itself
// belong in proto/health.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// Levels of a finding.
const (
	LevelOK      = "ok"
	LevelWarning = "warning"
	LevelProblem = "problem"
)

// Finding is the result of one check.
type Finding struct {
	Level string `json:"level"`
	Check string `json:"check"` // the name of the check
	What  string `json:"what"`
	Hint  string `json:"hint"` // how to fix it; empty if there is nothing to fix

	Kind health.Kind `json:"kind"` // empty unless the finding comes from the node's own diagnosis

	// Members is empty without --all. It has each member's name, or its ID if another member has the same name.
	Members []string `json:"members"`
}

const doctorHelp = `Checks a node for common problems and suggests how to fix them.

The checks cover the data directory, the configuration and the system clock. If the node is running,
the command first reports the node's own diagnosis, such as a stall, a blocked port, a partition or
a slow disk. It then checks the node's ports, certificate, advertised addresses, relays,
connections to peers, the dimension of their data, and recent warnings, and tests each route and
forward as "g2g why SERVICE" does. It warns if the network nears a limit on evictions, grants or
admissions, or if no running member can admit others. If the node is not running, the command checks
whether it could start.

Each result has one of three levels:

  ok       the check passed
  warning  the node works, but may not behave as you intend
  problem  something is broken or insecure

The command exits with status 7 if it finds a problem. Warnings do not affect the exit status.

With --all, the command instead asks every server-mode member for the kinds of problems that it has
detected, and prints one row per problem with the members that have it. It also finds full disks,
wrong clocks, overdue certificates and dead members, but tests no route or forward. It needs no role.
It exits with status 7 if it finds a problem, and otherwise with status 3 if a server was not checked.
Client-mode members cannot be checked. Members that have recently left and finished jobs do not count.

With --on, the command checks one other member from the state that it reports. It lists the checks
that need that member's machine as not checked.`

// NewCommand returns the doctor command.
func NewCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "doctor",
		Short:   "Diagnose problems with a node and suggest fixes",
		Long:    doctorHelp,
		Example: "  g2g doctor\n  g2g doctor --all\n  g2g doctor --on db-2\n  g2g doctor -o json | jq '.[] | select(.level != \"ok\")'",
		Args:    cli.ExactArgs(0),
	}
	all := c.Flags().Bool("all", false, "check every server-mode member of the network")
	f := cli.Output(c)
	api.OnFlag(a, c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		switch {
		case *all && a.On != "":
			return cli.WrongUsage("--on cannot be used with --all", "")
		case *all:
			return checkAll(c.Context(), a, f.Value)
		case a.On != "":
			return api.Call(c.Context(), a, func(node *api.Client) error { return checkMember(c.Context(), a, node, f.Value) })
		}

		dir, err := a.Dir()
		if err != nil {
			return err
		}
		d := &doctor{a: a, dir: dir, now: time.Now()}
		progress := a.Progress("running checks")
		d.examine(c.Context())
		progress.End()
		if c.Context().Err() != nil {
			return context.Cause(c.Context())
		}
		if err := WriteFindings(a.Out, f.Value, d.found); err != nil {
			return err
		}
		return d.verdict()
	}
	return c
}

// A doctor checks one data directory and its node, and collects the findings.
type doctor struct {
	a     *cli.App
	dir   string      // empty if on is set
	on    *api.Member // the inspected member; nil for the local node
	now   time.Time
	found []Finding

	callErr error // of the first check whose call to the node has failed

	keyUnusable bool // the identity key is unusable, so checks that need it are skipped
	tested      bool // the node has just tested its routes and forwards
}

// atDir returns the --dir of a suggested command. It is empty for an inspected member, whose data directory is not known.
func (d *doctor) atDir() string {
	if d.on != nil {
		return ""
	}
	return d.a.AtDir(d.dir)
}

// ok records a check that passed.
func (d *doctor) ok(check, format string, args ...any) {
	d.found = append(d.found, Finding{Level: LevelOK, Check: check, What: fmt.Sprintf(format, args...)})
}

// warn records a warning, with a hint on how to fix it.
func (d *doctor) warn(check, hint, format string, args ...any) {
	d.found = append(d.found, Finding{Level: LevelWarning, Check: check, What: fmt.Sprintf(format, args...), Hint: hint})
}

// failedCall warns of a check that could not run.
func (d *doctor) failedCall(check string, err error) {
	d.warn(check, "", "%s", cli.Reason(err))
	d.callErr = cmp.Or(d.callErr, err)
}

// problem records a problem, with a hint on how to fix it.
func (d *doctor) problem(check, hint, format string, args ...any) {
	d.found = append(d.found, Finding{Level: LevelProblem, Check: check, What: fmt.Sprintf(format, args...), Hint: hint})
}

// examine runs all checks. It stops early if the data directory cannot be read.
func (d *doctor) examine(ctx context.Context) {
	if !d.dataDir() {
		return
	}
	d.disk(tryWrite(d.dir))
	d.files()
	loaded, configValid := d.config()
	if configValid {
		d.restartable(ctx, loaded.Config)
		d.allowLists(loaded)
		d.programs(loaded.Config)
	}
	d.clock()
	d.node(ctx, loaded, configValid)
}

// count returns the number of findings with the given level.
func (d *doctor) count(level string) (n int) {
	for _, f := range d.found {
		if f.Level == level {
			n++
		}
	}
	return n
}

// verdict prints the numbers of problems and warnings or, if there is a problem, returns them as an error.
func (d *doctor) verdict() error {
	problems := d.count(LevelProblem)
	summary := fmt.Sprintf("%s, %s", health.Count(problems, "problem"), health.Count(d.count(LevelWarning), "warning"))
	if problems == 0 {
		d.a.Note("%s", summary)
		return nil
	}
	return &cli.Failure{
		Why:  fmt.Errorf("%s", summary),
		Hint: "start with the first problem listed, which may be causing the others", Code: cli.ExitUnhealthy,
	}
}

var (
	levelColumn   = cli.Column[Finding]{Title: "LEVEL", Cell: func(f Finding) string { return f.Level }}
	findingColumn = cli.Column[Finding]{Title: "FINDING", Text: true, Cell: func(f Finding) string { return f.What }}
)

var findingListing = cli.Listing[Finding]{
	Name: func(f Finding) string { return f.Check },
	Columns: []cli.Column[Finding]{
		levelColumn,
		{Title: "CHECK", Cell: func(f Finding) string { return cli.SettingName(f.Check) }}, // the check "services" is shown as "seeds"
		findingColumn,
	},
	Notes: []cli.Column[Finding]{{Title: "hint", Cell: func(f Finding) string { return f.Hint }}},
}

// WriteFindings prints findings in the given format. Even in a wide table, each hint goes below its finding,
// because the two together are wider than a screen.
func WriteFindings(w io.Writer, format string, findings []Finding) error {
	if format == cli.AsWide {
		format = cli.AsTable
	}
	return findingListing.Write(w, format, cli.Map(findings, func(f Finding) Finding {
		f.Members = cli.NonNil(f.Members)
		return f
	}))
}
