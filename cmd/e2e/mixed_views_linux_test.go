package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// A network larger than the view, in which every other member runs the previous release, stays connected when its oldest
// members are killed. Both binaries must be built to allow small views, which ".ci/run mixed_views" does.
func TestMixedVersionsBeyondTheView(t *testing.T) {
	const members, viewSize, killed = 48, 20, 21
	sites := startMixed(t, members, viewSize, func(i int) bool { return i%2 == 0 })

	expectConnected(t, sites)
	for _, s := range sites[:2] {
		if listed := len(strings.Fields(s.run("peers", "-o", "name"))); listed >= members-1 {
			t.Fatalf("%s lists all %d peers, want a partial view", s.name, listed)
		}
	}
	expectDeaths(t, sites, nil)
	expectInspectionBeyondTheView(t, sites)

	for _, s := range sites[:killed] {
		s.kill()
	}
	expectConnected(t, sites[killed:], cli.ExitUnreachable) // a node that lists a dead server fails its queries
	expectDeaths(t, sites[killed:], sites[:killed])
}

// No member of a network larger than the view reports a leave as a death, whichever of them run the previous release.
func TestMixedVersionsBeyondTheViewReportLeaves(t *testing.T) {
	const members, viewSize = 44, 20
	for _, c := range []struct {
		name       string
		oldServers func(index int) bool
		oldClient  bool
	}{
		{"none", func(int) bool { return false }, false},
		{"one client", func(int) bool { return false }, true},
		{"one server and one client", func(i int) bool { return i == members-1 }, true},
		{"half", func(i int) bool { return i%2 == 0 }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			sites := startMixed(t, members, viewSize, c.oldServers)
			client := newMixedSite(t, members, viewSize, c.oldClient)
			client.run("join", sites[0].run("nominate", "-q", "--mode", "client"), "-q", "--name", client.name)
			client.flags = nil
			client.start()
			client.awaitAnswers(members + 1) // it answers its own query

			// Most views list the oldest members.
			leavers := sites[1:13]
			observers := slices.Concat(sites[:1], sites[13:], []*site{client})
			for _, s := range leavers {
				s.stop()
				for _, observer := range observers {
					observer.awaitNotAlive(s.name)
				}
			}

			expectDeaths(t, observers, nil)
			for _, observer := range []*site{sites[members-1], client} {
				if len(observer.events("left")) == 0 {
					t.Errorf("%s reported no leave", observer.name)
				}
			}
		})
	}
}

// expectInspectionBeyondTheView has the second site check the whole network, and inspect a member that it does not list.
// That member runs the other release.
func expectInspectionBeyondTheView(t *testing.T, sites []*site) {
	t.Helper()
	ops := sites[1]
	out, messages, code := ops.tryLine("doctor --all")
	want := fmt.Sprintf("%d of %d servers checked", len(sites), len(sites))
	if code != cli.ExitDone || !strings.Contains(messages, want) || !strings.Contains(messages, "larger than this node's view") {
		t.Errorf("doctor --all: exit %d, want %q:\n%s%s", code, want, out, messages)
	}

	sites[0].run("roles", "set", "--token", ops.snapshot().Self.Status.StandingToken, api.InspectRole, "-q")
	listed := strings.Fields(ops.run("peers", "-o", "name"))
	target := sites[slices.IndexFunc(sites, func(s *site) bool { return s.binary != ops.binary && !slices.Contains(listed, s.name) })]
	ops.awaitInspection(target)
	ops.expectEveryCommand(target, target.snapshot().Order[0].Name)
}

// startMixed starts servers with small views. isOld selects those that run the previous release.
func startMixed(t *testing.T, members, viewSize int, isOld func(index int) bool) []*site {
	t.Helper()
	sites := make([]*site, members)
	for i := range sites {
		sites[i] = newMixedSite(t, i, viewSize, isOld(i))
	}
	sites[0].found()
	sites[0].start()
	token := sites[0].run("nominate", "-q", "--standing")
	for _, s := range sites[1:] {
		s.run("join", append([]string{token, "-q", "--name", s.name}, s.flags...)...)
		s.start()
	}
	return sites
}

