package checks

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
)

// Every documented kind of event must have a counter, except for the admin API's gap marker.
func TestEveryEventHasACounter(t *testing.T) {
	page, err := os.ReadFile(inManual("reference/events.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, events, _ := strings.Cut(string(page), "\n## Events\n")
	rows := regexp.MustCompile("(?m)^\\| `([a-z_-]+)` \\| (?:info|warning|error)").FindAllStringSubmatch(events, -1)
	if len(rows) < len(gossip.Kinds()) {
		t.Errorf("found %d kinds of events in the manual, want at least %d", len(rows), len(gossip.Kinds()))
	}
	for _, row := range rows {
		kind := gossip.Kind(row[1])
		if kind != core.KindGap && !slices.Contains(gossip.Kinds(), kind) {
			t.Errorf("gossip.Kinds lacks %s, so it has no counter", kind)
		}
	}
}
