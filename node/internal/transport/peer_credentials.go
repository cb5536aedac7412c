package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// peerCredentials are the credentials for connections to one peer.
type peerCredentials struct {
	baseCredentials
	source   Source
	registry *Registry
	expected pki.ID // zero accepts any member, as when dialing a seed address
	programs bool   // the connection is for the calls of applications
	via      string // the address of the relay that was dialed, if any
	session  *direct.Session

	allow  func(pki.Chain) error // must accept the peer; may be nil
	owner  patience.Owner        // nil unless the caller is patient
	result *handshakeResult      // receives the outcome of each handshake; may be nil

	pool     *Pool // if set with owner, the connection is resumable unless the peer serves no applications
	attaches bool  // the connection is a later carrier
}

func (c peerCredentials) Clone() credentials.TransportCredentials { return c }

// ClientHandshake rejects any node but the expected one, before this node sends its own
// certificate.
func (c peerCredentials) ClientHandshake(ctx context.Context, _ string, dialled net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, err := c.secure(ctx, dialled)
	if err != nil {
		return nil, nil, err
	}

	open := secured.entry
	var conn net.Conn = secured.Conn
	proxiedCalls := c.programs && secured.proxied
	if s := open.carries.Load(); s != nil {
		conn = s.paced
	} else if open.via != "" || proxiedCalls {
		// A relay or proxy buffers data, so the connection needs pacing from the start.
		open.paced.Store(pace(secured.Conn, true, true, open.session))
		conn = open.paced.Load()
	}
	if c.programs {
		conn = c.registry.withRestartNotices(conn, open.calls())
	}
	return conn, open.info, nil
}

// secure runs the handshake on a connection by one of the peer's paths, and records the outcome for that path. The result
// is only a TLS connection and its entry, unless the handshake has made it a carrier.
func (c peerCredentials) secure(ctx context.Context, dialled net.Conn) (*carrier, error) {
	route, _ := dialled.(routed) // zero if the connection has no recorded path
	if address, relayed := view.SplitPath(route.path); relayed {
		c.via, c.session = address, route.session
	}

	began := time.Now()
	secured, err := c.connectTLS(ctx, dialled)
	if err != nil && c.via != "" {
		err = fmt.Errorf("through relay %s: %w", c.via, err)
	}
	if c.result != nil {
		c.result.set(err)
	}
	if err != nil {
		if route.path != "" {
			c.registry.dials.failed(ctx, c.expected, route.path, began, err)
		}
		return nil, err
	}

	route.watch.endHandshake()
	c.registry.dials.connected(c.expected, route.path, c.via, c.session)
	return secured, nil
}

// connectTLS runs the client's handshake on a dialed connection and counts its traffic. It closes the connection if the
// handshake fails.
func (c peerCredentials) connectTLS(ctx context.Context, dialled net.Conn) (*carrier, error) {
	open := &connection{
		raw: hook(dialled), programs: c.programs, via: c.via, session: c.session,
		verify: c.registry.VerifyChain, allow: c.allow, owner: c.owner, attaches: c.attaches,
	}
	counted := c.registry.traffic.count(open, &c.registry.traffic.dialled)
	route, _ := dialled.(routed)
	secured := &carrier{Conn: tls.Client(counted, c.config(open)), entry: open, path: route.path, proxied: route.proxied}
	if err := c.runHandshake(ctx, secured); err != nil {
		c.registry.traffic.failed.Add(1)
		open.calls().end()
		open.end()
		return nil, err
	}
	counted.endHandshake()
	return secured, nil
}

// config returns the TLS configuration for one outbound connection. The handshake stores the peer's certificate in
// open.claims, and fails unless verifyMember accepts the peer.
func (c peerCredentials) config(open *connection) *tls.Config {
	config := tlsConfig()
	if c.via != "" {
		config.ServerName = relay.ServerName(c.expected, c.programs)
		c.session.Negotiate(config, c.expected, c.programs)
	}
	if resumable := c.owner != nil && c.pool != nil && c.registry.Resumer != nil; resumable || c.attaches {
		offerResume(config)
	}
	if c.attaches {
		config.NextProtos = append(config.NextProtos, attachMarker)
	}
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return currentCert(c.source) }
	config.VerifyConnection = func(s tls.ConnectionState) (err error) {
		if open.claims, err = c.registry.verifyCert(s); err != nil {
			return err
		}
		return c.verifyMember(open)
	}
	return config
}

// runHandshake completes the client's side of the TLS handshake, registers the connection and starts its direct
// session, if it has one.
func (c peerCredentials) runHandshake(ctx context.Context, secured *carrier) error {
	conn, open := secured.Conn, secured.entry
	began := time.Now()
	if err := handshake(ctx, conn); err != nil {
		return err
	}
	if err := open.established(conn, began); err != nil {
		return err
	}

	open.isCarrier = resumes(open.info.State)
	if open.isCarrier && !c.attaches {
		if _, err := c.registry.newResumable(secured, c.pool, nil, c.pool.config.Limits); err != nil {
			return err
		}
	}
	c.registry.add(open)

	// Check again, in case the trust data changed before the connection was registered.
	if err := c.verifyMember(open); err != nil {
		return err
	}
	c.registry.remember(open.claims)
	return c.session.Start(ctx, conn, open.claims.ID, c.programs)
}

// verifyMember checks that the peer is a server-mode member, and is the expected node if one is
// set.
func (c peerCredentials) verifyMember(open *connection) error {
	found := open.claims.ID
	if !c.expected.IsZero() && found != c.expected {
		if c.via != "" { // a relay serves the connections that are not for one of its edges
			return notLinkedError{peer: c.expected, relay: c.via}
		}
		return fmt.Errorf(reason.WrongNodeFormat, c.expected, found)
	}
	member, err := open.verifyMember(c.source.Trust(), time.Now())
	if err != nil {
		return fmt.Errorf("node %s: %w", found, err)
	}
	if member.Mode() != pki.Server {
		return fmt.Errorf("node %s: the peer is in %s mode, but only %s-mode members accept connections",
			found, member.Mode(), pki.Server)
	}
	if c.allow != nil {
		return c.allow(member.Chain)
	}
	return nil
}

// A notLinkedError means that a relay has answered in place of the peer.
type notLinkedError struct {
	peer  pki.ID
	relay string
}

func (e notLinkedError) Error() string {
	return fmt.Sprintf("node %s is not connected to this relay", e.peer.Short())
}
