package gossip

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

const (
	configuredAddress = "192.168.1.2:1"
	observedAddress   = "192.0.2.1:1"
)

// newRelayedBench returns a node with an observed address and two working relays.
func newRelayedBench(t *testing.T) bench {
	b := newBench(t, 1, "a 198.51.100.1", "b 203.0.113.1")
	b.runReachTest(func(string) *ReachResponse { return &ReachResponse{Error: "timeout"} })
	b.cfg.Observe = true
	b.cfg.Addresses = []string{configuredAddress, observedAddress}
	for _, relay := range b.WantedRelays() {
		b.RelayUp(startTime, relay.ID, RelayState{Dialed: relay.Addresses[0]})
	}
	if c := b.MemberRecord(); len(c.Addresses) != 2 || len(c.Relays) != 2 {
		t.Fatalf("got the addresses %q and the relays %v, want two of each", c.Addresses, c.Relays)
	}
	return b
}

// restarted returns the machine after a restart at startTime, whose settings change has edited.
func (b bench) restarted(change func(*Settings)) *Machine {
	before := b.Reach()
	reach := &Reach{Relays: before.Relays}
	testutil.NoError(b.nw.t, json.Unmarshal(testutil.Must(json.Marshal(before)), reach))

	cfg := b.cfg
	cfg.Addresses = []string{configuredAddress}
	change(&cfg.Settings)
	return testutil.Must(New(cfg, startTime, Saved{Own: b.own, Reach: reach}))
}

// A restarted node advertises its previous paths from its first record on. While its view is empty, it keeps the relays
// for relayGrace.
func TestRestartedNodeKeepsItsPaths(t *testing.T) {
	b := newRelayedBench(t)
	before := b.MemberRecord()
	m := b.restarted(func(*Settings) {})
	wantSamePaths := func(since time.Duration) {
		t.Helper()
		c := m.MemberRecord()
		samePaths := slices.Equal(c.Addresses, before.Addresses) && slices.Equal(c.Relays, before.Relays)
		if !samePaths || c.OffersRelay != before.OffersRelay || !slices.Equal(m.WantedRelays(), b.WantedRelays()) {
			t.Fatalf("after %s: got %q, %v and %d wanted relays, want %q, %v and 2",
				since, c.Addresses, c.Relays, len(m.WantedRelays()), before.Addresses, before.Relays)
		}
	}

	wantSamePaths(0)
	m.Advance(startTime)
	if !m.Effects().Relays {
		t.Error("the driver was not asked to open the streams to the relays")
	}
	for since := time.Duration(0); since < relayGrace; since += checkInterval {
		m.Advance(startTime.Add(since))
		wantSamePaths(since)
	}

	for since := relayGrace; since < 2*relayGrace; since += checkInterval {
		m.Advance(startTime.Add(since))
	}
	if relays := m.MemberRecord().Relays; len(relays) > 0 || len(m.WantedRelays()) > 0 {
		t.Errorf("got the relays %v long after the restart, want none that the view lacks", relays)
	}
}

func TestChangedSettingsDropThePreviousPaths(t *testing.T) {
	both := []string{configuredAddress, observedAddress}
	for name, c := range map[string]struct {
		change    func(*Settings)
		addresses []string
		relays    int
	}{
		"another address": {func(s *Settings) { s.Addresses = []string{"192.168.1.3:1"} }, []string{"192.168.1.3:1"}, 0},
		"no observation":  {func(s *Settings) { s.Observe = false }, []string{configuredAddress}, 2},
		"no relays":       {func(s *Settings) { s.Relay.Use = nil }, both, 0},
		"another relay":   {func(s *Settings) { s.Relay.Use = []string{"a", "c"} }, both, 0},
	} {
		m := newRelayedBench(t).restarted(c.change)
		if got := m.MemberRecord(); !slices.Equal(got.Addresses, c.addresses) || len(got.Relays) != c.relays || len(m.WantedRelays()) != c.relays {
			t.Errorf("%s: got %q, %v and %d wanted relays, want %q and %d relays",
				name, got.Addresses, got.Relays, len(m.WantedRelays()), c.addresses, c.relays)
		}
	}
}
