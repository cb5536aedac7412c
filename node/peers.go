package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Errors returned by [Node.Dial] and [Node.DialContext].
var (
	// ErrNoPeer means that no peer matches the name or ID.
	ErrNoPeer = core.ErrNoPeer

	// ErrAmbiguous means that the name or ID prefix matches more than one member; see [Node.Dial].
	ErrAmbiguous = core.ErrAmbiguous

	// ErrNoPort means that the target cannot be called because it is a client-mode member, which has no
	// port. That can be this node itself.
	ErrNoPort = core.ErrNoPort
)

// A Caller identifies the member behind a call or a connection. See [CallerFrom] and [CallerOf].
type Caller struct {
	ID   pki.ID
	Mode pki.Mode

	// Roles holds the member's roles when the Caller was obtained. It is empty while the node catches
	// up on grants after a start or a suspension.
	Roles pki.Roles
}

// CallerFrom returns the member that made a gRPC call, given the context of a handler or
// interceptor. The caller is authenticated by mTLS, and its membership is checked for every call.
// It also works in an HTTP handler whose server has [ConnContext]. For any other context, it reports false.
//
// In a query handler, the caller is the previous hop. [SenderFrom] returns who started the query.
func CallerFrom(ctx context.Context) (Caller, bool) {
	m, ok := transport.MemberFrom(ctx)
	if !ok {
		conn, _ := ctx.Value(connKey{}).(net.Conn)
		return CallerOf(conn)
	}
	return Caller{ID: m.ID, Mode: m.Mode(), Roles: transport.RolesFrom(ctx)}, true
}

// A Peer describes a member from this node's point of view.
type Peer struct {
	ID        pki.ID
	Name      string // chosen by the peer; not necessarily unique
	Mode      pki.Mode
	State     string        // StateAlive, StateLate, StateDead, StateLeft or StateEvicted
	Addresses []string      // addresses of its gossip port; empty in client mode
	Latency   time.Duration // estimated RTT; zero if not measured
	Group     string        // its latency group, where "A" is the nearest; empty if not measured
	Age       time.Duration // age of the latest heartbeat received from the peer

	// Run differs after each start of the member, even if nobody saw it stop. A member with a new Run has lost whatever
	// it held in memory. Compare it only for equality. It can also change without a restart, about once an hour, for a
	// client-mode member, or for a server whose tags and services leave no space in its member record.
	Run uint64

	// Distance is the divergence between the peer's data signature and this node's, from 0 to 1. It
	// is valid only if Comparable is true, which it is not for a running peer that is not active.
	Distance   float64
	Comparable bool

	// DataSync says whether the peer holds the same data as this node. It is "same" or "different"
	// according to their content hashes, "off" if the peer does not replicate, and otherwise "unknown".
	// Only the peers that are alive and that this node gossips with directly are compared.
	DataSync string

	// Tags holds the labels that the peer set on itself. Do not use them for authorization.
	Tags map[string]string

	// Roles holds the roles that the peer has been granted.
	Roles pki.Roles

	// Release is the peer's version of g2g, such as "v0.8.0". It is empty for a release before 0.8.
	Release string
}

// Peers returns the other members that this node knows, sorted by ID. A client-mode member is
// listed only by the nodes that it is connected to. To list a whole network that is larger than the
// view, use [Node.AllPeers].
func (n *Node) Peers(ctx context.Context) ([]Peer, error) {
	known, err := n.list(ctx)
	if err != nil {
		return nil, fmt.Errorf("peers: %w", err)
	}
	return lists.Map(known.Peers, peerOf), nil
}

// list returns the members that the node knows. It fails if the node has not joined a network or has stopped.
func (n *Node) list(ctx context.Context) (core.Listing, error) {
	self := n.instance().Self
	if _, err := self.Require(); err != nil {
		return core.Listing{}, err
	}
	return self.List(ctx)
}

func peerOf(p gossip.Overview) Peer {
	return Peer{
		ID: p.ID, Name: p.Name, Mode: p.Mode, State: p.State.String(), Addresses: slices.Clone(p.Addresses),
		Run: p.Run(), Group: p.Group, Age: p.Age, Latency: p.Latency, Distance: p.Divergence, Comparable: p.Comparable, Tags: pki.TagMap(p.Tags),
		Roles: p.Roles, DataSync: string(cmp.Or(p.DataSync, gossip.SyncUnknown)), Release: p.Release,
	}
}

