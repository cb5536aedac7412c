package proxy

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/time/rate"
)

// A gate closes the connections to a port that do not come from its source networks, if it has any.
type gate struct {
	log    *slog.Logger
	logged rate.Sometimes

	mu      sync.Mutex
	sources []netip.Prefix
	open    map[*net.Conn]struct{}
}

func newGate(log *slog.Logger) *gate {
	return &gate{log: log, logged: rate.Sometimes{First: 1, Interval: logEvery}, open: map[*net.Conn]struct{}{}}
}

// admit watches conn until leave is called. If conn is not allowed, admit resets it and returns nil.
func (g *gate) admit(conn net.Conn) (leave func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.refuse(conn) {
		return nil
	}
	g.open[&conn] = struct{}{}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.open, &conn)
	}
}

// set replaces the networks, and resets the open connections from outside them.
func (g *gate) set(sources []netip.Prefix) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sources = sources
	for conn := range g.open {
		g.refuse(*conn)
	}
}

// refuse resets conn unless it is allowed, and reports whether it did. The caller holds the lock.
func (g *gate) refuse(conn net.Conn) bool {
	if len(g.sources) == 0 {
		return false
	}
	from, _ := netip.ParseAddrPort(conn.RemoteAddr().String()) // no network contains the zero address
	if slices.ContainsFunc(g.sources, func(p netip.Prefix) bool { return p.Contains(from.Addr().Unmap().WithZone("")) }) {
		return false
	}
	g.logged.Do(func() { g.log.Warn("refused a connection from outside the forward's sources", "from", from.String()) })
	newSocket(conn).close()
	return true
}
