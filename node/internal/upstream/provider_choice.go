package upstream

import (
	"slices"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Choice applies a filter to one snapshot.
type Choice struct {
	Filter
	From     Snapshot
	Identify func(pki.ID) allow.Member // returns what the allow list must know about a member
}

// Choose applies a filter to a snapshot. A provider need not have a sibling that no known member offers, such as a service
// that is not deployed yet, as long as it has another.
func Choose(f Filter, from Snapshot, identify func(pki.ID) allow.Member) Choice {
	if len(f.Siblings) > 1 {
		offered := lists.Filter(f.Siblings, func(sibling Filter) bool {
			return slices.ContainsFunc(from.Order(), sibling.Selects) || slices.ContainsFunc(from.Absent(), sibling.Selects)
		})
		if len(offered) > 0 {
			f.Siblings = offered
		}
	}
	return Choice{Filter: f, From: from, Identify: identify}
}

// Offering yields the available members that offer the service, healthy or not, and why each cannot take calls.
func (c Choice) Offering(yield func(gossip.Place, Reasons) bool) {
	for _, p := range c.From.Order() {
		if c.Offer(p).Name == "" { // spares most members the other checks
			continue
		}
		if !yield(p, c.Check(p, c.Identify(p.ID))) {
			return
		}
	}
}

// Serving is like Offering, but leaves out the members with a reason in [NotServing], and is usually much faster.
func (c Choice) Serving(yield func(gossip.Place, Reasons) bool) {
	if c.Selector.Service == AnyService || c.Unadvertised { // no selector describes them
		c.Offering(func(p gossip.Place, reasons Reasons) bool { return reasons.Has(NotServing) || yield(p, reasons) })
		return
	}

	for _, p := range c.From.Serving(c.text) {
		// The snapshot has decided about NotServing. A program's own network may list members without their offers.
		if !yield(p, c.Check(p, c.Identify(p.ID))&^NotServing) {
			return
		}
	}
}

// Usable returns the members that may get calls, in query order.
func (c Choice) Usable() (places []gossip.Place) {
	for p, reasons := range c.Serving {
		if reasons == 0 {
			places = append(places, p)
		}
	}
	return places
}

// Standby returns the members that could get calls if their backends were healthy. They may have recovered.
func (c Choice) Standby() (places []gossip.Place) {
	for p, reasons := range c.Offering {
		if reasons == Unhealthy {
			places = append(places, p)
		}
	}
	return places
}

// LastResorts returns the members that could get calls if they were in the query order.
func (c Choice) LastResorts() []LastResort {
	return lists.Filter(c.From.LastResorts(), func(r LastResort) bool { return c.Check(r.Place, c.Identify(r.ID)) == 0 })
}

// AllHave reports whether a call can go to some member, and the offer of each such member has a flag. That includes those
// on standby.
func (c Choice) AllHave(flag view.OfferFlags) bool {
	found := false
	for p, reasons := range c.Offering {
		if reasons&^Unhealthy == 0 && !c.Offer(p).Has(flag) {
			return false
		}
		found = found || reasons == 0
	}
	return found
}

// Excluded returns a member that only the allow list keeps out, unless another is usable. It prefers one that is in the
// list but evicted.
func (c Choice) Excluded() (id pki.ID, ok bool) {
	for p, reasons := range c.Serving {
		if reasons == 0 {
			return pki.ID{}, false
		}
		onlyByList := reasons&^NotAllowed == 0
		if onlyByList && (!ok || c.Allow.Matches(p.ID)) {
			id, ok = p.ID, true
		}
	}
	return id, ok
}

// MissesByTags reports whether some of the members offer the service, but no provider has the selector's tags. If one that
// has them is only absent, the tags are not to blame.
func (c Choice) MissesByTags(members []gossip.Place) bool {
	offers := func(p gossip.Place) bool { return !c.CheckRecord(p).Has(NoOffer) }
	return slices.ContainsFunc(members, offers) && !slices.ContainsFunc(members, c.Selects) && !slices.ContainsFunc(c.From.Absent(), c.Selects)
}

// SplitPort reports whether no member is usable, although one would be if it provided all of the siblings instead of
// only some. That is the case when a port leads to several different servers.
func (c Choice) SplitPort() bool {
	split := false
	for p, reasons := range c.Offering {
		if reasons == 0 {
			return false
		}
		onlyUnrelated := reasons&^Unhealthy == Unrelated
		if onlyUnrelated && c.siblingsAt(p, c.Identify(p.ID)) > 0 {
			split = true
		}
	}
	return split
}
