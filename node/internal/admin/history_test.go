package admin

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// The first snapshot of a watch has the requested 30 s of history. The second has none, and follows after the
// requested interval.
func TestWatchSendsHistoryOnlyFirst(t *testing.T) {
	w := newWorld(t)
	testutil.Bubble(t, func(t *testing.T) {
		node := &fakeNode{snapshot: w.snapshot(t)}
		s := service{node: node.config()}
		p := node.snapshot
		// Add one sample per second, until the history has wrapped around.
		for i := range 3 * HistorySize {
			s.node.History.Add(p.Now.Add(time.Duration(i)*time.Second), readingsOf(p))
		}
		stream := newStream[adminpb.Snapshot](t.Context())
		end := started(func() error {
			return s.Watch(&adminpb.WatchRequest{HistoryMs: 30_000, IntervalMs: 1500}, stream)
		})
		first := <-stream.out
		began := time.Now()
		if h := first.GetHistory(); h.GetStepMs() != 1000 || len(h.GetPeers()) != len(p.Gossip.Peers) || len(h.GetMeanDistance()) != 30 {
			t.Fatalf("the first snapshot has the history %v, want 30 steps of 1000 ms for every peer", h)
		}
		for _, peer := range first.GetHistory().GetPeers() {
			if len(peer.GetAgeMs()) != 30 || len(peer.GetLatencyMs()) != 30 || math.IsNaN(float64(peer.GetAgeMs()[29])) {
				t.Errorf("%s has the ages %v and latencies %v, want 30 of each", peer.GetId(), peer.GetAgeMs(), peer.GetLatencyMs())
			}
		}
		node.turn.Add(1) // the node's state changes
		if second := <-stream.out; second.GetHistory() != nil || time.Since(began) != 1500*time.Millisecond {
			t.Errorf("the second snapshot came after %s with history %v, want 1.5s and no history",
				time.Since(began), second.GetHistory())
		}
		s.node.Events.Close()
		if err := <-end; err != nil {
			t.Error(err)
		}
	})
}

// readingsOf returns a reading for each peer, ordered by ID like those of a gossip.Machine.
func readingsOf(p core.Snapshot) (out []gossip.Reading) {
	for _, peer := range p.Gossip.Peers {
		out = append(out, gossip.Reading{ID: peer.ID, Age: peer.Age, Latency: peer.Path.RTT, Divergence: peer.Divergence, Comparable: peer.Comparable})
	}
	slices.SortFunc(out, func(a, b gossip.Reading) int { return a.ID.Compare(b.ID) })
	return out
}

// Seconds without a reading are NaN, and a peer that is missing from the latest readings is dropped.
func TestHistoryHasGaps(t *testing.T) {
	p := newWorld(t).snapshot(t)
	h := NewHistory()
	all := readingsOf(p)
	now := p.Now
	h.Add(now, all)
	h.Add(now.Add(3*time.Second), all[1:]) // skips two seconds, and omits the first peer
	past := h.recent(HistorySize)
	if len(past.GetMeanDistance()) != 4 || len(past.GetPeers()) != len(all)-1 {
		t.Fatalf("got %v, want four slots and one peer fewer", past)
	}
	for _, peer := range past.GetPeers() {
		ageMs := peer.GetAgeMs()
		if peer.GetId() == all[0].ID.String() || math.IsNaN(float64(ageMs[0])) ||
			!math.IsNaN(float64(ageMs[1])) || !math.IsNaN(float64(ageMs[2])) || math.IsNaN(float64(ageMs[3])) {
			t.Errorf("%s: got ages %v, want NaN only in the two skipped slots, and no series for the dropped peer",
				peer.GetId(), ageMs)
		}
	}
	h.Add(now.Add(-time.Hour), all)
	if len(h.recent(HistorySize).GetMeanDistance()) != 1 {
		t.Error("setting the clock back did not start a new history")
	}
}

// watchRequest converts the history to a number of samples, and clamps both that number and the interval.
func TestWatchRequests(t *testing.T) {
	for _, c := range []struct {
		history, interval int64         // requested, in milliseconds
		past              int           // the wanted number of samples
		every             time.Duration // the wanted interval
	}{
		{0, 0, 0, watchInterval}, // the defaults
		{60_000, 1000, 60, time.Second},
		{math.MaxInt64, math.MaxInt64, HistorySize, maxWatchInterval}, // above the limits
		{999, 1, 0, watchInterval},                                    // less than one sample, and below the shortest interval
	} {
		past, every, err := watchRequest(&adminpb.WatchRequest{HistoryMs: c.history, IntervalMs: c.interval})
		if err != nil || past != c.past || every != c.every {
			t.Errorf("history %d ms, interval %d ms: got %d, %s, %v; want %d, %s",
				c.history, c.interval, past, every, err, c.past, c.every)
		}
	}
	if _, _, err := watchRequest(&adminpb.WatchRequest{HistoryMs: -1}); err == nil {
		t.Error("a negative history length was accepted")
	}
}

// Failed peers have a series of their own, but do not count toward the mean.
func TestMeanDivergenceExcludesFailedPeers(t *testing.T) {
	h, now := NewHistory(), time.Unix(1000, 0)
	h.Add(now, []gossip.Reading{
		{ID: pki.ID{1}, Divergence: 2, Comparable: true, Counts: true},
		{ID: pki.ID{2}, Divergence: 4, Comparable: true, Counts: true},
		{ID: pki.ID{3}, Divergence: 100, Comparable: true}, // failed, so it does not count
		{ID: pki.ID{4}, Counts: true},                      // alive, but without a divergence
	})
	past := h.recent(1)
	if past.GetMeanDistance()[0] != 3 || len(past.GetPeers()) != 4 {
		t.Errorf("got %v, want a mean distance of 3 and four peers", past)
	}
	if h.Due(now.Add(999*time.Millisecond)) || !h.Due(now.Add(time.Second)) {
		t.Error("want the next sample to be due after exactly one second")
	}
}
