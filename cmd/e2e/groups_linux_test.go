package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// TestGroupsOfProcesses runs nodes in four regions with simulated latency, and logs how long it takes until every node has the
// correct latency groups and a query order that alternates far and near. GROUPS_NODES (default 4) and GROUPS_REGIONS change the
// size. GROUPS_HOGS=60 then saturates the CPUs for 60 seconds, during which no node may regroup. GROUPS_MOVE=1 moves a node to
// another region, and all nodes must regroup it within 6 minutes.
func TestGroupsOfProcesses(t *testing.T) {
	testenv.Long(t)
	n, regions := envInt(t, "GROUPS_NODES", 4), envInt(t, "GROUPS_REGIONS", len(regionBands))
	hogs, move := envInt(t, "GROUPS_HOGS", 0), envInt(t, "GROUPS_MOVE", 0)
	if regions < 1 || regions > len(regionBands) {
		t.Fatalf("GROUPS_REGIONS=%d is not 1 to %d", regions, len(regionBands))
	}
	l := newLab(t, n)
	f := &regionNetwork{lab: l, delayer: l.delay(func(i int) int { return i % regions }), sites: l.sites()}
	network(t, f.sites)
	took := f.awaitCorrect(correctWithin)
	t.Logf("%d nodes in %d regions: all groups correct %s after convergence; load %.1f", n, regions, took, bench.LoadAverage())
	if hogs > 0 {
		f.hog(time.Duration(hogs) * time.Second)
	}
	if move > 0 {
		f.delayer.move(l.hosts[0], regions-1)
		took = f.awaitCorrect(movedWithin)
		t.Logf("a node that moved is regrouped by all after %s; load %.1f", took, bench.LoadAverage())
	}
}

const (
	correctWithin = 5 * time.Minute // for a busy machine, on which nodes measure later
	movedWithin   = 6 * time.Minute
	groupsPoll    = time.Second // between two polls of all nodes
)

// A regionNetwork is a set of nodes on hosts with a delayer between them.
type regionNetwork struct {
	lab     *lab
	delayer *delayer
	sites   []*site
}

// awaitCorrect waits until every node has the correct groups and query order, and returns how long that took.
func (f *regionNetwork) awaitCorrect(limit time.Duration) time.Duration {
	f.lab.t.Helper()
	began := time.Now()
	tick := time.NewTicker(groupsPoll)
	defer tick.Stop()
	for {
		mismatch := f.mismatch()
		took := time.Since(began)
		switch {
		case mismatch == "":
			return took.Round(time.Second)
		case took > limit:
			f.lab.t.Fatalf("the groups or the order are still wrong after %s: %s", limit, mismatch)
		}
		<-tick.C
	}
}

// mismatch describes the first node whose groups or query order are wrong. It returns "" if there is none.
func (f *regionNetwork) mismatch() string {
	f.lab.t.Helper()
	for i, s := range f.sites {
		p := s.snapshot()
		if mismatch := f.groupMismatch(i, p); mismatch != "" {
			return mismatch
		}
		var letters []string
		for _, place := range p.Order {
			letters = append(letters, place.Group)
		}
		if want := alternating(p.Groups); !slices.Equal(letters, want) {
			return fmt.Sprintf("%s has the query order %v, want %v", s.name, letters, want)
		}
	}
	return ""
}

// groupMismatch describes how the groups in p, the snapshot of the site with the given index, differ from the expected ones.
// It returns "" if they match.
func (f *regionNetwork) groupMismatch(index int, p api.Snapshot) string {
	var got []string
	for _, g := range p.Groups {
		var names []string
		for _, m := range g.Members {
			names = append(names, m.Name)
		}
		slices.Sort(names)
		got = append(got, strings.Join(names, " "))
	}
	if want := f.wantGroups(index); !slices.Equal(got, want) {
		return fmt.Sprintf("%s has the groups %q, want %q; it measured %s", f.sites[index].name, got, want, measured(p))
	}
	return ""
}

