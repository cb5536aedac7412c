package admin

import (
	"math"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// HistorySize is the number of samples kept per peer, so that a new watcher can show the last
	// minute immediately.
	HistorySize = 60
	// historyStep is the time between samples.
	historyStep = time.Second
)

// The quantities of a peer that are sampled.
const (
	latencies = iota
	ages
	divergences
	quantities
)

// A series holds the samples of one quantity. Slot n is at index n%HistorySize.
type series [HistorySize]float32

// missing is the sample of a slot that was skipped, or of a value that is unknown.
var missing = float32(math.NaN())

// A History holds recent samples of each peer, one per slot. A slot is Unix time divided by
// historyStep. It is safe for concurrent use. Invariants:
//
//  1. Slots last-filled+1 through last hold samples, with NaN for a missed or unknown value.
//  2. peers holds only the peers in the newest sample, sorted by ID.
type History struct {
	mu     sync.Mutex
	last   int64  // the newest slot
	filled int    // the number of slots that hold samples
	mean   series // the mean divergence of the peers
	peers  []peerHistory
	spare  []peerHistory // buffer that Add reuses for the next value of peers
}

// A peerHistory holds the samples of one peer.
type peerHistory struct {
	id pki.ID
	of *[quantities]series
}

// NewHistory returns an empty History.
func NewHistory() *History { return &History{} }

// Due reports whether the slot that contains now still needs a sample.
func (h *History) Due(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.filled == 0 || slotOf(now) != h.last
}

func slotOf(now time.Time) int64 { return now.UnixMilli() / historyStep.Milliseconds() }

// Add records readings, which must be sorted by ID. It merges them in a single pass, because it
// runs every second on all known peers.
func (h *History) Add(now time.Time, readings []gossip.Reading) {
	h.mu.Lock()
	defer h.mu.Unlock()

	index := h.advance(slotOf(now))
	h.mean[index] = meanOf(readings)

	known := h.peers
	peers := h.spare[:0]
	for _, r := range readings {
		// Skip the known peers that no longer have a reading.
		for len(known) > 0 && known[0].id.Compare(r.ID) < 0 {
			known = known[1:]
		}

		p := peerHistory{id: r.ID}
		if len(known) > 0 && known[0].id == r.ID {
			p.of = known[0].of
		} else {
			p.of = newPeerSeries()
		}

		p.of[ages][index] = float32(millis(r.Age))
		p.of[latencies][index] = missing
		p.of[divergences][index] = missing
		if r.Latency > 0 {
			p.of[latencies][index] = float32(floatMillis(r.Latency))
		}
		if r.Comparable {
			p.of[divergences][index] = float32(r.Divergence)
		}
		peers = append(peers, p)
	}

	// The old slice becomes the next spare. Clearing it releases the series of peers that are gone.
	clear(h.peers)
	h.peers, h.spare = peers, h.peers
}

// newPeerSeries returns the series of a new peer, in which every sample is missing.
func newPeerSeries() *[quantities]series {
	all := &[quantities]series{}
	for q := range all {
		for i := range all[q] {
			all[q][i] = missing
		}
	}
	return all
}

// meanOf returns the mean divergence of the peers that are neither dead nor left.
func meanOf(readings []gossip.Reading) float32 {
	mean, n := 0.0, 0
	for _, r := range readings {
		if r.Comparable && r.Counts {
			mean, n = mean+r.Divergence, n+1
		}
	}
	if n == 0 {
		return missing
	}
	return float32(mean / float64(n))
}

// advance moves to slot and returns the index for the caller to fill. It marks skipped slots as
// missing, and starts over if the clock was set back.
func (h *History) advance(slot int64) int {
	if h.filled == 0 || slot < h.last || slot-h.last >= HistorySize {
		h.last, h.filled = slot-1, 0
	}
	for h.last < slot {
		h.last++
		h.filled = min(h.filled+1, HistorySize)
		at := h.last % HistorySize
		h.mean[at] = missing
		// Only the skipped slots are marked for each peer, because the caller fills the last one.
		for i := 0; h.last < slot && i < len(h.peers); i++ {
			for q := range h.peers[i].of {
				h.peers[i].of[q][at] = missing
			}
		}
	}
	return int(h.last % HistorySize)
}

// recent returns up to n samples of each peer, oldest first.
func (h *History) recent(n int) *adminpb.History {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := &adminpb.History{StepMs: historyStep.Milliseconds()}
	n = min(n, h.filled)
	if n == 0 {
		return out
	}
	tail := func(s *series) []float32 {
		values := make([]float32, n)
		for i := range values {
			values[i] = s[(h.last-int64(n-1-i))%HistorySize]
		}
		return values
	}
	out.MeanDistance = tail(&h.mean)
	for _, p := range h.peers {
		out.Peers = append(out.Peers, &adminpb.Series{
			Id: p.id.String(), LatencyMs: tail(&p.of[latencies]), AgeMs: tail(&p.of[ages]), Distance: tail(&p.of[divergences]),
		})
	}
	return out
}
