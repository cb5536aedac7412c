package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A trialLoad describes the activity of a network during a period. Traffic is payload in and out, in bytes per second.
type trialLoad struct {
	mean, busiest   float64
	newEntries      float64 // per node and minute
	calls, unlinked float64 // the same; a call to a peer that is not active usually needs a handshake
}

// load advances by the period, and returns the activity during it.
func (tr *tokenTrial) load(period time.Duration) trialLoad {
	up := tr.survivors()
	traffic := make([]int, len(tr.nodes))
	total, newEntries, calls, unlinked := 0, 0, 0, 0
	tr.observeTraffic = func(f *flight, size int) {
		traffic[f.from.index] += size
		traffic[f.to.index] += size
		total += 2 * size
		if isRequest := f.answer == nil; isRequest {
			calls++
			if !f.from.machine.Connected(f.to.id) {
				unlinked++
			}
		}
	}
	defer func() { tr.observeTraffic = nil }()

	// Views are read every second, so that short-lived entries count too.
	for range period / time.Second {
		since := up[0].clock()
		tr.advance(time.Second)
		for _, n := range up {
			newEntries += lists.Count(n.machine.Entries(), func(e *view.Entry) bool { return e.FirstSeen.After(since) })
		}
	}

	perMinute := func(count int) float64 { return float64(count) / float64(len(up)) / period.Minutes() }
	return trialLoad{
		mean:       float64(total) / float64(len(up)) / period.Seconds(),
		busiest:    float64(slices.Max(traffic)) / period.Seconds(),
		newEntries: perMinute(newEntries),
		calls:      perMinute(calls),
		unlinked:   perMinute(unlinked),
	}
}

// listings returns, for each running member, how many views list it as alive.
func (tr *tokenTrial) listings() []int {
	views := map[pki.ID]int{}
	for _, n := range tr.survivors() {
		for _, e := range n.machine.Entries() {
			if e.State == view.Alive {
				views[e.ID]++
			}
		}
	}
	return lists.Map(tr.survivors(), func(n *node) int { return views[n.id] })
}

// Views stop changing, which matters because each new entry runs event handlers. The leave of the newest member then
// raises the mean traffic of the next minute by at most half. The two share a network, because settling takes longest.
func TestTokenNetworkSettles(t *testing.T) {
	members, viewSize := trialSize(96, 32)
	tr := newTokenTrial(t, "oldest", members, viewSize)
	tr.advance(10 * time.Minute)

	idle := tr.load(2 * time.Minute)
	t.Logf("idle: mean %.0f B/s in and out, busiest %.0f; %.2f new entries per node and minute; views that list a member: %s",
		idle.mean, idle.busiest, idle.newEntries, summarize(tr.listings()))
	t.Logf("idle: %.0f calls per node and minute, %.1f of them without a link", idle.calls, idle.unlinked)
	if idle.newEntries >= 1 {
		t.Errorf("a node gains %.2f view entries a minute, want less than 1", idle.newEntries)
	}

	views := tr.listings()[members-1]
	tr.nodes[members-1].leave()
	ratio := tr.load(time.Minute).mean / idle.mean
	t.Logf("after the leave of a member in %d views: %.2f times the idle traffic", views, ratio)
	if ratio > 1.5 {
		t.Errorf("one leave raised the traffic by a factor of %.2f, want at most 1.5", ratio)
	}
}
