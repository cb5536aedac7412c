// Package health diagnoses a node from a snapshot of its state. It is the single source of the
// findings in g2g doctor, g2g status, g2g top, the readiness check and the metrics.
// This package is not meant for programs to import.
//
// The package owns the rules and texts of findings, and the formatters of their values. It works on
// admin API messages, so that commands can also diagnose recordings. It must not do I/O or import
// package node.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Kind identifies a problem. Its value appears in JSON output and in metric labels.
type Kind string

// The kinds of findings.
const (
	Stopping    Kind = "stopping"
	Unjoined    Kind = "unjoined"
	Evicted     Kind = "evicted"
	Stalled     Kind = "stalled"
	Unreachable Kind = "unreachable"
	Isolated    Kind = "isolated"
	Partitioned Kind = "partitioned"
	DiskFailing Kind = "disk_failing"
	Outage      Kind = "outage"
	Alone       Kind = "alone"
	DiskSlow    Kind = "disk_slow"
	Expiring    Kind = "expiring"
	Backend     Kind = "backend"
	Forward     Kind = "forward"

	Connecting     Kind = "connecting"
	Synchronizing  Kind = "synchronizing"
	NoRelay        Kind = "no_relay"
	RelayThrottled Kind = "relay_throttled"
	GRPCVersion    Kind = "grpc_version"
	OldRelease     Kind = "old_release"
	NoAllowList    Kind = "no_allow_list"
)

// Severities of findings.
const (
	Error   = "error"
	Warning = "warning"
)

// A Class holds the properties that all findings of one kind share.
type Class struct {
	Kind     Kind
	Severity string
	Unready  bool   // the readiness check fails
	Summary  string // contains no names or addresses, so the monitoring port can serve it
}

// Classes lists every kind of finding, in the order in which findings are reported.
//
// A node is unready only if the problem is its own and it cannot serve calls. A node that has lost
// its peers stays ready, because the problem may be theirs. Otherwise, one failure could take every
// healthy node out of service.
var Classes = []Class{
	{Stopping, Warning, true, "the node is shutting down"},
	{Unjoined, Warning, true, "the node is not a member of a network yet"},
	{Evicted, Error, true, "the node is no longer a member of its network"},
	{Stalled, Error, true, "the node is stalled"},
	{Unreachable, Error, true, "peers cannot connect to the node"},
	{NoAllowList, Error, true, "a rule has no allow list, so it serves no one"},
	{Connecting, Warning, true, "peers may not be able to call the node yet"},
	{Synchronizing, Warning, true, "the node is still fetching the grants of roles"},
	{Isolated, Error, false, "the node is isolated"},
	{Partitioned, Error, false, "the network may be partitioned"},
	{DiskFailing, Error, false, "the node cannot write to its disk"},
	{Outage, Warning, false, "several peers failed together"},
	{Alone, Warning, false, "this is the only running node"},
	{DiskSlow, Warning, false, "the disk is slow"},
	{Expiring, Warning, false, "the node needs a newer standing token"},
	{Backend, Warning, false, "a route's backend is unhealthy"},
	{Forward, Warning, false, "a forward is failing"},
	{NoRelay, Warning, false, "the node has no relay"},
	{RelayThrottled, Warning, false, "relayed traffic is throttled"},
	{OldRelease, Warning, false, "members that run a release before 0.8 are refused"},
	{GRPCVersion, Warning, false, "the node was built with an unsupported version of grpc-go"},
}

const (
	// SlowWrite is the duration of a write above which the disk counts as slow.
	SlowWrite = 2 * time.Second

	// FirstHeartbeat is how long an application has to start up and publish its first heartbeat.
	FirstHeartbeat = 30 * time.Second
)

