package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

var (
	// ErrUnreachable means that nothing answered at the address, or that the connection broke.
	// Nothing was changed. Retrying, or another address, may help.
	ErrUnreachable = errors.New("unreachable")
	// ErrCrowded means that the remote node is not accepting registrations at the moment: it
	// refused or dropped this one, or was slow to respond after the handshake. Such an error also
	// matches ErrUnreachable. Nothing was changed, so retry in a second.
	ErrCrowded = errors.New("the remote node may be overloaded")
	// ErrOtherNetwork means that the remote node is not in the token's network. Nothing was
	// changed.
	ErrOtherNetwork = errors.New("is a member of another network")
	// ErrGossipPort is the ErrUnreachable of an address that takes no registrations.
	ErrGossipPort = fmt.Errorf("%w: this is a gossip port; use the registration port (default 7402)", ErrUnreachable)

	errOnce = errors.New("the registration connection is closed")
)

// DialRegistration connects anonymously to a registration port, and returns the remote node's
// certificate. It verifies that certificate and its network, but the caller must check membership.
// The connection never reconnects, so the result stays accurate. ctx and helloTimeout bound only the
// dial and handshake. The zero network matches any.
func DialRegistration(ctx context.Context, dial Dialer, address string, network pki.Pin) (*grpc.ClientConn, pki.CertificateClaims, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, pki.CertificateClaims{}, fmt.Errorf("register: %w: %w", ErrUnreachable, err)
	}
	conn, claims, err := registrationHandshake(ctx, raw, tlsConfig(), network)
	if err != nil {
		_ = raw.Close()
		return nil, pki.CertificateClaims{}, fmt.Errorf("register: %w", err)
	}
	client, err := singleConnClient(ctx, conn)
	if err != nil {
		_ = raw.Close()
		// Only a gossip port that is not shared requires a client certificate. Its TLS alert arrives after the
		// client's handshake has ended, and Read returns that alert again.
		if _, alert := conn.Read(make([]byte, 1)); base.CertificateRequired(alert) {
			err = ErrGossipPort
		}
		return nil, pki.CertificateClaims{}, fmt.Errorf("register: %w", err)
	}
	return client, claims, nil
}

// http2HandshakeError reports that the remote node did not start HTTP/2 after the TLS handshake.
// Overload is one possible cause, so it matches ErrCrowded as well as ErrUnreachable.
type http2HandshakeError struct{}

func (http2HandshakeError) Error() string   { return "handshake failed" }
func (http2HandshakeError) Unwrap() []error { return []error{ErrCrowded, ErrUnreachable} }

// singleConnClient returns a gRPC client that uses only conn. It waits for the remote node to start
// HTTP/2.
func singleConnClient(ctx context.Context, conn net.Conn, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	client, err := grpc.NewClient("passthrough:///"+authority, append(append(dialOptions(), options...),
		grpc.WithTransportCredentials(handshakeDone{}),
		grpc.WithContextDialer(once(conn)),
		grpc.WithDefaultCallOptions(ownCodec),
	)...)
	if err != nil {
		return nil, err
	}
	client.Connect()
	for state := client.GetState(); state != connectivity.Ready; state = client.GetState() {
		if state == connectivity.TransientFailure || !client.WaitForStateChange(ctx, state) {
			_ = client.Close()
			return nil, http2HandshakeError{}
		}
	}
	return client, nil
}

// registrationHandshake runs an anonymous client's TLS handshake and returns the server's verified certificate. The
// zero network matches any.
func registrationHandshake(
	ctx context.Context, raw net.Conn, config *tls.Config, network pki.Pin,
) (*tls.Conn, pki.CertificateClaims, error) {
	var claims pki.CertificateClaims
	var certErr error
	config.VerifyConnection = func(s tls.ConnectionState) error {
		claims, certErr = verifyCert(s)
		if certErr == nil && network != (pki.Pin{}) && claims.Network.Pin() != network {
			certErr = fmt.Errorf("node %s %w", claims.ID, ErrOtherNetwork)
		}
		return certErr
	}
	conn := tls.Client(raw, config)
	err := handshake(ctx, conn)
	// A rejected certificate must not be reported as an unreachable node.
	if certErr != nil {
		return nil, pki.CertificateClaims{}, certErr
	}
	if err != nil {
		return nil, pki.CertificateClaims{}, handshakeFailure(err)
	}
	return conn, claims, nil
}

// handshakeFailure marks a failed handshake as ErrUnreachable, and also as ErrCrowded if the other
// end closed the connection, which is what a full gate does.
func handshakeFailure(err error) error {
	err = fmt.Errorf("%w: %w", ErrUnreachable, err)
	if cutOff(err) {
		return markCrowded(err)
	}
	return err
}

// once returns a Dialer that yields conn the first time and fails afterward.
func once(conn net.Conn) Dialer {
	var given atomic.Bool
	return func(context.Context, string) (net.Conn, error) {
		if given.Swap(true) {
			return nil, errOnce
		}
		return conn, nil
	}
}

// handshakeDone is the credentials of a connection that has already completed its TLS handshake.
type handshakeDone struct{ baseCredentials }

func (s handshakeDone) Clone() credentials.TransportCredentials { return s }

func (handshakeDone) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t, ok := conn.(*tls.Conn)
	if !ok {
		return nil, nil, errors.New("the connection has not completed a TLS handshake")
	}
	return t, tlsInfo(t), nil
}
