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
	// minute is the number of samples in a minute. The first snapshot from a node includes that many,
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
	divergences
	undisputed // 1 while the peer's data are not known to differ from the node's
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
	case len(s.values) > 0 && slot-s.end >= historySize: // all samples are too old to keep
		s.values = s.values[:0]
	}
	// Mark the slots since the previous sample as missing.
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
		byMetric := h.seriesOf(p.GetId())
		if byMetric == nil {
			continue
		}
		byMetric[latencies].set(slot, currentLatency(p))
		byMetric[ages].set(slot, float64(p.GetAgeMs()))
		byMetric[divergences].set(slot, divergenceOf(p))
		if p.GetDataSync() != syncDifferent {
			byMetric[undisputed].set(slot, 1)
		}
	}
	// Scan for departed peers only when they clearly outnumber the current ones.
	if len(h.peers) > 2*len(s.GetPeers())+64 {
		h.forget(slot)
	}
}

// seriesOf returns the series of a peer, creating them if needed. It returns nil if the history is full.
func (h *history) seriesOf(id string) *[metrics]series {
	if byMetric, ok := h.peers[id]; ok {
		return byMetric
	}
	if len(h.peers) >= maxSeries {
		return nil
	}
	byMetric := &[metrics]series{}
	h.peers[id] = byMetric
	return byMetric
}

// forget drops the peers that have been in no snapshot for historySize slots.
func (h *history) forget(slot int64) {
	maps.DeleteFunc(h.peers, func(_ string, byMetric *[metrics]series) bool { return slot-byMetric[ages].end >= historySize })
}

// load records the history that the node kept before the first snapshot. Its last sample belongs to slot.
func (h *history) load(past *adminpb.History, slot int64) {
	if past == nil || past.GetStepMs() <= 0 {
		return
	}
	pastStepMs := past.GetStepMs()
	fill := func(s *series, values []float32) {
		values = values[max(0, len(values)-historySize):]
		for i, v := range values {
			s.set(slot-int64(len(values)-1-i)*pastStepMs/step.Milliseconds(), float64(v))
		}
	}
	for _, p := range past.GetPeers() {
		if byMetric := h.seriesOf(p.GetId()); byMetric != nil {
			fill(&byMetric[latencies], p.GetLatencyMs())
			fill(&byMetric[ages], p.GetAgeMs())
			fill(&byMetric[divergences], p.GetDistance())
		}
	}
}

// window returns the last n samples of a peer's metric up to and including slot. Missing samples are NaN.
func (h *history) window(id string, m metric, slot int64, n int) []float32 {
	out := slices.Repeat([]float32{missing}, n)
	if byMetric := h.peers[id]; byMetric != nil {
		s := &byMetric[m]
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
func finite(samples []float32) []float32 {
	return slices.DeleteFunc(slices.Clone(samples), func(v float32) bool { return math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) })
}

// meanOf returns the mean of the finite samples, or NaN if there are none.
func meanOf(samples []float32) (mean float64) {
	samples = finite(samples)
	for _, v := range samples {
		mean += float64(v)
	}
	return mean / float64(len(samples))
}

// bounds returns the minimum and maximum of the finite samples, or NaN if there are none.
func bounds(samples []float32) (lo, hi float64) {
	samples = finite(samples)
	if len(samples) == 0 {
		return math.NaN(), math.NaN()
	}
	return float64(slices.Min(samples)), float64(slices.Max(samples))
}

func latencyOf(p *adminpb.Peer) float64 { return orNaN(p.LatencyMs) }

// currentLatency returns a peer's RTT, or NaN if the peer is unreachable or not running, so that its RTT is out of date.
func currentLatency(p *adminpb.Peer) float64 {
	if p.GetUnreachable() || !running(p) {
		return math.NaN()
	}
	return latencyOf(p)
}

func divergenceOf(p *adminpb.Peer) float64 { return orNaN(p.Distance) }

// meanDivergence returns the node's mean divergence from its peers, or NaN if it is unknown.
func meanDivergence(s *adminpb.Snapshot) float64 {
	if sig := s.GetSelf().GetSignature(); sig != nil {
		return orNaN(sig.MeanDistance)
	}
	return math.NaN()
}