// Local holds the facts that a node knows about itself and that a snapshot does not carry. The zero
// value causes no findings.
type Local struct {
	Stopping     bool
	StallLimit   time.Duration // heartbeat age above which the node is stalled; 0 if unknown
	DataError    string        // why the samples cannot be read
	InboundError string        // why peers cannot connect to the node
	GRPCError    string        // what is degraded by the version of grpc-go
	Connecting   bool          // the node has just started, and probably needs a relay that it does not have yet
	AwaitsRoles  bool          // an allow list names a role, and the grants are not synchronized yet
	DiskDelay    time.Duration // duration of a recent or pending write
	TokenExpiry  time.Time     // when the node's standing token stops admitting nodes

	// Missing holds, in its field Peers, the members that went silent together and have not returned.
	// It outlasts their listing as dead, and is nil if there are none.
	Missing *Loss

	OldPeers []string // names of the members that run a release before 0.8
	Unlisted []UnlistedRule

	DataAdvice      string // what to do about DataError, if that is known
	IsolationAdvice string // what to do about reaching no peer, once the node has warned of that
}

// An UnlistedRule is a route, forward or handler that lacks an allow list.
type UnlistedRule struct {
	Name    string
	Command string // gives it a list
	Caveat  string // what else such a list changes, if anything
}

// Of returns the findings that the node reported in s. If s is from a recording that has no
// findings, Of derives those that it can from the rest of the snapshot.
func Of(s *adminpb.Snapshot) []*adminpb.Finding {
	if !s.GetSelf().GetDiagnosed() {
		return Diagnose(s, Local{})
	}

	// Commands derive their advice about a rule from the snapshot, and that of a node of another release must not contradict it.
	findings := slices.Clone(s.GetSelf().GetFindings())
	d := diagnosis{snapshot: s, self: s.GetSelf(), now: time.UnixMilli(s.GetTimeMs())}
	d.backends()
	d.forwards(findings)
	for _, derived := range d.findings {
		if i := indexOf(findings, Kind(derived.GetKind())); i >= 0 {
			findings[i] = derived
		}
	}
	return findings
}

// indexOf returns the index of the finding of a kind, or -1.
func indexOf(findings []*adminpb.Finding, kind Kind) int {
	return slices.IndexFunc(findings, func(f *adminpb.Finding) bool { return f.GetKind() == string(kind) })
}

// Blocking returns the first finding that makes the node unready, or nil if the node is ready.
func Blocking(findings []*adminpb.Finding) *adminpb.Finding {
	if i := slices.IndexFunc(findings, (*adminpb.Finding).GetUnready); i >= 0 {
		return findings[i]
	}
	return nil
}

// Diagnose returns what is wrong with a node, in the order of [Classes].
func Diagnose(s *adminpb.Snapshot, local Local) []*adminpb.Finding {
	d := diagnosis{snapshot: s, self: s.GetSelf(), local: local, now: time.UnixMilli(s.GetTimeMs())}
	if local.Stopping {
		d.add(Stopping, "", "")
	}

	switch {
	case d.self.GetEvicted() != "":
		d.evicted() // peers reject the node, so the network checks would blame the wrong cause
	case d.self.GetNetwork() == "" && len(s.GetPeers()) == 0:
		d.add(Unjoined, "", "join a network with g2g join, or create one with g2g init")
	case !local.Stopping:
		d.heartbeat()
		d.inbound()
		if local.AwaitsRoles {
			d.add(Synchronizing, "allow lists cannot check roles yet", "wait; the node stops waiting for its peers 10 s after it starts")
		}
		d.unlisted()
		d.peers()
		d.oldPeers()
		d.expiry()
		d.backends()
		d.forwards(d.findings)
		d.throttling()
	}

	d.disk()
	if local.GRPCError != "" {
		d.add(GRPCVersion, local.GRPCError, "upgrade g2g, or build the program with the version of grpc-go in g2g's go.mod")
	}

	slices.SortFunc(d.findings, func(a, b *adminpb.Finding) int { return rank(Kind(a.GetKind())) - rank(Kind(b.GetKind())) })
	return d.findings
}

// Text returns the summary of a finding, followed by its evidence.
func Text(f *adminpb.Finding) string {
	if f.GetDetail() == "" {
		return f.GetSummary()
	}
	return f.GetSummary() + ": " + f.GetDetail()
}

