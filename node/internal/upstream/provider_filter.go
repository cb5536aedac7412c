package upstream

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Balancers, tests of a path and error messages all use [Filter.Check], so that they cannot disagree.

// Reasons is the set of reasons why a member cannot take a caller's calls. Zero means that it can.
type Reasons uint16

// The reasons, in the order in which they matter to a user.
const (
	NoOffer        Reasons = 1 << iota // it does not offer the service
	WrongTags                          // it lacks a tag of the selector
	OtherPeer                          // the caller has chosen another member
	Unrelated                          // it is not an allowed provider of every sibling
	Unsynchronized                     // the allow list names roles, and this node has not fetched the grants yet
	NotListed                          // the allow list does not name it
	WrongProtocol                      // it offers the service with another protocol
	EvictedID                          // the allow list names it, but it has evaded an eviction
	Unhealthy                          // its backend is failing, or its route is draining
)

// Groups of reasons.
const (
	// NotMeant marks a member that the caller has not asked for, so no explanation may blame it.
	NotMeant = NoOffer | WrongTags | OtherPeer | Unrelated

	// NotAllowed marks a member that the allow list keeps out.
	NotAllowed = Unsynchronized | NotListed | EvictedID

	// NotServing marks a member that [Snapshot.Serving] leaves out.
	NotServing = NoOffer | WrongTags | Unhealthy
)

// Has reports whether r includes any of the given reasons.
func (r Reasons) Has(reasons Reasons) bool { return r&reasons != 0 }

// First returns the reason that matters most, or zero.
func (r Reasons) First() Reasons { return r & -r }

// A Filter describes the providers that a caller accepts. The zero value accepts none.
type Filter struct {
	Selector pki.Selector
	Protocol string // of the provider's route; empty for any
	Allow    allow.List
	Peer     pki.ID // if set, the only provider

	// Unadvertised makes Peer a healthy provider over TCP, whatever its member record says. As with a direct connection,
	// a new route or a backend that has just started then works at once.
	Unadvertised bool

	// Siblings are the other services on a forward's port, if this one is reflection or health. Many
	// servers provide those, but each describes only itself, so only a provider of every sibling is asked.
	Siblings []Filter

	text string           // of Selector
	list config.AllowList // as Allow was configured
}

// ForService returns the filter for the providers of a valid selector that the list allows. The name may be [AnyService].
func ForService(selector string, list config.AllowList) Filter {
	name, query, _ := strings.Cut(selector, "?")
	tags, err := pki.ParseTags(query)
	if err != nil { // ignoring the tags would accept more providers
		return Filter{}
	}
	return Filter{Selector: pki.Selector{Service: name, Tags: tags}, Allow: allow.Of(list), text: selector, list: list}
}

// ForRule returns the filter of a forward. portRules holds all rules on its port, and may be nil.
func ForRule(rule config.Rule, portRules []config.Rule) Filter {
	f := ForService(rule.Service, rule.Allow)
	f.Protocol = cmp.Or(rule.Protocol, config.ProtocolGRPC)
	if f.Protocol == config.ProtocolHTTPProxy {
		f.Protocol = config.ProtocolTCP
	}

	if f.Protocol == config.ProtocolGRPC && Auxiliary(rule.Name()) {
		for _, other := range portRules {
			if !Auxiliary(other.Name()) {
				f.Siblings = append(f.Siblings, ForService(other.Service, other.Allow))
			}
		}
	}
	return f
}

// Equal reports whether two filters were made from the same settings.
func (f Filter) Equal(g Filter) bool {
	return f.text == g.text && f.list == g.list && f.Protocol == g.Protocol && f.Peer == g.Peer &&
		slices.EqualFunc(f.Siblings, g.Siblings, Filter.Equal)
}

// Check returns every reason why p cannot take calls, or zero. m is what the allow list must know about p.
func (f Filter) Check(p gossip.Place, m allow.Member) Reasons {
	reasons := f.CheckRecord(p)
	switch err := f.Allow.Check(m); {
	case errors.Is(err, allow.ErrUnsynchronized):
		reasons |= Unsynchronized
	case errors.Is(err, allow.ErrEvictedID):
		reasons |= EvictedID
	case err != nil:
		reasons |= NotListed
	}

	if f.siblingsAt(p, m) < len(f.Siblings) {
		reasons |= Unrelated
	}
	return reasons
}

// siblingsAt returns how many of the siblings p is an allowed provider of. Their health does not matter, because that may
// be what the caller asks about.
func (f Filter) siblingsAt(p gossip.Place, m allow.Member) (n int) {
	for _, sibling := range f.Siblings {
		if sibling.Check(p, m)&^Unhealthy == 0 {
			n++
		}
	}
	return n
}

// CheckRecord is like Check, but returns only the reasons that no allow list has a part in.
func (f Filter) CheckRecord(p gossip.Place) (reasons Reasons) {
	offer := f.Offer(p)
	if offer.Name == "" {
		reasons |= NoOffer
	}
	if !pki.HasTags(p.Tags, f.Selector.Tags) {
		reasons |= WrongTags
	}
	if !f.Peer.IsZero() && p.ID != f.Peer {
		reasons |= OtherPeer
	}
	return reasons | f.checkOffer(offer)
}

// Selects reports whether p offers the service, in any state, and has the tags.
func (f Filter) Selects(p gossip.Place) bool { return !f.CheckRecord(p).Has(NoOffer | WrongTags) }

func (f Filter) checkOffer(o view.Offer) (reasons Reasons) {
	if f.Protocol != "" && OfferProtocol(o) != f.Protocol {
		reasons |= WrongProtocol
	}
	if o.Has(view.OfferUnhealthy) {
		reasons |= Unhealthy
	}
	return reasons
}

// Offer returns p's offer of the service, or the zero offer. For [AnyService], that is the first one that can take calls.
func (f Filter) Offer(p gossip.Place) view.Offer {
	switch {
	case f.Unadvertised && p.ID == f.Peer:
		return view.Offer{Name: f.Selector.Service, Flags: view.OfferTCP}
	case f.Selector.Service == AnyService:
		return lists.Find(p.Offers, func(o view.Offer) bool { return f.checkOffer(o) == 0 })
	}
	return OfferOf(p, f.Selector.Service)
}
