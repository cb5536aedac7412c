package tui

import (
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// The progress text gives the share of received samples, rounded down, and the directions that data.rate limits.
func TestProgressText(t *testing.T) {
	some := &adminpb.Signature{Count: 19_999}
	for want, self := range map[string]*adminpb.Self{
		"": {Signature: some, DataExpected: 19_999},
		"99% of 20k samples; data.rate limits receiving": {Signature: some, DataExpected: 20_000, TakeLimited: true},
		"data.rate limits sending":                       {GiveLimited: true},
		"data.rate limits both ways":                     {TakeLimited: true, GiveLimited: true},
	} {
		if got := progressText(self); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A node that has 13 of 100 samples shows its progress in every variant of the summary, although its peer's divergence is 0.
func TestPartialDataIsNotInSync(t *testing.T) {
	self := &adminpb.Self{Signature: &adminpb.Signature{Count: 13}, DataExpected: 100}
	peer := &adminpb.Peer{Mode: "server", State: "alive", Distance: new(0.0)}
	s := sceneOf(&adminpb.Snapshot{Self: self, Peers: []*adminpb.Peer{peer}})
	if dataVerdict(s) == nil {
		t.Fatal("the summary does not mention the data")
	}
	for _, v := range dataVerdict(s) {
		if got := v.words[len(v.words)-1].text; !strings.HasPrefix(got, "receiving 13%") {
			t.Errorf("the summary says %q, want the prefix %q", got, "receiving 13%")
		}
	}
}

// sceneAfterAMinute returns the scene after one snapshot per second. The node has been running for an hour.
func sceneAfterAMinute(snapshotAt func(second int) *adminpb.Snapshot) *scene {
	s := &scene{past: newHistory(), w: 120, h: 36}
	for second := range minute {
		snap := snapshotAt(second)
		snap.TimeMs += int64(second) * 1000
		snap.Self.UptimeMs = time.Hour.Milliseconds()
		s.past.add(snap)
		s.snap = newSnapshot(snap)
	}
	return s
}

// hasWarning reports whether draw uses the color of a warning.
func hasWarning(s *scene, draw func(area, *scene)) bool {
	c := newCanvas(s.w, s.h)
	draw(c.area(), s)
	for _, cell := range c.cells {
		if cell.style&colorMask == warn {
			return true
		}
	}
	return false
}

// Data that are converging are no warning in any panel, and are not in sync either.
func TestOnlyLastingDifferencesAreWarnings(t *testing.T) {
	differs := func(d float64) *adminpb.Snapshot { return dataSnapshot(syncDifferent, dataPeer(syncDifferent, d)) }
	// differsFrom has the hashes differ from the given second on, by too few samples to affect the divergence.
	differsFrom := func(first int) func(int) *adminpb.Snapshot {
		return func(second int) *adminpb.Snapshot {
			if second < first {
				return dataSnapshot(syncSame, dataPeer(syncSame, 0))
			}
			return differs(0)
		}
	}
	shrinking := func(second int) *adminpb.Snapshot { return differs(0.19 - float64(second)/500) }
	growing := func(second int) *adminpb.Snapshot { return differs(0.06 + float64(second)/500) }
	constant := func(int) *adminpb.Snapshot { return differs(0.1) }
	laggard := func(second int) *adminpb.Snapshot {
		return dataSnapshot(syncDifferent, growing(second).Peers[0], dataPeer(syncSame, 3-float64(second)/20))
	}

	unchanged := func(*adminpb.Snapshot) {}
	newPeer := func(s *adminpb.Snapshot) { s.Peers[0].FirstSeenMs = s.TimeMs + 55_000 }
	hashless := func(s *adminpb.Snapshot) { s.Self.DataHash = "" }
	expecting := func(s *adminpb.Snapshot) { s.Self.DataExpected = 400 }

	for name, c := range map[string]struct {
		snapshotAt func(second int) *adminpb.Snapshot
		change     func(*adminpb.Snapshot)
		want       bool
	}{
		"shrinking":                     {shrinking, unchanged, false},
		"shrinking without a hash":      {shrinking, hashless, false},
		"shrinking except for one peer": {laggard, unchanged, false},
		"a new peer":                    {constant, newPeer, false},
		"a recent change":               {differsFrom(50), unchanged, false},
		"receiving":                     {shrinking, expecting, false},
		"limited by data.rate":          {constant, func(s *adminpb.Snapshot) { s.Self.GiveLimited = true }, false},
		"constant":                      {constant, unchanged, true},
		"constant without a hash":       {constant, hashless, true},
		"an old change":                 {differsFrom(20), unchanged, true},
		"growing":                       {growing, unchanged, true},
		"growing on a new peer":         {growing, newPeer, true},
		"receiving nothing":             {constant, expecting, true},
		"over capacity":                 {shrinking, func(s *adminpb.Snapshot) { s.Self.DataOverCapacity = true }, true},
	} {
		s := sceneAfterAMinute(func(second int) *adminpb.Snapshot {
			snap := c.snapshotAt(second)
			c.change(snap)
			return snap
		})
		drawCell := func(a area, s *scene) { a.words(0, 0, []word{dataCell(s, s.snap.Peers[0])}) }
		for part, draw := range map[string]func(area, *scene){"summary": drawSummary, "data panel": drawData, "DATA column": drawCell} {
			if got := hasWarning(s, draw); got != c.want {
				t.Errorf("%s: the %s has a warning: got %t, want %t", name, part, got, c.want)
			}
		}
		if cell := dataCell(s, s.snap.Peers[0]).text; s.snap.byHash && (cell == "syncing") == c.want {
			t.Errorf("%s: got %q in the DATA column, want syncing only without a warning", name, cell)
		}
		if got := dataHeadline(s); strings.Contains(got, "in sync") {
			t.Errorf("%s: got the summary %q for data that differ", name, got)
		}
	}
}
