package inspect

import (
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// --sort orders peers by one or more keys, reverses a key after a minus, and rejects unknown or empty keys.
func TestSort(t *testing.T) {
	// In the fixture, node-b is alive with a heartbeat age of 0.3s, node-d is late at 12s, and node-c is dead at
	// 40s. All have the same depth, and their sequence numbers rise from b to d. Only node-b has a seed address,
	// and only node-d has no last exchange. Names break ties.
	for text, want := range map[string][]string{
		"name":            {"node-b", "node-c", "node-d"},
		"-name":           {"node-d", "node-c", "node-b"},
		"age":             {"node-b", "node-d", "node-c"},
		"-age":            {"node-c", "node-d", "node-b"},
		"state":           {"node-b", "node-d", "node-c"},
		"depth,-sequence": {"node-d", "node-c", "node-b"},
		"-seeds":          {"node-b", "node-c", "node-d"},
		"last_exchange":   {"node-d", "node-b", "node-c"},
		"-last-exchange":  {"node-b", "node-c", "node-d"},
	} {
		choice, err := parseChoice(nil, text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := names(choice.of(api.SnapshotOf(clitest.FakeSnapshot()).Peers)); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{"", "agee", "name,", "--age"} {
		if _, err := parseSort(text); err == nil || cli.CodeOf(err) != cli.ExitUsage {
			t.Errorf("sort %q: %v, want a usage error", text, err)
		}
	}
}

// The title of every column of g2g peers is a valid sort key, in upper case and also reversed in lower case.
func TestEveryColumnIsASortKey(t *testing.T) {
	titles := []string{"VIA", "ROLES"}
	for _, c := range PeerListing.Columns {
		titles = append(titles, c.Title)
	}
	for _, title := range titles {
		if _, err := parseSort(title + ",-" + strings.ToLower(title)); err != nil {
			t.Errorf("%s: %v", title, err)
		}
	}
}

func names(peers []api.PeerView) []string {
	var all []string
	for _, p := range peers {
		all = append(all, p.Name)
	}
	return all
}
