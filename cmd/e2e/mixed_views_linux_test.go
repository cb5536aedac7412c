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
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// A network larger than the view, in which every other member runs the latest release, stays connected when its oldest
// members are killed. Both binaries must be built to allow small views, which ".ci/run mixed_views" does.
func TestMixedVersionsBeyondTheView(t *testing.T) {
	const members, viewSize, killed = 48, 20, 21
	versions := []struct{ name, binary string }{
		{"old", os.Getenv("SMALL_VIEW_BASELINE_BINARY")},
		{"new", os.Getenv("SMALL_VIEW_BINARY")},
	}
	if versions[0].binary == "" || versions[1].binary == "" {
		t.Skip("SMALL_VIEW_BASELINE_BINARY or SMALL_VIEW_BINARY is not set")
	}

	sites := make([]*site, members)
	for i := range sites {
		version := versions[i%2]
		sites[i] = newSite(t, fmt.Sprint(version.name, "-", i))
		sites[i].binary = version.binary
		sites[i].env = []string{fmt.Sprint("G2G_VIEW_SIZE=", viewSize), "GOMAXPROCS=1"}
	}
	sites[0].found()
	sites[0].start()
	token := sites[0].run("nominate", "-q", "--standing")
	for _, s := range sites[1:] {
		s.run("join", append([]string{token, "-q", "--name", s.name}, s.flags...)...)
		s.start()
	}

	expectConnected(t, sites)
	for _, s := range sites[:2] {
		if listed := len(strings.Fields(s.run("peers", "-o", "name"))); listed >= members-1 {
			t.Fatalf("%s lists all %d peers, want a partial view", s.name, listed)
		}
	}
	expectDeaths(t, sites, nil)

	for _, s := range sites[:killed] {
		s.kill()
	}
	expectConnected(t, sites[killed:])
	expectDeaths(t, sites[killed:], sites[:killed])
}

// expectConnected has the first two and the last two sites query all sites, repeatedly for 45 s, while views change. A
// query is retried, because a busy machine can make it miss a member.
func expectConnected(t *testing.T, sites []*site) {
	t.Helper()
	var longest time.Duration
	poll := time.Tick(3 * time.Second)
	for began := time.Now(); time.Since(began) < 45*time.Second; <-poll {
		for _, s := range slices.Concat(sites[:2], sites[len(sites)-2:]) {
			longest = max(longest, s.awaitAnswers(len(sites)))
		}
	}
	t.Logf("the longest wait for the answers of all %d members was %s", len(sites), longest.Round(time.Millisecond))
}

// awaitAnswers repeats a query until it gets the given number of answers, and returns how long that took.
func (s *site) awaitAnswers(want int) time.Duration {
	s.t.Helper()
	poll := time.Tick(time.Second / 2)
	for began := time.Now(); ; <-poll {
		out, err := s.command("g2g", "query", "--dir", s.dir, "--timeout", "5s", "-o", "name").Output()
		answers := strings.Fields(string(out))
		if err == nil && len(answers) == want {
			return time.Since(began)
		}
		if time.Since(began) > clitest.Timeout {
			s.t.Fatalf("%s: %d of %d members answered a query: %v, error %v", s.name, len(answers), want, answers, err)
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
