package latency

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
)

// Provider probes alone keep the providers measured, as on a node that is too busy for round-robin probes.
func TestProvidersStayMeasuredInAFullView(t *testing.T) {
	const length = 3 * time.Hour
	d := tracker(view.MaxServers, TrackerConfig{})
	providers := ids(d.Order(start))[:2*providersAtOnce] // two batches of probes
	probes := 0
	for at, step := time.Duration(0), providerDelay; at < length; at += step {
		now := start.Add(at)
		if !now.Before(d.NextRound()) {
			d.Round(now)
		}
		// After a second, all providers must be grouped, which puts them before the unmeasured peers in the order. The test
		// then takes longer steps.
		if at >= time.Second {
			step = renewAhead / 3
			for _, p := range d.Order(now)[:len(providers)] {
				if p.Rank == Unmeasured || p.N < Enough {
					t.Fatalf("after %s, a provider has rank %d and %d samples", at, p.Rank, p.N)
				}
			}
		}
		for _, p := range d.PingProviders(now, providers, false) {
			d.Answered(now, p.To, slices.Repeat([]time.Duration{time.Millisecond}, p.Count))
			probes++
		}
	}
	if limit := int(length / probeSpacing); probes > limit {
		t.Errorf("%d probes, more than the %d of the round-robin", probes, limit)
	}
}

// At most providersAtOnce probes are in flight, or overloadedAtOnce on an overloaded node. A failed probe frees its slot,
// but is not repeated at once.
func TestProviderProbesAreLimited(t *testing.T) {
	d := tracker(100, TrackerConfig{})
	providers := ids(d.Order(start))
	expect := func(what string, pings []Ping, want int) {
		t.Helper()
		if len(pings) != want {
			t.Errorf("%s: %d probes, want %d", what, len(pings), want)
		}
	}
	expect("overloaded", d.PingProviders(start, providers, true), overloadedAtOnce)
	expect("not overloaded", d.PingProviders(start, providers, false), providersAtOnce-overloadedAtOnce)
	d.Answered(start, providers[0], nil) // this probe fails
	expect("just failed", d.PingProviders(start, providers[:1], false), 0)
	expect("one free slot", d.PingProviders(start, providers, false), 1)
}

// In a full view, a newly measured peer waits for a regular round. If it is a provider, it is grouped within providerDelay
// instead, and needs no further probe.
func TestMeasuredProviderIsGroupedAtOnce(t *testing.T) {
	d := tracker(view.MaxServers, TrackerConfig{})
	d.Round(start)
	d.measured(start, 0, providerSamples, time.Millisecond)
	if pings := d.PingProviders(start, d.cfg.View.IDs()[:1], false); len(pings) > 0 || d.NextRound().Sub(start) > providerDelay {
		t.Errorf("got %d probes and the next round in %s, want none and a round within %s",
			len(pings), d.NextRound().Sub(start), providerDelay)
	}
}

// A provider whose RTTs vary widely is probed until it has Kept samples, with Enough from each probe.
func TestNoisyProviderIsProbedMoreOften(t *testing.T) {
	d := tracker(1, TrackerConfig{})
	probes := 0
	for now := start; now.Sub(start) < time.Minute; now = now.Add(time.Second) {
		for _, p := range d.PingProviders(now, d.cfg.View.IDs(), false) {
			d.Answered(now, p.To, []time.Duration{10 * time.Millisecond, 20 * time.Millisecond, 90 * time.Millisecond})
			probes++
		}
	}
	if want := Kept/Enough + 1; probes != want {
		t.Errorf("%d probes, want %d", probes, want)
	}
}

// Each shuffle makes callers connect to other providers, so only the regular rounds shuffle.
func TestMeasuringProvidersKeepsTheOrder(t *testing.T) {
	d := tracker(12, TrackerConfig{})
	d.Round(start)
	before := ids(d.Order(start))
	for _, p := range d.PingProviders(start, before[:8], false) {
		d.Answered(start, p.To, slices.Repeat([]time.Duration{time.Millisecond}, p.Count))
	}
	// The first round is the early one that groups the providers, and the second is the regular one.
	for _, wantShuffled := range []bool{false, true} {
		now := d.NextRound()
		d.Round(now)
		places := d.Order(now)
		shuffled := !slices.Equal(ids(places), before)
		if places[0].Group != "A" || shuffled != wantShuffled || now.Sub(start) > rebuildEvery {
			t.Errorf("after %s, want a shuffle: %t; got %v", now.Sub(start), wantShuffled, ids(places))
		}
	}
}
