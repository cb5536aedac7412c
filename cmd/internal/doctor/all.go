package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	// maxSkew is the difference between two clocks from which it is reported. A synchronized clock is far within it, and
	// members refuse each other only at ten times as much.
	maxSkew = 30 * time.Second

	// namedMembers is how many members a row of the default table names.
	namedMembers = 3

	// nameless is what a node calls a member of which it has only the admission.
	nameless = "unknown"
)

// checkAll implements g2g doctor --all.
func checkAll(ctx context.Context, a *cli.App, format string) error {
	var atDir string
	progress := a.Progress("asking every member")
	survey, err := api.Ask(ctx, a, func(node *api.Client) (api.Survey, error) {
		atDir = a.AtDir(node.Dir)
		return node.Survey(ctx)
	})
	progress.End()
	if err != nil {
		return err
	}

	r := newNetworkReport(survey, atDir)
	if err := writeNetworkFindings(a.Out, format, r.rows); err != nil {
		return err
	}

	a.Note("%s", r.coverage())
	if survey.PartialView {
		a.Warn("the network is larger than this node's view, so members that died or left long ago are unknown")
	}
	return r.verdict()
}

// A networkReport has one row for each finding, with all members that have it.
type networkReport struct {
	api.Survey
	atDir     string // the --dir of suggested commands, if any
	rows      []Finding
	servers   int
	unchecked int // servers that are not known to be dead, and gave no diagnosis
	dead      int
}

func newNetworkReport(survey api.Survey, atDir string) *networkReport {
	r := &networkReport{Survey: survey, atDir: atDir}

	holders := map[string]int{}
	for _, m := range survey.Members {
		holders[m.GetName()]++
	}

	for _, m := range survey.Members {
		label := m.GetName()
		if holders[label] > 1 || label == nameless {
			label = m.GetId()
		}
		r.count(m)
		for _, f := range r.findingsOf(m, label) {
			r.add(f, label)
		}
	}

	// Within a level, the node's own findings come first, in their usual order.
	levels := []string{LevelProblem, LevelWarning, LevelOK}
	slices.SortStableFunc(r.rows, func(a, b Finding) int {
		return cmp.Or(slices.Index(levels, a.Level)-slices.Index(levels, b.Level), kindRank(a.Kind)-kindRank(b.Kind), cmp.Compare(a.What, b.What))
	})
	return r
}

// kindRank returns the index of a kind in health.Classes. Any other kind ranks last.
func kindRank(kind health.Kind) int {
	if i := slices.IndexFunc(health.Classes, func(c health.Class) bool { return c.Kind == kind }); i >= 0 {
		return i
	}
	return len(health.Classes)
}

// count adds a member to the totals.
func (r *networkReport) count(m *adminpb.Diagnosis) {
	if m.GetMode() != api.ModeServer {
		return
	}
	r.servers++
	switch {
	case m.GetDead() != "":
		r.dead++
	case m.GetUnchecked() != "":
		r.unchecked++
	}
}

// add adds a member to the row of a finding. A row keeps the hint for its first member.
func (r *networkReport) add(f Finding, member string) {
	i := slices.IndexFunc(r.rows, func(row Finding) bool { return row.What == f.What })
	if i < 0 {
		i = len(r.rows)
		r.rows = append(r.rows, f)
	}
	r.rows[i].Members = append(r.rows[i].Members, member)
}

// findingsOf returns at least one finding about a member. label is what commands call it.
func (r *networkReport) findingsOf(m *adminpb.Diagnosis, label string) (found []Finding) {
	details := "for details, run g2g doctor --on " + label + r.atDir
	if m.GetSelf() {
		details = "for details, run g2g doctor" + r.atDir
	}
	evidence := "for the evidence, run g2g why " + label + r.atDir + "; "

	switch {
	case m.GetDead() == health.ReasonStalled: // it still responds, but may not have noticed
		return []Finding{{Level: LevelProblem, Check: "peers", What: "dead (stalled)", Hint: evidence + details}}
	case m.GetDead() != "": // it may be running again, and held dead
		return []Finding{{Level: LevelProblem, Check: "peers", What: "dead (silent)", Hint: evidence + r.absenceHint(m, label)}}
	case m.GetUnchecked() != "":
		return []Finding{r.notChecked(m, label)}
	}

	for _, kind := range m.GetFindings() {
		found = append(found, findingOfKind(health.Kind(kind), details))
	}
	if m.GetSawClone() {
		found = append(found, Finding{Level: LevelProblem, Check: "events", What: "it saw two nodes with one identity in the last hour", Hint: details})
	}
	if m.GetCertificateOverdue() {
		found = append(found, Finding{Level: LevelWarning, Check: "leaf", What: "its certificate is overdue for rotation", Hint: details})
	}
	if skew := skewText(m.GetClockOffsetMs()); skew != "" {
		found = append(found, Finding{
			Level: LevelWarning, Check: "clock", What: "its clock is at least " + skew,
			Hint: "on " + label + ", or on this machine if most members differ from it, " + clockHint,
		})
	}

	if len(found) == 0 {
		return []Finding{{Level: LevelOK, Check: "node", What: "no findings"}}
	}
	return found
}

