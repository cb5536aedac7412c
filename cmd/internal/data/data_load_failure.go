package data

import (
	"errors"
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/dataset"
	"github.com/g2g-net/g2g/proto/health"
)

// readFailure explains why the input was rejected.
func readFailure(err error, r dataset.Report, o dataset.Options) error {
	if refusal, ok := errors.AsType[*dataset.Refusal](err); ok {
		return &cli.Failure{Why: fmt.Errorf("nothing was loaded: %w", err), Hint: refusal.Hint, Code: cli.ExitFailed}
	}
	if err != nil {
		return err
	}

	unit := "line"
	if r.Faults[0].Binary {
		unit = "row"
	}

	var lines strings.Builder
	for _, invalid := range r.Faults {
		lines.WriteString("\n  " + invalid.String())
	}
	if more := r.Bad - len(r.Faults); more > 0 {
		fmt.Fprintf(&lines, "\n  and %d more", more)
	}

	hint := "fix these " + unit + "s and load the file again"
	skippable := health.Count(r.Incomplete, "incomplete row")
	switch {
	case o.SkipIncomplete, r.Incomplete == 0:
	case r.Incomplete == r.Bad:
		hint += "; to load the file without its " + skippable + ", add --skip-incomplete"
	default:
		hint += "; --skip-incomplete would skip only the " + skippable
	}
	if o.Dimension > 0 {
		hint += fmt.Sprintf("; the existing samples have %d values each", o.Dimension)
	}

	return &cli.Failure{
		Why:  fmt.Errorf("%s; nothing was loaded%s", health.Count(r.Bad, "invalid "+unit), lines.String()),
		Hint: hint,
		Code: cli.ExitFailed,
	}
}
