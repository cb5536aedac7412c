package health

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

const day = 24 * time.Hour

var now = time.Unix(1_800_000_000, 0)

// network returns the snapshot of a healthy node whose peers are in the given states. A reason may follow a state, as in
// "dead silent".
func network(states ...string) *adminpb.Snapshot {
	s := &adminpb.Snapshot{TimeMs: now.UnixMilli(), Self: &adminpb.Self{
		Network: "net", UptimeMs: time.Hour.Milliseconds(), Signature: &adminpb.Signature{Sequence: 9, AgeMs: 500},
	}}
	for i, state := range states {
		p := &adminpb.Peer{Name: fmt.Sprint("p", i), Mode: "server"}
		p.State, p.Reason, _ = strings.Cut(state, " ")
		s.Peers = append(s.Peers, p)
	}
	return s
}

// with applies change to the node's own part of a snapshot, and returns the snapshot.
func with(s *adminpb.Snapshot, change func(*adminpb.Self)) *adminpb.Snapshot {
	change(s.Self)
	return s
}

// pod returns the snapshot and local facts of a node that joined with a 90-day standing token, whose memberships end on
// day 120. The token was ageAtJoin old when the node joined, and is ageNow old now.
func pod(ageAtJoin, ageNow time.Duration) (*adminpb.Snapshot, Local) {
	issued := now.Add(-ageNow)
	s := network("alive")
	s.Self.MemberFrom, s.Self.MemberUntil = issued.Add(ageAtJoin).Unix(), issued.Add(120*day).Unix()
	return s, Local{TokenExpiry: issued.Add(90 * day)}
}

// wantKinds checks the kinds of the findings, in order, and whether they leave the node ready.
func wantKinds(t *testing.T, name string, findings []*adminpb.Finding, ready bool, want ...Kind) {
	t.Helper()
	var got []Kind
	for _, f := range findings {
		got = append(got, Kind(f.GetKind()))
	}
	if !slices.Equal(got, want) || (Blocking(findings) == nil) != ready {
		t.Errorf("%s: got %v, want %v and ready = %t", name, findings, want, ready)
	}
}

// Each condition of a node or its peers yields the expected findings, in order, and the expected readiness.
func TestDiagnose(t *testing.T) {
	const silent = "dead silent"
	thirtyAlive := slices.Repeat([]string{"alive"}, 30)
	heartbeat7sOld := func(s *adminpb.Self) { s.Signature.AgeMs = 7000 }
	for name, c := range map[string]struct {
		snapshot *adminpb.Snapshot
		local    Local
		ready    bool
		want     []Kind
	}{
		"first node":        {network(), Local{StallLimit: time.Second}, true, nil},
		"one dead peer":     {network("alive", silent, "left", "evicted"), Local{}, true, nil},
		"stalled peers":     {network("alive", "dead stalled", "dead stalled"), Local{}, true, nil},
		"two of many dead":  {network(append(thirtyAlive, silent, silent)...), Local{}, true, nil},
		"half dead":         {network("alive", "alive", silent, silent), Local{}, true, []Kind{Outage}},
		"most dead":         {network("alive", silent, silent), Local{}, true, []Kind{Partitioned}},
		"only peer dead":    {network(silent), Local{}, true, []Kind{Isolated}},
		"all left":          {with(network("left"), func(s *adminpb.Self) { s.Isolated = true }), Local{}, true, []Kind{Alone}},
		"stalled":           {with(network("alive"), heartbeat7sOld), Local{StallLimit: 6 * time.Second}, false, []Kind{Stalled}},
		"slow but in limit": {with(network("alive"), heartbeat7sOld), Local{StallLimit: 8 * time.Second}, true, nil},
		"stopping":          {with(network(silent), heartbeat7sOld), Local{StallLimit: time.Second, Stopping: true}, false, []Kind{Stopping}},
		"unjoined":          {&adminpb.Snapshot{}, Local{}, false, []Kind{Unjoined}},
		"evicted":           {with(network(silent), func(s *adminpb.Self) { s.Evicted = "by p0" }), Local{}, false, []Kind{Evicted}},
		"other grpc-go":     {network("alive"), Local{GRPCError: "slow"}, true, []Kind{GRPCVersion}},
		"full disk": {
			with(network(), func(s *adminpb.Self) { s.DiskError = "full" }), Local{DiskDelay: time.Minute}, true, []Kind{DiskFailing},
		},
		"joined just now, no heartbeat yet": {
			with(network("alive"), func(s *adminpb.Self) { s.Signature, s.MemberFrom = nil, now.Unix()-10 }),
			Local{StallLimit: time.Second}, true, nil,
		},
		"local faults come first": {
			network("alive", silent, silent), Local{InboundError: "refused", DiskDelay: time.Minute},
			false, []Kind{Unreachable, Partitioned, DiskSlow},
		},
	} {
		wantKinds(t, name, Diagnose(c.snapshot, c.local), c.ready, c.want...)
	}
}

// The warning starts on day 80 of a 90-day token, when the last ninth of its TTL begins, no matter when the node joined.
// The node stays ready.
func TestExpiry(t *testing.T) {
	for _, ageAtJoin := range []time.Duration{0, 70 * day} {
		wantKinds(t, "day 79", Diagnose(pod(ageAtJoin, 79*day)), true)
		for _, age := range []time.Duration{81 * day, 100 * day, 120*day + time.Minute} {
			wantKinds(t, age.String(), Diagnose(pod(ageAtJoin, age)), true, Expiring)
		}
	}
	const want = "the node needs a newer standing token: the token expired 10d ago (2027-01-05T08:00:00Z); " +
		"the membership expires in 20d (2027-02-04T08:00:00Z)"
	if got := Text(Diagnose(pod(0, 100*day))[0]); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Of derives the findings of a recording that lacks them. It trusts a node that does report them, even if it reports
// none.
func TestOfDiagnosesRecordingsWithoutFindings(t *testing.T) {
	s := network("alive", "dead silent", "dead silent")
	wantKinds(t, "recording", Of(s), true, Partitioned)
	s.Self.Diagnosed = true
	wantKinds(t, "the node's own result", Of(s), true)
}

// The manual has a row for each kind of finding, with its severity and whether the node stays ready.
func TestManualListsEveryKind(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/events.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range Classes {
		staysReady := map[bool]string{false: "yes", true: "no"}[c.Unready]
		row := fmt.Sprintf("| %#q | %s | %s |", c.Kind, c.Severity, staysReady)
		if !strings.Contains(string(page), row) {
			t.Errorf("events.md has no row %q", row)
		}
	}
}