// Members returns this node and its server-mode peers that are alive or late, sorted by ID. It uses only
// what the node already knows, and returns [ErrRefused] if the node is no longer a member.
//
// To call every member, pass each ID to [Node.Dial], which also accepts that of this node.
//
// Complete is false if the list may lack members: the network is larger than the view (see
// [Node.AllPeers]), the node has just started and has not yet compared its list with those of its peers, or it is
// stopping. It is also false while the node has known peers but reaches none, even if they have stopped.
func (n *Node) Members(ctx context.Context) (members []Peer, complete bool, err error) {
	known, err := n.list(ctx)
	if err == nil && known.Evicted != "" {
		err = core.NotMember(known.Evicted)
	}
	if err != nil {
		return nil, false, fmt.Errorf("members: %w", err)
	}

	members = make([]Peer, 0, len(known.Peers)+1)
	for _, p := range known.Peers {
		if p.Mode == pki.Server && !p.State.Fallen() {
			members = append(members, peerOf(p))
		}
	}
	members = append(members, peerOf(known.Own))
	slices.SortFunc(members, func(a, b Peer) int { return a.ID.Compare(b.ID) })
	return members, known.Complete, nil
}

// A PeerList is the result of [Node.AllPeers].
type PeerList struct {
	Peers    []Peer          // sorted by name, then by ID
	Coverage fanout.Coverage // whether every server-mode member answered
	Missed   []fanout.Member // the members that did not
}

// AllPeers lists the other members of the whole network that have all of the given tags. Unlike
// [Node.Peers], it is not limited to this node's view: it queries every member, so it is expensive
// in a large network. The list includes client-mode members, and members that recently died or
// left. The entries are not signed, and have no Run, Latency, Group, Distance or Roles.
//
// If some members do not answer, the list may be incomplete although the error is nil; check its
// Coverage. AllPeers returns the same errors as [Node.Query].
func (n *Node) AllPeers(ctx context.Context, tags map[string]string) (PeerList, error) {
	listing, err := n.instance().Queries.List(ctx, wire.Lookup{Tags: pki.TagList(tags)})
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return PeerList{}, err
	}
	list := PeerList{Coverage: listing.Coverage, Missed: listing.Missed}
	for _, r := range listing.Records {
		list.Peers = append(list.Peers, Peer{
			ID: r.ID, Name: r.Name, Mode: r.Mode, State: r.State.String(), Addresses: slices.Clone(r.Addresses),
			Age: r.Age, Tags: pki.TagMap(r.Tags), Release: r.Release,
		})
	}
	return list, nil
}

// Dial returns an mTLS connection to one member, for use with a generated gRPC client. The peer
// argument is a name in any case, an ID or a unique ID prefix. The name is resolved to an ID once, and that
// ID is verified in every handshake. The context applies only to this lookup, which can fail with [ErrNoPeer],
// [ErrAmbiguous] or [ErrNoPort].
//
// A name is ambiguous if this node has seen two members with it, unless one is evicted or has expired. A member therefore
// cannot take over the calls of one that has stopped. An absent member of a standing token, such as a replaced pod,
// yields its name to another one with the same token issuer and the same roles.
//
// Dial returns [ErrInvalid] for role:NAME and *. Choose one of [Node.Providers] instead, or balance calls
// among them with [Node.NewClientAllowing].
//
// The member can be this node, unless it is in client mode. Calls then go to the node's own gossip port, without
// a proxy or relay. Allow lists, interceptors, limits and [CallerFrom] treat the node like any other caller, so a
// service's list must allow it. A call that needs a role waits while the node catches up on grants. Once the node has
// lost its membership, the calls fail and Dial returns [ErrRefused]. New calls also fail once a stopping node has closed its port.
//
// In a network larger than the view, Dial searches for a peer that this node does not list. The
// search stops at the first match, so use an ID if names are not unique. It can take a few seconds,
// and can also fail with [ErrUnreachable] or [ErrBusy].
//
// The connection is usable for as long as the node runs, even if the peer changes its address or
// either side rotates its certificate. Calls fail fast while the peer is unreachable, unless
// Options.Patient is set.
//
// The node manages one connection per peer and shares it among all callers of Dial. For that reason
// the result is not a [grpc.ClientConn], and does not need to be closed.
func (n *Node) Dial(ctx context.Context, peer string) (grpc.ClientConnInterface, error) {
	conn, err := n.instance().Services.DialMember(ctx, peer)
	if err != nil {
		return nil, fmt.Errorf("dial %q: %w", peer, err)
	}
	return conn, nil
}

// Ping measures the round-trip time (RTT) to a peer, making count attempts. After each attempt, it
// passes the RTT or the error to the callback report. If report returns an error, Ping stops and
// returns that error.
//
// Ping first makes one extra call to establish the connection. That call is not passed to report.
// If it fails, Ping returns [ErrUnreachable]. Like [Node.Dial], Ping finds peers beyond the view.
func (n *Node) Ping(ctx context.Context, id ID, count int, report func(time.Duration, error) error) error {
	return n.instance().Ping(ctx, id, count, report)
}
