package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// globe returns a scenario's regions at random points on a globe whose far side is 300 ms away.
func globe(regions int) string {
	var text strings.Builder
	r := rand.New(rand.NewPCG(1, 1))
	lat, lon := make([]float64, regions), make([]float64, regions)
	for i := range regions {
		lat[i], lon[i] = math.Asin(2*r.Float64()-1), 2*math.Pi*r.Float64()
		fmt.Fprintf(&text, "region r%d 1\n", i)
		for j := range i {
			// The RTT grows with the great-circle angle between the two regions.
			angle := math.Acos(math.Sin(lat[i])*math.Sin(lat[j]) + math.Cos(lat[i])*math.Cos(lat[j])*math.Cos(lon[i]-lon[j]))
			fmt.Fprintf(&text, "rtt r%d r%d %.0fms\n", i, j, 1+300*angle/math.Pi)
		}
	}
	return text.String()
}

// When distances vary continuously, every node still forms several latency groups, and none is too wide: its farthest
// member is at most three times as far as its nearest, plus 20 ms.
func TestGroupsOnAGlobe(t *testing.T) {
	t.Parallel()
	w := testutil.Must(newWorld(plan("nodes 18\nlength 3m\njitter 5%\n"+globe(40)), 1))
	w.run(w.plan.Length)
	for _, n := range w.nodes {
		groups := n.machine.Snapshot(n.clock()).Groups
		if len(groups) < 2 {
			t.Errorf("%s has %d groups, want at least 2", n.name, len(groups))
		}
		for _, g := range groups {
			if near, far := g.Members[0].RTT, g.Members[len(g.Members)-1].RTT; far > 3*near+20*time.Millisecond {
				t.Errorf("%s has a group that is too wide: %s to %s", n.name, near, far)
			}
		}
	}
}

// useService waits one second, and then has the caller measure the providers of lateService in its view, as a
// connection to that service would. It returns the number of pinned providers in each region.
func (s scale) useService(caller *member) (pinned [2]int) {
	time.Sleep(time.Second)
	testutil.NoError(s.T, caller.loop(s.Context(), func(now time.Time, m *gossip.Machine) {
		var ids []pki.ID
		for _, e := range m.Entries() {
			if slices.Contains(e.Serves, lateService) {
				ids = append(ids, e.ID)
				if e.Pinned {
					pinned[s.members[e.ID].region]++
				}
			}
		}
		m.MeasureProviders(now, ids)
	}))
	return pinned
}

// A caller keeps the nearest providers of a service in its view, and more of them while it is busy. Of 24 providers
// that join after the views are full, 22 are in region a (index 0) and two in region b (index 1).
func TestProvidersBeyondTheView(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	// The weights put practically all nodes in region a. The test moves a few to region b itself.
	p := plan("nodes 70\ntoken\nstart 10s\nlength 1h\nregion a 1000000\nregion b 1\nrtt a b 80ms")
	p.View = smallView
	testutil.Bubble(t, func(t *testing.T) {
		s := scale{T: t, fleet: newFleet(t, p, 1)}
		l := wire.Lookup{Service: lateService}
		time.Sleep(20 * time.Second)
		// There are two callers: busy is an ordinary node in region a, and remote is in region b.
		busy := s.running()[30]
		remote := s.add(1)[0]
		s.locked(func() { remote.region = 1 })
		s.add(22, lateService)
		time.Sleep(10 * time.Second)
		for _, m := range []*member{busy, remote} {
			go m.finder.Maintain(t.Context(), l, func() <-chan struct{} { return nil }, func() {})
			s.useService(m)
		}
		// The two providers near remote appear only after it has chosen far ones.
		for _, m := range s.add(2, lateService) {
			s.locked(func() { m.region = 1 })
		}
		s.until("a caller with eight far providers finds a near one", 5*time.Minute, func() int { return 1 - s.useService(remote)[1] })
		s.until("a busy caller finds all", 2*time.Minute, func() int {
			busy.finder.Widen(l)
			pinned := s.useService(busy)
			return 24 - pinned[0] - pinned[1]
		})
		s.until("it returns to the nearest eight", 6*time.Minute, func() int {
			pinned := s.useService(busy)
			// This is 0 when exactly MaxProviders are pinned, all of them in region a.
			return max(pinned[0]-lookup.MaxProviders, lookup.MaxProviders-pinned[0]) + pinned[1]
		})
	})
}
