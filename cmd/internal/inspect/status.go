// Package inspect implements the commands that show what a running node knows about itself and its peers: status,
// peers, groups, order, why, staleness, ping, events, wait, cert and top. Apart from "cert rotate", none changes the node.
// Package tui draws the dashboard.
package inspect

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// NewStatusCommand returns the status command.
func NewStatusCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the status of this node",
		Long: `Shows this node's health, identity, network, addresses and certificate, the number of peers in each
state, and a summary of its data. A relay line appears if the node uses relays or is one. A capacity
line appears if some samples may have no replica (see "g2g data stat"); that is not a finding.

Exits with status 3 if the node is not running or does not respond. Findings do not affect the exit
status; to test for them in a script, use "g2g doctor" or "g2g wait --for healthy".`,
		Example: "  g2g status\n  g2g status --on db-2\n  g2g status -o json | jq .peers.alive",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	api.OnFlag(a, c)
	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, _ []string) error {
		p, err := node.Snapshot(ctx)
		if err != nil {
			return err
		}
		fields := StatusFields(p, node.WrongAddresses(ctx, p.Self.Status)...)
		if node.On == nil {
			fields = append(fields, cli.Field{Label: "directory", Value: node.Dir})
		} else {
			fields = slices.DeleteFunc(fields, func(f cli.Field) bool { return f.Label == "pid" })
		}
		return cli.WriteObject(a.Out, f.Value, p.Self.Status, p.Self.Name, fields)
	})
	return c
}

// healthFields lists the node's findings and further warnings, one per row.
func healthFields(p api.Snapshot, warnings ...string) []cli.Field {
	s := p.Self.Status
	fields := []cli.Field{{Label: "ready", Value: cli.YesNo(s.Ready)}}
	for _, f := range s.Findings {
		fields = append(fields, cli.Field{Label: f.Severity, Value: f.Message})
		if f.Kind == health.RelayThrottled {
			fields = append(fields, cli.Field{Value: f.Advice})
		}
	}
	for _, warning := range warnings {
		fields = append(fields, cli.Field{Label: "warning", Value: warning})
	}

	// An idle forward produces no finding, so list the forwards that would fail unless a finding covers a forward.
	if !slices.ContainsFunc(s.Findings, func(f api.FindingView) bool { return f.Kind == health.Forward }) {
		for _, f := range p.Self.Forwards {
			if c, failing := f.Failure(); c.OpenWorks {
				fields = append(fields, cli.Field{Label: "forward", Value: f.Service + ": " + c.String()})
			} else if failing {
				fields = append(fields, cli.Field{Label: "forward", Value: f.Service + " is idle, but would fail: " + c.String()})
			}
		}
	}

	fields = append(fields, errorFields(p)...)
	if len(fields) == 1 { // only the "ready" row, so nothing is wrong
		fields = append(fields, cli.Field{Label: "health", Value: "ok"})
	}

	fields = append(fields, api.WaitingFields(s.Waiting)...)

	var draining []string
	for _, r := range p.Self.Routes {
		if r.Drain {
			draining = append(draining, r.Service)
		}
	}
	if len(draining) > 0 {
		fields = append(fields, cli.Field{Label: api.Draining, Value: cli.ListFirst(draining) + "; g2g route list" + p.On.Flags() + " shows the calls left"})
	}
	return fields
}

// errorFields has a row for each service whose recent calls mostly ended with an error, on this node, through one of its
// forwards, or on one provider. That is no finding, because the errors may be what the application intends.
func errorFields(p api.Snapshot) []cli.Field {
	services := p.GoServicesWithErrors()
	for _, r := range p.Self.Routes {
		if r.Condition() == api.Errors {
			services = append(services, r.Service)
		}
	}
	for _, f := range p.Self.Forwards {
		if _, failing := f.Failure(); f.MostlyErrors && !failing {
			services = append(services, f.Service)
		}
	}
	slices.Sort(services)
	fields := cli.Map(slices.Compact(services), func(service string) cli.Field { return errorField(p, service, "") })
	for _, b := range p.Self.Balancers {
		failing := cli.Matching(b.Providers, func(v api.ShareView) bool { return v.MostlyErrors })
		if len(failing) > 0 && !slices.Contains(services, b.Service) {
			fields = append(fields, errorField(p, b.Service, " on "+cli.ListFirst(cli.Map(failing, providerName))))
		}
	}
	return fields
}

