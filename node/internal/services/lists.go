package services

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/pki"
)

// otherServices is the key of Options.Allow whose list covers the services without an entry.
const otherServices = "*"

// CheckLists returns an error if a list in Options.Allow is invalid.
func CheckLists(given map[string]config.AllowList) error {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if err := core.CheckList(given[name]); err != nil {
			return fmt.Errorf("allow list of %q: %w", name, err)
		}
	}
	return nil
}

// addRule gives a registered service its rule, with the list from Options.Allow. Without a list, the rule allows no one.
func (s *Services) addRule(service string) {
	list := cmp.Or(s.Allow[service], s.Allow[otherServices])
	rule := s.Calls.NewRule(inflight.Server, service, allow.Of(list))

	s.mu.Lock()
	defer s.mu.Unlock()
	s.Rules[service] = rule
	if list.IsSet() {
		s.lists[service] = list
	}
}

// checkListed returns an error if a registered service has no allow list. It also rejects a list in Options.Allow
// for an unknown service, because a typo would give the intended one the list of "*".
func (s *Services) checkListed() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.Allow)) {
		if name != otherServices && s.Rules[name] == nil {
			return core.Also(fmt.Errorf("allow list of %q: the service is not registered", name), core.ErrInvalid)
		}
	}

	for _, name := range s.Registered.Names() {
		if !s.lists[name].IsSet() {
			err := fmt.Errorf(`service %q has no allow list; add one to Options.Allow, under that name or "*"`, name)
			return core.Also(err, core.ErrInvalid)
		}
	}
	return nil
}

// SetAllow replaces the allow list of a registered service or a listener.
func (s *Services) SetAllow(service string, list config.AllowList) error {
	if err := core.CheckList(list); err != nil {
		return fmt.Errorf("allow list of %q: %w", service, err)
	}

	s.mu.Lock() // Setup may be registering services in another goroutine
	rule := s.Rules[service]
	s.mu.Unlock()
	if rule == nil {
		return s.setListenerAllow(proxy.ServiceName(service), list)
	}

	rule.SetAllow(allow.Of(list))
	s.setList(service, list)
	return nil
}

// setList records the allow list of one of the program's services. The zero list removes the record.
func (s *Services) setList(service string, list config.AllowList) {
	s.mu.Lock()
	s.lists[service] = list
	if !list.IsSet() {
		delete(s.lists, service)
	}
	s.mu.Unlock()
	s.ListsChanged()
}

// allLists returns the allow lists of all routes, forwards, handlers and registered services.
func (s *Services) allLists() (lists []config.AllowList) {
	settings := s.Settings()
	for _, rule := range slices.Concat(settings.Routes, settings.Forwards) {
		lists = append(lists, rule.Allow)
	}
	for _, h := range settings.On {
		lists = append(lists, h.AllowList())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(lists, maps.Values(s.lists))
}

// Listed returns the IDs in all allow lists.
func (s *Services) Listed() (ids []pki.ID) {
	for _, list := range s.allLists() {
		named, _ := list.IDs()
		ids = append(ids, named...)
	}
	return ids
}

// AwaitsRoles reports whether an allow list names a role, and the node has not synchronized its grants yet.
func (s *Services) AwaitsRoles() bool {
	return !s.Self.RolesSynchronized() && slices.ContainsFunc(s.allLists(), func(l config.AllowList) bool { return len(l.Roles()) > 0 })
}
