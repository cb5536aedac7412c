// Package handoff lets one server take over a listening socket from another, so that no connection
// is refused in between.
package handoff

import (
	"errors"
	"net"
	"sync"
)

// A Socket accepts connections on behalf of successive servers.
type Socket struct {
	listener net.Listener
	accepted chan result
	closed   chan struct{}
	close    func() error

	mu      sync.Mutex
	current *turn
}

type result struct {
	conn net.Conn
	err  error
}

// New starts accepting connections on l. They wait for a listener from [Socket.Next].
func New(l net.Listener) *Socket {
	s := &Socket{listener: l, accepted: make(chan result), closed: make(chan struct{})}
	s.close = sync.OnceValue(func() error {
		close(s.closed)
		return l.Close()
	})
	go s.accept()
	return s
}

// accept also passes errors on, because the server knows which are temporary and how long to pause.
func (s *Socket) accept() {
	for {
		conn, err := s.listener.Accept()
		select {
		case s.accepted <- result{conn, err}:
			if errors.Is(err, net.ErrClosed) {
				return
			}
		case <-s.closed:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

// Next returns a listener that receives the connections from now on, and closes the previous one.
// Closing the result leaves the socket open.
func (s *Socket) Next() net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		_ = s.current.Close()
	}
	over := make(chan struct{})
	s.current = &turn{socket: s, over: over, end: sync.OnceFunc(func() { close(over) })}
	return s.current
}

// Addr returns the address of the socket.
func (s *Socket) Addr() net.Addr { return s.listener.Addr() }

// Close closes the socket. Accepted connections stay open.
func (s *Socket) Close() error { return s.close() }

// A turn is the listener of one server.
type turn struct {
	socket *Socket
	over   chan struct{}
	end    func()
}

func (t *turn) Accept() (net.Conn, error) {
	select {
	case <-t.over: // has priority over a waiting connection
		return nil, net.ErrClosed
	default:
	}
	select {
	case r := <-t.socket.accepted:
		return r.conn, r.err
	case <-t.over:
	case <-t.socket.closed:
	}
	return nil, net.ErrClosed
}

func (t *turn) Close() error {
	t.end()
	return nil
}

func (t *turn) Addr() net.Addr { return t.socket.Addr() }
