package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// doctorAdvice is for a forward that fails because of a problem of its own node.
const doctorAdvice = "on this node, run g2g doctor"

// ChecksIn is like [ChecksOf], but corrects the checks with what else a snapshot shows: the state of the node, its other
// rules and its peers. It is the one source of advice about a forward. The forward may be a temporary one, which is not
// in the snapshot and has no address.
func ChecksIn(s *adminpb.Snapshot, forward *adminpb.ProxyRule) []Check {
	return checksIn(s, s.GetSelf().GetFindings(), forward)
}

func checksIn(s *adminpb.Snapshot, findings []*adminpb.Finding, forward *adminpb.ProxyRule) []Check {
	self := s.GetSelf()
	service := serviceOf(forward)
	ownRoute := find(self.GetRoutes(), func(r *adminpb.ProxyRule) bool { return r.GetService() == service })

	// An isolated node cannot fetch member records or grants, so a provider or a role that it misses may well exist.
	mayMissProviders := self.GetIsolated() && forward.GetAddress() != ""
	mayMissRoles := self.GetIsolated() && slices.ContainsFunc(forward.GetAllow(), func(e string) bool { return strings.HasPrefix(e, "role:") })
	isolationAdvice := doctorAdvice
	if i := max(indexOf(findings, Isolated), indexOf(findings, Alone)); i >= 0 {
		isolationAdvice = findings[i].GetAdvice()
	}

	checks := ChecksOf(self.GetId(), forward)
	for i := range checks {
		c := &checks[i]
		atOwnRoute := c.Cause == CauseBackend && c.Provider == self.GetId()
		switch {
		case self.GetEvicted() != "": // every provider refuses the node, and none is at fault
			c.Message = "this node is no longer a member"
			c.Advice = doctorAdvice
		case c.Reason == reason.SplitPort: // the service has providers, so the next two cases would mislead
		case c.Cause == CauseNoProvider && c.Provider == "" && mayMissProviders:
			c.Message = "this node cannot connect to any member, so it may not know the providers"
			c.Advice = isolationAdvice
		case c.Cause == CauseNoProvider && c.Provider == "":
			c.Message += absentProvider(s, forward)
		case c.Cause == CauseExcluded && mayMissRoles:
			c.Message = "this node cannot connect to any member, so it may not know the provider's roles"
			c.Advice = doctorAdvice + "; g2g why " + c.Provider + " shows each address and relay that failed"
		case c.Cause == CauseExcluded && c.Advice != "":
			c.Advice = exclusionAdvice(s, forward, *c)
		case atOwnRoute && ownRoute.GetDrain():
			c.Advice = "this node's own route is draining; to accept calls, run g2g route drain " + service + " --undo"
		case atOwnRoute && ownRoute.GetError() != "":
			c.Advice = BackendAdvice(ownRoute)
		}
	}
	return checks
}

// absentProvider returns a clause that names a stopped provider of a forward, or "" if the snapshot has none.
func absentProvider(s *adminpb.Snapshot, forward *adminpb.ProxyRule) string {
	absent := find(s.GetPeers(), func(p *adminpb.Peer) bool {
		stopped := p.GetState() == "left" || p.GetState() == "dead"
		return stopped && provides(p, forward) && Allows(forward, p)
	})
	if absent == nil {
		return ""
	}
	return fmt.Sprintf("; %s did, but its state is %s", absent.GetName(), absent.GetState())
}

