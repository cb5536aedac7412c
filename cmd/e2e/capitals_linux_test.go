package e2e

import (
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// The last release refuses capitals in a name. It starts from the files that commands have written from such names, and its
// node finds the members that today's commands are given with capitals.
func TestCapitalsBesideTheLastRelease(t *testing.T) {
	parallel(t)
	release := oldSite(t).binary
	founder := newSite(t, "Build-Server")
	joiner := newSite(t, "Office-PC")

	founder.found()
	founder.binary = release
	founder.start()

	joiner.join(founder)
	joiner.run("config", "set", "name", "Office-PC-2")
	joiner.run("config", "set", "relay.use", "Build-Server")
	joiner.binary = release
	joiner.start()

	for s, want := range map[*site]string{founder: "build-server", joiner: "office-pc-2"} {
		if got := s.ready["name"]; got != want {
			t.Errorf("the last release runs under the name %q, want %q", got, want)
		}
	}

	founder.binary = "" // for commands; the node keeps running the release
	await(t, []*site{founder}, "peer:Office-PC-2=alive")
	clitest.WantContains(t, founder.run("roles", "Office-PC-2"), "office-pc-2")
}
