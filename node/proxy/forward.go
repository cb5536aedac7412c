package proxy

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// A ForwardConfig is what a Forward needs of its node.
type ForwardConfig struct {
	Service string // full name
	// Conn gives the connection whose balancer chooses a peer for each call, and another after one that failed.
	Conn func() (grpc.ClientConnInterface, error)
}

// A Forward carries the calls of programs on this host to the peers that serve one service. Everything else is refused.
type Forward struct {
	config ForwardConfig
	server *grpc.Server
	places chan struct{} // one a call
}

// NewForward makes one, which Serve lets in.
func NewForward(c ForwardConfig) *Forward {
	f := &Forward{config: c, places: make(chan struct{}, maxCalls)}
	f.server = grpc.NewServer(
		grpc.ForceServerCodecV2(Codec()),
		grpc.UnknownServiceHandler(f.handle),
		grpc.MaxRecvMsgSize(maxMessage),
		grpc.MaxSendMsgSize(maxMessage),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticStreamWindowSize(window),
		grpc.StaticConnWindowSize(windowInAll),
		grpc.ConnectionTimeout(handshakeTime),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingMinTime, PermitWithoutStream: true}),
	)
	return f
}

// pingMinTime is how often a program may ask whether the connection stands.
const pingMinTime = 5 * time.Second

// Serve takes the connections of programs until Stop. They are not proved: whoever can open one calls as this node.
func (f *Forward) Serve(l net.Listener) error { return f.server.Serve(atMost(l, maxConns)) }

// Calls is how many calls are under way.
func (f *Forward) Calls() int { return len(f.places) }

// GracefulStop takes no new calls, and returns when the last one has ended.
func (f *Forward) GracefulStop() { f.server.GracefulStop() }

// Stop cuts the calls that are under way.
func (f *Forward) Stop() { f.server.Stop() }

func (f *Forward) handle(_ any, in grpc.ServerStream) error {
	method, _ := grpc.Method(in.Context())
	if serviceOf(method) != f.config.Service {
		return status.Errorf(codes.Unimplemented, "unknown method %s: this port only forwards calls to %s",
			method, f.config.Service)
	}
	select {
	case f.places <- struct{}{}:
	default:
		return status.Errorf(codes.ResourceExhausted, "forward %s: too many concurrent calls (maximum %d)",
			f.config.Service, maxCalls)
	}
	defer func() { <-f.places }()
	md, _ := metadata.FromIncomingContext(in.Context())
	return f.carry(metadata.NewOutgoingContext(in.Context(), passed(md)), in, method)
}

// carry has one peer after the other take the call, as long as none can have seen it.
func (f *Forward) carry(ctx context.Context, in grpc.ServerStream, method string) error {
	conn, err := f.config.Conn()
	if err != nil {
		return status.Errorf(codes.Unavailable, "forward %s: %v", f.config.Service, err)
	}
	source := &source{in: in}
	var tried tries
	for {
		var seen reach
		r := &relay{in: in, source: source, method: method, seen: &seen}
		trailer, err := r.over(ctx, conn)
		switch {
		case !seen.unseen(err):
			in.SetTrailer(trailer)
			return err
		case ctx.Err() != nil:
			return status.FromContextError(ctx.Err()).Err()
		case !seen.handed.Load():
			return status.Errorf(codes.Unavailable, "forward %s: %s", f.config.Service, status.Convert(err).Message())
		case !tried.more(&seen) || source.settled.Load(): // it has sent more than is kept
			return err
		}
	}
}
