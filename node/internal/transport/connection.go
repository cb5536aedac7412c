package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/pki"
)

// refusalFlush is how long a refused connection stays open so that the status can be delivered.
const refusalFlush = 250 * time.Millisecond

// connection is this package's state for an open connection, kept alongside gRPC's transport.
type connection struct {
	raw     raw
	inbound bool
	// programs is set if it was dialed for the calls of applications.
	programs bool
	via      string                                       // the address of the relay through which it began, if any
	session  *direct.Session                              // set if it can leave that relay
	verify   func([]byte, pki.Genesis) (pki.Chain, error) // verifies chains; nil means pki.VerifyChain
	rolesOf  func(pki.Chain) pki.Roles                    // if inbound
	allow    func(pki.Chain) error                        // see Pool.ServiceOptions
	owner    patience.Owner                               // nil unless it is outbound and its caller is patient
	key      any                                          // registry key
	claims   pki.CertificateClaims                        // the peer's verified certificate; zero if it sent none
	verdict  atomic.Pointer[verdict]
	ending   sync.Once
	pings    pings
	replaced atomic.Bool           // set by Pool.leaveDetours; it stays open only for its calls in flight
	paced    atomic.Pointer[paced] // set after the handshake if it has a session, and on some others

	info      credentials.TLSInfo // what gRPC passes to calls
	handshake time.Duration       // how long the handshake took
	opened    time.Time           // when it ended

	load     *inflight.Conn // nil unless it is inbound and the server has services or routes
	ownCalls atomic.Int32   // calls of g2g's own methods in flight
	lastCall atomic.Int64   // Unix nanoseconds; initially when it was opened
	lastData atomic.Int64   // Unix nanoseconds; when it last received data for an application
	lastRead atomic.Int64   // Unix nanoseconds; when it last received anything
	silent   atomic.Int32   // calls of Registry.CloseSilent since the last traffic

	pingable    atomic.Pointer[pingable] // set after the handshake if it is inbound and the server only gossips
	pingedUntil time.Time                // if inbound, when gRPC may stop pinging it because of its age

	// Used if it has an owner, and acknowledged also if it is direct. Only Pool.Review accesses watch.
	sent         sentCalls
	aborted      atomic.Pointer[error] // see abort
	acknowledged atomic.Int64          // Unix nanoseconds; see lastProgress
	watch        patience.Watch

	// See resumable.go.
	resumable    *resumable                // set if it has carriers instead of a socket
	renewedUntil atomic.Pointer[time.Time] // the expiry of its newest carrier's certificate; nil on the first
	isCarrier    bool
	attaches     bool                      // it is a later carrier
	carries      atomic.Pointer[resumable] // set once it is attached

	// See breaks.go.
	registry  atomic.Pointer[Registry] // set once it is registered
	readError atomic.Pointer[error]    // the socket's first, beneath TLS
	wasReset  atomic.Bool

	peerRestarts context.Context //nolint:containedctx // see Registry.PeerRestarts

	announced sync.Once // calls ServerConfig.Accepted once per connection
}

// established records a handshake that has just succeeded.
func (c *connection) established(conn *tls.Conn, began time.Time) (err error) {
	c.info, c.handshake = tlsInfo(conn), time.Since(began)
	c.opened = time.Now()
	c.key, err = keyOf(c.info)
	return err
}

// verdict caches the result of checking a connection. It is valid while trust is current.
type verdict struct {
	trust  *pki.Trust
	member pki.Member
	err    error
}

