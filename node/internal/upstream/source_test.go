package upstream

import (
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A balancer gets last resorts only while no provider is usable, and waits only for one that could take its calls.
func TestSourceListsProviders(t *testing.T) {
	const app = view.OfferApplication | view.OfferTCP
	silent := func(p gossip.Place) []LastResort {
		return []LastResort{{Place: p, Doubt: patience.Doubt{Recent: true}}}
	}
	for _, c := range []struct {
		name                string
		node                fakeNode
		usable, standby     string
		awaited, blamesList bool
	}{
		{
			name: "healthy", usable: "n1", standby: "n2",
			node: fakeNode{order: []gossip.Place{member(1, "prod", app), member(2, "prod", app|view.OfferUnhealthy)}, resorts: silent(member(3, "prod", app))},
		},
		{name: "silent", node: fakeNode{resorts: silent(member(1, "prod", app))}, usable: "n1", awaited: true},
		{name: "silent with other tags", node: fakeNode{resorts: silent(member(1, "staging", app))}},
		{name: "silent with another protocol", node: fakeNode{resorts: silent(member(1, "prod", view.OfferTCP))}},
		{name: "silent and unlisted", node: fakeNode{resorts: silent(member(9, "prod", app))}},
		{name: "unhealthy and unlisted", node: fakeNode{order: []gossip.Place{member(9, "prod", app|view.OfferUnhealthy)}}},
		{name: "unlisted", node: fakeNode{order: []gossip.Place{member(9, "prod", app)}}, blamesList: true},
		{name: "listed with another protocol", node: fakeNode{order: []gossip.Place{member(1, "prod", view.OfferTCP)}}},
		{name: "the node itself", node: fakeNode{own: new(member(1, "prod", app))}},
	} {
		list := config.Allow(pki.ID{1}.String(), pki.ID{2}.String(), pki.ID{3}.String())
		target := Target{Service: "db?env=prod", Application: true}
		got := ProgramResolver(&c.node, patience.Patient, list)(target).Providers()

		if names(got.Usable) != c.usable || names(got.Standby) != c.standby {
			t.Errorf("%s: got %q and %q on standby, want %q and %q", c.name, names(got.Usable), names(got.Standby), c.usable, c.standby)
		}
		if want := (Doubt{LastResort: c.awaited, Awaited: c.awaited}); got.Doubt != want || (len(c.node.awaited) > 0) != c.awaited {
			t.Errorf("%s: got %+v and probes of %v, want %+v", c.name, got.Doubt, c.node.awaited, want)
		}
		if (got.WhyNone != nil) != c.blamesList {
			t.Errorf("%s: got the reason %v, want one: %t", c.name, got.WhyNone, c.blamesList)
		}
	}
}
