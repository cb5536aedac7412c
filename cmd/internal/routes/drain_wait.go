package routes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// announceTime is how long a draining gRPC route still accepts the calls that a caller may be unable to repeat elsewhere.
const announceTime = 2 * time.Second

// A drainWait waits for the calls to draining routes to end.
type drainWait struct {
	services []string
	skipped  []string      // only listed in the result
	timeout  time.Duration // 0 skips waiting

	warned []api.WaitingView // see warnOfWaiting
}

// run waits, and then prints the routes. It does so after a timeout too. It never ends a call itself, because only the
// operator knows what a session is worth. before is a snapshot from before the drain.
func (w *drainWait) run(ctx context.Context, a *cli.App, node *api.Client, before api.Snapshot, format string) error {
	w.warnOfWaiting(a, before) // the drain may have ended them already
	p, err := w.poll(ctx, a, node)
	if ctx.Err() != nil {
		return &cli.Failure{Why: context.Cause(ctx), Hint: "the routes keep draining; " + drainChoices}
	}
	if err != nil {
		return err
	}
	switch left := w.callsLeft(p); {
	case len(w.services) == 0:
		a.Note("there is no other route to drain")
	case left == "" && w.timeout == 0:
		a.Note("draining %s: no call is in flight", cli.ListFirst(w.services))
	case left == "":
		a.Note("drained %s: no call is left", cli.ListFirst(w.services))
	case w.timeout == 0:
		a.Note("draining, with calls left: %s", left)
	default:
		err = &cli.Failure{
			Why:  fmt.Errorf("timed out after %s with calls left: %s", health.InDays(w.timeout), left),
			Hint: "those calls continue, and the routes keep draining; " + drainChoices, Code: cli.ExitTimeout,
		}
	}
	return cmp.Or(routeListing(ctx, node).Write(a.Out, format, w.rows(p, format)), err)
}

// warnOfWaiting warns, once for each caller and service, of the sessions that have no path. A draining route has no hold,
// so they are about to end, and would then pass for calls that have finished.
func (w *drainWait) warnOfWaiting(a *cli.App, p api.Snapshot) {
	waiting := cli.Matching(p.Self.Status.Waiting, func(s api.WaitingView) bool {
		return s.Side == api.SideServer && slices.Contains(w.services, s.Service)
	})

	for _, s := range waiting {
		alike := func(o api.WaitingView) bool { return o.Peer == s.Peer && o.Service == s.Service }
		if slices.ContainsFunc(w.warned, alike) {
			continue
		}
		w.warned = append(w.warned, s)

		// Each of the caller's connections has an entry.
		total := s
		total.Sessions = 0
		for _, o := range cli.Matching(waiting, alike) {
			total.Sessions += o.Sessions
		}
		a.Warn("%s: no path for %s; a draining route ends a session after 70 s without one", total.Subject(), cli.Milliseconds(s.SilentMS))
	}
}

// rows returns the routes to print. A list of names omits the skipped ones, because it cannot mark them.
func (w *drainWait) rows(p api.Snapshot, format string) []api.RouteView {
	rows := routesIn(p, w.services)
	if format == cli.AsName {
		return rows
	}
	for _, route := range routesIn(p, w.skipped) {
		route.Skipped = true
		rows = append(rows, route)
	}
	return rows
}

const drainChoices = "repeat the command to wait again, or pass --undo to accept calls"

// poll returns the first snapshot in which no call is left, or the one at the timeout. It fails if the node stops or a
// route does not drain, because the number of calls then proves nothing.
func (w *drainWait) poll(ctx context.Context, a *cli.App, node *api.Client) (api.Snapshot, error) {
	deadline := time.Now().Add(w.timeout)
	progress := a.Progress("waiting for calls to end")
	defer progress.End()

	announced := time.Now().Add(announceTime)
	for {
		announcing := time.Now().Before(announced) // read first, so that it holds for the snapshot
		p, err := node.Snapshot(ctx)
		if hasStopped(err) {
			return p, &cli.Failure{
				Why:  fmt.Errorf("the node in %s stopped during the wait, and may have ended calls", node.Dir),
				Hint: "the routes are still draining when it starts again", Code: cli.ExitUnreachable,
			}
		}
		if err != nil {
			return p, err
		}

		accepting := cli.Matching(routesIn(p, w.services), func(r api.RouteView) bool { return !r.Drain })
		if len(accepting) > 0 {
			return p, &cli.Failure{
				Why: fmt.Errorf("the node accepts calls to %s, so the drain was undone or is not in effect",
					cli.ListFirst(servicesOf(accepting))),
				Hint: "find out whether someone else changed the route, then repeat the command", Code: cli.ExitFailed,
			}
		}

		w.warnOfWaiting(a, p)
		left := w.callsLeft(p)
		mayRise := announcing && w.timeout > 0 && slices.ContainsFunc(routesIn(p, w.services), carriesGRPC)
		done := left == "" || !time.Now().Before(deadline)
		if done && !mayRise {
			return p, nil
		}

		progress.Step("waiting for calls to end: %s", cmp.Or(left, "none so far"))
		cli.Pause(ctx, cli.RetryInterval)
	}
}

func carriesGRPC(r api.RouteView) bool { return r.Protocol != config.ProtocolTCP }

// hasStopped reports whether a request failed because the node has stopped. Its socket outlives it briefly, and then
// answers with an error that has no code of its own.
func hasStopped(err error) bool {
	return status.Code(err) == codes.Unavailable || host.HasReason(err, reason.Stopped)
}

// callsLeft lists the calls and connections in flight by service, or returns "" if there are none.
func (w *drainWait) callsLeft(p api.Snapshot) string {
	var left []string
	for _, s := range p.Self.ServiceStats {
		if s.Side == api.SideServer && s.Running > 0 && slices.Contains(w.services, s.Service) {
			left = append(left, fmt.Sprintf("%d to %s", s.Running, s.Service))
		}
	}
	return strings.Join(left, ", ")
}
