package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A client-mode member keeps its servers when it restarts, and they list it again after their own restarts.
func TestClientKeepsItsServersAcrossRestarts(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	var servers []*site
	for i := range 7 {
		servers = append(servers, newSite(t, fmt.Sprint("server-", i)))
	}
	network(t, servers)
	client := newSite(t, "laptop")
	client.flags = nil
	client.run("join", servers[0].run("nominate", "-q", "--mode", "client"), "-q", "--name", client.name)
	client.start()

	listing := func(filter string) []*site {
		return slices.DeleteFunc(slices.Clone(servers), func(s *site) bool {
			names := s.run("peers", "-f", "state:alive", "-f", filter, "-o", "name", "--allow-empty")
			return !slices.Contains(strings.Fields(names), client.name)
		})
	}
	var own []*site
	pollUntil(t, clitest.Timeout, func() error {
		if own = listing("mode:client"); len(own) < 3 {
			return fmt.Errorf("%d servers list the client, want 3", len(own))
		}
		return nil
	})
	awaitListing := func(filter string) {
		t.Helper()
		pollUntil(t, clitest.Timeout, func() error {
			now := listing(filter)
			for _, s := range own {
				if !slices.Contains(now, s) {
					return fmt.Errorf("%s listed the client at first, but does not with the filter %s", s.name, filter)
				}
			}
			return nil
		})
	}

	// The tag shows which servers know the new program.
	client.restart()
	client.run("tags", "set", "run=second")
	awaitListing("tag:run=second")

	for _, s := range own {
		s.restart()
	}
	awaitListing("mode:client")
}
