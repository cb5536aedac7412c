package memnet

import (
	"net"
	"net/netip"
	"sync"

	"github.com/g2g-net/g2g/node/internal/base"
)

// listener is an open port.
type listener struct {
	network *Network
	at      netip.AddrPort
	queue   chan *conn
	closed  chan struct{}
	once    sync.Once
}

// Accept waits for the next connection.
func (l *listener) Accept() (net.Conn, error) {
	if base.IsClosed(l.closed) {
		return nil, l.gone()
	}
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.closed:
		return nil, l.gone()
	}
}

func (l *listener) gone() error {
	return &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
}

// Close frees the port and closes the connections that have not been accepted.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.network.mu.Lock()
		delete(l.network.listeners, l.at)
		l.network.mu.Unlock()
		close(l.closed)
	})
	for {
		select {
		case c := <-l.queue:
			_ = c.Close()
		default:
			return nil
		}
	}
}

// Addr returns the listener's address.
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }
