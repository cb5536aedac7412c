package services

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// DialOptions returns the options for a program's connections to the providers that list allows.
func (s *Services) DialOptions(list config.AllowList) ([]grpc.DialOption, error) {
	if err := core.CheckList(list); err != nil {
		return nil, err
	}

	caller := s.programCaller()
	options, err := s.dialOptions(upstream.ProgramResolver(network{s}, caller, list), caller, allow.Of(list).Check)
	if err != nil {
		return nil, err
	}

	options = append(options, s.holdCalls(len(list.Roles()) > 0)...)
	options = append(options, grpc.WithChainUnaryInterceptor(prefixUnary), grpc.WithChainStreamInterceptor(prefixStream))
	return append(options, inflight.Failover(func(string) int { return 0 })...), nil // the balancer says whether another provider is left
}

// holdCalls returns the options that make a program's calls wait while the node catches up, as those of
// a forward do.
func (s *Services) holdCalls(needsRoles bool) []grpc.DialOption {
	hold := func(ctx context.Context) error {
		err := s.Self.AwaitRecords(ctx, needsRoles)
		if errors.Is(err, core.ErrStopped) {
			return status.Error(codes.Unavailable, err.Error())
		}
		return status.FromContextError(err).Err()
	}
	unary := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if err := hold(ctx); err != nil {
			return err
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	stream := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if err := hold(ctx); err != nil {
			return nil, err
		}
		return open(ctx, desc, cc, method, opts...)
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

// dialOptions returns the options for a connection to the providers of a resolver. For handshake, see [upstream.Selection].
func (s *Services) dialOptions(resolver upstream.ResolverBuilder, caller patience.Caller, handshake func(allow.Member) error) ([]grpc.DialOption, error) {
	m, err := s.Self.Require()
	if err != nil {
		return nil, err
	}

	var check func(pki.Chain) error
	if handshake != nil {
		check = func(chain pki.Chain) error {
			if handshake(s.Self.Identify(chain.Subject().ID(), chain)) != nil {
				return errors.New("the allow list does not accept the admission chain in its certificate")
			}
			return nil
		}
	}

	options := m.Pool.ServiceOptions(check)
	if caller != patience.Impatient {
		options = append(options, m.Pool.PatientOptions()...)
	}
	return append(options, grpc.WithResolvers(resolver)), nil
}
