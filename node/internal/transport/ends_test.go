package transport

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// tlsEnd is one end of a raw connection on which a test runs a TLS handshake.
type tlsEnd struct{ net.Conn }

// plainServer returns the server handshake of crypto/tls, without any of g2g's checks.
func plainServer(config *tls.Config) func(*tlsEnd) error {
	return func(end *tlsEnd) error { return end.handshake(tls.Server(end.Conn, config)) }
}

// plainClient returns the client handshake of crypto/tls, without any of g2g's checks.
func plainClient(config *tls.Config) func(*tlsEnd) error {
	return func(end *tlsEnd) error { return end.handshake(tls.Client(end.Conn, config)) }
}

func (end *tlsEnd) handshake(conn *tls.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	return conn.Handshake()
}

// server returns the node's server handshake for the given port.
func (n *testNode) server(port portKind) func(*tlsEnd) error {
	return func(end *tlsEnd) error {
		_, _, err := serverCredentials{source: n, registry: n.registry, port: port}.ServerHandshake(end.Conn)
		return err
	}
}

func (n *testNode) credentialsTo(expected pki.ID) peerCredentials {
	return peerCredentials{source: n, registry: n.registry, expected: expected}
}

// client returns the node's client handshake with the expected peer.
func (n *testNode) client(expected pki.ID) func(*tlsEnd) error {
	return func(end *tlsEnd) error {
		_, _, err := n.credentialsTo(expected).ClientHandshake(context.Background(), "", end.Conn)
		return err
	}
}

// joiner returns the client handshake of a registration.
func joiner(network pki.Pin) func(*tlsEnd) error {
	return func(end *tlsEnd) error {
		_, _, err := registrationHandshake(context.Background(), end.Conn, tlsConfig(), network)
		return err
	}
}
