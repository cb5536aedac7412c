package upstream

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// This file puts the [Reasons] of a filter into words: survey for g2g why, hint for the error of a forward, and
// whyNone for that of a program.

// survey returns the providers that can get calls, and a check for each other provider that says why it cannot. It
// considers the available peers and those in known. If it finds no provider at all, it returns one check that says so.
func (u *Upstream) survey(known []gossip.Peer) (usable []gossip.Place, checks []health.Check) {
	choice := u.Providers()
	peers := slices.Clip(choice.From.Order())

	// Add the known servers that are out of the query order, but have neither left nor been evicted.
	absent := map[pki.ID]*view.Entry{}
	for _, p := range known {
		gone := p.Mode != pki.Server || p.State == view.Left || p.State == view.Evicted
		if !gone && !slices.ContainsFunc(peers, func(q gossip.Place) bool { return q.ID == p.ID }) {
			peers = append(peers, PlaceOf(p.MemberRecord))
			absent[p.ID] = &p.Entry
		}
	}

	for _, p := range peers {
		chain := u.config.Calls.ChainOf(p.ID)
		if absent[p.ID] != nil {
			chain = absent[p.ID].Chain
		}

		switch reasons := choice.Check(p, u.config.Calls.Identify(p.ID, chain)); {
		case !u.isMeant(reasons):
		case reasons != 0:
			checks = append(checks, u.explain(p, chain, reasons))
		case absent[p.ID] != nil:
			checks = append(checks, explainAbsence(p, absent[p.ID]))
		default:
			usable = append(usable, p)
		}
	}

	if len(usable)+len(checks) == 0 {
		checks = []health.Check{u.explainNone(peers)}
	}
	return usable, checks
}

// explain returns the check for a provider that cannot take calls.
func (u *Upstream) explain(p gossip.Place, chain pki.Chain, reasons Reasons) health.Check {
	switch reasons.First() {
	case Unsynchronized:
		return checkOf(p, health.CauseNoProvider, "this node has just started, and is still fetching the grants of roles")
	case NotListed:
		c := checkOf(p, health.CauseExcluded, "it is not in the forward's allow list"+u.filter.Allow.Accepts())
		if roles := u.filter.Allow.Roles(); len(roles) > 0 {
			c.RolesCommand = u.config.RolesCommand(chain, roles[0])
		}
		return c
	case WrongProtocol:
		offered := OfferProtocol(u.filter.Offer(p))
		c := checkOf(p, health.CauseProtocol, "it provides the service with another protocol: "+offered)
		c.OfferedProtocol = offered
		return c
	case EvictedID:
		return checkOf(p, health.CauseExcluded, "it is in the forward's allow list, but its ID is evicted")
	case Unhealthy:
		return checkOf(p, health.CauseBackend, "it reports that its backend is unhealthy, or its route is draining")
	}
	return checkOf(p, health.CauseNoProvider, "it does not qualify")
}

// explainAbsence returns the check for a provider that is out of the query order.
func explainAbsence(p gossip.Place, e *view.Entry) health.Check {
	if e.State == view.Alive && e.Unreachable && e.Seen.After(e.UnreachedAt) {
		// It has been seen since calls to it failed. It may have withdrawn a dead relay.
		return checkOf(p, health.CauseRelay, "it is running, but cannot be reached directly and has no working relay")
	}
	if e.State == view.Dead && e.Reason == liveness.Stalled.String() {
		p.Relays = nil // they are not to blame
		return checkOf(p, health.CauseUnreachable, "the node responds, but is stalled")
	}
	return checkOf(p, health.CauseUnreachable, "the node is down or unreachable")
}

// explainNone returns the check for a forward that has no provider among the peers.
func (u *Upstream) explainNone(peers []gossip.Place) health.Check {
	if u.filter.Unadvertised {
		return u.explainMember(peers)
	}
	if own, ok := u.unusedOwnRoute(); ok {
		return checkOf(own, health.CauseNoProvider, "only this node provides the service, and the forward does not use its own route")
	}

	c := health.Check{Time: time.Now(), Cause: health.CauseNoProvider, Message: "no member provides the service"}
	switch {
	case u.Providers().SplitPort():
		c.Reason = reason.SplitPort
		c.Message = u.explainSplit()
	case u.missesByTags(peers):
		c.Reason = reason.MissingTags
		c.Message = reason.MissingTags.Error() + " " + u.tags()
	case u.tags() != "":
		c.Message = "no other member provides the service with the tags " + u.tags()
	}
	return c
}

