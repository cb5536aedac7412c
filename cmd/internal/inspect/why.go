package inspect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/tui"
)

// A whyView is the JSON output of g2g why.
type whyView struct {
	ID       string       `json:"id"`
	Name     string       `json:"name"`
	State    string       `json:"state"`
	Roles    []string     `json:"roles"`
	Age      whyAgeView   `json:"staleness"`
	Verdict  *verdictView `json:"verdict"` // null unless the peer is dead
	RTT      latencyView  `json:"latency"`
	Group    whyGroupView `json:"group"`
	Position whyPlaceView `json:"position"`

	Connection    connectionView `json:"connection"`
	MemberAddress string         `json:"member_address"`

	Waiting []api.WaitingView `json:"waiting_sessions"`

	DataSync string `json:"data_sync"`
	whyData  string // explains DataSync
}

// A latencyView holds the RTT samples and their statistics.
type latencyView struct {
	Samples   []sampleView `json:"samples"` // oldest first
	CountS    int64        `json:"count_s"` // how long a sample is used
	LatencyMS *float64     `json:"latency_ms"`
	MedianMS  *float64     `json:"median_ms"`
	P99MS     *float64     `json:"p99_ms"`
}

type sampleView struct {
	AgeS  float64 `json:"age_s"`
	RTTMS float64 `json:"rtt_ms"`
}

// A whyGroupView describes the peer's latency group and its boundaries.
type whyGroupView struct {
	Letter  string   `json:"letter"`
	LabelMS *float64 `json:"label_ms"`
	FromMS  *float64 `json:"from_ms"` // the nearest member
	ToMS    *float64 `json:"to_ms"`
	NearMS  *float64 `json:"near_ms"` // the farthest of the next nearer group
	FarMS   *float64 `json:"far_ms"`  // the nearest of the next farther group
	Floor   float64  `json:"floor"`
	Why     string   `json:"why"`
}

type whyPlaceView struct {
	Position uint32 `json:"position"`
	Of       int    `json:"of"`
	Why      string `json:"why"`
}

// NewWhyCommand returns the why command.
func NewWhyCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "why PEER|SERVICE",
		Short: "Explain a peer's state, or test the path to a service",
		Long: `Shows the measurements that determine a peer's state: its heartbeat age and interval, the failure
threshold, unanswered calls, and how many other members suspect it. For a dead peer, it shows when and
why this node declared it dead, with the measurements from that moment, and for how long a peer that
keeps failing is held dead. It also lists the peer's relays, and each address at which the latest
attempt to connect to the peer failed. If open sessions with the peer or service are waiting for a
path, it says for how long, and when they fail.

The command also explains the peer's position in the query order, or why it is excluded. It shows
the recent round-trip times (RTTs) to the peer, the resulting estimate, and the range of RTTs in its
latency group. The last line says whether the peer holds the same data as this node.

PEER is a node name, an ID or a unique ID prefix. If no peer matches, or with --service, the argument
is a SERVICE, which may have tags. The command then tests this node's route and forwards for it: the
protocol, both allow lists, the connection and the backend of up to 8 providers. It says which step
fails and what to run on which node. A test sends no data and calls no method of the service.

If this node is calling the service, the command also shows each provider's share of the recent
calls and its response time. FAILED counts the failures that make this node avoid a provider. ERRORS
counts every error but a cancellation, and a second table has each provider's three commonest errors.
The command says when calls overflow beyond the nearest latency group, and why. On both the calling
and the providing node, it also counts the calls to each gRPC method.

A test needs a new connection. If that fails, as while the only relay is down, the test is repeated
over the forward's open connection. The command then says if that one works, and still fails.

Errors of real calls and overflow do not fail a test. Neither does a draining route, unless it leaves
a forward without a provider.

Exits with status 5 if neither a peer nor a service is found, and with status 7 if a test fails or
this node has no rule for the service.

With --on, no test is run. For a service, the command shows what that member has recorded, and exits
with status 3.`,
		Example:           "  g2g why node-b\n  g2g why node-b -o json | jq .latency.samples\n  g2g why postgres",
		Args:              cli.ExactArgs(1, "PEER"),
		ValidArgsFunction: api.CompletePeers(a),
	}
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	api.OnFlag(a, c)
	service := c.Flags().Bool("service", false, "test a service even if a peer has the same name")
	c.RunE = api.Run(a, func(ctx context.Context, node *api.Client, args []string) error {
		if *service || api.IsWildcard(args[0]) || isCapitalizedService(ctx, node, args[0]) {
			return explainService(ctx, a, node, args[0], f.Value, nil)
		}
		view, now, err := explain(ctx, a, node, args[0])
		// No peer matches, so try the argument as a service.
		if err != nil && cli.CodeOf(err) == cli.ExitNobody {
			return explainService(ctx, a, node, args[0], f.Value, err)
		}
		if err != nil {
			return err
		}
		return cli.WriteObject(a.Out, f.Value, view, view.Name, whyFields(view, now))
	})
	return c
}

