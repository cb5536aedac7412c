package proxy

import (
	"errors"
	"net"
	"net/netip"
	"sync"

	"github.com/g2g-net/g2g/node/internal/base"
)

// A listenerSet accepts the connections of several listeners, which can change. It is safe for concurrent use.
type listenerSet struct {
	addr      net.Addr // of the first listener
	accepted  chan acceptResult
	accepting sync.WaitGroup
	closed    chan struct{}

	mu        sync.Mutex
	listeners map[netip.Addr]net.Listener // nil after release
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func newListenerSet(first net.Listener) *listenerSet {
	s := &listenerSet{
		addr: first.Addr(), accepted: make(chan acceptResult), closed: make(chan struct{}), listeners: map[netip.Addr]net.Listener{},
	}
	s.add(first)
	return s
}

// add accepts the connections of l. It closes l if the set has been closed or released.
func (s *listenerSet) add(l net.Listener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners == nil {
		_ = l.Close()
		return
	}
	s.listeners[addrPortOf(l.Addr()).Addr()] = l
	s.accepting.Go(func() { s.acceptFrom(l) })
}

// acceptFrom passes connections and errors to Accept, until l or the set is closed.
func (s *listenerSet) acceptFrom(l net.Listener) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		select {
		case s.accepted <- acceptResult{conn, err}:
		case <-s.closed:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

// has reports whether the set has a listener at an address.
func (s *listenerSet) has(address netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listeners[address] != nil
}

// retain closes the listeners whose addresses are not wanted.
func (s *listenerSet) retain(wanted func(netip.Addr) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for address, l := range s.listeners {
		if !wanted(address) {
			_ = l.Close()
			delete(s.listeners, address)
		}
	}
}

// release empties the set permanently, and passes each listener to take, which must close it. Accept still returns the
// connections that were already accepted.
func (s *listenerSet) release(take func(netip.Addr, net.Listener)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listeners == nil {
		return
	}
	for address, l := range s.listeners {
		take(address, l)
	}
	s.listeners = nil

	go func() {
		s.accepting.Wait()
		close(s.accepted)
	}()
}

// Accept returns the next connection of any listener.
func (s *listenerSet) Accept() (net.Conn, error) {
	r, open := <-s.accepted
	if !open {
		return nil, net.ErrClosed
	}
	return r.conn, r.err
}

// Close closes all listeners.
func (s *listenerSet) Close() error {
	s.release(func(_ netip.Addr, l net.Listener) { _ = l.Close() })

	s.mu.Lock()
	defer s.mu.Unlock()
	if !base.IsClosed(s.closed) {
		close(s.closed)
	}
	return nil
}

// Addr returns the address of the first listener.
func (s *listenerSet) Addr() net.Addr { return s.addr }
