package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/relay"
)

// A Port is the listener of the gossip server. It hands the connections that are for the node's edges
// to the hub, and adds those that arrive through the node's own relays.
type Port struct {
	Source      Source // provides the certificate for pickups over TLS; set it before Accept
	listener    net.Listener
	gate        *Gate
	hub         *relay.Hub
	unknownRate *limiter // rate limits relayed connections from unknown addresses, like registrations
	shared      *Port    // the listener of the registration server, if that shares the port

	accepted chan arrival
	closed   chan struct{}
	close    func() error
}

type arrival struct {
	conn net.Conn
	err  error
}

// NewPort starts accepting connections on l, behind the gate.
func NewPort(l net.Listener, gate *Gate, hub *relay.Hub) *Port {
	p := &Port{listener: l, gate: gate, hub: hub, unknownRate: newLimiter(), accepted: make(chan arrival), closed: make(chan struct{})}
	p.close = sync.OnceValue(func() error {
		close(p.closed)
		return l.Close()
	})
	go p.accept()
	return p
}

// Share returns a listener for the registration server, which then receives the clients that present
// no certificate. Call it before Accept. Closing the result leaves the socket open.
func (p *Port) Share() net.Listener {
	p.shared = &Port{listener: p.listener, accepted: make(chan arrival), closed: make(chan struct{})}
	p.shared.close = sync.OnceValue(func() error { close(p.shared.closed); return nil })
	return p.shared
}

// accept accepts connections until the listener closes. While the node has edges, each connection is routed by its
// first bytes. Otherwise, it goes straight to the server.
func (p *Port) accept() {
	for {
		conn, err := p.gate.accept(p.listener)
		p.gate.relays.Store(!p.hub.Idle())
		switch {
		case err != nil: // the server knows which errors are temporary, and how long to pause
			if !p.deliver(arrival{err: err}) || errors.Is(err, net.ErrClosed) {
				return
			}
		case !p.gate.relays.Load():
			p.deliver(arrival{conn: conn})
		default:
			go p.route(conn)
		}
	}
}

// route reads the start of a connection to identify its destination. The gate limits how long that takes.
func (p *Port) route(conn *gated) {
	opening, err := relay.ReadOpening(conn)
	switch {
	case err != nil:
		_ = conn.Close()
	case opening.Ticket != nil: // an edge picks up a waiting caller
		var edge net.Conn = conn
		if opening.TLS && p.Source != nil {
			config := serverCredentials{source: p.Source, port: portRegistration}.config(&connection{})
			conn.unread = opening.Bytes
			edge = outerTLS{tls.Server(conn, config)}
			_, _ = edge.Write(nil) // runs the handshake within the limits of the gate; after a failure, the next write fails too
		} else if opening.Observe {
			_, _ = conn.Write(direct.AppendAddress(nil, addrPortOf(conn.RemoteAddr()))) // after a failure, the next write fails too
		}

		conn.free.Store(true)
		if !p.hub.Pickup(*opening.Ticket, edge) {
			_ = conn.Close()
			return
		}
		conn.release(false)
	case p.hub.Serves(opening): // a caller wants one of the node's edges
		p.pass(conn, opening)
	default: // the connection is for this node
		conn.unread = opening.Bytes
		p.deliver(arrival{conn: conn})
	}
}

// outerTLS carries a pickup past a firewall. It authenticates nobody, since the TLS inside it does.
type outerTLS struct{ *tls.Conn }

// Close sends no alert, which could block.
func (c outerTLS) Close() error { return c.NetConn().Close() }

// pass relays a connection. The hub limits its time and bytes from here on. A connection from an
// unknown address also keeps its slot in the gate until the edge has authenticated it.
func (p *Port) pass(conn *gated, opening relay.Opening) {
	conn.free.Store(true)
	if conn.known {
		conn.release(false)
	} else if !p.unknownRate.allow(conn.source) {
		_ = conn.Close()
		return
	}
	p.hub.Pass(relay.Caller{
		Conn: conn, Opening: opening, Host: conn.host, Port: addrPortOf(conn.RemoteAddr()).Port(),
		Known: conn.known, Proven: func() { conn.release(true) }, ResetOnClose: resetLegOnClose,
	})
}

// resetLegOnClose is like resetOnClose for a leg of a relayed connection, which may have been picked up over TLS.
func resetLegOnClose(leg net.Conn) {
	if outer, ok := leg.(outerTLS); ok {
		leg = outer.NetConn()
	}
	resetOnClose(leg)
}

// deliver waits for the server to accept. It reports false if the port was closed first.
func (p *Port) deliver(a arrival) bool {
	select {
	case p.accepted <- a:
		return true
	case <-p.closed:
		if a.conn != nil {
			_ = a.conn.Close()
		}
		return false
	}
}

// Accept implements [net.Listener].
func (p *Port) Accept() (net.Conn, error) {
	select {
	case a := <-p.accepted:
		// A relayed client cannot register, because registrations are limited by address and a relay hides that.
		if conn, ok := a.conn.(*gated); ok && conn.via == "" {
			conn.shared = p.shared
		}
		return a.conn, a.err
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close closes the socket. Accepted and relayed connections stay open.
func (p *Port) Close() error { return p.close() }

// Addr implements [net.Listener].
func (p *Port) Addr() net.Addr { return p.listener.Addr() }
