package direct

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

const (
	// Protocol is the ALPN name of HTTP/2 on a connection that can become direct.
	Protocol      = "g2g-direct1"
	exporterLabel = "EXPORTER-g2g-direct1"

	// ResumeProtocol is like Protocol for a carrier of a resumable connection.
	ResumeProtocol = Protocol + "+resume1"

	// AttemptTime and maxDials limit the dials of one attempt.
	AttemptTime = 5 * time.Second
	maxDials    = 32
)

// An Origin describes how a connection began.
type Origin struct {
	Via  string         // the relay's address
	Path string         // the one of view.Paths that this node dialed; empty on the edge
	Tune func(net.Conn) // sets the options of a socket

	// On the edge, the addresses at which the relay sees both ends. They are zero if it has not sent them.
	Caller, Edge netip.AddrPort
}

// A Session is the layer beneath TLS of a connection that began through a relay.
type Session struct {
	*movable
	origin  Origin
	manager *Manager
	began   time.Time
	direct  atomic.Bool
	heard   atomic.Int64 // the time from began to the latest read

	// For detecting a stall.
	traffic   atomic.Uint64 // bytes in both directions
	asked     atomic.Int64  // the time from began to the first write since the latest read; 0 if there is none
	answered  atomic.Bool
	peerMoved atomic.Bool // since the session began
	watch     watch

	// Constant once the manager tracks the session.
	peer     pki.ID
	programs bool
	key      []byte
	id       uint64     // the same at both ends
	remote   netip.Addr // the peer's public address, if known
	retryAt  time.Time  // when the edge's backoff after a stall ends

	// Guarded by the manager.
	outcome Outcome
	retried bool // see [Manager.Retry]
}

// Wrap returns a session on a socket to a relay, from which read bytes of the peer have been taken already.
func (m *Manager) Wrap(socket net.Conn, o Origin, read uint64) *Session {
	o.Tune(socket)
	s := &Session{movable: newMovable(socket, read), origin: o, manager: m, began: time.Now(), outcome: Outcome{Via: o.Via}}
	s.beforeWrite = s.noteWrite
	return s
}

// Direct reports whether the connection has left its relay. s may be nil.
func (s *Session) Direct() bool { return s != nil && s.direct.Load() }

func (s *Session) Read(b []byte) (int, error) {
	n, err := s.movable.Read(b)
	s.heard.Store(int64(time.Since(s.began)))
	s.asked.Store(0)
	s.traffic.Add(uint64(n)) //nolint:gosec // not negative
	return n, err
}

// noteWrite records that b is about to be written.
func (s *Session) noteWrite(b []byte) {
	s.asked.CompareAndSwap(0, int64(time.Since(s.began)))
	s.traffic.Add(uint64(len(b)))
}

// inbound reports whether this node is the edge, to which the peer has connected.
func (s *Session) inbound() bool { return s.origin.Path == "" }

// Negotiate adds [Protocol] to the configuration of the handshake, unless this end is a caller that
// would not dial. An edge accepts it in any case, in order to send its reason. Only a caller knows
// peer and programs yet. s may be nil.
func (s *Session) Negotiate(config *tls.Config, peer pki.ID, programs bool) {
	if s == nil {
		return
	}
	s.peer = peer
	s.outcome.State = s.manager.obstacle()
	if !s.inbound() && s.outcome.State == Trying {
		s.outcome.State = s.manager.callerObstacle(s, programs)
	}
	if s.inbound() || s.outcome.State == Trying {
		config.NextProtos = append([]string{Protocol}, config.NextProtos...)
	}
}

// Start follows the TLS handshake. It sends or receives the edge's offer, and then tries a direct
// connection in the background. peer is zero unless it is a member. s may be nil.
func (s *Session) Start(ctx context.Context, conn *tls.Conn, peer pki.ID, programs bool) error {
	if s == nil {
		return nil
	}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	state := conn.ConnectionState()
	secret, err := state.ExportKeyingMaterial(exporterLabel, nil, sha256.Size+8)
	if err != nil {
		return err
	}
	s.peer = peer
	s.programs = programs
	s.key = secret[:sha256.Size]
	s.id = binary.BigEndian.Uint64(secret[sha256.Size:])
	switch {
	case state.NegotiatedProtocol != Protocol && state.NegotiatedProtocol != ResumeProtocol:
		s.manager.start(s, Unsupported, netip.AddrPort{})
		return nil
	case s.inbound():
		return s.sendOffer(conn)
	}
	return s.receiveOffer(conn)
}

// sendOffer starts the session on the edge, and sends its state to the caller. The offer includes the edge's public
// address only if the edge makes an attempt.
//
// The edge has learned that address from the relay's reply to the pickup. On the Relay stream, the address could
// arrive after the handshake, and the first call would have to wait. The reply is not encrypted, so a router can
// forge the address, but it gains no more than a relay could.
func (s *Session) sendOffer(w io.Writer) error {
	state := Trying
	ownAddress := s.origin.Edge
	if s.peer.IsZero() || !ownAddress.IsValid() {
		state = Unsupported
	} else if !dialable(ownAddress) || ownAddress.Addr().Is4() != s.origin.Caller.Addr().Is4() {
		state = Private
	}
	if state = s.manager.start(s, state, s.origin.Caller); state != Trying {
		ownAddress = netip.AddrPort{}
	}
	// The protocol encodes Stalled as Failed, with the seconds of the backoff in place of the port.
	if state == Stalled {
		state = Failed
		seconds := max(time.Until(s.retryAt), 0)/time.Second + 1
		ownAddress = netip.AddrPortFrom(netip.Addr{}, uint16(seconds)) //nolint:gosec // at most maxBackoff
	}
	_, err := w.Write(AppendAddress([]byte{byte(state)}, ownAddress))
	return err
}

// receiveOffer reads the edge's state and address, and starts the session on the caller.
func (s *Session) receiveOffer(r io.Reader) error {
	var offer [1 + AddressSize]byte
	if _, err := io.ReadFull(r, offer[:]); err != nil {
		return err
	}
	state := min(State(offer[0]), Unsupported) // a peer cannot claim Direct or an unknown state
	s.outcome.remote = state != Trying
	address := ParseAddress([AddressSize]byte(offer[1:]))
	if state == Failed && address.Port() != 0 { // see sendOffer
		state = Stalled
		s.retryAt = time.Now().Add(min(time.Duration(address.Port())*time.Second, maxBackoff))
	}
	s.manager.start(s, state, address)
	return nil
}

// attempt opens a socket to the peer by TCP simultaneous open, and moves the connection there.
func (s *Session) attempt(to netip.AddrPort) error {
	if s.inbound() { // the handshake took one round trip, and the caller dials when it has the offer
		base.Sleep(s.open, time.Since(s.began)/2)
	}
	ctx, cancel := context.WithTimeout(s.open, AttemptTime)
	defer cancel()
	for i := range maxDials {
		// Behind routers that reset unexpected SYNs, the dials must overlap, so the first pauses are short.
		nextDial := time.Now().Add(rand.N(1 + time.Duration(i*i)*time.Millisecond/2))
		if socket, err := s.manager.Dial(ctx, s.Conn, to); err == nil {
			s.origin.Tune(socket)
			return s.move(socket, prover{s.key, s.inbound()}, time.Now().Add(AttemptTime))
		}
		if !base.Sleep(ctx, time.Until(nextDial)) || ctx.Err() != nil {
			break
		}
	}
	return cmp.Or(s.open.Err(), errors.New("no dial succeeded"))
}
