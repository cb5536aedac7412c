package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/host"
)

// maxPings is the largest count that a node accepts.
const maxPings = 1000

// NewPingCommand returns the ping command.
func NewPingCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "ping PEER",
		Short: "Measure the round-trip time to a peer",
		Long: `Sends a series of pings from this node to PEER and prints the round-trip time of each. The
connection is established first, so the times do not include the handshake. If the connection
goes through a relay, the summary names it.

PEER is a node name, an ID or a unique ID prefix. Exits with status 3 if the peer is unreachable,
or 5 if it is not found.`,
		Example:           "  g2g ping node-b\n  g2g ping node-b -c 100 -o json | jq .median_ms",
		Args:              cli.ExactArgs(1, "PEER"),
		ValidArgsFunction: api.CompletePeers(a),
	}

	times := c.Flags().IntP("count", "c", 4, fmt.Sprintf("number of pings to send (1 to %d)", maxPings))
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)

	c.RunE = func(c *cobra.Command, args []string) error {
		if err := cli.CheckRange("--count", *times, 1, maxPings); err != nil {
			return err
		}

		p, err := api.FetchWith(c.Context(), a, args[0])
		if err != nil {
			return err
		}

		peer, err := api.Resolve(p.Peers, args[0])
		if cli.CodeOf(err) == cli.ExitNobody && p.IsSelf(args[0]) {
			return cli.WrongUsage(fmt.Sprintf("cannot ping %q: it is the local node", args[0]),
				"run g2g peers to list the other nodes")
		}
		if err != nil {
			return err
		}

		return ping(a, c, peer, *times, f.Value)
	}
	return c
}

// ping prints each round trip as it completes, and then the summary.
func ping(a *cli.App, c *cobra.Command, peer api.PeerView, count int, format string) error {
	result := api.PingView{ID: peer.ID, Name: peer.Name, RoundTrips: []api.TripView{}}
	err := api.Call(c.Context(), a, func(node *api.Client) error {
		return node.Ping(c.Context(), peer.ID, uint32(count), func(t api.TripView) error { //nolint:gosec // at most maxPings
			result.RoundTrips = append(result.RoundTrips, t)
			return printTrip(a, peer, t, format)
		})
	})
	if err != nil && len(result.RoundTrips) == 0 {
		return withPingHint(peer, err, host.NotMember(err))
	}

	summarize(&result)
	if result.Answered > 0 {
		peer = refreshPeer(c.Context(), a, peer) // the first ping may have opened the connection
		result.Via = peer.Via
		defer api.WarnThrottled(a, peer)
	}
	if printErr := printPingSummary(a, result, format); printErr != nil {
		return printErr
	}

	if err == nil && result.Answered == 0 {
		trip := result.RoundTrips[0]
		err = withPingHint(peer, &cli.Failure{Why: errors.New(trip.Error), Code: cli.ExitUnreachable}, trip.NotMember)
	}
	return cli.MuteInterrupt(c, err)
}

// refreshPeer returns the node's current view of peer, or peer itself if that is not available.
func refreshPeer(ctx context.Context, a *cli.App, peer api.PeerView) api.PeerView {
	p, _ := api.Fetch(ctx, a) // the result of the pings stands even if this fails
	if i := slices.IndexFunc(p.Peers, func(q api.PeerView) bool { return q.ID == peer.ID }); i >= 0 {
		return p.Peers[i]
	}
	return peer
}

// withPingHint adds a hint to the error for a peer that does not answer. notMember means that one of the two nodes
// rejected the other as a member.
func withPingHint(peer api.PeerView, err error, notMember bool) error {
	failure := cli.Explain(err)
	if failure.Code == cli.ExitUnreachable && peer.Mode != api.ModeServer {
		failure.Why = fmt.Errorf("%s is a %s-mode node and does not accept connections", cmp.Or(peer.Name, peer.ID), peer.Mode)
		failure.Hint = "run g2g ping on that node instead"
	} else if failure.Code == cli.ExitUnreachable && notMember {
		failure.Hint = "one of the nodes does not accept the other as a member; check g2g status and g2g peers --evicted"
	}
	if failure.Hint == "" && failure.Code == cli.ExitUnreachable {
		failure.Hint = fmt.Sprintf("the peer was last seen as %s (%s); check that this machine can connect to it",
			api.Describe(peer), cmp.Or(peer.DialTargets(), "no address"))
	}
	return &failure
}

// printTrip prints the time or the error of one round trip.
func printTrip(a *cli.App, peer api.PeerView, t api.TripView, format string) error {
	var err error
	switch {
	case format == cli.AsLines:
		return cli.WriteLines(a.Out, []api.TripView{t})
	case format == cli.AsJSON: // printed at the end
	case t.RttMS == nil:
		_, err = fmt.Fprintf(a.Out, "%s seq=%d %s\n", cli.Printable(peer.Name), t.Seq, cli.Printable(t.Error))
	default:
		_, err = fmt.Fprintf(a.Out, "%s seq=%d rtt=%.3fms\n", cli.Printable(peer.Name), t.Seq, *t.RttMS)
	}
	return err
}

// summarize computes the counts and statistics of p from its round trips.
func summarize(p *api.PingView) {
	var answered []float64
	for _, t := range p.RoundTrips {
		if t.RttMS != nil {
			answered = append(answered, *t.RttMS)
		}
	}
	p.Sent = len(p.RoundTrips)
	p.Answered = len(answered)
	if len(answered) == 0 {
		return
	}
	slices.Sort(answered)
	p.MinMS = &answered[0]
	p.MedianMS = new(median(answered))
	p.MaxMS = &answered[len(answered)-1]
}

// median returns the median of a sorted, nonempty slice.
func median(sorted []float64) float64 {
	half := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[half]
	}
	return (sorted[half-1] + sorted[half]) / 2
}

// printPingSummary prints the whole result as JSON, or a line of statistics. It prints no such line for JSON
// lines, or if no ping was answered.
func printPingSummary(a *cli.App, p api.PingView, format string) error {
	switch {
	case format == cli.AsJSON:
		return cli.WriteJSON(a.Out, p)
	case format == cli.AsLines || p.Answered == 0:
		return nil
	}
	via := ""
	if p.Via != "" {
		via = " through relay " + cli.Printable(p.Via)
	}
	_, err := fmt.Fprintf(a.Out, "%d of %d answered%s: min %.3fms, median %.3fms, max %.3fms\n",
		p.Answered, p.Sent, via, *p.MinMS, *p.MedianMS, *p.MaxMS)
	return err
}
