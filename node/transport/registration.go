package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/g2g-net/g2g/pki"
)

var (
	// ErrUnreachable says that nobody answered at the address, or that the connection broke. Nothing was changed; trying
	// again, or another address, may help.
	ErrUnreachable = errors.New("unreachable")
	// ErrCrowded says that the node at the address takes no registration for the moment: it refuses more of them, dropped this one
	// for others, or is slow to greet after it has shown itself. Such an error is an ErrUnreachable, too. Nothing was changed; trying again in a second
	// helps.
	ErrCrowded = errors.New("the remote node may be overloaded")
	// ErrOtherNetwork says that the node at the address is of another network than the token. Nothing was changed.
	ErrOtherNetwork = errors.New("is a member of another network")

	errOnce = errors.New("the registration connection is closed")
)

// DialRegistration connects to a Registration port for one registration and tells who answered. This end shows nothing of
// itself. The other one's leaf is verified and is of the network; whether its chain makes it a member is the caller's to judge.
// The connection never reconnects, so that what was said of it stays true. A nil dialer takes TCP; the context, and
// greetTimeout, bound the handshake only.
func DialRegistration(ctx context.Context, dial Dialer, address string, network pki.Pin) (*grpc.ClientConn, pki.LeafClaims, error) {
	if dial == nil {
		dial = dialTCP
	}
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	raw, err := dial(ctx, address)
	if err != nil {
		return nil, pki.LeafClaims{}, fmt.Errorf("register: %w: %w", ErrUnreachable, err)
	}
	config, gossipPort := tlsConfig(), false
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		gossipPort = true // the registration port does not ask for a certificate
		return &tls.Certificate{}, nil
	}
	conn, claims, err := shakeRegistration(ctx, raw, config, network)
	if err != nil {
		_ = raw.Close()
		return nil, pki.LeafClaims{}, fmt.Errorf("register: %w", err)
	}
	client, err := overOne(ctx, conn)
	if err != nil {
		_ = raw.Close()
		if gossipPort {
			err = fmt.Errorf("%w: this is a gossip port; use the registration port (default 7402)", ErrUnreachable)
		}
		return nil, pki.LeafClaims{}, fmt.Errorf("register: %w", err)
	}
	return client, claims, nil
}

// http2HandshakeError reports that the remote node did not start HTTP/2 after the TLS handshake.
// Overload is one possible cause, so it matches ErrCrowded as well as ErrUnreachable.
type http2HandshakeError struct{}

func (http2HandshakeError) Error() string   { return "handshake failed" }
func (http2HandshakeError) Unwrap() []error { return []error{ErrCrowded, ErrUnreachable} }

// overOne makes a client of one connection, once the other end has answered in HTTP/2 over it.
func overOne(ctx context.Context, conn net.Conn, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	client, err := grpc.NewClient("passthrough:///"+authority, append(append(dialOptions(), options...),
		grpc.WithTransportCredentials(shaken{}),
		grpc.WithContextDialer(once(conn)),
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

func shakeRegistration(
	ctx context.Context, raw net.Conn, config *tls.Config, network pki.Pin,
) (*tls.Conn, pki.LeafClaims, error) {
	var claims pki.LeafClaims
	var refused error
	config.VerifyConnection = func(s tls.ConnectionState) error {
		claims, refused = verifyLeaf(s)
		if refused == nil && claims.Network.Pin() != network {
			refused = fmt.Errorf("node %s %w", claims.ID, ErrOtherNetwork)
		}
		return refused
	}
	conn := tls.Client(raw, config)
	err := handshake(ctx, conn)
	if refused != nil {
		return nil, pki.LeafClaims{}, refused
	}
	if err != nil {
		return nil, pki.LeafClaims{}, handshakeFailure(err)
	}
	return conn, claims, nil
}

// handshakeFailure marks a failed handshake as ErrUnreachable, and also as ErrCrowded if the other
// end closed the connection, which is what a full gate does.
func handshakeFailure(err error) error {
	err = fmt.Errorf("%w: %w", ErrUnreachable, err)
	for _, closed := range []error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, closed) {
			return crowded(err)
		}
	}
	return err
}

// once dials by giving a connection away.
func once(conn net.Conn) Dialer {
	var given atomic.Bool
	return func(context.Context, string) (net.Conn, error) {
		if given.Swap(true) {
			return nil, errOnce
		}
		return conn, nil
	}
}

// shaken are the credentials of a connection whose handshake is over.
type shaken struct{ neither }

func (s shaken) Clone() credentials.TransportCredentials { return s }

func (shaken) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t, ok := conn.(*tls.Conn)
	if !ok {
		return nil, nil, errors.New("the connection has not completed a TLS handshake")
	}
	return t, tlsInfo(t), nil
}
