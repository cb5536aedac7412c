package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Errors returned by [Node.Dial].
var (
	// ErrNoPeer means that no peer matches the name or ID.
	ErrNoPeer = errors.New("no such peer")

	// ErrAmbiguous means that the name or ID prefix matches more than one peer.
	ErrAmbiguous = errors.New("more than one peer matches")

	// ErrNoPort means that the target cannot be called because it is a client-mode member or this
	// node itself.
	ErrNoPort = errors.New("member cannot be called")
)

// A Caller identifies the member that made a gRPC call. See [CallerFrom].
type Caller struct {
	ID   pki.ID
	Mode pki.Mode
}

// CallerFrom returns the member that made a gRPC call, given the context of a handler or
// interceptor. The caller is authenticated by mTLS, and its membership is checked for every call.
// CallerFrom reports false if ctx does not belong to a call on the gossip port.
//
// In a query handler, the caller is the previous hop. [SenderFrom] returns who started the query.
func CallerFrom(ctx context.Context) (Caller, bool) {
	m, ok := transport.MemberFrom(ctx)
	if !ok {
		return Caller{}, false
	}
	return Caller{ID: m.ID, Mode: m.Mode()}, true
}

// A Peer describes another member from this node's point of view.
type Peer struct {
	ID        pki.ID
	Name      string // chosen by the peer; not necessarily unique
	Mode      pki.Mode
	State     string        // StateAlive, StateLate, StateDead, StateLeft or StateEvicted
	Addresses []string      // addresses of its gossip port; empty in client mode
	Latency   time.Duration // estimated RTT; zero if not measured
	Age       time.Duration // age of the latest heartbeat received from the peer

	// Distance is the divergence between the peer's data signature and this node's, from 0 to 1. It
	// is valid only if Comparable is true.
	Distance   float64
	Comparable bool

	// Tags holds the labels that the peer set on itself. Do not use them for authorization.
	Tags map[string]string
}

func (p Peer) gone() bool {
	return p.State == StateDead || p.State == StateLeft || p.State == StateEvicted
}

// Peers returns the other members that this node knows, sorted by ID. A client-mode member is
// listed only by the nodes that it is connected to. To list a whole network that is larger than the
// view, use [Node.AllPeers].
func (n *Node) Peers(ctx context.Context) ([]Peer, error) {
	if _, err := n.membership(); err != nil {
		return nil, fmt.Errorf("peers: %w", err)
	}
	s, err := n.snapshot(ctx)
	if err != nil {
		return nil, fmt.Errorf("peers: %w", err)
	}
	peers := make([]Peer, len(s.Peers))
	for i, p := range s.Peers {
		peers[i] = Peer{
			ID: p.ID, Name: p.Name, Mode: p.Mode, State: p.State.String(), Addresses: slices.Clone(p.Addresses),
			Age: p.Age, Latency: p.Path.Distance, Distance: p.Distance, Comparable: p.Comparable, Tags: pki.TagMap(p.Tags),
		}
	}
	return peers, nil
}

// A Client holds the connection state and call statistics of one peer in the node's connection
// pool, as returned by [Node.Clients]. Counting starts when the peer is added to the pool, and
// includes the calls that g2g itself makes. Client is an alias for [transport.Client] and has these
// fields:
//
//	ID        ID                 // the peer's ID
//	Addresses []string           // its addresses, in the order they are tried
//	State     connectivity.State // best state among the connections to the peer
//	Gossip    connectivity.State // state of the gossip connection; Shutdown if there is none
//	Running   int                // calls and streams in flight
//	Calls     uint64             // calls started
//	Failures  uint64             // failed calls, excluding those canceled by the caller
//	LastError string             // error of the most recent failure, if any
//	LastUsed  time.Time          // when the peer was last called
//	Latency   latency.Estimate   // RTT statistics; zero if not measured
type Client = transport.Client

// Clients returns the peers in the node's connection pool with their call statistics, sorted by ID.
// A peer is removed from the pool after a minute without calls, unless gossip keeps its connection
// open.
func (n *Node) Clients() []Client {
	m := n.member.Load()
	if m == nil {
		return nil
	}
	return m.pool.Clients()
}

