package tui

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

const (
	// step is the time between two samples of a history.
	step = time.Second
	// historySize is the number of samples kept per peer.
	historySize = 600
	// minute is the number of samples in a minute. The first snapshot of a node includes that many,
	// and the heartbeat strip shows them.
	minute = int(time.Minute / step)
	// maxSeries limits the peers in a history.
	maxSeries = 4096
)

// A metric is one of the quantities that a history keeps.
type metric int

const (
	latencies metric = iota
	ages
	distances
	metrics
)

// A history holds one sample per step from past snapshots. Invariants:
//
//  1. A missing sample is NaN.
//  2. Later samples do not change what window returns for an earlier time.
type history struct {
	peers map[string]*[metrics]series
}

// A series holds the samples of consecutive slots up to end-1. A slot is Unix time divided by step.
type series struct {
	end    int64
	values []float32
}

func newHistory() *history { return &history{peers: map[string]*[metrics]series{}} }

var missing = float32(math.NaN())

func slotOf(ms int64) int64 { return ms / step.Milliseconds() }

// set stores a sample. It overwrites a sample in the newest slot, and ignores older slots.
func (s *series) set(slot int64, v float64) {
	switch {
	case len(s.values) > 0 && slot < s.end-1:
		return
	case len(s.values) > 0 && slot == s.end-1:
		s.values[len(s.values)-1] = float32(v)
		return
	case len(s.values) > 0 && slot-s.end >= historySize:
		s.values = s.values[:0]
	}
	for len(s.values) > 0 && s.end < slot {
		s.push(missing)
		s.end++
	}
	s.push(float32(v))
	s.end = slot + 1
}

// push appends v. It drops old samples half of the buffer at a time, so that it rarely copies.
func (s *series) push(v float32) {
	if len(s.values) >= 2*historySize {
		s.values = append(s.values[:0], s.values[len(s.values)-historySize:]...)
	}
	s.values = append(s.values, v)
}

// add records a snapshot's values and any history that it carries.
func (h *history) add(s *adminpb.Snapshot) {
	slot := slotOf(s.GetTimeMs())
	h.load(s.GetHistory(), slot)
	for _, p := range s.GetPeers() {
		of := h.of(p.GetId())
		if of == nil {
			continue
		}
		of[latencies].set(slot, currentLatency(p))
		of[ages].set(slot, float64(p.GetAgeMs()))
		of[distances].set(slot, distanceOf(p))
	}
	if len(h.peers) > 2*len(s.GetPeers())+64 {
		h.forget(slot)
	}
}

// of returns the series of a peer, creating them if needed. It returns nil if the history is full.
func (h *history) of(id string) *[metrics]series {
	if of, ok := h.peers[id]; ok {
		return of
	}
	if len(h.peers) >= maxSeries {
		return nil
	}
	of := &[metrics]series{}
	h.peers[id] = of
	return of
}

// forget drops the peers that have been in no snapshot for historySize slots.
func (h *history) forget(slot int64) {
	maps.DeleteFunc(h.peers, func(_ string, of *[metrics]series) bool { return slot-of[ages].end >= historySize })
}

// load records the history that the node kept before the first snapshot.
func (h *history) load(past *adminpb.History, slot int64) {
	if past == nil || past.GetStepMs() <= 0 {
		return
	}
	stretch := past.GetStepMs()
	fill := func(s *series, values []float32) {
		values = values[max(0, len(values)-historySize):]
		for i, v := range values {
			s.set(slot-int64(len(values)-1-i)*stretch/step.Milliseconds(), float64(v))
		}
	}
	for _, p := range past.GetPeers() {
		if of := h.of(p.GetId()); of != nil {
			fill(&of[latencies], p.GetLatencyMs())
			fill(&of[ages], p.GetAgeMs())
			fill(&of[distances], p.GetDistance())
		}
	}
}

// window returns the last n samples of a peer up to and including slot.
func (h *history) window(id string, m metric, slot int64, n int) []float32 {
	out := slices.Repeat([]float32{missing}, n)
	if of := h.peers[id]; of != nil {
		s := &of[m]
		first := s.end - int64(len(s.values))
		for i := range out {
			if at := slot - int64(n-1-i); at >= first && at < s.end {
				out[i] = s.values[at-first]
			}
		}
	}
	return out
}

// finite returns the samples that are neither missing nor infinite.
func finite(w []float32) []float32 {
	return slices.DeleteFunc(slices.Clone(w), func(v float32) bool { return math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) })
}

// meanOf returns the mean of the finite samples, or NaN if there are none.
func meanOf(w []float32) (mean float64) {
	w = finite(w)
	for _, v := range w {
		mean += float64(v)
	}
	return mean / float64(len(w))
}

// bounds returns the minimum and maximum of the finite samples, or NaN if there are none.
func bounds(w []float32) (lo, hi float64) {
	w = finite(w)
	if len(w) == 0 {
		return math.NaN(), math.NaN()
	}
	return float64(slices.Min(w)), float64(slices.Max(w))
}

func latencyOf(p *adminpb.Peer) float64 { return orNaN(p.LatencyMs) }

// currentLatency returns a peer's RTT, or NaN if that is out of date.
func currentLatency(p *adminpb.Peer) float64 {
	if p.GetUnreachable() || !running(p) {
		return math.NaN()
	}
	return latencyOf(p)
}

func distanceOf(p *adminpb.Peer) float64 { return orNaN(p.Distance) }

func meanDistance(s *adminpb.Snapshot) float64 {
	if sig := s.GetSelf().GetSignature(); sig != nil {
		return orNaN(sig.MeanDistance)
	}
	return math.NaN()
}
