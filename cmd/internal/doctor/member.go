package doctor

import (
	"cmp"
	"context"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// checkMember implements g2g doctor --on. It must run only the checks that read the member's replies, because any other
// would examine this machine.
func checkMember(ctx context.Context, a *cli.App, node *api.Client, format string) error {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}

	s := p.Self.Status
	d := &doctor{a: a, on: node.On}
	d.ok("node", "%s is running g2g %s, uptime %s", s.Name, s.Release, health.Span(max(time.Duration(s.UptimeS)*time.Second, time.Second)))
	d.diagnosis(p)
	d.certificate(p)
	d.membership(p)
	d.addresses(ctx, s)

	member := s.Evicted == ""
	if member {
		d.relays(s)
		d.peerStates(p)
		d.seeds(ctx, node)
		d.recordedRules(p)
	}
	d.events(ctx, node, member)

	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	for i, f := range d.found {
		d.found[i].Hint = d.on.Says(f.Hint)
	}
	d.warn("unchecked", "for these, run g2g doctor on the machine of "+node.On.Name,
		"not checked: files, settings, ports, DNS, pings, data dimensions, limits on records, and tests of routes and forwards")
	if err := WriteFindings(a.Out, format, d.found); err != nil {
		return err
	}
	return cmp.Or(d.verdict(), d.callErr) // the member may have been lost halfway
}

// recordedRules reports the routes and forwards whose last check or call has failed. The node's findings describe only the
// first of each, and no idle forward.
func (d *doctor) recordedRules(p api.Snapshot) {
	explained := d.reportedKind(health.Backend)
	for _, r := range p.Self.Routes {
		switch {
		case r.Drain || r.Error == "":
		case r.Down() && explained:
			explained = false
		case r.Down():
			d.problem("route", r.BackendAdvice(), "the backend for %s is down: %s", r.Service, r.Error)
		default:
			d.warn("route", r.BackendAdvice(), "the backend for %s failed its last health check: %s", r.Service, r.Error)
		}
	}

	for _, f := range p.Self.Forwards {
		if c, failing := f.Failure(); failing && !d.reportedKind(health.Forward) {
			d.warn("forward", c.Advice, "%s is idle, but would fail: %s", f.Service, c)
		}
	}
}