// Dial returns an mTLS connection to one peer, for use with a generated gRPC client. The peer
// argument is a name, an ID or a unique ID prefix. If several peers have the same name, a live peer
// takes precedence over dead ones. The name is resolved to an ID once, and that ID is verified in
// every handshake. The context applies only to this lookup, which can fail with [ErrNoPeer],
// [ErrAmbiguous] or [ErrNoPort].
//
// In a network larger than the view, Dial searches for a peer that this node does not list. The
// search stops at the first match, so use an ID if names are not unique. It can take a few seconds,
// and can also fail with [ErrUnreachable] or [ErrBusy].
//
// The connection is usable for as long as the node runs, even if the peer changes its address or
// either side rotates its certificate. Calls fail fast while the peer is unreachable.
//
// The node manages one connection per peer and shares it among all callers of Dial. For that reason
// the result is not a [grpc.ClientConn], and does not need to be closed.
func (n *Node) Dial(ctx context.Context, peer string) (grpc.ClientConnInterface, error) {
	p, err := n.resolve(ctx, peer)
	if err != nil {
		return nil, fmt.Errorf("dial %q: %w", peer, err)
	}
	if p.ID == n.ID() {
		return nil, fmt.Errorf("dial %q: %w: a node cannot dial itself", peer, ErrNoPort)
	}
	if p.Mode != pki.Server {
		return nil, fmt.Errorf("dial %q: %w: %s-mode members do not accept connections", peer, ErrNoPort, p.Mode)
	}
	newest := func(ctx context.Context) []string { return n.addressesOf(ctx, p.ID) }
	paths := p.Addresses
	_ = n.do(ctx, func(_ time.Time, m *gossip.Machine) { paths = view.Paths(paths, m.Relays(p.ID)) })
	return n.member.Load().pool.Channel(p.ID, paths, newest), nil
}

// addressesOf returns the latest known addresses of a dialed peer to which there is no connection.
// In a network larger than the view, it also starts a lookup unless the peer is known to respond.
func (n *Node) addressesOf(ctx context.Context, id pki.ID) (addresses []string) {
	current := true
	_ = n.do(ctx, func(now time.Time, m *gossip.Machine) {
		addresses, current = m.Addresses(id), m.Whole(now) || m.Responsive(now, id)
	})
	if !current {
		n.relocate(id.String())
	}
	return addresses
}

// find returns the peer in the view, or the node itself, that has the given name, ID or ID prefix.
func (n *Node) find(ctx context.Context, text string) (Peer, error) {
	peers, err := n.Peers(ctx)
	if err != nil {
		return Peer{}, err
	}
	p, err := pick(peers, text)
	if self, is := pick([]Peer{{ID: n.ID(), Name: n.cfg.Load().Name}}, text); errors.Is(err, ErrNoPeer) && is == nil {
		return self, nil
	}
	return p, err
}

// pick finds the one peer that a text names. Names are the peers' own choice, so one that two living ones have names neither.
func pick(peers []Peer, text string) (Peer, error) {
	for _, found := range [][]Peer{
		matching(peers, func(p Peer) bool { return p.ID.String() == text }),
		holders(matching(peers, func(p Peer) bool { return p.Name == text })),
		matching(peers, func(p Peer) bool { return p.ID.HasPrefix(text) }),
	} {
		switch len(found) {
		case 0:
		case 1:
			return found[0], nil
		default:
			return Peer{}, fmt.Errorf("%w: %s", ErrAmbiguous, list(found))
		}
	}
	return Peer{}, ErrNoPeer
}

func matching(peers []Peer, fits func(Peer) bool) (found []Peer) {
	for _, p := range peers {
		if fits(p) {
			found = append(found, p)
		}
	}
	return found
}

// holders are those that a name means, of all that have it: the living, or where none is left the one that made progress last. A replaced
// node comes back under its old name.
func holders(named []Peer) []Peer {
	if living := matching(named, func(p Peer) bool { return !p.gone() }); len(living) > 0 || len(named) == 0 {
		return living
	}
	return []Peer{slices.MinFunc(named, func(a, b Peer) int { return cmp.Compare(a.Age, b.Age) })}
}

// maxNamed bounds how many peers an error names.
const maxNamed = 8

func list(peers []Peer) string {
	var texts []string
	for _, p := range peers[:min(len(peers), maxNamed)] {
		texts = append(texts, fmt.Sprintf("%s (%s)", p.ID, p.Name))
	}
	slices.Sort(texts)
	if more := len(peers) - maxNamed; more > 0 {
		texts = append(texts, fmt.Sprintf("%d more", more))
	}
	return strings.Join(texts, ", ")
}