// verifyMember returns the member at the other end, checked against trust and the current time.
func (c *connection) verifyMember(trust *pki.Trust, now time.Time) (pki.Member, error) {
	v := c.verdict.Load()
	// The cached verdict is valid until the trust data is replaced.
	if v == nil || v.trust != trust {
		v = &verdict{trust: trust}
		verify := c.verify
		if verify == nil {
			verify = pki.VerifyChain
		}
		v.member, v.err = trust.JudgeWith(c.claims, verify)
		c.verdict.Store(v)
	}
	if v.err != nil {
		return pki.Member{}, v.err
	}
	// Check the end of the membership before the certificate's expiry. Streams outlive their certificates, so an
	// expired certificate must not hide an expired membership.
	if err := pki.Over(v.member.Ends, now); err != nil {
		return pki.Member{}, fmt.Errorf("%w: %w", pki.ErrStranger, err)
	}
	notAfter := c.claims.NotAfter
	if renewed := c.renewedUntil.Load(); renewed != nil {
		notAfter = *renewed
	}
	if now.Add(-pki.Tolerance).After(notAfter) {
		return pki.Member{}, fmt.Errorf("the connection's leaf expired at %s: connect anew", notAfter.UTC().Format(time.DateTime+" UTC"))
	}
	return v.member, nil
}

// isMember reports whether the other end was a member when it was last checked.
func (c *connection) isMember() bool {
	v := c.verdict.Load()
	return v != nil && v.err == nil
}

// relayed reports whether a relay carries the connection now.
func (c *connection) relayed() bool { return c.via != "" && !c.session.Direct() }

// socket returns the connection beneath all wrappers.
func (c *connection) socket() net.Conn { return socketOf(c.raw) }

func socketOf(conn net.Conn) net.Conn {
	for {
		switch wrapper := conn.(type) {
		case *hooked:
			conn = wrapper.Conn
		case *gated:
			conn = wrapper.hooked
		case routed:
			conn = wrapper.raw
		case relayedConn:
			conn = wrapper.Conn
		case interface{ Unwrap() net.Conn }:
			conn = wrapper.Unwrap()
		default:
			return conn
		}
	}
}

// end closes the raw connection, which ends all of its gRPC streams.
func (c *connection) end() { _ = c.raw.Close() }

// abort is like end. If the connection has an owner, its calls fail with the reason, and the data that the socket has
// not sent yet is discarded. TCP would otherwise deliver that data after an outage, perhaps to a peer that has been
// removed.
func (c *connection) abort(reason error) {
	if c.owner != nil {
		c.aborted.Store(&reason)
		c.onPath().dropUnsent()
	}
	c.end()
}

// dropUnsent makes the socket discard the data that it has not sent when it is closed.
func (c *connection) dropUnsent() { resetOnClose(c.raw) }

// resetOnClose makes the socket beneath conn send a reset when it is closed, instead of its remaining data and a FIN.
func resetOnClose(conn net.Conn) {
	if tcp, ok := socketOf(conn).(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0) // fails only for a closed socket
	}
}

// untrack removes a closed connection from the tracker of calls.
func (c *connection) untrack() {
	if c.load != nil {
		c.load.Closed()
	}
}

// busy reports whether calls are known to be in flight.
func (c *connection) busy() bool { return c.load != nil && c.load.Busy() }

// endSoon closes the connection after giving the current call's response time to be sent.
func (c *connection) endSoon() {
	c.ending.Do(func() { time.AfterFunc(refusalFlush, c.end) })
}

type openKey struct{}

// withConnection returns a context that carries c.
func withConnection(ctx context.Context, c *connection) context.Context {
	return context.WithValue(ctx, openKey{}, c)
}

// connectionFrom returns the connection of a call that has been authorized.
func connectionFrom(ctx context.Context) *connection {
	c, _ := ctx.Value(openKey{}).(*connection)
	return c
}

// Proven marks the connection of a registration as authenticated, once its token is verified. It
// fails if the connection has been dropped or too many are open. The registration must then be
// refused.
func Proven(ctx context.Context) error {
	c, ok := ctx.Value(openKey{}).(*connection)
	if !ok {
		return fmt.Errorf("prove connection: no connection in the context")
	}
	if err := prove(c.raw, true); err != nil {
		return fmt.Errorf("prove connection: %w", err)
	}
	return nil
}
