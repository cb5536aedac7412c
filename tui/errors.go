package tui

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// methodStats counts the calls to one method that have ended on one side.
type methodStats struct {
	name, side    string
	calls, errors uint64            // errors excludes cancellations
	byCode        map[string]uint64 // without OK
}

// methodsOf sums the calls of the named service by method and side, over all selectors. Those with the most errors come
// first. The sides stay apart, because a call to the local route counts on both.
func methodsOf(all []*adminpb.ServiceStats, name string) (methods []*methodStats) {
	type key struct{ method, side string }
	byKey := map[key]*methodStats{}
	for _, s := range all {
		if serviceName(s.GetService()) != name {
			continue
		}
		for _, c := range s.GetMethods() {
			k := key{c.GetMethod(), s.GetSide()}
			if byKey[k] == nil {
				byKey[k] = &methodStats{name: k.method, side: k.side, byCode: map[string]uint64{}}
				methods = append(methods, byKey[k])
			}
			byKey[k].add(c.GetCode(), c.GetCalls())
		}
	}
	slices.SortFunc(methods, func(a, b *methodStats) int {
		return cmp.Or(cmp.Compare(b.errors, a.errors), strings.Compare(a.name, b.name), strings.Compare(a.side, b.side))
	})
	return methods
}

func (m *methodStats) add(code string, calls uint64) {
	m.calls += calls
	if code == codes.OK.String() {
		return
	}
	m.byCode[code] += calls
	if code != codes.Canceled.String() {
		m.errors += calls
	}
}

// A recentError is one of a provider's commonest errors.
type recentError struct {
	*adminpb.MethodCalls
	provider provider
}

// recentErrors returns the commonest errors of all providers. Those of providers with mostly errors come first, because
// a provider with a small share has few calls.
func (svc *service) recentErrors() (recent []recentError) {
	for _, p := range svc.providers {
		for _, e := range p.load.GetErrors() {
			recent = append(recent, recentError{e, p})
		}
	}
	slices.SortStableFunc(recent, func(a, b recentError) int {
		return cmp.Or(compareBool(b.provider.hasErrors(), a.provider.hasErrors()), cmp.Compare(b.GetCalls(), a.GetCalls()))
	})
	return recent
}

// hasErrors reports whether most calls to a provider fail, although nothing else is wrong with it.
func (p provider) hasErrors() bool { return p.mostlyErrors && p.usable() }

// routeHasErrors reports whether most calls to this node's route or Go service fail. A draining route refuses them on
// purpose.
func (svc *service) routeHasErrors() bool {
	mostlyErrors := svc.route.GetMostlyErrors() || svc.stats.servesErrors
	return mostlyErrors && !svc.route.GetDrain()
}

// forwardHasErrors reports whether most calls of one of this node's forwards fail.
func (svc *service) forwardHasErrors() bool {
	return slices.ContainsFunc(svc.forwards, (*adminpb.ProxyRule).GetMostlyErrors)
}

// errorProblem says where most calls fail, or returns "".
func (svc *service) errorProblem() string {
	failing := svc.names(provider.hasErrors)
	someWork := len(failing) < len(svc.names(provider.usable))
	switch {
	case len(svc.denied) > 0 && slices.Equal(failing, []string{thisNode}):
		return "" // the denials are the likely cause, and say more
	case len(failing) > 0 && someWork:
		return "most calls fail on " + someOf(failing, 1)
	case len(failing) > 0 || svc.routeHasErrors() || svc.forwardHasErrors():
		return "most calls fail"
	}
	return ""
}
