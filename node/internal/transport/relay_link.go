package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	// A stream to a relay is idle most of the time. Its pings keep NAT mappings open.
	relayPing        = 15 * time.Second
	relayPingTimeout = 5 * time.Second

	// quietRelayPing is the longest pause between those pings, because some NATs forget a flow after 30 s.
	quietRelayPing = 25 * time.Second

	relayOpenTimeout = 3 * helloTimeout // to connect, and to test both kinds of pickup

	// relayCheck is how often a link checks whether the node has a new certificate. It is also how
	// long a reopened stream must have lasted for the link to reopen it without reporting a failure.
	relayCheck = 5 * time.Second

	// reopenSpacing limits how often a relay can make a link connect again.
	reopenSpacing = 250 * time.Millisecond

	// maxPickups limits the connections that a link is opening at once, so that they fit into the
	// relay's gate.
	maxPickups = MaxUnproven / 2

	// maxRelayedUnproven limits the unauthenticated connections that arrive through one relay.
	maxRelayedUnproven = relay.NewBurst + MaxUnproven
)

// A RelayLink makes a node reachable through one relay.
type RelayLink struct {
	Config       PoolConfig
	Port         *Port
	Relay        atomic.Pointer[view.MemberRecord] // the relay's latest member record
	MemberRecord func() *view.MemberRecord         // returns this node's member record
	Up           func(gossip.RelayState)           // is called when the relay accepts the node, and with each change

	Restarts <-chan struct{} // is closed when the node is about to restart; may be nil

	// Caller addresses that the relay reports are trusted only within this gate.
	gate    *Gate
	proofs  proofs
	pickups chan pickup
	tested  atomic.Bool // a test connection through the relay has succeeded
	stuck   atomic.Bool // the latest pickup has had no answer
	useTLS  atomic.Bool // a plain pickup failed the test, so pickups use TLS
}

// A RelayError is why a [RelayLink] ended.
type RelayError struct {
	Reason string
	Full   bool // the relay cannot take another member
}

func (e *RelayError) Error() string { return e.Reason }

// A relayStream is one call of the Relay method, on a connection of its own.
type relayStream struct {
	cert   *pki.Certificate
	opened time.Time
	ended  chan error
}

// A pickup is a connection that waits at a relay.
type pickup struct {
	relay.Offer
	dialed  string // the relay's address as its member record has it
	address string // the one to dial
	expires time.Time
}

// Run keeps a stream to the relay open until that fails or ctx ends. Connections that have arrived
// stay open after it returns.
func (l *RelayLink) Run(ctx context.Context) *RelayError {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	l.gate = NewGate(GateConfig{Known: func(netip.Addr) bool { return true }})
	l.gate.limit = maxRelayedUnproven
	l.pickups = make(chan pickup, relay.MaxEdgeConnections)
	go l.pickUpAll(ctx)

	ticker := time.NewTicker(relayCheck)
	defer ticker.Stop()
	current, err := l.open(ctx)
	first := current
	for err == nil {
		select {
		case err = <-current.ended:
			// The connection also breaks when either node revokes its certificates. Reopen it, unless that has just been
			// tried. A restart is no failure, however soon it follows the last one.
			mayRetry := Unreached(err) && (current == first || time.Since(current.opened) >= relayCheck)
			if mayRetry || relayRestarts(err) {
				base.Sleep(ctx, time.Until(current.opened.Add(reopenSpacing)))
				current, err = l.open(ctx)
			}
		case <-ticker.C:
			// Open a new stream after a certificate rotation, because the relay checks this node's membership by the
			// stream's certificate, and after connections were lost, because only a new stream can report them.
			// The relay then ends the old stream.
			if l.Config.Source.Certificate() != current.cert || l.Config.Registry.lostVia(l.Relay.Load().Addresses, false) != nil {
				current, err = l.open(ctx)
			}
		}
	}
	return &RelayError{Reason: status.Convert(err).Message(), Full: status.Code(err) == codes.ResourceExhausted}
}

// relayRestarts reports whether a relay has ended a stream because it restarts. A broken connection has the same code.
func relayRestarts(err error) bool {
	_, announced := reason.Match(reason.RelayRestartingFormat, status.Convert(err).Message())
	return announced && Unreached(err)
}

