package services

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var (
	errManyMembers = fmt.Errorf("%w: Dial needs the name or ID of one member; choose one from Node.Providers, "+
		"or balance calls among them with Node.NewClientAllowing", core.ErrInvalid)

	errOwnClientMode = fmt.Errorf("%w: this node has joined in client mode, so it has no port on which to call itself", core.ErrNoPort)
)

// DialMember returns the shared connection to the member with the given name, ID or ID prefix. That may be this node.
func (s *Services) DialMember(ctx context.Context, peer string) (grpc.ClientConnInterface, error) {
	if namesManyMembers(peer) {
		return nil, errManyMembers
	}

	if server, ok := s.listedServer(ctx, peer); ok {
		if server.ID == s.Self.ID() {
			return s.ownChannel(), nil
		}
		return s.Channel(server.ID, view.Paths(server.Addresses, server.Relays)), nil
	}

	id, err := s.Resolve(ctx, peer)
	if err != nil {
		return nil, err
	}
	if id != s.Self.ID() {
		return s.Channel(id, s.AddressesOf(ctx, id)), nil
	}

	if !s.Self.Member().Listening() {
		return nil, errOwnClientMode
	}
	if err := s.lostMembership(ctx); err != nil {
		return nil, err
	}
	return s.ownChannel(), nil
}

// listedServer returns the server whose full ID is text, if that needs no lookup. A program that shards its data dials
// one of its providers for every request, which must not cost a turn of the event loop.
func (s *Services) listedServer(ctx context.Context, text string) (core.Server, bool) {
	id, _ := pki.ParseID(text) // any other text yields the zero ID, which no server has
	order, err := s.Self.Current(ctx)
	server, listed := order.Server(id)

	// In a partial view, the lookup also keeps the server listed.
	_, complete := order.Servers()
	usable := complete && cmp.Or(err, ctx.Err(), order.Membership()) == nil && !s.Life.Stopping.Reached()
	return server, listed && usable && s.Self.Identify(id, server.Chain).EvictedAt == 0
}

// ownChannel returns the connection of a server to itself.
func (s *Services) ownChannel() ownChannel {
	m := s.Self.Member()
	addresses := transport.OwnPortAddresses(m.GossipAddress)
	channel := m.OwnPool.Channel(s.Self.ID(), addresses, func(context.Context) []string { return addresses })
	return ownChannel{channel: channel, self: s.Self}
}

// namesManyMembers reports whether peer is role:NAME or *.
func namesManyMembers(peer string) bool { return peer == "*" || strings.HasPrefix(peer, "role:") }

// An ownChannel carries the program's calls to the node's own gossip port. It ignores Config.Patient, because a node
// cannot fall silent to itself.
type ownChannel struct {
	channel *transport.Channel
	self    *core.Self
}

// Invoke performs a unary call.
func (c ownChannel) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := c.checkMembership(); err != nil {
		return err
	}
	return c.channel.Invoke(withoutAlternative(ctx), method, args, reply, opts...)
}

// NewStream starts a streaming call.
func (c ownChannel) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := c.checkMembership(); err != nil {
		return nil, err
	}
	return c.channel.NewStream(withoutAlternative(ctx), desc, method, opts...)
}

// withoutAlternative marks a call as unable to fail over. If it needs a role while the node catches up on grants, the port
// then holds it instead of refusing it.
func withoutAlternative(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, inflight.Last, "true")
}

// checkMembership refuses a call if the node is no longer a member. The port's own check is not enough, because it needs
// the revocation record, and an evicted node often learns only that its peers reject it.
func (c ownChannel) checkMembership() error {
	if c.self.AsCaller().ID.IsZero() {
		return status.Error(codes.PermissionDenied, "this node is no longer a member, so it cannot call itself")
	}
	return nil
}
