package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// IsWildcard reports whether a service, with or without tags, is that of an HTTP proxy's rule for all services.
func IsWildcard(service string) bool { return service == "*" || strings.HasPrefix(service, "*?") }

// wildcardCovers reports whether the forward w is a rule for all services that reaches the named TCP service. It does
// not if a host name cannot express the name, or if one of the forwards is a rule for the service at the same address.
func wildcardCovers(w config.Rule, name string, forwards []config.Rule) bool {
	if !IsWildcard(w.Service) || IsWildcard(name) {
		return false
	}
	// The name fits in a host name if a proxy could have a rule for it.
	named := config.Rule{Service: name, Address: "127.0.0.1:1", Protocol: config.ProtocolHTTPProxy, Allow: config.Allow()}
	_, err := config.Forward.Check(named)
	return err == nil && !slices.ContainsFunc(forwards, func(p config.Rule) bool { return p.Name() == name && p.Address == w.Address })
}

// A takeover is a service whose own rule on an HTTP proxy's port is gone, so that the rule for all services applies.
type takeover struct{ named, wildcard config.Rule }

func takeovers(before, after config.Config) (found []takeover) {
	for _, old := range before.Forwards {
		for _, w := range after.Forwards {
			if old.Protocol == config.ProtocolHTTPProxy && w.Address == old.Address && wildcardCovers(w, old.Name(), after.Forwards) {
				found = append(found, takeover{named: old, wildcard: w})
			}
		}
	}
	return found
}

// takeoverGains returns who can newly provide a service because the rule for all services has taken it over.
func takeoverGains(before, after config.Config, known roleHolders) (changes []AccessChange) {
	for _, t := range takeovers(before, after) {
		rule := fmt.Sprintf("the requests for %s, which now go to %s", t.named.Name(), describeRule(config.Forward, t.wildcard))
		old := grant{entries: AllowEntries(t.named.Allow)}
		for _, entry := range AllowEntries(t.wildcard.Allow) {
			if !old.allows(EntryID(entry)) {
				changes = append(changes, known.qualify(AccessChange{Rule: rule, Member: EntryID(entry), Gains: true}, old)...)
			}
		}
	}
	return changes
}

// WarnOfWildcards warns of each service that stays reachable through an HTTP proxy's port although its rule is gone.
func WarnOfWildcards(a *cli.App, before, after config.Config) {
	for _, t := range takeovers(before, after) {
		a.Warn("%s is still reachable at %s, now with the allow list and tags of the forward for %s",
			t.named.Name(), t.wildcard.Address, t.wildcard.Service)
	}
}

// wildcardKeeping returns the description of a rule for all services through which a member can still provide the TCP
// service of an old forward, or "". The argument rule is the description of that forward.
func (h roleHolders) wildcardKeeping(rule, id string, before, after config.Config) string {
	i := slices.IndexFunc(before.Forwards, func(p config.Rule) bool {
		tunnels := p.TCP() || p.Protocol == config.ProtocolHTTPProxy
		return tunnels && describeRule(config.Forward, p) == rule
	})
	if i < 0 {
		return ""
	}
	for _, w := range after.Forwards {
		g := grant{entries: AllowEntries(w.Allow)}
		allowed := g.allows(id) || h.roleIn(g, id) != ""
		if allowed && wildcardCovers(w, before.Forwards[i].Name(), after.Forwards) {
			return describeRule(config.Forward, w)
		}
	}
	return ""
}

// ProxiesByWildcard reports whether f is a rule for all services that reaches the named TCP service.
func (p Snapshot) ProxiesByWildcard(f ForwardView, name string) bool {
	if !IsWildcard(f.Service) {
		return false
	}
	rule := func(f ForwardView) config.Rule { return config.Rule{Service: f.Service, Address: f.Listen} }
	return wildcardCovers(rule(f), name, cli.Map(p.Self.Forwards, rule))
}