// explainMember is explainNone for the result of [Upstream.ForMember].
func (u *Upstream) explainMember(peers []gossip.Place) health.Check {
	if i := slices.IndexFunc(peers, func(p gossip.Place) bool { return p.ID == u.filter.Peer }); i >= 0 {
		c := checkOf(peers[i], health.CauseNoProvider, "it lacks the tags "+u.tags())
		c.Reason = reason.MissingTags
		return c
	}
	return checkOf(gossip.Place{ID: u.filter.Peer}, health.CauseUnreachable, "the node is not running, or cannot be found")
}

// explainSplit says why a forward for reflection or health has no provider if its port leads to several servers.
func (u *Upstream) explainSplit() string {
	services := lists.Map(u.Providers().Siblings, func(f Filter) string { return f.Selector.Service })
	return "no provider has all services of the port: " + inflight.Truncate(strings.Join(services, ", "), 200)
}

// hint returns a likely reason why there is no provider, to be appended to an error, or "". Like remember, it prefers the
// provider at which a call gets furthest.
func (u *Upstream) hint() string {
	providers := u.Providers()
	if u.filter.Unadvertised {
		return " (member " + u.filter.Peer.Short() + ")"
	}
	if len(providers.Usable()) > 0 {
		return ""
	}

	hint := ""
	hasProvider := false
	for p, reasons := range providers.Offering {
		hasProvider = hasProvider || u.isMeant(reasons)
		switch reasons.First() {
		case Unhealthy:
			return fmt.Sprintf(" (the backend behind %s is unhealthy)", p.Name)
		case WrongProtocol:
			hint = cmp.Or(hint, fmt.Sprintf(" (%s routes it with another protocol)", p.Name))
		}
	}
	if hasProvider {
		return hint
	}

	if _, ok := u.unusedOwnRoute(); ok {
		return " (only this node provides it, and the forward lacks --local)"
	}
	if providers.SplitPort() {
		return " (" + u.explainSplit() + "; give each server its own port)"
	}
	if u.missesByTags(providers.From.Order()) {
		return " (members provide it, but none has the tags " + u.tags() + ")"
	}
	return ""
}

// isMeant reports whether an explanation may blame a member that has these reasons.
func (u *Upstream) isMeant(reasons Reasons) bool {
	askedForOthers := u.named && reasons.Has(NotListed)
	return !reasons.Has(NotMeant) && !askedForOthers
}

// whyNone explains why a program's connection has no provider, if the cause is its allow list.
// Otherwise, it returns nil.
func whyNone(t Target, c Choice) error {
	if _, excluded := c.Excluded(); excluded {
		return fmt.Errorf("no available provider of %s is in the allow list%s", t.Service, c.Allow.Accepts())
	}
	return nil
}

// missesByTags reports whether the selector's tags are why none of the peers is a provider. They are not if the node itself
// provides the service and has them.
func (u *Upstream) missesByTags(peers []gossip.Place) bool {
	return u.Providers().MissesByTags(peers) && !slices.ContainsFunc(u.config.Network.Snapshot(true).Order(), u.filter.Selects)
}

// tags returns the tags of the selector, as the user wrote them.
func (u *Upstream) tags() string {
	_, tags, _ := strings.Cut(u.Service, "?")
	return tags
}

// unusedOwnRoute returns the node itself if it would be a provider but for the setting local, and perhaps the allow list.
func (u *Upstream) unusedOwnRoute() (own gossip.Place, ok bool) {
	if IncludesSelf(u.Rule) || u.Address == "" { // a connection without a rule has no such setting
		return gossip.Place{}, false
	}

	// The node itself comes first if it is a provider.
	all := u.config.Network.Snapshot(true).Serving(u.Service)
	if len(all) <= len(u.config.Network.Snapshot(false).Serving(u.Service)) {
		return gossip.Place{}, false
	}
	own = all[0]
	reasons := u.filter.Check(own, u.config.Calls.Provider(own.ID))
	return own, reasons&^(NotServing|NotAllowed) == 0
}
