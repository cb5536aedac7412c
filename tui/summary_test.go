package tui

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The summary line of a small screen says what is wrong in each situation.
func TestSummaryNamesTheProblem(t *testing.T) {
	for name, want := range map[string][]string{
		"well":          {"● 14 peers alive", "data drift 0.06, converging"},
		"late-and-dead": {"✗ akl-1 stalled", "▲ chi-1 late"},
		"region-cut":    {"✗ region at 286ms down: syd-1, syd-2, akl-1"},
		"cut-off":       {"◐ POSSIBLE PARTITION: 11 of 14 silent", "drift 0.06 (3 of 14)"},
		"diverging":     {"● 14 peers alive", "DIVERGED 0.56, diverging"},
		"certificate":   {"● 14 peers alive", "fra-2 47m!"},
	} {
		got := line(replayed(t, synthetic(name), Size{80, 24}).View(), 1)
		for _, answer := range want {
			if !strings.Contains(got, answer) {
				t.Errorf("%s: no %q in %q", name, answer, got)
			}
		}
	}
}

// Several failed peers are summarized as one regional outage or partition only if they failed at about the same time. They are
// not a region if a peer with a similar RTT is alive.
func TestRelatedFailuresAreSummarizedAsOne(t *testing.T) {
	peer := func(name, state string, age time.Duration, rttMs float64) *adminpb.Peer {
		p := &adminpb.Peer{Id: name, Name: name, State: state, AgeMs: age.Milliseconds(), LatencyMs: &rttMs}
		if state == "dead" {
			p.Reason = "silent"
		}
		return p
	}
	unreachable := func(name string, age time.Duration) *adminpb.Peer {
		p := peer(name, "alive", age, 90)
		p.Unreachable, p.LimitMs = true, 5000
		return p
	}
	near := []*adminpb.Peer{peer("a", "alive", 0, 2), peer("b", "alive", 0, 3), peer("c", "alive", 0, 2)}
	// want is the shortest text of the only problem. "d +1" lists two peers without a common cause.
	for name, c := range map[string]struct {
		peers []*adminpb.Peer
		want  string
	}{
		"a region":                          {append(near, peer("d", "dead", 20*time.Second, 90), peer("e", "dead", 25*time.Second, 95)), "✗ region at 92ms down"},
		"failed at different times":         {append(near, peer("d", "dead", 20*time.Second, 90), peer("e", "dead", time.Minute, 95)), "✗ d +1"},
		"one peer of the region is alive":   {append(near, peer("d", "dead", 20*time.Second, 90), peer("e", "dead", 25*time.Second, 95), peer("f", "alive", 0, 93)), "✗ d +1"},
		"majority dead":                     {append(near[:1:1], peer("d", "dead", 20*time.Second, 90), peer("e", "dead", 25*time.Second, 5)), "◐ partition? 2/3 silent"},
		"majority unreachable":              {append(near[:1:1], unreachable("d", 6*time.Second), unreachable("e", 7*time.Second)), "◐ partition? 2/3 silent"},
		"unreachable with fresh heartbeats": {append(near[:1:1], unreachable("d", time.Second), unreachable("e", time.Second)), "◐ d +1"},
		"only peer dead":                    {[]*adminpb.Peer{peer("d", "dead", 20*time.Second, 90)}, "✗ d"},
		"majority dead, an hour apart":      {append(near[:1:1], peer("d", "dead", time.Hour, 90), peer("e", "dead", 2*time.Hour, 5)), "✗ d +1"},
	} {
		got := newSnapshot(&adminpb.Snapshot{Peers: c.peers}).problems()
		if len(got) != 1 || got[0].texts[wordings-1] != c.want {
			t.Errorf("%s: got problems %+v, want only %q", name, got, c.want)
		}
	}
}

// A new node has all peers in one latency group. The group's letter says nothing then, so the summary names the farthest peer.
func TestSummaryWithOneGroupNamesFarthestPeer(t *testing.T) {
	m := liveModel(t, "well", Size{50, 12})
	s := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	// Merge the groups into one, with the nearest member first.
	var all adminpb.Group
	for _, g := range slices.Backward(s.Self.Groups) {
		all.Members = append(all.Members, g.Members...)
	}
	all.Letter, s.Self.Groups = "A", []*adminpb.Group{&all}
	s.TimeMs += 1000
	m.Update(snapshotMsg{s})
	wantOnScreen(t, m, "farthest akl-1 305ms")
}

// One peer with very different data sorts first and is named, although the mean is low.
func TestOutlierIsNamed(t *testing.T) {
	m := liveModel(t, "well", Size{80, 24})
	s := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	s.Peers[slices.IndexFunc(s.Peers, func(p *adminpb.Peer) bool { return p.GetName() == "ams-4" })].Distance = new(0.99)
	m.Update(snapshotMsg{s})
	wantOnScreen(t, m, "data outlier", "ams-4", "0.99")
	if first := name(m.rows()[0]); first != "ams-4" {
		t.Errorf("the first row is %s, want ams-4", first)
	}
}

// The divergence trend compares the same peers over time, so the death of an outlier does not look like convergence.
func TestTrendComparesTheSamePeers(t *testing.T) {
	m := liveModel(t, "diverging", Size{80, 24})
	last := m.snap.Snapshot
	// No divergence changes for 30 s. The two nyc peers, which diverge most, are dead in the last 9 s.
	for i := range 30 {
		s := proto.Clone(last).(*adminpb.Snapshot)
		s.TimeMs += int64(i+1) * 1000
		for _, p := range s.Peers {
			if strings.HasPrefix(p.GetName(), "nyc") && i > 20 {
				p.State, p.Reason = "dead", "silent"
			}
		}
		m.Update(snapshotMsg{s})
	}
	if got := m.trendOf(m.snap.GetPeers(), 10, roundingError); got != steady {
		t.Errorf("the data did not change, but the trend is %v, want %v", got, steady)
	}
}
