package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// keepExclusions replaces the advice to allow an excluded provider wherever the snapshot shows that the exclusion is
// intended. Following that advice would merge two installations, such as production and staging. The checks alone do not
// show this, because they omit the members that have left, and know nothing of other forwards.
func (p Picture) keepExclusions() {
	for _, f := range p.Self.Forwards {
		for i, c := range f.Checks {
			if c.Cause == health.CauseExcluded && c.Advice != "" {
				f.Checks[i].Advice = cmp.Or(p.absentProviderAdvice(f), p.otherForwardAdvice(f, c), c.Advice)
			}
		}
	}
}

// absentProviderAdvice returns the advice to start a provider that f allows and that is not running, or "" if the node
// knows none.
func (p Picture) absentProviderAdvice(f ForwardView) string {
	want, _ := pki.ParseSelector(f.Service) // after an error, no peer matches
	for _, peer := range p.Peers {
		absent := peer.State == StateLeft || peer.State == StateDead
		// Serves would omit a route that was drained before the node stopped.
		offers := slices.ContainsFunc(peer.offers, func(o *adminpb.Offer) bool { return o.GetService() == want.Service })
		provides := offers && pki.HasTags(peer.Tags, want.Tags)
		if absent && provides && f.allows(peer) {
			return fmt.Sprintf("start the node of %s, which the forward allows; its state is %s", peer.Name, peer.State)
		}
	}
	return ""
}

// otherForwardAdvice returns the advice for an excluded provider that another forward for the service has chosen, or "" if
// none has.
func (p Picture) otherForwardAdvice(f ForwardView, c health.Check) string {
	i := slices.IndexFunc(p.Peers, func(peer PeerView) bool { return peer.ID == c.Provider })
	if i < 0 || f.allows(p.Peers[i]) { // a listed provider is excluded only because of an eviction
		return ""
	}
	service, _, _ := strings.Cut(f.Service, "?")
	for _, other := range p.Self.Forwards {
		if other.isFor(service) && other.allows(p.Peers[i]) {
			return fmt.Sprintf("start a provider that this forward allows, or add its route; %s belongs to the forward at %s",
				c.Name, other.Listen)
		}
	}
	return ""
}

// allows reports whether an entry of the forward's allow list matches a peer.
func (f ForwardView) allows(peer PeerView) bool {
	hasRole := slices.ContainsFunc(f.Allow, func(entry string) bool { return holds(peer.Roles, entry) })
	return hasRole || grant{entries: f.Allow}.allows(peer.ID)
}
