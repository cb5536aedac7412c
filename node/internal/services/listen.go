package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/pki"
)

var errClientMode = fmt.Errorf("%w: this node has joined in client mode; it needs a server token to accept connections", core.ErrNoPort)

// ListenFor advertises a TCP service of the program, and returns its listener.
func (s *Services) ListenFor(service string, list config.AllowList, show proxy.AddrFunc) (net.Listener, error) {
	addr := proxy.Addr{ID: s.Self.ID(), Service: proxy.ServiceName(strings.TrimPrefix(service, ":"))}
	selector, err := pki.ParseSelector(addr.Service)
	if err == nil && selector.Service != addr.Service {
		err = errors.New("a service name cannot have tags; set them on the node")
	}
	var l *proxy.Listener
	if err = cmp.Or(err, core.CheckList(list)); err != nil {
		err = core.Also(err, core.ErrInvalid)
	} else {
		err = s.change(func(now time.Time, machine *gossip.Machine) (err error) {
			l, err = s.addListener(now, machine, addr, list, show)
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("listen on %.80q: %w", service, err)
	}
	return l, nil
}

// change runs op in the event loop, or at once if the node is not running yet.
func (s *Services) change(op core.Operation) (err error) {
	if s.Life.BeforeRun(func() { err = op(time.Now(), nil) }) {
		return err
	}
	return core.Try(context.Background(), s.Loop.DoWhenFree, op)
}

// addListener creates a listener, advertises its service and routes calls to it. If it fails, nothing has changed.
// It must be run by change.
func (s *Services) addListener(
	now time.Time, machine *gossip.Machine, addr proxy.Addr, list config.AllowList, show proxy.AddrFunc,
) (*proxy.Listener, error) {
	routes, member := s.Settings().Routes, s.Self.Member()
	switch {
	case s.Life.StopRequested.Reached():
		return nil, core.ErrStopped
	case member != nil && !member.Listening():
		return nil, errClientMode
	case slices.Contains(s.Own(), addr.Service) || slices.ContainsFunc(routes, func(r config.Rule) bool { return r.Service == addr.Service }):
		return nil, core.Also(errors.New("the node already provides this service"), syscall.EADDRINUSE)
	}

	l := proxy.NewListener(s.Life.Context(), addr, show, s.Self, func() { s.removeListener(addr.Service) })
	s.listeners[addr.Service] = l
	err := CheckRoutes(routes, s.Own())
	if err == nil {
		err = s.Advertise(now, machine)
	}
	if err != nil {
		delete(s.listeners, addr.Service)
		l.Fail(err)
		return nil, core.Also(err, core.ErrInvalid)
	}

	s.Routes.Listen(l, list)
	s.setList(addr.Service, list)
	if member != nil {
		s.EnableRoutes(s.Routes)
	}
	return l, nil
}

// removeListener withdraws the service of a listener that has been closed.
func (s *Services) removeListener(service string) {
	err := s.change(func(now time.Time, machine *gossip.Machine) error {
		delete(s.listeners, service)
		s.Routes.Unlisten(service)
		s.setList(service, config.AllowList{})
		if s.Life.StopRequested.Reached() {
			return nil
		}
		return s.Advertise(now, machine)
	})
	if err != nil && !errors.Is(err, core.ErrStopped) {
		s.Log.Warn("failed to withdraw a service", "service", service, "error", err)
	}
}

// setListenerAllow replaces the allow list of an open listener.
func (s *Services) setListenerAllow(service string, list config.AllowList) error {
	return s.change(func(time.Time, *gossip.Machine) error {
		l := s.listeners[service]
		if l == nil {
			err := fmt.Errorf("allow list of %q: the service is not registered, and has no open listener", service)
			return core.Also(err, core.ErrInvalid)
		}
		s.Routes.Listen(l, list)
		s.setList(service, list)
		return nil
	})
}

// HasListeners reports whether the program has an open listener. It runs in the event loop.
func (s *Services) HasListeners() bool { return len(s.listeners) > 0 }

// FailListeners ends the listeners of a node that has joined in client mode. It runs in the event loop.
func (s *Services) FailListeners() {
	for _, l := range s.listeners {
		l.Fail(errClientMode)
	}
}