// exclusionAdvice returns the advice for a provider that a forward's allow list excludes. It advises allowing the
// provider only if nothing shows that the exclusion is intended, because that could merge two installations, such as
// production and staging. The checks alone do not show this: they omit the members that have left and, after a call,
// all that are not available.
func exclusionAdvice(s *adminpb.Snapshot, forward *adminpb.ProxyRule, c Check) string {
	self := s.GetSelf()
	service := serviceOf(forward)
	named := slices.DeleteFunc(slices.Clone(self.GetForwards()), func(f *adminpb.ProxyRule) bool { return serviceOf(f) != service })
	undecided := "start the intended provider if it is down; otherwise run g2g why --service " + text.ShellWord(forward.GetService())

	// g2g connect has no rule of its own, and applies the lists of the service's forwards.
	if forward.GetAddress() == "" && len(forward.GetAllow()) == 0 {
		if len(named) != 1 || named[0].GetService() != forward.GetService() {
			return undecided
		}
		forward = named[0]
	}

	intended := find(s.GetPeers(), func(p *adminpb.Peer) bool {
		return p.GetId() != c.Provider && p.GetState() != "evicted" && provides(p, forward) && Allows(forward, p)
	})
	switch state := intended.GetState(); {
	case state == "left", state == "dead":
		return fmt.Sprintf("start the node of %s, which the forward allows; its state is %s", intended.GetName(), state)
	case intended != nil:
		return fmt.Sprintf("restore %s, which the forward allows; on this node, g2g why %s shows its state", intended.GetName(), intended.GetId())
	}

	// A listed provider is excluded only because of an eviction, so no other forward explains that.
	excluded := find(s.GetPeers(), func(p *adminpb.Peer) bool { return p.GetId() == c.Provider })
	owner := find(named, func(f *adminpb.ProxyRule) bool { return Selects(f, excluded) && Allows(f, excluded) })
	if excluded != nil && owner != nil && !Allows(forward, excluded) {
		return fmt.Sprintf("start a provider that this forward allows, or add its route; %s belongs to the forward at %s",
			c.Name, owner.GetAddress())
	}

	caution := ""
	if self.GetPartialView() { // the snapshot may lack the intended provider
		caution = "start the intended provider if it is down; otherwise, "
	}

	// A node tests an HTTP proxy's rule for all services under the name of one service, but has no such rule to edit.
	hasRule := slices.ContainsFunc(named, func(f *adminpb.ProxyRule) bool { return f.GetAddress() == forward.GetAddress() })
	if forward.GetProtocol() == "http-proxy" && !hasRule && c.RolesCommand == "" {
		return caution + fmt.Sprintf("if you trust %s with every service of this proxy, run on this node: g2g forward allow %s %s --listen %s",
			c.Name, text.ShellWord("*"), c.Provider, text.ShellWord(forward.GetAddress()))
	}
	return caution + c.advice(self.GetId(), forward)
}

// provides reports whether a peer offers a forward's service, healthy or not, and has the tags of its selector.
func provides(p *adminpb.Peer, forward *adminpb.ProxyRule) bool {
	offers := slices.ContainsFunc(Offers(p), func(o *adminpb.Offer) bool { return o.GetService() == serviceOf(forward) })
	return offers && Selects(forward, p)
}

// Selects reports whether a peer has the tags of a forward's selector.
func Selects(forward *adminpb.ProxyRule, p *adminpb.Peer) bool {
	_, query, _ := strings.Cut(forward.GetService(), "?")
	tags, err := pki.ParseTags(query)
	return err == nil && pki.HasTags(p.GetTags(), tags)
}

// Allows reports whether an entry of a forward's allow list matches a peer.
func Allows(forward *adminpb.ProxyRule, p *adminpb.Peer) bool {
	return slices.ContainsFunc(forward.GetAllow(), func(entry string) bool {
		if role, isRole := strings.CutPrefix(entry, "role:"); isRole {
			return slices.Contains(p.GetRoles(), role)
		}
		id, _, _ := strings.Cut(entry, "@")
		return entry == "*" || id == p.GetId()
	})
}

// serviceOf returns the service of a rule without the tags of its selector.
func serviceOf(rule *adminpb.ProxyRule) string {
	service, _, _ := strings.Cut(rule.GetService(), "?")
	return service
}

// find returns the first element that matches, or nil.
func find[T any](list []*T, matches func(*T) bool) *T {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return list[i]
	}
	return nil
}