// findingOfKind describes a kind of finding in this binary's words, so that no member can supply text.
func findingOfKind(kind health.Kind, hint string) Finding {
	i := kindRank(kind)
	if i == len(health.Classes) { // its severity is unknown too, so it must not pass as harmless
		return Finding{Level: LevelProblem, Check: "node", What: "a finding of a later release: " + string(kind), Hint: hint, Kind: kind}
	}
	class := health.Classes[i]
	return Finding{Level: levelOf(kind, class.Severity), Check: cmp.Or(checkOf[kind], "node"), What: class.Summary, Hint: hint, Kind: kind}
}

// notChecked returns the finding for a member that gave no diagnosis. See Diagnosis in admin.proto for the reasons.
func (r *networkReport) notChecked(m *adminpb.Diagnosis, label string) Finding {
	reason := m.GetUnchecked()
	f := Finding{Level: LevelWarning, Check: "unchecked", What: "not checked: " + reason, Hint: "try again, or run g2g why " + label + r.atDir}
	switch reason {
	case "old":
		f.What = "not checked: release before 0.8"
		f.Hint = "upgrade " + label + " to 0.8 first, or evict it"
	case "absent":
		f.What = "not checked: absent, and known only from its admission"
		f.Hint = r.absenceHint(m, label)
	}
	return f
}

// absenceHint returns what to do about a member that does not run, or cannot be reached.
func (r *networkReport) absenceHint(m *adminpb.Diagnosis, label string) string {
	member := label
	if label != m.GetName() && m.GetName() != nameless { // its replacement has taken the name, and an ID alone says little
		member = cli.Named(cli.ShortID(m.GetId()), m.GetName())
	}
	return "start " + member + " or check its network; if it will not return, run g2g forget " + label + r.atDir
}

// skewText describes the offset of a clock, or returns "" if it is small. It rounds down to a single unit, so that
// members with about the same offset share a row.
func skewText(offsetMS int64) string {
	direction := " ahead of this node's"
	if offsetMS < 0 {
		direction = " behind this node's"
	}

	offset := (time.Duration(offsetMS) * time.Millisecond).Abs()
	if offset < maxSkew {
		return ""
	}
	for _, unit := range []struct {
		length time.Duration
		symbol string
	}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if offset >= unit.length {
			return fmt.Sprint(int64(offset/unit.length), unit.symbol, direction)
		}
	}
	return health.Span(maxSkew) + direction
}

// coverage says which members the report covers.
func (r *networkReport) coverage() string {
	text := fmt.Sprintf("%d of %s checked", r.servers-r.unchecked-r.dead, health.Count(r.servers, "server"))
	if r.Left > 0 {
		text += fmt.Sprintf("; %d more left the network", r.Left)
	}
	if r.Clients > 0 {
		text += "; " + health.Count(r.Clients, "client") + " cannot be checked"
	}
	return text
}

// verdict returns an error if there is a problem, or if one cannot be ruled out.
func (r *networkReport) verdict() error {
	problems := cli.Matching(r.rows, func(f Finding) bool { return f.Level == LevelProblem })
	gap := ""
	switch {
	case r.unchecked > 0:
		gap = health.Count(r.unchecked, "server") + " could not be checked"
	case !r.Exhaustive:
		gap = "some members may be missing: this node is isolated, a member did not pass on all answers, or they exceeded a size limit"
	}

	switch {
	case len(problems) > 0 && gap != "":
		return &cli.Failure{Why: fmt.Errorf("%s, and %s", health.Count(len(problems), "problem"), gap), Code: cli.ExitUnhealthy}
	case len(problems) > 0:
		return &cli.Failure{Why: errors.New(health.Count(len(problems), "problem")), Code: cli.ExitUnhealthy}
	case gap != "":
		return &cli.Failure{Why: errors.New(gap), Code: cli.ExitUnreachable}
	}
	return nil
}

// writeNetworkFindings is like WriteFindings, with the members in place of the check. A wide table names them all.
func writeNetworkFindings(w io.Writer, format string, findings []Finding) error {
	members := cli.Column[Finding]{Title: "MEMBERS", Cell: someMembers}
	if format == cli.AsWide {
		members.Cell = func(f Finding) string { return cli.List(f.Members) }
		format = cli.AsTable
	}

	listing := findingListing
	listing.Columns = []cli.Column[Finding]{levelColumn, members, findingColumn}
	return listing.Write(w, format, findings)
}

// someMembers names the first members of a finding, and counts the others.
func someMembers(f Finding) string {
	named := cli.Map(f.Members[:min(len(f.Members), namedMembers)], func(label string) string {
		if cli.CheckID(label) == nil {
			return cli.ShortID(label)
		}
		return label
	})
	text := strings.Join(named, ",")
	if others := len(f.Members) - len(named); others > 0 {
		text += fmt.Sprintf(",+%d", others)
	}
	return text
}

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