func errorField(p api.Snapshot, service, where string) cli.Field {
	return cli.Field{
		Label: api.Errors,
		Value: "most recent calls to " + service + where + " ended with an error; run g2g why --service " + cli.ShellWord(service) + p.On.Flags(),
	}
}

// StatusFields returns the table of g2g status. It lists the warnings after the node's findings.
func StatusFields(p api.Snapshot, warnings ...string) []cli.Field {
	s := p.Self.Status
	now := p.Taken
	pid := ""
	if s.PID != 0 {
		pid = fmt.Sprint(s.PID)
	}

	fields := slices.Concat([]cli.Field{{Label: "name", Value: s.Name}}, healthFields(p, warnings...), []cli.Field{
		{Label: "id", Value: s.ID},
		{Label: "member address", Value: s.MemberAddress},
		{Label: "network", Value: s.Network},
		{Label: "network name", Value: s.NetworkName},
		{Label: "mode", Value: statusMode(s)},
		{Label: "version", Value: s.Version},
		{Label: "pid", Value: pid},
		{Label: "uptime", Value: health.Span(max(time.Duration(s.UptimeS)*time.Second, time.Second))},
		{Label: "gossip", Value: s.GossipAddress},
		{Label: "register", Value: s.RegisterAddress},
		{Label: "advertised", Value: cli.List(s.Advertised)},
		{Label: "observed", Value: cli.List(s.Observed)},
	}, relayFields(s), []cli.Field{
		{Label: "peers", Value: statusPeers(s.Peers)},
		{Label: "clients", Value: fmt.Sprint(s.Clients)},
		{Label: "connected", Value: health.Count(int(s.Active), "peer")},
		{Label: "order", Value: fmt.Sprintf("%s in %s", health.Count(s.OrderLength, "peer"), health.Count(s.Groups, "group"))},
		{Label: "threshold", Value: fmt.Sprintf("%s (from %s)", cli.Milliseconds(s.LimitMS),
			health.Count(int(s.LimitN), "heartbeat age"))},
		{Label: "signature", Value: signatureText(s.Signature)},
		{Label: "data", Value: fmt.Sprintf("%d local, %d received; %s", s.Data.Own, s.Data.Received, s.Data.Rates())},
		{Label: "data hash", Value: s.Data.Hash},
	}, s.Data.Fields(s.Data.Own+s.Data.Received), api.CapacityFields(s.Data.OverCapacity), []cli.Field{
		{Label: "certificate", Value: api.CertText(s.Certificate, now)},
		{Label: "converged", Value: cli.YesNo(s.Converged)},
		{Label: "isolated", Value: cli.YesNo(s.Isolated)},
	})

	if s.HasGranted(s.Depth == 1) {
		fields = append(fields, cli.Field{Label: "roles", Value: s.RolesText()})
	}
	if s.Evicted != "" {
		fields = append(fields, cli.Field{Label: "evicted", Value: s.Evicted})
	}
	if s.MemberUntil != nil {
		fields = append(fields, cli.Field{Label: "member until",
			Value: fmt.Sprintf("%s, granted by standing token %s", cli.Until(s.MemberUntil, now), s.StandingToken)})
	}
	if s.DiskError != "" {
		fields = append(fields, cli.Field{Label: "disk", Value: s.DiskError})
	}
	return fields
}

func statusMode(s api.StatusView) string {
	if s.Mode == "" {
		return "not a member yet"
	}
	return fmt.Sprintf("%s, depth %d", s.Mode, s.Depth)
}

func statusPeers(n api.PeerCounts) string {
	return fmt.Sprintf("%d alive, %d late, %d dead, %d left, %d evicted, %d unreachable",
		n.Alive, n.Late, n.Dead, n.Left, n.Evicted, n.Unreachable)
}

func signatureText(s api.SignatureView) string {
	text := fmt.Sprintf("sequence %d, %s old, %s", s.Sequence, cli.Milliseconds(s.AgeMS), health.Count(s.Count, "sample"))
	if s.MeanDivergence != nil {
		text += ", mean divergence " + api.DivergenceText(s.MeanDivergence)
	}
	return text
}
