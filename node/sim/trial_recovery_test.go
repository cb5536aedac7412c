package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// expectOneNetwork advances by a minute. From limit on, the links that both ends know must connect all survivors.
// Being connected once is not enough, because a node may drop the link that joined two parts.
func (tr *tokenTrial) expectOneNetwork(limit time.Duration) {
	tr.t.Helper()
	var lastSplit time.Duration
	mostParts := 1
	for at := time.Second; at <= time.Minute; at += time.Second {
		tr.advance(time.Second)
		active, _, _ := tr.graphs(tr.upNodes())
		if parts, _ := active.mutual().components(); parts > 1 {
			lastSplit = at
			mostParts = max(mostParts, parts)
		}
	}

	tr.t.Logf("within a minute: at most %d parts, last split at %s", mostParts, lastSplit)
	if lastSplit >= limit {
		tr.t.Errorf("the network was split after %s, want one network within %s", lastSplit, limit)
	}
}

// The oldest members lose power, 300 of them at the default view, which is more than a view holds.
func TestTokenNetworkSurvivesItsOldest(t *testing.T) {
	members, viewSize := trialSize(150, 64)
	tr := newTokenTrial(t, "oldest", members, viewSize)
	tr.advance(100 * time.Second)

	lost := tr.nodes[:min(viewSize*300/256, members/2)]
	tr.apply(fmt.Sprint("stop oldest ", len(lost)))
	tr.expectOneNetwork(15 * time.Second)

	reported := lists.Count(lost, func(n *node) bool { return tr.reported[n.id] })
	t.Logf("%d of %d losses were reported", reported, len(lost))
	if reported < len(lost) {
		t.Errorf("no member reported %d of the losses within a minute", len(lost)-reported)
	}
}

// The partition lasts longer than nodes remember dead peers, and each half can fill its views by itself.
func TestTokenNetworkMergesItsHalves(t *testing.T) {
	members, viewSize := trialSize(72, 24)
	tr := newTokenTrial(t, "oldest", members, viewSize)
	tr.advance(time.Minute)

	tr.apply("split 50%")
	tr.advance(13 * time.Minute)
	tr.apply("heal")
	tr.expectOneNetwork(30 * time.Second)
}

// A fifth of the members join a settled network as a new region.
func TestTokenNetworkOrdersANewRegion(t *testing.T) {
	members, viewSize := trialSize(160, 80)
	tr := newTokenTrial(t, "region", members*4/5, viewSize)
	tr.advance(5 * time.Minute)

	tr.apply("join 25% region new over 40s")
	for minute := 1; minute <= 10; minute++ {
		tr.advance(time.Minute)
		p := tr.presences()[tr.plan.regionNamed("new")]
		t.Logf("minute %d: in %.1f%% of the orders; its members in an order: min %d, median %d",
			minute, 100*p.InOrders, p.MembersMin, p.MembersMedian)
		if p.InOrders >= 0.95 {
			return
		}
	}
	t.Error("after ten minutes, the new region is in under 95% of the query orders")
}
