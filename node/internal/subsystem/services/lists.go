package services

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/pki"
)

// otherServices is the key of Options.Allow whose list covers the services without an entry.
const otherServices = "*"

// ListsOf returns the allow list of each registered service, given Options.Allow. It fails if a service has none.
// It also rejects a list for an unknown service, because a typo would give the intended one the list of "*".
func ListsOf(registered []string, given map[string]config.AllowList) (map[string]config.AllowList, error) {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if name != otherServices && !slices.Contains(registered, name) {
			err := fmt.Errorf("allow list of %q: the service is not registered in Options.Services", name)
			return nil, nodeerr.Also(err, nodeerr.ErrInvalid)
		}
		if err := membership.CheckList(given[name]); err != nil {
			return nil, fmt.Errorf("allow list of %q: %w", name, err)
		}
	}

	lists := map[string]config.AllowList{}
	for _, name := range registered {
		lists[name] = cmp.Or(given[name], given[otherServices])
		if !lists[name].IsSet() {
			err := fmt.Errorf(`service %q has no allow list; add one to Options.Allow, under that name or "*"`, name)
			return nil, nodeerr.Also(err, nodeerr.ErrInvalid)
		}
	}
	return lists, nil
}

// SetAllow replaces the allow list of a registered service or a listener.
func (s *Services) SetAllow(service string, list config.AllowList) error {
	if err := membership.CheckList(list); err != nil {
		return fmt.Errorf("allow list of %q: %w", service, err)
	}
	if s.Rules[service] == nil {
		return s.setListenerAllow(proxy.ServiceName(service), list)
	}

	s.Rules[service].SetAllow(allow.Of(list))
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
