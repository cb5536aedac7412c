package services

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

const (
	// watchLinger is how long a list of providers is kept up after it has changed, for the program to ask again.
	watchLinger = time.Minute

	// widenEvery is how often the search for providers beyond the view is widened.
	widenEvery = time.Second
)

// A ProviderList holds the providers of a service at one moment. It is immutable.
type ProviderList struct {
	Servers  []core.Server
	Complete bool
	Changed  chan struct{} // closed when the list is out of date

	converted sync.Once
	public    any
}

// Convert returns the servers of l in the caller's form. It converts them once, so all callers must use the same function.
func Convert[T any](l *ProviderList, convert func(core.Server) T) []T {
	l.converted.Do(func() { l.public = lists.Map(l.Servers, convert) })
	return l.public.([]T)
}

// A watchKey is what a program has asked for.
type watchKey struct {
	service string
	allow   config.AllowList
}

// A watch keeps one list of providers, and notices when it changes.
type watch struct {
	key      watchKey
	filter   upstream.Filter
	searched chan struct{} // closed once the first search beyond the view has ended, or proved unnecessary

	// Guarded by Services.watchMu.
	list  *ProviderList    // nil from a change until the program asks again
	order *core.QueryOrder // that list was last compared with
	asked time.Time        // when the program last asked, or the list last changed
	calls int              // of Providers that are waiting
}

// Providers returns the running servers that offer a service and that the list allows.
func (s *Services) Providers(ctx context.Context, service string, list config.AllowList) (*ProviderList, error) {
	if err := cmp.Or(core.CheckList(list), ctx.Err()); err != nil {
		return nil, err
	}
	if _, err := s.Self.Require(); err != nil {
		return nil, err
	}

	w, err := s.holdWatch(watchKey{service, list})
	if err != nil {
		return nil, err
	}
	defer s.releaseWatch(w)
	if err := s.awaitProviders(ctx, w); err != nil {
		return nil, err
	}

	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	order := s.Self.Published() // under the lock, so that no list is older than the one before it
	s.review(w, order)

	// Checked under the lock, because nobody would close the channel of a list that is made after the node has stopped.
	if s.Life.Stopped.Reached() {
		return nil, core.ErrStopped
	}
	if err := order.Membership(); err != nil {
		return nil, err
	}
	if w.list == nil {
		servers, complete := s.providersIn(w.filter, order)
		w.list = &ProviderList{Servers: servers, Complete: complete, Changed: make(chan struct{})}
	}
	return w.list, nil
}

// awaitProviders blocks until the published order can be trusted to hold the providers of w.
func (s *Services) awaitProviders(ctx context.Context, w *watch) (err error) {
	if len(w.key.allow.Roles()) > 0 {
		err = s.Self.AwaitRoles(ctx)
	} else {
		err = s.Self.AwaitRecords(ctx, false)
	}
	if err != nil {
		return err
	}

	select {
	case <-w.searched:
	case <-ctx.Done():
		return ctx.Err()
	}
	_, err = s.Self.Current(ctx)
	return err
}

// holdWatch returns the watch for key, which it starts if necessary. The watch does not end before releaseWatch.
func (s *Services) holdWatch(key watchKey) (*watch, error) {
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	w := s.watches[key]
	if w == nil {
		name, tags, tagged := strings.Cut(key.service, "?")
		selector := proxy.ServiceName(name)
		if tagged {
			selector += "?" + tags
		}
		if _, err := pki.ParseSelector(selector); err != nil {
			return nil, core.Also(err, core.ErrInvalid)
		}

		w = &watch{key: key, filter: upstream.ForService(selector, key.allow), searched: make(chan struct{})}
		s.watches[key] = w
		go s.runWatch(w)
	}
	w.calls++
	return w, nil
}

func (s *Services) releaseWatch(w *watch) {
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	w.calls--
	w.asked = time.Now()
}

// runWatch compares the list of w with each new order, and keeps providers from beyond the view in that order. It returns
// when the node has stopped, or the program has lost interest.
func (s *Services) runWatch(w *watch) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	searches := w.filter.Searches()
	go network{s}.Search(ctx, searches, func() { close(w.searched) })

	widen := time.NewTicker(widenEvery)
	defer widen.Stop()
	for {
		replaced := s.Self.OrderReplaced()
		if !s.keepWatch(w) {
			return
		}

		// A complete list needs no search, so it costs an idle node no timer.
		var widenDue <-chan time.Time
		if _, complete := s.Self.Published().Servers(); !complete {
			widenDue = widen.C
		}
		select {
		case <-replaced:
		case <-s.Life.Stopped:
		case <-widenDue:
			network{s}.SearchMore(searches)
		}
	}
}

// keepWatch reviews w, and reports whether it is still needed. If not, it removes w.
func (s *Services) keepWatch(w *watch) bool {
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	s.review(w, s.Self.Published())

	abandoned := w.list == nil && w.calls == 0 && time.Since(w.asked) >= watchLinger
	if abandoned || s.Life.Stopped.Reached() {
		delete(s.watches, w.key)
		return false
	}
	return true
}

// review ends the list of w if it differs from the providers in order. The caller holds watchMu.
func (s *Services) review(w *watch, order *core.QueryOrder) {
	compared := w.order == order
	w.order = order
	if w.list == nil {
		return
	}

	current := !s.Life.Stopped.Reached() && order.Membership() == nil
	if current && !compared {
		servers, complete := s.providersIn(w.filter, order)
		current = complete == w.list.Complete && slices.EqualFunc(servers, w.list.Servers, core.Server.Same)
	}
	if !current {
		close(w.list.Changed)
		w.list = nil
		w.asked = time.Now()
	}
}

// providersIn returns the servers in order that pass the filter, and whether there can be no others. In a network
// larger than the view there always can, because no affordable search proves that none is missing.
func (s *Services) providersIn(f upstream.Filter, order *core.QueryOrder) (providers []core.Server, complete bool) {
	servers, complete := order.Servers()
	return lists.Filter(servers, func(server core.Server) bool {
		place := upstream.PlaceOf(server.MemberRecord)
		return f.Selects(place) && f.Check(place, s.Self.Identify(server.ID, server.Chain)) == 0
	}), complete
}