// rank returns the index of a kind in Classes.
func rank(kind Kind) int {
	return slices.IndexFunc(Classes, func(c Class) bool { return c.Kind == kind })
}

type diagnosis struct {
	snapshot *adminpb.Snapshot
	self     *adminpb.Self
	local    Local
	now      time.Time
	findings []*adminpb.Finding
}

func (d *diagnosis) add(kind Kind, detail, advice string) {
	c := Classes[rank(kind)]
	d.findings = append(d.findings, &adminpb.Finding{
		Kind: string(kind), Severity: c.Severity, Unready: c.Unready, Summary: c.Summary,
		Detail: strings.ToValidUTF8(detail, "?"), Advice: advice,
	})
}

// evicted reports that the node is no longer a member, because it was evicted or its membership has expired.
func (d *diagnosis) evicted() {
	advice := "to undo the eviction, run g2g vouch " + d.self.GetId() +
		" on the node that issued the eviction, or on any member with --founder-key FILE"
	if membershipEnd := d.self.GetMemberUntil(); membershipEnd != 0 && membershipEnd <= d.now.Unix() {
		advice = "restart the node with a newer standing token: g2g serve --join @FILE"
	}
	d.add(Evicted, d.self.GetEvicted(), advice)
}

// heartbeat reports the node as stalled if it cannot read its samples, or if its own heartbeat is overdue.
func (d *diagnosis) heartbeat() {
	const advice = `if signature.source is "application", check that the application is running and publishing; ` +
		"otherwise, check the node's log and CPU limit"
	if d.local.DataError != "" {
		d.add(Stalled, d.local.DataError, cmp.Or(d.local.DataAdvice, "check the disk and the node's log"))
		return
	}
	limit := d.local.StallLimit
	if limit == 0 {
		return
	}
	if heartbeat := d.self.GetSignature(); heartbeat.GetSequence() > 0 {
		if age := Millis(heartbeat.GetAgeMs()); age > limit {
			d.add(Stalled, fmt.Sprintf("no heartbeat for %s (limit %s)", ShortSpan(age), ShortSpan(limit)), advice)
		}
		return
	}
	// The node has not published a heartbeat yet. The wait began when it started or joined, whichever is later.
	waited := min(Millis(d.self.GetUptimeMs()), d.now.Sub(time.Unix(d.self.GetMemberFrom(), 0)))
	if waited > max(limit, FirstHeartbeat) {
		d.add(Stalled, "no heartbeat since it started "+ShortSpan(waited)+" ago", advice)
	}
}

// peers reports at most one finding about the peers: that the node is alone or isolated, or that there is
// a partition or an outage.
func (d *diagnosis) peers() {
	var known, alive, left int // known counts the peers that should be running
	for _, p := range d.snapshot.GetPeers() {
		switch {
		// Clients, evicted peers and dead short-lived members are not counted: their absence is no network problem.
		case p.GetMode() == "client", p.GetState() == "evicted", p.GetState() == "dead" && p.GetShortLived():
		case p.GetState() == "left":
			left++
		case p.GetState() == "alive":
			alive++
			known++
		default:
			known++
		}
	}

	const advice = "if those peers are running, check the network in between; if they are gone, run g2g forget PEER for each"
	switch loss := d.loss(); {
	case known == 0 && left > 0 && d.local.Missing == nil:
		d.add(Alone, Count(left, "peer")+" left the network", "if those peers should be running, start them with g2g serve")
	case d.self.GetIsolated(), alive == 0 && known > 0:
		hint := "check that this machine is online and can reach its peers' gossip ports; g2g events shows the likely cause"
		if alive > 0 {
			hint += "; peers behind NAT need a reachable member with relay.offer enabled"
		}
		d.add(Isolated, fmt.Sprintf("%s known, %d alive", Count(known, "peer"), alive), d.orProxy(cmp.Or(d.local.IsolationAdvice, hint)))
	case loss.Majority:
		d.add(Partitioned, loss.text(), advice)
	case loss.Outage():
		d.add(Outage, loss.text(), advice)
	}
}