// measured describes a node's RTT estimate for each peer, with the median and the 99th percentile.
func measured(p api.Snapshot) string {
	var texts []string
	for _, peer := range p.Peers {
		if peer.LatencyMS != nil && peer.MedianMS != nil && peer.P99MS != nil {
			texts = append(texts, fmt.Sprintf("%s %s (%s, %s)", peer.Name, cli.Fractional(*peer.LatencyMS), cli.Fractional(*peer.MedianMS), cli.Fractional(*peer.P99MS)))
		}
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

// wantGroups returns the groups that a node should have, farthest first.
func (f *regionNetwork) wantGroups(index int) (groups []string) {
	namesByRTT := map[time.Duration][]string{}
	for i, s := range f.sites {
		if i != index {
			band := f.delayer.band(f.lab.hosts[index], f.lab.hosts[i])
			namesByRTT[band] = append(namesByRTT[band], s.name)
		}
	}
	for _, band := range slices.Backward(regionBands[:]) {
		if names := namesByRTT[band]; len(names) > 0 {
			slices.Sort(names)
			groups = append(groups, strings.Join(names, " "))
		}
	}
	return groups
}

// alternating returns the group of each position in the expected query order: the farthest, the nearest, and so on toward the
// middle, repeated until all groups are empty.
func alternating(groups []api.GroupView) (letters []string) {
	remaining, total := make([]int, len(groups)), 0
	for i, g := range groups {
		remaining[i] = len(g.Members)
		total += remaining[i]
	}
	for len(letters) < total {
		for turn := range groups {
			i := turn / 2
			if turn%2 == 1 {
				i = len(groups) - 1 - i
			}
			if remaining[i] > 0 {
				remaining[i]--
				letters = append(letters, groups[i].Letter)
			}
		}
	}
	return letters
}

// hog saturates every CPU for the given time. It fails the test if a node regroups during that time or within hogMargin of it.
func (f *regionNetwork) hog(length time.Duration) {
	t := f.lab.t
	t.Helper()
	regroupings := f.watch("before the hogs", hogMargin)
	var hogs []*exec.Cmd
	for range runtime.NumCPU() {
		c := exec.Command("sh", "-c", "while :; do :; done")
		bench.KillWithParent(c)
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		hogs = append(hogs, c)
	}
	regroupings += f.watch(fmt.Sprintf("while %d hogs run", len(hogs)), length)
	for _, c := range hogs {
		_ = c.Process.Kill()
		_ = c.Wait() // it was killed
	}
	regroupings += f.watch("after the hogs", hogMargin)
	if regroupings > 0 {
		t.Errorf("got %d regroupings, want none because no node moved", regroupings)
	}
}

// hogMargin is how long the groups are watched before and after the CPU load.
const hogMargin = 30 * time.Second

// watch polls the groups of all nodes for the given time, reports wrong ones, and returns the number of regroupings.
func (f *regionNetwork) watch(when string, length time.Duration) (regroupings int) {
	t := f.lab.t
	t.Helper()
	began := time.Now()
	tick := time.NewTicker(groupsPoll)
	defer tick.Stop()
	polls, mismatches, reported := 0, 0, map[int]bool{}
	for time.Since(began) < length {
		for i, s := range f.sites {
			polls++
			if mismatch := f.groupMismatch(i, s.snapshot()); mismatch != "" {
				mismatches++
				if !reported[i] {
					t.Errorf("%s: %s", when, mismatch)
				}
				reported[i] = true
			}
		}
		<-tick.C
	}
	regroupings = f.regroupings(began)
	t.Logf("%s: %d polls of the groups of %d nodes in %s, %d of them wrong, %d regroupings; load %.1f", when, polls, len(f.sites),
		time.Since(began).Round(time.Second), mismatches, regroupings, bench.LoadAverage())
	return regroupings
}

// regroupings logs and counts the regrouped events of all nodes since the given time.
func (f *regionNetwork) regroupings(since time.Time) (n int) {
	f.lab.t.Helper()
	for _, s := range f.sites {
		s.ask(func(ctx context.Context, c *api.Client) error {
			return c.Events(ctx, time.Since(since)+time.Second, false, func(e api.EventView) error {
				if e.Kind == "regrouped" && e.Time.After(since) {
					n++
					f.lab.t.Logf("%s: %s", s.name, e.Detail)
				}
				return nil
			})
		})
	}
	return n
}
