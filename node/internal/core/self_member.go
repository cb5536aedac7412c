package core

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Listeners are a node's two ports, which are bound before they are advertised. Both are nil in
// client mode.
type Listeners struct {
	Gossip, Register net.Listener
	Shared           bool // the two are the same
}

// Close closes the listeners.
func (p Listeners) Close() {
	if p.Gossip != nil {
		_ = p.Gossip.Close()
	}
	if p.Register != nil && !p.Shared {
		_ = p.Register.Close()
	}
}

// A Member is what a node has once it belongs to a network. Its fields do not change after it is
// passed to [Self.SetMember].
type Member struct {
	Genesis  pki.Genesis
	Gate     *wire.Gate
	Registry *transport.Registry
	Pool     *transport.Pool

	// OwnPool holds the connection on which the program calls its own node. It is apart from Pool, because that lists peers
	// and dials through outbound.proxy.
	OwnPool *transport.Pool

	// The bound addresses of the ports; empty in client mode.
	GossipAddress, RegisterAddress string

	chain atomic.Pointer[pki.Chain]
}

// NewMember returns a membership that lacks only its pools. Known is the saved address cache.
func NewMember(genesis pki.Genesis, chain pki.Chain, known []gossip.Address, p Listeners) *Member {
	m := &Member{Genesis: genesis, Gate: wire.NewGate(genesis), Registry: transport.NewRegistry()}
	m.SetChain(chain)
	m.Registry.VerifyChain = m.Gate.VerifyChain
	m.Registry.OwnID = chain.Subject().ID()
	m.Gate.Recall(chain.Hash())
	for _, a := range known {
		m.Gate.Recall(a.Chain)
	}
	if p.Gossip != nil {
		m.GossipAddress, m.RegisterAddress = p.Gossip.Addr().String(), p.Register.Addr().String()
	}
	return m
}

// Chain returns the node's admission chain.
func (m *Member) Chain() pki.Chain { return *m.chain.Load() }

// SetChain replaces the admission chain with the one that a newer standing token grants.
func (m *Member) SetChain(chain pki.Chain) { m.chain.Store(&chain) }

// Listening reports whether the node has ports, which it does in server mode.
func (m *Member) Listening() bool { return m.GossipAddress != "" }

// RedialOwn replaces the node's connection to itself, so that it uses the current certificate. Calls in flight finish on the
// old one.
func (m *Member) RedialOwn() { m.OwnPool.Redial(m.Registry.OwnID) }

// Close closes all connections.
func (m *Member) Close() {
	m.Pool.Close()
	m.OwnPool.Close()
	m.Registry.CloseAll()
}

// Ask sends a gossip request to a peer and returns the response. It ignores s.Timeout.
func (m *Member) Ask(ctx context.Context, s gossip.Send) (gossip.Message, error) {
	if s.Fresh {
		m.Pool.Freshen(s.To)
	}
	conn, err := m.Pool.Conn(s.To, s.Addresses)
	if err != nil {
		return nil, err
	}

	if ping, ok := s.Request.(gossip.PingRequest); ok {
		rtts, err := m.Pool.Measure(ctx, s.To, s.Addresses, ping.Count)
		if len(rtts) > 0 {
			err = nil // a partial measurement is enough
		}
		return gossip.PingResponse{RTTs: rtts}, err
	}

	begun := time.Now()
	resp, err := transport.Ask(ctx, conn, m.Gate, s.Request)
	if !transport.Unreached(err) {
		return resp, err
	}

	// The call failed for lack of a connection. Try once more if the pool agrees to reconnect.
	retryCtx, end, ok := m.Pool.Reconnect(ctx, s.To, begun, s.Fresh)
	if !ok {
		return nil, err
	}
	defer end()
	return transport.Ask(retryCtx, conn, m.Gate, s.Request, grpc.WaitForReady(true))
}

// Call makes one of the machine's calls; see [Network].
func (s *Self) Call(ctx context.Context, send gossip.Send) (gossip.Message, error) {
	return s.Member().Ask(ctx, send)
}

// Follow receives a peer's stream of heartbeats; see [Network].
func (s *Self) Follow(ctx context.Context, f gossip.Follow, receive func(gossip.ProbeResponse)) error {
	m := s.Member()
	return m.Pool.Follow(ctx, f, m.Gate, receive)
}

// Explain adds the cause of a failed handshake to the error of a gossip call.
func (s *Self) Explain(to pki.ID, err error) error {
	return s.Member().Pool.WithHandshakeError(to, err)
}

// Classify says how a call that began at the given time failed.
func (s *Self) Classify(to pki.ID, begun time.Time, err error) gossip.Failure {
	waited := time.Since(begun)
	timedOut := status.Code(err) == codes.DeadlineExceeded || waited >= gossip.ProbeTimeout // the latter for a slow dial
	switch {
	case transport.Refused(err):
		return gossip.Declined
	case s.Member().Pool.Absent(to, begun):
		return gossip.Absent
	case timedOut && s.Member().Registry.SinceData(to) < waited/2:
		// Data arrived in the second half of the wait. Earlier data does not count, because a peer may have sent it
		// just before it failed.
		return gossip.Congested
	case transport.HandshakeUnfinished(err):
		return gossip.Backlogged
	}
	return gossip.Unanswered
}

// Ping times one call to a peer in the view.
func (s *Self) Ping(ctx context.Context, id pki.ID) (time.Duration, error) {
	var addresses []string
	if err := s.Loop.Do(ctx, func(_ time.Time, machine *gossip.Machine) { addresses = machine.Addresses(id) }); err != nil {
		return 0, err
	}
	m := s.Member()
	conn, err := m.Pool.Conn(id, addresses)
	if err != nil {
		return 0, err
	}
	rtt, err := transport.Ping(ctx, conn)
	return rtt, m.Pool.WithHandshakeError(id, err)
}
