package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/pki"
)

// http2Protocol is the ALPN protocol of every connection (RFC 7301, RFC 9113).
const http2Protocol = "h2"

var errNoCert = errors.New("this node has no certificate")

// portKind distinguishes the gossip port from the registration port.
type portKind uint8

const (
	portGossip portKind = iota
	portRegistration
	portShared // the gossip port, until the client has or has not presented a certificate
)

// tlsConfig returns the base configuration of every connection: TLS 1.3 without session tickets.
// The standard verification would reject every certificate, because no CA signs them. Callers must
// set VerifyConnection instead, which runs on every kind of handshake. Only a full handshake verifies certificates, so
// a resumed session would rely on an outdated check. Connections have a maximum age for the same reason.
func tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		NextProtos:             []string{http2Protocol},
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, //nolint:gosec // VerifyConnection does it
	}
}

// checkState rejects anything but a full TLS 1.3 handshake that negotiated HTTP/2.
func checkState(s tls.ConnectionState) error {
	switch {
	case s.DidResume:
		return errors.New("TLS session resumption is not allowed")
	case s.Version != tls.VersionTLS13:
		return fmt.Errorf("connection uses %s, but TLS 1.3 is required", tls.VersionName(s.Version))
	case s.NegotiatedProtocol != http2Protocol && s.NegotiatedProtocol != direct.Protocol && !resumes(s):
		return fmt.Errorf("negotiated application protocol %q, expected %q", s.NegotiatedProtocol, http2Protocol)
	}
	return nil
}

// verifyCert checks the handshake and the peer's certificate. It does not check membership.
func verifyCert(s tls.ConnectionState) (pki.CertificateClaims, error) {
	if err := checkState(s); err != nil {
		return pki.CertificateClaims{}, err
	}
	certificates := make([][]byte, len(s.PeerCertificates))
	for i, c := range s.PeerCertificates {
		certificates[i] = c.Raw
	}
	return pki.VerifyCertificate(time.Now(), certificates)
}

// verifyCert is like the function of the same name, but for a member's certificate that it has
// already verified, it checks only the validity period. A peer presents the same certificate on all
// of its connections, in both directions.
func (r *Registry) verifyCert(s tls.ConnectionState) (pki.CertificateClaims, error) {
	if err := checkState(s); err != nil {
		return pki.CertificateClaims{}, err
	}
	if len(s.PeerCertificates) == 1 {
		if claims, ok := r.verified(s.PeerCertificates[0].Raw); ok && claims.VerifyLife(time.Now()) == nil {
			return claims, nil
		}
	}
	return verifyCert(s)
}

// currentCert returns the node's current certificate. It is called at every handshake.
func currentCert(source Source) (*tls.Certificate, error) {
	cert := source.Certificate()
	if cert == nil {
		return nil, errNoCert
	}
	return &cert.TLS, nil
}

// tlsInfo returns the same AuthInfo as gRPC's own credentials, because third-party services may
// expect it.
func tlsInfo(conn *tls.Conn) credentials.TLSInfo {
	info := credentials.TLSInfo{State: conn.ConnectionState()}
	info.State.PeerCertificates = ownCertificate(info.State.PeerCertificates)
	info.SecurityLevel = credentials.PrivacyAndIntegrity
	return info
}

// baseCredentials implements the methods of TransportCredentials that clients and servers share,
// and rejects handshakes in both directions.
type baseCredentials struct{}

func (baseCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// OverrideServerName does nothing, because server names are never trusted.
func (baseCredentials) OverrideServerName(string) error { return nil }

func (baseCredentials) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("client credentials cannot be used for a server handshake")
}

func (baseCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server credentials cannot be used for a client handshake")
}

// serverCredentials are the credentials of one port.
type serverCredentials struct {
	baseCredentials
	source   Source
	registry *Registry
	port     portKind
	calls    *inflight.Tracker // nil unless the server has services or routes
	maxAge   time.Duration     // see ServerConfig.MaxConnectionAge
	limits   Limits
}

func (c serverCredentials) Clone() credentials.TransportCredentials { return c }

