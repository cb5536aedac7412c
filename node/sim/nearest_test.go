package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// globe returns a scenario's regions at random points on a globe whose far side is 300 ms away.
func globe(regions int) string {
	var text strings.Builder
	r, lat, lon := rand.New(rand.NewPCG(1, 1)), make([]float64, regions), make([]float64, regions)
	for i := range regions {
		lat[i], lon[i] = math.Asin(2*r.Float64()-1), 2*math.Pi*r.Float64()
		fmt.Fprintf(&text, "region r%d 1\n", i)
		for j := range i {
			angle := math.Acos(math.Sin(lat[i])*math.Sin(lat[j]) + math.Cos(lat[i])*math.Cos(lat[j])*math.Cos(lon[i]-lon[j]))
			fmt.Fprintf(&text, "rtt r%d r%d %.0fms\n", i, j, 1+300*angle/math.Pi)
		}
	}
	return text.String()
}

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
			if near, far := g.Members[0].Distance, g.Members[len(g.Members)-1].Distance; far > 3*near+20*time.Millisecond {
				t.Errorf("%s has a group that is too wide: %s to %s", n.name, near, far)
			}
		}
	}
}

// useService does for one second what a connection to lateService does beside Maintain. It returns
// the number of pinned providers in each region.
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

// Of 24 providers that join after the views are full, two are in region b.
func TestProvidersBeyondTheView(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := plan("nodes 70\ntoken\nstart 10s\nlength 1h\nregion a 1000000\nregion b 1\nrtt a b 80ms")
	p.View = smallView
	testutil.Bubble(t, func(t *testing.T) {
		s, l := scale{T: t, fleet: newFleet(t, p, 1)}, wire.Lookup{Service: lateService}
		time.Sleep(20 * time.Second)
		busy, remote := s.running()[30], s.add(1)[0]
		s.locked(func() { remote.region = 1 })
		s.add(22, lateService)
		time.Sleep(10 * time.Second)
		for _, m := range []*member{busy, remote} {
			go m.finder.Maintain(t.Context(), l, func() <-chan struct{} { return nil }, func() {})
			s.useService(m)
		}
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
			return max(pinned[0]-lookup.MaxProviders, lookup.MaxProviders-pinned[0]) + pinned[1]
		})
	})
}