// explain returns the measurements of the peer that text refers to, and the node's time.
func explain(ctx context.Context, a *cli.App, node *api.Client, text string) (whyView, time.Time, error) {
	p, err := node.SnapshotWith(ctx, text)
	if err != nil {
		return whyView{}, time.Time{}, err
	}
	p.WarnIfUnsearched(a)
	peer, err := api.Resolve(p.Peers, text)
	if err != nil {
		return whyView{}, time.Time{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()
	reply, err := node.RPC.Why(ctx, &adminpb.WhyRequest{Peer: peer.ID})
	if err != nil {
		return whyView{}, time.Time{}, err
	}
	return whyOf(p, peer, reply), p.Taken, nil
}

// reasons summarizes the view for the dashboard.
func (v whyView) reasons() []string {
	reasons := v.stateReasons()
	if len(v.Waiting) > 0 {
		reasons = append(reasons, "waiting: "+v.Waiting[0].String())
	}
	if failures := v.Connection.Failures; len(failures) > 0 {
		reasons = append(reasons, "dial failed: "+failures[0].Address+": "+failures[0].Error)
	}
	if v.Position.Position == 0 {
		return append(reasons, v.Position.Why)
	}
	return append(reasons, "group: "+v.Group.Why, "order: "+v.Position.Why)
}

// whyOf builds the explanation of peer from the snapshot p and the node's reply to the Why RPC.
func whyOf(p api.Snapshot, peer api.PeerView, reply *adminpb.WhyResponse) whyView {
	verdict := verdictOf(reply.GetVerdict())
	view := whyView{
		ID: peer.ID, Name: peer.Name, State: api.Describe(peer), Roles: peer.Roles,
		Age: whyAge(p, peer, verdict), Verdict: verdict,
		RTT: latencyView{
			Samples: []sampleView{}, CountS: reply.GetCountsMs() / 1000,
			LatencyMS: peer.LatencyMS, MedianMS: peer.MedianMS, P99MS: peer.P99MS,
		},
		Group:      whyGroup(p, peer, reply.GetFloor()),
		Position:   whyPlaceView{Position: peer.Position, Of: len(p.Order), Why: whyPlace(peer)},
		Connection: connectionOf(peer), MemberAddress: peer.MemberAddress,
		DataSync: peer.DataSync, whyData: whyDataSync(p, peer),
		Waiting: cli.NonNil(cli.Matching(p.Self.Status.Waiting, func(w api.WaitingView) bool { return w.Peer == peer.ID })),
	}
	for _, s := range reply.GetRoundTrips() {
		view.RTT.Samples = append(view.RTT.Samples, sampleView{
			AgeS: float64(s.GetAgeMs()) / 1000, RTTMS: float64(s.GetRttUs()) / 1000,
		})
	}
	return view
}

// enoughSamples is the number of RTT samples that a peer needs before it can create or change a
// group. It equals latency.Enough.
const enoughSamples = 3

// whyGroup describes the peer's latency group and the boundaries of the neighboring groups, or explains why the
// peer has no group.
func whyGroup(p api.Snapshot, peer api.PeerView, floor float64) whyGroupView {
	view := whyGroupView{Letter: peer.Group, Floor: floor,
		Why: "RTT has not been measured, so the peer has no latency group and is queried last"}
	i := slices.IndexFunc(p.Groups, func(g api.GroupView) bool { return g.Letter == peer.Group })
	if peer.State != api.StateAlive && peer.State != api.StateLate {
		i = -1 // such a peer is in no group, although it keeps its letter until the groups are rebuilt
	}

	switch {
	case i < 0 && peer.Mode == api.ModeClient:
		view.Why = "RTT cannot be measured because client-mode peers do not accept connections"
		return view
	case i < 0 && peer.State != api.StateAlive:
		view.Why = "not grouped: the peer's state is " + api.Describe(peer)
		return view
	case i < 0 && peer.LatencyMS != nil:
		view.Why = fmt.Sprintf("not grouped yet: the next rebuild forms groups from peers with at least %d RTT samples",
			enoughSamples)
		return view
	case i < 0:
		return view
	}

	g := p.Groups[i]
	nearest, farthest := g.Members[0].LatencyMS, g.Members[len(g.Members)-1].LatencyMS
	view.LabelMS = &g.LabelMS
	view.FromMS = &nearest
	view.ToMS = &farthest
	view.Why = fmt.Sprintf("%s is the mean RTT of %s, ranging from %s to %s",
		cli.Fractional(g.LabelMS), health.Count(len(g.Members), "member"), cli.Fractional(nearest), cli.Fractional(farthest))

	// The groups are ordered from farthest to nearest.
	if i > 0 {
		view.FarMS = new(p.Groups[i-1].Members[0].LatencyMS)
		view.Why += fmt.Sprintf("; group %s starts at %s", p.Groups[i-1].Letter, cli.Fractional(*view.FarMS))
	}
	if i < len(p.Groups)-1 {
		members := p.Groups[i+1].Members
		view.NearMS = new(members[len(members)-1].LatencyMS)
		view.Why += fmt.Sprintf("; group %s ends at %s", p.Groups[i+1].Letter, cli.Fractional(*view.NearMS))
	}
	return view
}

// whyPlace explains the peer's position in the query order, or why it has none.
func whyPlace(peer api.PeerView) string {
	switch {
	case peer.Mode == api.ModeClient:
		return "not in the query order: client-mode peers cannot be queried"
	case peer.State != api.StateAlive:
		return "not in the query order: the peer's state is " + api.Describe(peer)
	case peer.Unreachable:
		return "not in the query order: this node has no working connection to the peer"
	case peer.Position == 0:
		return "not in the query order yet: the peer was only just discovered"
	case peer.Group == "":
		return "at the end of the query order because its RTT is unknown"
	}
	return "queried " + health.Ordinal(peer.Position)
}

// whyFields returns the table of g2g why PEER.
func whyFields(v whyView, now time.Time) []cli.Field {
	age := cli.Milliseconds(v.Age.AgeMS)
	if v.Age.OwnMS > 0 {
		age += " (heartbeat interval " + cli.Milliseconds(v.Age.OwnMS) + ")"
	}

	estimate := "no recent RTT samples"
	if n := len(v.RTT.Samples); n > 0 {
		estimate = fmt.Sprintf("20th percentile of %s from the last %s",
			health.Count(n, "sample"), health.Span(time.Duration(v.RTT.CountS)*time.Second))
	}

	position := "none"
	if v.Position.Position > 0 {
		position = fmt.Sprintf("%s of %d", countText(v.Position.Position), v.Position.Of)
	}

	fields := slices.Concat([]cli.Field{
		{Label: "name", Value: v.Name}, {Label: "id", Value: v.ID}, {Label: "state", Value: v.State},
	}, api.WaitingFields(v.Waiting), []cli.Field{
		{Label: "age", Value: age},
		{Label: "", Value: v.Age.Why},
	}, evidenceFields(v, now), connectionFields(v.Connection, now), []cli.Field{
		{Label: "latency", Value: latencyText(v.RTT.LatencyMS)},
		{Label: "", Value: estimate},
		{Label: "median, p99", Value: latencyText(v.RTT.MedianMS) + ", " + latencyText(v.RTT.P99MS) + " of the raw samples"},
		{Label: "samples", Value: samplesText(v.RTT.Samples)},
		{Label: "group", Value: strings.TrimSpace(v.Group.Letter + " " + latencyText(v.Group.LabelMS))},
		{Label: "", Value: v.Group.Why},
		{Label: "floor", Value: fmt.Sprintf("%.2f (groups with RTTs within about %.0f%% of each other are merged)",
			v.Group.Floor, 100*v.Group.Floor)},
		{Label: "position", Value: position},
		{Label: "", Value: v.Position.Why},
		{Label: "data", Value: v.DataSync + ": " + v.whyData},
	})

	fields = slices.Insert(fields, 2, cli.Field{Label: "member address", Value: v.MemberAddress})
	if len(v.Roles) > 0 {
		fields = slices.Insert(fields, 2, cli.Field{Label: "roles", Value: cli.List(v.Roles)}) // after the name and the ID
	}
	if len(v.RTT.Samples) == 0 {
		return slices.DeleteFunc(fields, func(f cli.Field) bool { return f.Label == "median, p99" || f.Label == "floor" })
	}
	return fields
}

// samplesText formats the RTTs in ascending order, because the estimate is a percentile of them.
func samplesText(samples []sampleView) string {
	rtts := cli.Map(samples, func(s sampleView) float64 { return s.RTTMS })
	slices.Sort(rtts)
	return strings.Join(cli.Map(rtts, cli.Fractional), " ")
}

// Explainer implements the part of tui.Console that corresponds to g2g why.
type Explainer struct{ api.Console }

// Why implements tui.Console.
func (c Explainer) Why(ctx context.Context, id string) (e tui.Explanation, err error) {
	e.Full, err = c.Capture(ctx, func(a *cli.App, node *api.Client) error {
		view, now, err := explain(ctx, a, node, id)
		if err != nil {
			return err
		}
		e.Reasons = view.reasons()
		return cli.WriteObject(a.Out, cli.AsTable, view, "", whyFields(view, now))
	})
	return e, err
}

// A whyAgeView holds the heartbeat data that determines the peer's state.
type whyAgeView struct {
	api.AgeView
	LimitMS     int64   `json:"limit_ms"`
	Stretch     float64 `json:"stretch"`
	Unreachable bool    `json:"unreachable"`
	Why         string  `json:"why"`
}

// A verdictView is the evidence that the node had when it declared the peer dead.
type verdictView struct {
	Time      time.Time `json:"time"`
	Cause     string    `json:"cause"`
	Why       string    `json:"why"`
	AgeMS     int64     `json:"age_ms"`
	LimitMS   int64     `json:"limit_ms"`
	OwnMS     int64     `json:"own_ms"`
	Failures  uint32    `json:"failures"`
	Witnesses uint32    `json:"witnesses"`

	Resumed bool  `json:"resumed"` // the peer produces heartbeats again
	HoldMS  int64 `json:"hold_ms"` // how much longer it stays dead in any case
}

// exceeded reports whether the peer was past its threshold. Otherwise, the threshold played no part in the verdict.
func (v *verdictView) exceeded() bool { return v.LimitMS > 0 && v.AgeMS >= v.LimitMS }

// causeText explains each cause of a verdict.
var causeText = map[string]string{
	health.CauseExited:     "its process exited: its host closed a connection and refused new ones",
	health.CauseRefused:    "connections were refused, and no member heard from it during the grace period",
	health.CauseUnanswered: "calls went unanswered, and no member heard from it during the grace period",
	health.CauseOverdue:    "calls failed, and its latest heartbeat was older than the failure threshold",
	health.CauseStalled:    "it responded, but its latest heartbeat was older than the failure threshold",
	health.CauseNoCalls:    "the client-mode peer stopped calling this node",
}

// verdictOf converts a verdict for output. It returns nil if there is none.
func verdictOf(v *adminpb.Verdict) *verdictView {
	if v == nil {
		return nil
	}
	return &verdictView{
		Time:  time.UnixMilli(v.GetTimeMs()).UTC(),
		Cause: v.GetCause(), Why: cmp.Or(causeText[v.GetCause()], v.GetCause()),
		AgeMS: v.GetAgeMs(), LimitMS: v.GetLimitMs(), OwnMS: v.GetOwnMs(),
		Failures: v.GetFailures(), Witnesses: v.GetWitnesses(), Resumed: v.GetResumed(), HoldMS: v.GetHoldMs(),
	}
}

// whyAge explains the peer's state by its heartbeat age.
func whyAge(p api.Snapshot, peer api.PeerView, verdict *verdictView) whyAgeView {
	s := p.Staleness
	view := whyAgeView{LimitMS: s.LimitMS, Stretch: s.Stretch, Unreachable: peer.Unreachable,
		Why: "the state of a client-mode peer depends only on when it last called this node"}
	i := slices.IndexFunc(s.Peers, func(a api.AgeView) bool { return a.ID == peer.ID })
	if i < 0 { // s.Peers lists only server-mode peers
		view.AgeView = api.AgeView{ID: peer.ID, Name: peer.Name, AgeMS: peer.AgeMS, State: peer.State, Reason: peer.Reason}
		return view
	}

	view.AgeView = s.Peers[i]
	switch {
	case view.Resumed:
		view.Why = view.Explanation
	case peer.State == api.StateDead:
		view.Why = revivalText(peer, verdict)
	case peer.State == api.StateLeft:
		view.Why = "not monitored; a newer member record will mark the peer alive again"
	case peer.State == api.StateEvicted:
		view.Why = "not monitored because the peer is no longer a member; see g2g peers --evicted"
	case peer.State == api.StateAlive && view.OwnMS == 0:
		view.Why = "heartbeat age is not monitored: the peer just became alive, this node just started, " +
			"or its view is full and the peer is not an active peer"
	default:
		view.Why = view.Explanation
	}
	return view
}

// revivalText says what a dead peer needs in order to be alive again. verdict may be nil.
func revivalText(peer api.PeerView, verdict *verdictView) string {
	switch {
	case verdict != nil && verdict.HoldMS > 0:
		return "held dead for " + cli.Milliseconds(verdict.HoldMS) + " more after three failures, even if it returns"
	case peer.Reason == health.ReasonStalled:
		return "two new heartbeats will mark the peer alive again"
	}
	return "a new heartbeat will mark the peer alive again"
}

// stateReasons explains the peer's state for the dashboard. It omits the figures of a running peer, which change
// with every heartbeat and would disagree with the dashboard's own.
func (v whyView) stateReasons() []string {
	switch verdict := v.Verdict; {
	case verdict != nil:
		death := "declared dead " + cli.Milliseconds(verdict.AgeMS) + " after its last heartbeat: " + verdict.Why
		if verdict.exceeded() {
			death += " (" + cli.Milliseconds(verdict.LimitMS) + ")"
		}
		if verdict.Resumed || verdict.HoldMS > 0 {
			return []string{v.Age.Why, death}
		}
		return []string{death}
	case v.Age.State == api.StateAlive && v.Age.OwnMS == 0:
	case v.Age.State == api.StateAlive && !v.Age.Suspect:
		return []string{"heartbeat: on time"}
	case v.Age.State == api.StateAlive, v.Age.State == api.StateLate:
		return []string{"heartbeat: overdue; probing the peer"}
	}
	return []string{"heartbeat: " + v.Age.Why}
}

// evidenceFields returns the rows with the evidence that the peer has failed. For a dead peer, that is the
// evidence at the time of the verdict, and otherwise the current evidence.
func evidenceFields(v whyView, now time.Time) []cli.Field {
	calls := func(failures, witnesses uint32) string {
		return health.Count(int(failures), "unanswered call") + ", suspected by " + health.Count(int(witnesses), "other member")
	}

	verdict := v.Verdict
	if verdict == nil {
		return []cli.Field{{
			Label: "evidence", Value: calls(v.Age.Failures, v.Age.Witnesses) + ", reachable: " + cli.YesNo(!v.Age.Unreachable),
		}}
	}

	age := "no heartbeat for " + cli.Milliseconds(verdict.AgeMS)
	if verdict.exceeded() {
		age += ", failure threshold " + cli.Milliseconds(verdict.LimitMS)
	}
	if verdict.OwnMS > 0 {
		age += ", heartbeat interval " + cli.Milliseconds(verdict.OwnMS)
	}

	return []cli.Field{
		{Label: "declared dead", Value: fmt.Sprintf("%s (%s ago)", cli.Moment(&verdict.Time), health.Span(max(0, now.Sub(verdict.Time))))},
		{Label: "", Value: verdict.Why},
		{Label: "evidence", Value: calls(verdict.Failures, verdict.Witnesses)},
		{Label: "", Value: age},
	}
}

// whyDataSync explains the verdict on whether a peer holds the same data as this node.
func whyDataSync(p api.Snapshot, peer api.PeerView) string {
	switch {
	case peer.DataSync == api.SyncSame:
		return "the peer's data has the same hash as this node's"
	case peer.DataSync == api.SyncDifferent:
		return "the peer's data has another hash or count than this node's"
	case peer.DataSync == api.SyncOff:
		return "the peer does not replicate"
	case peer.Mode == api.ModeClient:
		return "client-mode peers do not replicate"
	case peer.State != api.StateAlive:
		return "only peers that are alive are compared"
	case !peer.Active:
		return "only active peers are compared; compare the hash in g2g data stat on both nodes"
	case p.Self.Status.Data.Hash == "":
		return "this node has no data hash to compare"
	}
	return "the peer has not reported a data hash"
}

// explainRecorded is explainService for an inspected member. A test would dial with that member's identity, so it prints only
// what the member has recorded about the service, and then fails because the result is incomplete.
func explainRecorded(ctx context.Context, a *cli.App, node *api.Client, service, format string, noPeer error) error {
	p, err := node.Snapshot(ctx)
	if err != nil {
		return err
	}

	name, _, tagged := strings.Cut(service, "?")
	matches := func(selector string) bool {
		return selector == service || (!tagged && strings.HasPrefix(selector, name+"?"))
	}
	proxied := isProxied(p, name, noPeer != nil)
	p.Self.Routes = cli.Matching(p.Self.Routes, func(r api.RouteView) bool { return r.Service == name })
	p.Self.Forwards = cli.Matching(p.Self.Forwards, func(f api.ForwardView) bool {
		return matches(f.Service) || (proxied && p.ProxiesByWildcard(f, name))
	})
	p.Self.Balancers = cli.NonNil(cli.Matching(p.Self.Balancers, func(b api.BalancerView) bool { return matches(b.Service) }))

	hasCalls := slices.ContainsFunc(p.Self.ServiceStats, func(s api.ServiceStatsView) bool { return s.Service == name })
	if len(p.Self.Routes)+len(p.Self.Forwards)+len(p.Self.Balancers) == 0 && !hasCalls {
		return cmp.Or(noPeer, error(&cli.Failure{
			Why:  fmt.Errorf("%s has no rule for %.80q, and no calls to it", p.On.Name, service),
			Hint: "run g2g catalog" + p.On.Flags(), Code: cli.ExitNobody,
		}))
	}

	if err := writeService(a, p, service, format, recordedFields(p), false); err != nil {
		return err
	}
	return &cli.Failure{
		Why:  fmt.Errorf("ran no test; these are the results that %s has recorded", p.On.Name),
		Hint: "for a test, run on " + p.On.Name + ": g2g why --service " + cli.ShellWord(service), Code: cli.ExitUnreachable,
	}
}

// isProxied reports whether an HTTP proxy's rule for all services may carry calls to the named service. Such a rule matches
// any name, so one that mayBePeer counts only if a member provides it.
func isProxied(p api.Snapshot, name string, mayBePeer bool) bool {
	catalog := p.Catalog(p.Peers)
	i := slices.IndexFunc(catalog, func(e api.ServiceEntry) bool { return e.Service == name })
	if i < 0 {
		return !mayBePeer
	}
	return slices.ContainsFunc(catalog[i].Providers, func(v api.ProviderView) bool { return v.Protocol == config.ProtocolTCP })
}

// recordedFields describes the last known state of the routes and forwards in p.
func recordedFields(p api.Snapshot) (fields []cli.Field) {
	add := func(label, text string) { fields = append(fields, cli.Field{Label: label, Value: text}) }

	for _, r := range p.Self.Routes {
		add("route", r.Service+" over "+r.Protocol+" to "+r.Backend)
		add("  health", r.Condition())
		if r.Error != "" {
			add("  last error", p.On.Quote(r.Error))
			add("  fix", p.On.Says(r.BackendAdvice()))
		}
	}

	for _, f := range p.Self.Forwards {
		if _, failing := f.Failure(); failing {
			fields = append(fields, pathFields(f, false)...) // the command's error has no advice, so list all
			continue
		}
		add("forward", f.Service+" over "+f.Protocol+" from "+f.Listen)
		add("  untested", "no failure is recorded; "+health.Count(int(f.Providers), "provider")+" available")
	}
	return fields
}