// newMixedSite returns a site with a small view, which runs the previous release or this version.
func newMixedSite(t *testing.T, index, viewSize int, old bool) *site {
	t.Helper()
	oldBinary, newBinary := os.Getenv("SMALL_VIEW_BASELINE_BINARY"), os.Getenv("SMALL_VIEW_BINARY")
	if oldBinary == "" || newBinary == "" {
		t.Skip("SMALL_VIEW_BASELINE_BINARY or SMALL_VIEW_BINARY is not set")
	}

	version, binary := "new", newBinary
	if old {
		version, binary = "old", oldBinary
	}
	s := newSite(t, fmt.Sprint(version, "-", index))
	s.binary = binary
	s.env = []string{fmt.Sprint("G2G_VIEW_SIZE=", viewSize), "GOMAXPROCS=1"}
	return s
}

// awaitNotAlive returns once s does not list the named peer as alive.
func (s *site) awaitNotAlive(name string) {
	s.t.Helper()
	gone := func() bool {
		return !slices.ContainsFunc(s.snapshot().Peers, func(p api.PeerView) bool { return p.Name == name && p.State == "alive" })
	}
	if !awaitReady(nil, gone) {
		s.t.Fatalf("%s still lists %s as alive", s.name, name)
	}
}

// expectConnected has the first two and the last two sites query all sites, repeatedly for 45 s, while views change. A
// query is retried, because a busy machine can make it miss a member.
func expectConnected(t *testing.T, sites []*site, tolerated ...int) {
	t.Helper()
	var longest time.Duration
	poll := time.Tick(3 * time.Second)
	for began := time.Now(); time.Since(began) < 45*time.Second; <-poll {
		for _, s := range slices.Concat(sites[:2], sites[len(sites)-2:]) {
			longest = max(longest, s.awaitAnswers(len(sites), tolerated...))
		}
	}
	t.Logf("the longest wait for the answers of all %d members was %s", len(sites), longest.Round(time.Millisecond))
}

// awaitAnswers repeats a query until it gets the given number of answers, and returns how long that took. The
// query must also succeed, or end with one of the tolerated exit statuses.
func (s *site) awaitAnswers(want int, tolerated ...int) time.Duration {
	s.t.Helper()
	poll := time.Tick(time.Second / 2)
	for began := time.Now(); ; <-poll {
		out, status := s.try("query", "--timeout", "5s", "-o", "name")
		answers := strings.Fields(string(out))
		accepted := status == cli.ExitDone || slices.Contains(tolerated, status)
		if accepted && len(answers) == want {
			return time.Since(began)
		}
		if time.Since(began) > clitest.Timeout {
			s.t.Fatalf("%s: %d of %d members answered a query: %v, status %d", s.name, len(answers), want, answers, status)
		}
	}
}

// expectDeaths checks that the observers have reported only killed members as dead, and some of them if there are any.
func expectDeaths(t *testing.T, observers, killed []*site) {
	t.Helper()
	reported := map[string]bool{}
	for _, s := range observers {
		var events []api.EventView
		if err := json.Unmarshal([]byte(s.run("events", "-o", "json")), &events); err != nil {
			t.Fatalf("%s: g2g events: %v", s.name, err)
		}
		for _, e := range events {
			if e.Kind != "dead" {
				continue
			}
			reported[e.Name] = true
			if !slices.ContainsFunc(killed, func(k *site) bool { return k.name == e.Name }) {
				t.Errorf("%s reported the healthy member %s as dead: %s", s.name, e.Name, e.Detail)
			}
		}
	}

	t.Logf("%d members were killed, and %d reported dead", len(killed), len(reported))
	if len(killed) > 0 && len(reported) == 0 {
		t.Error("no killed member was reported dead")
	}
}