// ServerHandshake authenticates both ends on the gossip port, and only this end on the registration
// port. A non-member completes the handshake and is refused at its first call. Its connection stays
// unauthenticated in the gate. On a shared port, a client without a certificate is handed over to the
// registration server.
//
// A shared port does not select the service by a new ALPN protocol or server name, because deployed binaries send
// neither and could not join.
func (c serverCredentials) ServerHandshake(accepted net.Conn) (net.Conn, credentials.AuthInfo, error) {
	// A shared port has already completed the handshake of a connection that it hands over.
	if conn, handedOver := accepted.(*tls.Conn); handedOver && c.port == portRegistration {
		return conn, tlsInfo(conn), nil
	}

	open := &connection{raw: hook(accepted), inbound: true, verify: c.registry.VerifyChain, rolesOf: c.registry.RolesOf}
	var registration *Port
	if g, ok := accepted.(*gated); ok {
		open.via = g.via
		open.session = g.session
		registration = g.shared
		if registration != nil {
			c.port = portShared
		}
	}

	counted := c.registry.traffic.count(open, &c.registry.traffic.accepted)
	var belowTLS net.Conn = counted
	if c.calls != nil {
		open.load = c.calls.Open(inflight.Member, open.end)
		open.pingedUntil = time.Now().Add(c.maxAge - c.maxAge/10) // gRPC varies the age by a tenth
		belowTLS = &lingering{Conn: counted, open: open, reading: make(chan struct{}, 1)}
	}

	conn := tls.Server(belowTLS, c.config(open))
	info, err := c.runHandshake(conn, open)
	if err != nil {
		c.registry.traffic.failed.Add(1)
		open.calls().end()
		open.end()
		open.untrack()
		return nil, nil, err
	}
	counted.endHandshake()

	if c.port == portShared && open.claims.ID.IsZero() {
		registration.deliver(arrival{conn: conn})
		return nil, nil, credentials.ErrConnDispatched
	}

	if open.isCarrier && open.attaches {
		if err := c.attach(conn, open); err != nil {
			return nil, nil, err
		}
		return nil, nil, credentials.ErrConnDispatched
	}

	var secured net.Conn = conn
	if s := open.carries.Load(); s != nil {
		secured = s.paced
	} else if open.via != "" || c.calls != nil {
		// A server of applications cannot know whether the caller uses a proxy, so its connections must be ready for
		// pacing too.
		open.paced.Store(pace(conn, false, open.via != "", open.session))
		secured = open.paced.Load()
	}
	if c.calls != nil && open.isMember() { // the notices show which services exist
		secured = inflight.WatchRestart(c.calls.Drains().Wrap(secured), true, open.calls().load.CallerRestarts)
	}
	if c.calls == nil && open.isMember() {
		open.pingable.Store(newPingable(secured))
		secured = open.pingable.Load()
	}
	return secured, info, nil
}

// runHandshake completes the server's side of the TLS handshake, registers the connection and starts its direct
// session, if it has one.
func (c serverCredentials) runHandshake(conn *tls.Conn, open *connection) (credentials.AuthInfo, error) {
	began := time.Now()
	if err := conn.Handshake(); err != nil { // gRPC has set its ConnectionTimeout as the deadline
		return nil, err
	}
	if err := open.established(conn, began); err != nil {
		return nil, err
	}
	if err := c.register(conn, open); err != nil {
		return nil, err
	}
	memberID, err := c.admitIfMember(open)
	if err != nil {
		return nil, err
	}
	return open.info, open.session.Start(context.Background(), conn, memberID, relay.ForPrograms(open.info.State.ServerName))
}

// register adds a connection to the registry, and with a first carrier also its resumable connection. Only a member gets
// one, because the gate cannot limit what has no socket. Any other client is refused in HTTP/2 directly on TLS.
func (c serverCredentials) register(conn *tls.Conn, open *connection) error {
	defer c.registry.add(open)
	if open.claims.ID.IsZero() || !resumes(open.info.State) {
		return nil
	}

	_, notMember := open.verifyMember(c.source.Trust(), time.Now())
	open.isCarrier = open.attaches || notMember == nil
	if !open.isCarrier || open.attaches {
		return nil
	}
	_, err := c.registry.newResumable(&carrier{Conn: conn, entry: open}, nil, c.calls, c.limits)
	return err
}

// config returns the TLS configuration for one inbound connection. The handshake stores the client's verified
// certificate, if there is one, in open.claims.
func (c serverCredentials) config(open *connection) *tls.Config {
	config := tlsConfig()
	open.session.Negotiate(config, pki.ID{}, false)
	if c.calls != nil && c.registry.Resumer != nil {
		offerResume(config)
	}
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		open.attaches = slices.Contains(hello.SupportedProtos, attachMarker)
		return currentCert(c.source)
	}
	if c.port == portRegistration {
		config.ClientAuth = tls.NoClientCert
		config.VerifyConnection = checkState
		return config
	}
	config.ClientAuth = tls.RequireAnyClientCert
	if c.port == portShared {
		config.ClientAuth = tls.RequestClientCert // a client of the registration server sends none
	}
	config.VerifyConnection = func(s tls.ConnectionState) (err error) {
		if c.port == portShared && len(s.PeerCertificates) == 0 {
			return checkState(s)
		}
		open.claims, err = c.registry.verifyCert(s)
		return err
	}
	return config
}

// admitIfMember marks a member's connection as authenticated in the gate, and returns the member's ID. For any other
// client, it returns the zero ID and no error.
func (c serverCredentials) admitIfMember(open *connection) (pki.ID, error) {
	if open.claims.ID.IsZero() { // a registration
		return pki.ID{}, nil
	}
	if _, err := open.verifyMember(c.source.Trust(), time.Now()); err != nil {
		return pki.ID{}, nil //nolint:nilerr // it is refused at its first call
	}
	c.registry.remember(open.claims)
	return open.claims.ID, prove(open.raw, false)
}
