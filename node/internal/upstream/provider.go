package upstream

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/patience"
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

// OfferProtocol returns the protocol of the route or service behind an offer.
func OfferProtocol(o view.Offer) string {
	switch {
	case o.Has(view.OfferApplication): // it has OfferTCP too
		return config.ProtocolGRPCApp
	case o.Has(view.OfferTCP):
		return config.ProtocolTCP
	}
	return config.ProtocolGRPC
}

// AnyService is the name of an HTTP proxy's rule for the services that have no rule of their own on its port.
const AnyService = "*"

// HealthService is the name of gRPC's health service.
const HealthService = "grpc.health.v1.Health"

// Auxiliary reports whether a service describes its server rather than doing a job of its own.
func Auxiliary(service string) bool {
	return service == HealthService || strings.HasPrefix(service, "grpc.reflection.")
}

// OfferOf returns a member's offer of a service, or the zero offer.
func OfferOf(p gossip.Place, service string) view.Offer {
	return lists.Find(p.Offers, func(o view.Offer) bool { return o.Name == service })
}

// PlaceOf returns a member that is not in the query order as a provider.
func PlaceOf(c *view.MemberRecord) gossip.Place {
	return gossip.Place{
		ID: c.ID, Name: c.Name, Rank: latency.Unmeasured, Addresses: c.Addresses, Relays: c.Relays,
		Serves: c.Serves, Offers: c.AllOffers(), Tags: pki.TagMap(c.Tags),
	}
}

// IncludesSelf reports whether a forward uses the node's own route. The protocols grpc and tcp need a setting for that, because
// a peer-to-peer program may rely on reaching another member.
func IncludesSelf(rule config.Rule) bool {
	return rule.Local || rule.Protocol == config.ProtocolGRPCApp || rule.Protocol == config.ProtocolHTTPProxy
}

// A Search is for the providers of a service, or only for one member or the holders of a role.
type Search struct {
	Service pki.Selector
	Peer    pki.ID
	Role    string
}

// Searches returns one search for each entry of a list, because a search for the service alone stops
// after a few providers, which may all be excluded.
func Searches(service pki.Selector, list config.AllowList) (searches []Search) {
	ids, everyone := list.IDs()
	if everyone {
		ids = []pki.ID{{}} // the zero ID stands for any provider
	}
	for _, id := range ids {
		searches = append(searches, Search{Service: service, Peer: id})
	}
	for _, role := range list.Roles() {
		searches = append(searches, Search{Service: service, Role: role})
	}
	return searches
}

// Searches returns what to look for in a network larger than the view.
func (f Filter) Searches() (searches []Search) {
	if f.Unadvertised {
		return []Search{{Peer: f.Peer}}
	}
	if len(f.Siblings) == 0 {
		return Searches(f.Selector, f.list)
	}

	for _, sibling := range f.Siblings {
		searches = append(searches, sibling.Searches()...)
	}
	return searches
}

// A Snapshot holds the members at one moment. Callers must not modify the results.
type Snapshot interface {
	// Order returns the available members, in query order.
	Order() []gossip.Place

	// Serving returns the result of [Serving] for the order. It may be cached, because the order can be long.
	Serving(selector string) []gossip.Place

	// LastResorts returns the members that are out of the order only because calls to them fail.
	LastResorts() []LastResort

	// Absent returns all servers that are out of the order but may return, which includes those that were stopped.
	Absent() []gossip.Place
}

// A LastResort is a peer that gets calls only if no provider in the query order can take them.
type LastResort struct {
	gossip.Place
	patience.Doubt
}

// Serving returns the query order of the peers that have a selector's tags and a healthy offer of its service, or nil if
// the selector is not valid.
func Serving(places []gossip.Place, selector string) []gossip.Place {
	want, err := pki.ParseSelector(selector)
	if err != nil {
		return nil
	}

	all := lists.Map(places, func(p gossip.Place) latency.Position[gossip.Place] {
		return latency.Position[gossip.Place]{Peer: p, Group: p.Rank}
	})
	serves := func(p gossip.Place) bool { return !Filter{Selector: want}.CheckRecord(p).Has(NotServing) }
	return lists.Map(latency.OrderOnly(all, serves), func(p latency.Position[gossip.Place]) gossip.Place { return p.Peer })
}

// WithSelf returns a snapshot that has the node itself in front of the members of s.
//
// The node is one more target of the balancer, because a shortcut around the balancer could not fail over.
func WithSelf(s Snapshot, own gossip.Place) Snapshot { return withSelf{s, own} }

type withSelf struct {
	Snapshot
	own gossip.Place
}

func (s withSelf) Order() []gossip.Place {
	return slices.Concat([]gossip.Place{s.own}, s.Snapshot.Order())
}

func (s withSelf) Serving(selector string) []gossip.Place {
	peers := s.Snapshot.Serving(selector)
	if name, _, _ := strings.Cut(selector, "?"); OfferOf(s.own, name).Name == "" { // spares most nodes the parsing
		return peers
	}

	want, err := pki.ParseSelector(selector)
	if err != nil || (Filter{Selector: want}).CheckRecord(s.own).Has(NotServing) {
		return peers
	}
	return slices.Concat([]gossip.Place{s.own}, peers)
}
