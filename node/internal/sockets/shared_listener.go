package sockets

import (
	"errors"
	"net"
	"sync"
)

// A SharedListener accepts connections on behalf of successive servers.
type SharedListener struct {
	listener net.Listener
	accepted chan result
	closed   chan struct{}
	close    func() error

	mu      sync.Mutex
	current *serverListener
}

type result struct {
	conn net.Conn
	err  error
}

// NewSharedListener starts accepting connections on l. They wait for a listener from [SharedListener.Next].
func NewSharedListener(l net.Listener) *SharedListener {
	s := &SharedListener{listener: l, accepted: make(chan result), closed: make(chan struct{})}
	s.close = sync.OnceValue(func() error {
		close(s.closed)
		return l.Close()
	})
	go s.accept()
	return s
}

// accept passes connections to the current listener until the socket is closed. It passes errors on too, because the
// server knows which are temporary and how long to pause.
func (s *SharedListener) accept() {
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
func (s *SharedListener) Next() net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		_ = s.current.Close()
	}
	closed := make(chan struct{})
	s.current = &serverListener{socket: s, closed: closed, end: sync.OnceFunc(func() { close(closed) })}
	return s.current
}

// Addr returns the address of the socket.
func (s *SharedListener) Addr() net.Addr { return s.listener.Addr() }

// Close closes the socket. Accepted connections stay open.
func (s *SharedListener) Close() error { return s.close() }

// A serverListener is the listener of one server.
type serverListener struct {
	socket *SharedListener
	closed chan struct{}
	end    func()
}

func (l *serverListener) Accept() (net.Conn, error) {
	select {
	case <-l.closed: // has priority over a waiting connection
		return nil, net.ErrClosed
	default:
	}
	select {
	case r := <-l.socket.accepted:
		return r.conn, r.err
	case <-l.closed:
	case <-l.socket.closed:
	}
	return nil, net.ErrClosed
}

func (l *serverListener) Close() error {
	l.end()
	return nil
}

func (l *serverListener) Addr() net.Addr { return l.socket.Addr() }
