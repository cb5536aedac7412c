package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// Waiter evaluates conditions against a node's snapshots, and remembers the latest outcomes.
type Waiter struct {
	App        *cli.App
	Conditions []Condition
	Any        bool
	outcomes   []outcome
}

// ErrMet is returned by a callback to end a stream whose condition is met.
var ErrMet = errors.New("met")

// Run waits for the conditions. If format is a JSON format, it then prints their outcomes, even after a timeout.
func (w *Waiter) Run(ctx context.Context, dir string, timeout time.Duration, format string) error {
	started := time.Now()
	err := w.Wait(ctx, dir, timeout)
	if !cli.IsTable(format) && (err == nil || cli.CodeOf(err) == cli.ExitTimeout) {
		if werr := w.print(w.App.Out, format); werr != nil {
			return werr
		}
	}
	if err != nil {
		return err
	}
	w.App.Note("condition met after %s: %s", health.Span(time.Since(started)), w.describeConditions(true))
	return nil
}

func (w *Waiter) print(out io.Writer, format string) error {
	if format == cli.AsLines {
		return cli.WriteLines(out, w.outcomes)
	}
	return cli.WriteJSON(out, w.outcomes)
}

// Wait returns nil once the conditions are met, or a failure with ExitTimeout after the timeout.
func (w *Waiter) Wait(ctx context.Context, dir string, timeout time.Duration) error {
	w.markUnreachable(errors.New("no response yet"))
	timeoutCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	progress := w.App.Progress("waiting for " + w.describeConditions(false))
	defer progress.End()

	for {
		err := w.watch(timeoutCtx, dir, progress)
		switch {
		case errors.Is(err, ErrMet):
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case cli.CodeOf(err) == cli.ExitRefused, errors.Is(err, ErrUnsupported):
			return err // retrying cannot help
		}

		// If the timeout ended the stream, keep the last outcomes for the error message.
		if timeoutCtx.Err() == nil {
			w.markUnreachable(err)
		}

		progress.Step("waiting for %s", w.describeConditions(false))
		cli.Pause(timeoutCtx, cli.RetryInterval)
		if timeoutCtx.Err() != nil {
			progress.End()
			return w.timedOut(timeout)
		}
	}
}

// watch follows the node's snapshots until the conditions are met or the node stops.
func (w *Waiter) watch(ctx context.Context, dir string, progress *cli.Progress) error {
	node, err := OpenDir(ctx, dir)
	if err != nil {
		return err
	}
	defer node.Close()

	isReplicated := func(c Condition) bool { return c.text == subjectReplicated }
	request := &adminpb.WatchRequest{RecheckData: slices.ContainsFunc(w.Conditions, isReplicated)}
	return node.watch(ctx, request, func(snapshot Snapshot) error {
		if w.evaluate(snapshot) {
			return ErrMet
		}
		progress.Step("waiting for %s", w.describeConditions(false))
		return nil
	})
}

// evaluate evaluates every condition against a snapshot, and reports whether the wait is over.
func (w *Waiter) evaluate(p Snapshot) bool {
	w.outcomes = w.outcomes[:0]
	for _, c := range w.Conditions {
		w.outcomes = append(w.outcomes, c.evaluate(p))
	}
	met := func(o outcome) bool { return o.Met }
	if w.Any {
		return slices.ContainsFunc(w.outcomes, met)
	}
	return !slices.ContainsFunc(w.outcomes, func(o outcome) bool { return !o.Met })
}

// markUnreachable records for every condition that the node is unreachable.
func (w *Waiter) markUnreachable(err error) {
	w.outcomes = w.outcomes[:0]
	for _, c := range w.Conditions {
		w.outcomes = append(w.outcomes, outcome{Condition: c.text, Seen: "node unreachable: " + cli.Reason(err), Who: []string{}})
	}
}

// describeConditions lists the conditions that are met if wantMet is true, and otherwise the unmet ones with their
// observed values.
func (w *Waiter) describeConditions(wantMet bool) string {
	var texts []string
	for _, o := range w.outcomes {
		switch {
		case o.Met && wantMet && o.Condition == subjectReplicated: // it may cover only part of the network
			texts = append(texts, o.Condition+" ("+o.Seen+")")
		case o.Met && wantMet:
			texts = append(texts, o.Condition)
		case !o.Met && !wantMet:
			texts = append(texts, o.Condition+" (observed: "+o.Seen+")")
		}
	}
	return strings.Join(texts, ", ")
}

// timedOut returns the timeout error, which has a line for each condition.
func (w *Waiter) timedOut(timeout time.Duration) error {
	missed, widest := 0, 0
	for _, o := range w.outcomes {
		if !o.Met {
			missed++
		}
		widest = max(widest, len(o.Condition))
	}
	var lines strings.Builder
	for _, o := range w.outcomes {
		lines.WriteString("\n" + outcomeLine(o, widest))
	}
	return &cli.Failure{
		Why: fmt.Errorf("timed out after %s (%d of %s not met)%s",
			timeout, missed, health.Count(len(w.outcomes), "condition"), lines.String()),
		Hint: w.timeoutHint(), Code: cli.ExitTimeout,
	}
}

// timeoutHint joins the advice for the conditions that are not met, without repeating any.
func (w *Waiter) timeoutHint() string {
	var hints []string
	for _, o := range w.outcomes {
		hint := cmp.Or(o.hint, "run g2g peers and g2g events to inspect the network")
		if !o.Met && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	return strings.Join(hints, "; ")
}

// outcomeLine formats one line of the timeout error, with the condition padded to the given width.
func outcomeLine(o outcome, width int) string {
	line := fmt.Sprintf("%-*s  %-3s  observed: %s", width, o.Condition, cli.YesNo(o.Met), o.Seen)
	if len(o.Who) > 0 {
		line += "; details: " + cli.ListFirst(o.Who)
	}
	return line
}
