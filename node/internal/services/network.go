package services

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A network is the node as its callers see it. It implements [upstream.Node] and [proxy.Network].
type network struct{ services *Services }

// Snapshot returns the published order, after the node itself if withSelf is set and it can be a provider.
func (n network) Snapshot(withSelf bool) upstream.Snapshot {
	peers, own := n.services.Self.Providers()
	if !withSelf || own == nil {
		return peers
	}
	return upstream.WithSelf(peers, n.services.onlyRoutes(*own))
}

// Identify returns what allow lists must know about a member of the snapshot.
func (n network) Identify(id pki.ID) allow.Member { return n.services.Calls.Provider(id) }

// choose applies a filter to the peers now.
func (s *Services) choose(f upstream.Filter) upstream.Choice {
	return upstream.Choose(f, network{s}.Snapshot(false), s.Calls.Provider)
}

// Connect returns the connection of a forward.
func (n network) Connect(s upstream.Selection) (*grpc.ClientConn, error) {
	n.services.awaitStart()
	caller := n.services.callerOf(s.Use)
	options, err := n.services.dialOptions(upstream.ForwardResolver(n, caller, s), caller, s.Handshake)
	if err != nil {
		return nil, err
	}
	return grpc.NewClient(s.Target, append(options, grpc.WithDefaultServiceConfig(upstream.ServiceConfig))...)
}

// awaitStart waits while the node is starting, because the port of a forward opens before the node has loaded its
// membership.
func (s *Services) awaitStart() {
	select {
	case <-s.Life.Ready:
	case <-s.Life.Stopping:
	}
}

// OrderReplaced returns a channel that is closed when the query order next changes.
func (n network) OrderReplaced() <-chan struct{} { return n.services.Self.OrderReplaced() }

// Settled returns a channel that is closed once a new member has had time to hear of providers.
func (n network) Settled() <-chan struct{} { return n.services.Life.Settled }

// Stopped returns a channel that is closed when the event loop has ended.
func (n network) Stopped() <-chan struct{} { return n.services.Life.Stopped }

// Credentials returns the header in which the node presents its grants.
func (n network) Credentials() (key string, value []byte) {
	return inflight.Grants, n.services.Self.OwnGrants()
}

// Lend leases a slot in the connection pool.
func (n network) Lend(peer pki.ID, addresses []string, reconnect func()) (upstream.Lease, error) {
	m, err := n.services.Self.Require()
	if err != nil {
		return nil, err
	}
	if peer == n.services.Self.ID() {
		return loopbackLease{}, nil
	}
	lease, err := m.Pool.Lend(peer, addresses, reconnect)
	if err != nil {
		return nil, err // a nil pointer would make a non-nil interface
	}
	return lease, nil
}

// CheckMembership returns an error if the node knows that it is no longer a member. It does not block while the node is one.
func (n network) CheckMembership(ctx context.Context) error {
	s := n.services
	if s.Self.Member() == nil || !s.Self.AsCaller().ID.IsZero() {
		return nil
	}
	return s.lostMembership(ctx)
}

// FindMember returns the server-mode member that has a name or ID prefix, and the connection for a proxy's tunnels to it.
// If only members outside the list match, it returns one of them without a connection.
func (n network) FindMember(ctx context.Context, text string, list config.AllowList) (*view.MemberRecord, upstream.SharedConn, error) {
	s := n.services
	s.awaitStart()
	check := allow.Of(list).Check
	allowed := func(id pki.ID, chain pki.Chain) bool { return check(s.Self.Identify(id, chain)) == nil }
	member, err := s.ResolveAmong(ctx, text, allowed)
	if err != nil || !allowed(member.ID, member.Chain) {
		return member, nil, err
	}
	if member.ID == s.Self.ID() {
		conn, err := s.Routes.Loopback(s.Self.AsCaller)
		return member, conn, err
	}
	conn := s.channel(member.ID, view.Paths(member.Addresses, member.Relays), s.callerOf(upstream.ForTunnels) == patience.Patient)
	// A direct client would connect at once to a member that has restarted, so skip gRPC's backoff. The tunnel reports a
	// failure.
	conn.Reconnect(ctx, time.Now())
	return member, conn, nil
}