// open starts a stream and waits until the relay has accepted it.
func (l *RelayLink) open(ctx context.Context) (*relayStream, error) {
	s := &relayStream{cert: l.Config.Source.Certificate(), opened: time.Now(), ended: make(chan error, 1)}
	ctx, cancel := context.WithCancel(ctx)
	timeout := time.AfterFunc(relayOpenTimeout, cancel)
	defer timeout.Stop()
	accepted := make(chan struct{})
	go func() {
		defer cancel()
		s.ended <- l.stream(ctx, accepted)
	}()
	select {
	case <-accepted:
		return s, nil
	case err := <-s.ended:
		if ctx.Err() != nil && time.Since(s.opened) >= relayOpenTimeout {
			err = errors.New("it does not respond")
		}
		return nil, err
	}
}

// stream runs one stream to its end. It closes accepted once the relay is known to work.
func (l *RelayLink) stream(ctx context.Context, accepted chan<- struct{}) error {
	conn, err := l.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	stream, err := gossippb.NewGossipClient(conn).Relay(ctx)
	if err != nil {
		return err
	}

	lost := l.Config.Registry.lostVia(l.Relay.Load().Addresses, true)
	_ = stream.Send(&gossippb.RelayRequest{Contact: wire.Envelope(l.MemberRecord().Envelope), Lost: lost}) // Recv reports a failure
	resp, err := stream.Recv()
	if err != nil {
		return err
	}

	state := gossip.RelayState{Dialed: conn.dialed}
	if port := resp.GetRegisterPort(); port <= math.MaxUint16 {
		state.RegisterPort = uint16(port)
	}

	var throttled atomic.Bool
	throttled.Store(resp.GetThrottled())
	changed := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go l.proofs.send(ctx, stream, l.Config.Registry, l.Restarts)
	go func() { ended <- l.receive(stream, conn, &throttled, changed) }()

	if err := l.test(ctx, conn.address); err != nil {
		return err
	}
	close(accepted)

	for {
		state.Throttled = throttled.Load()
		l.Up(state)
		select {
		case <-changed:
		case err := <-ended:
			return err
		}
	}
}

// receive handles the relay's messages until the stream ends.
func (l *RelayLink) receive(stream gossippb.Gossip_RelayClient, from relayConn, throttled *atomic.Bool, changed chan<- struct{}) error {
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		if throttled.Swap(resp.GetThrottled()) != resp.GetThrottled() {
			base.TrySend(changed, struct{}{})
		}
		l.queue(resp, from)
	}
}

// test has the node call itself through the relay, once per link. An open stream is not proof enough,
// because a firewall or a load balancer can let it through and still break the pickups.
func (l *RelayLink) test(ctx context.Context, address string) error {
	if l.tested.Load() {
		return nil
	}
	attempt, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	self := peerCredentials{source: l.Config.Source, registry: l.Config.Registry, expected: l.MemberRecord().ID, via: address}
	if err := self.find(attempt, l.Config.Dial, address); err != nil {
		// A firewall may drop plain pickups, so try once more with pickups over TLS.
		if l.stuck.Load() && !l.useTLS.Swap(true) {
			return l.test(ctx, address)
		}
		return fmt.Errorf("a test connection through it failed: %w", err)
	}
	l.tested.Store(true)
	return nil
}

// A relayConn is the connection of one stream.
type relayConn struct {
	*grpc.ClientConn
	dialed  string
	address string // dialed, or the IP address that it resolved to
}

// connect opens a new connection to the first of the relay's addresses that answers.
func (l *RelayLink) connect(ctx context.Context) (relayConn, error) {
	to := l.Relay.Load()
	return First(ctx, to.Addresses, func(ctx context.Context, address string) (relayConn, error) {
		raw, err := l.Config.Dial(direct.WithDialLimit(ctx, helloTimeout), address)
		if err != nil {
			return relayConn{}, err
		}
		relaxKeepalive(raw)
		secured, err := peerCredentials{source: l.Config.Source, registry: l.Config.Registry, expected: to.ID}.connectTLS(ctx, raw)
		if err != nil {
			return relayConn{}, err
		}
		conn := secured.Conn
		client, err := singleConnClient(ctx, conn, grpc.WithKeepaliveParams(relayKeepalive(l.MemberRecord())))
		if err != nil {
			_ = conn.Close()
			return relayConn{}, err
		}
		c := relayConn{client, address, address}
		// A name may resolve to several hosts, but pickups must reach the one that has this stream.
		if _, err := netip.ParseAddrPort(address); err != nil && hostOf(raw.RemoteAddr()).IsValid() {
			c.address = raw.RemoteAddr().String()
		}
		return c, nil
	}, func(c relayConn) { _ = c.Close() })
}