// unlisted reports the rules that lack an allow list, and says how to repair the first.
func (d *diagnosis) unlisted() {
	rules := d.local.Unlisted
	if len(rules) == 0 {
		return
	}

	detail := rules[0].Name
	if len(rules) > 1 {
		detail += fmt.Sprintf(" and %d more", len(rules)-1)
	}
	advice := "run " + rules[0].Command + ", with '*' instead of the role for every member; " +
		"if the rule comes from an environment variable, add the option allow=role:ROLE there"
	if rules[0].Caveat != "" {
		advice += "; " + rules[0].Caveat
	}
	d.add(NoAllowList, detail, advice)
}

// oldPeers reports the members that the node refuses because of their release.
func (d *diagnosis) oldPeers() {
	if names := slices.Sorted(slices.Values(d.local.OldPeers)); len(names) > 0 {
		d.add(OldRelease, JoinFirst(names, namesListed),
			"upgrade each of them to 0.8 first, or evict it; until then, it may not enforce evictions and changes of roles")
	}
}

func (d *diagnosis) disk() {
	switch {
	case d.self.GetDiskError() != "":
		d.add(DiskFailing, d.self.GetDiskError(), "free up disk space or remount the disk read-write; the node recovers automatically")
	case d.local.DiskDelay > SlowWrite:
		d.add(DiskSlow, "a write took "+ShortSpan(d.local.DiskDelay),
			"reduce the load on the disk or move the data directory; joins, evictions and broadcasts wait for writes")
	}
}

// backends reports the routes whose backend is down, and explains the first. The backend of a draining route may be
// stopped on purpose.
func (d *diagnosis) backends() {
	var down []*adminpb.ProxyRule
	for _, r := range d.self.GetRoutes() {
		if Down(r) && !r.GetDrain() {
			down = append(down, r)
		}
	}
	if len(down) == 0 {
		return
	}

	detail := down[0].GetService() + " (" + down[0].GetError() + ")"
	if len(down) > 1 {
		detail += fmt.Sprintf(" and %d more in g2g route list", len(down)-1)
	}
	d.add(Backend, detail, BackendAdvice(down[0]))
}

// expiry warns in the last third of a membership. It also warns in the last ninth of the standing
// token's TTL, because new nodes cannot join once the token expires.
func (d *diagnosis) expiry() {
	if d.self.GetMemberUntil() == 0 {
		return
	}
	membershipEnd := time.Unix(d.self.GetMemberUntil(), 0)
	tokenExpiry := d.local.TokenExpiry
	warnAt := membershipEnd
	if from := d.self.GetMemberFrom(); from != 0 {
		warnAt = membershipEnd.Add(-membershipEnd.Sub(time.Unix(from, 0)) / 3)
	}
	detail := "the membership " + d.expires(membershipEnd)
	if !tokenExpiry.IsZero() {
		detail = "the token " + d.expires(tokenExpiry) + "; " + detail
		if at := tokenWarning(tokenExpiry, membershipEnd); at.Before(warnAt) {
			warnAt = at
		}
	}
	if !d.now.Before(warnAt) {
		d.add(Expiring, detail, RenewAdvice)
	}
}

// RenewAdvice explains how to extend a membership that a standing token granted.
const RenewAdvice = "write a newer standing token to a file and run the node with g2g serve --join @FILE; it rereads the file"

// expires returns "expires in ..." or "expired ... ago", followed by the date.
func (d *diagnosis) expires(at time.Time) string {
	date := at.UTC().Format(time.RFC3339)
	if at.After(d.now) {
		return fmt.Sprintf("expires in %s (%s)", ShortSpan(at.Sub(d.now)), date)
	}
	return fmt.Sprintf("expired %s ago (%s)", ShortSpan(d.now.Sub(at)), date)
}
