package doctor

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/health"
)

// checkOf names the check under which each kind of finding is listed. The default is "node".
var checkOf = map[health.Kind]string{
	health.Unjoined: "network", health.Evicted: "membership", health.Expiring: "membership", health.Backend: "route", health.Forward: "forward",
	health.Stalled: "heartbeat", health.Unreachable: "ports", health.DiskFailing: "disk", health.DiskSlow: "disk",
	health.Isolated: "peers", health.Partitioned: "peers", health.Outage: "peers", health.Alone: "peers",
	health.NoRelay: "relay", health.RelayThrottled: "relay", health.GRPCVersion: "version", health.OldRelease: "version",
	health.NoAllowList: "config",
}

// levelOf returns the level of a node's finding.
func levelOf(kind health.Kind, severity string) string {
	if severity == health.Error || kind == health.Backend {
		return LevelProblem
	}
	return LevelWarning
}

// diagnosis reports the findings of the running node.
func (d *doctor) diagnosis(p api.Snapshot) {
	for _, f := range p.Self.Status.Findings {
		if f.Kind == health.NoAllowList && d.reportedKind(f.Kind) {
			continue // the check of the file has named each rule
		}

		found := Finding{Level: levelOf(f.Kind, f.Severity), Check: cmp.Or(checkOf[f.Kind], "node"), What: f.Message, Hint: f.Advice, Kind: f.Kind}
		if f.Kind == health.Unjoined {
			found.Hint = "join a network with g2g join" + d.atDir()
		}
		if f.Kind == health.Isolated {
			explainIsolation(f, &found)
		}
		if f.Kind == health.DiskFailing { // replaces the result of doctor's own test write
			d.found = slices.DeleteFunc(d.found, func(old Finding) bool { return old.Check == found.Check })
		}
		d.found = append(d.found, found)
	}
}

// reported reports whether a check has a finding.
func (d *doctor) reported(check string) bool {
	return slices.ContainsFunc(d.found, func(f Finding) bool { return f.Check == check })
}

// reportedKind reports whether the node's own diagnosis has a finding of a kind.
func (d *doctor) reportedKind(kind health.Kind) bool {
	return slices.ContainsFunc(d.found, func(f Finding) bool { return f.Kind == kind })
}

// explainIsolation adds the cause of an isolation and the advice for it to found.
func explainIsolation(f api.FindingView, found *Finding) {
	if f.LastError == nil || *f.LastError == "" {
		found.Hint = "check that this machine is online and can reach its peers' gossip ports; " +
			"run g2g doctor again in 15 seconds for a more specific diagnosis"
		return
	}
	found.What += "; last error: " + *f.LastError
}