// relayKeepalive returns the keepalive of a member's stream to its relay. A quiet member accepts that it notices a dead
// relay later, because these pings are the largest part of its traffic.
func relayKeepalive(self *view.MemberRecord) keepalive.ClientParameters {
	idle := min(max(relayPing, self.QuietPace()), quietRelayPing)
	return keepalive.ClientParameters{Time: idle, Timeout: relayPingTimeout}
}

// queue schedules the pickup of an offered connection, unless too many are waiting.
func (l *RelayLink) queue(resp *gossippb.RelayResponse, from relayConn) {
	// A message without a ticket offers no connection.
	if len(resp.GetTicket()) != len(relay.Ticket{}) {
		return
	}
	caller, _ := netip.AddrFromSlice(resp.GetCaller()) // invalid if the relay itself is calling
	offer := relay.Offer{Ticket: relay.Ticket(resp.GetTicket()), Caller: plain(caller), Port: uint16(resp.GetCallerPort() & math.MaxUint16)}
	base.TrySend(l.pickups, pickup{offer, from.dialed, from.address, time.Now().Add(relay.PickupTime)})
}

// pickUpAll picks up the queued connections, at most maxPickups at a time, until ctx ends.
func (l *RelayLink) pickUpAll(ctx context.Context) {
	slots := make(chan struct{}, maxPickups)
	for {
		select {
		case p := <-l.pickups:
			slots <- struct{}{}
			go func() {
				defer func() { <-slots }()
				l.pickUp(ctx, p)
			}()
		case <-ctx.Done():
			return
		}
	}
}

// pickUp connects to the relay with a ticket, and gives the connection to the gossip server.
func (l *RelayLink) pickUp(ctx context.Context, p pickup) {
	ctx, cancel := context.WithDeadline(ctx, p.expires)
	defer cancel()
	raw, err := l.Config.Dial(direct.WithDialLimit(direct.WithOwnPort(ctx), relay.PickupTime), p.address)
	if err != nil {
		return
	}
	relaxKeepalive(raw)

	request := p.Ticket.Pickup()
	reply := make([]byte, 1) // the caller's first byte shows that the connection has left the relay's gate
	if proxied(raw) || l.useTLS.Load() {
		config := tlsConfig()
		config.ServerName = p.Ticket.ServerName()
		raw = outerTLS{tls.Client(raw, config)}
		request = nil // an empty write runs the handshake
	} else if p.Port != 0 {
		// Ask the relay to send this node's observed address ahead of the caller's first byte.
		request = p.Ticket.ObservedPickup()
		reply = make([]byte, direct.AddressSize+1)
	}

	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	l.stuck.Store(true)
	if _, err = raw.Write(request); err == nil {
		_, err = io.ReadFull(raw, reply)
	}
	canceled := !stop()
	if canceled || err != nil {
		_ = raw.Close()
		return
	}
	l.stuck.Store(false)

	origin := direct.Origin{Via: p.dialed, Tune: tune}
	if len(reply) > 1 { // the reply starts with the observed address
		origin.Caller = netip.AddrPortFrom(p.Caller, p.Port)
		origin.Edge = direct.ParseAddress([direct.AddressSize]byte(reply))
	}

	var session *direct.Session
	reply = reply[len(reply)-1:] // only the last byte is the caller's; the server still has to read it
	if p.Caller.IsValid() {      // otherwise, the relay itself is calling
		session = l.Config.Registry.Direct.Wrap(raw, origin, 1)
		raw = session
	}

	conn := l.gate.enterFrom(relayedConn{raw, relayedAddr(p.dialed)}, p.Caller)
	conn.session = session
	conn.unread = reply
	conn.via = p.dialed
	conn.ticket = p.Ticket[:]
	conn.proved = func() { l.proofs.add(p.Ticket) }
	l.Port.deliver(arrival{conn: conn})
}

// A relayedConn is a connection that arrived through a relay. It has no remote IP address, because
// neither the relay's nor the one that the relay claims can be treated as the caller's.
type relayedConn struct {
	net.Conn
	remote relayedAddr
}

func (c relayedConn) RemoteAddr() net.Addr { return c.remote }

// relayedAddr is the address of a relay, in place of a caller's.
type relayedAddr string

func (relayedAddr) Network() string  { return "relay" }
func (a relayedAddr) String() string { return "via " + string(a) }
