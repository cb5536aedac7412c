package proxy

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// A loopback connects a node to its own routes through gRPC in memory, so that its own connections
// meet the same allow lists and limits as those of other members.
type loopback struct {
	once   sync.Once
	conn   *grpc.ClientConn
	server *grpc.Server
}

// Loopback returns a connection to these routes for the member that self returns.
func (r *Routes) Loopback(self func() pki.Member) (grpc.ClientConnInterface, error) {
	r.self.once.Do(func() {
		var current atomic.Pointer[net.Conn] // the latest pipe, which the tracker closes to free memory
		l := NewListener(context.Background(), Addr{}, nil, func() {})
		load := r.config.Calls.Open(inflight.Embedded, func() { _ = (*current.Load()).Close() })
		budget := r.config.Calls.Budget()
		r.self.server = grpc.NewServer(append(budget.ServerOptions(window, nil),
			grpc.ForceServerCodecV2(Codec()), grpc.StaticConnWindowSize(connWindow),
			grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error { return r.Handle(in, load, self()) }),
		)...)
		go func() { _ = r.self.server.Serve(l) }()                                                     // it ends with Close
		r.self.conn, _ = grpc.NewClient("passthrough:///self", append(budget.DialOptions(window, nil), // fails only for invalid options
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(Reach()),
			grpc.WithStaticConnWindowSize(connWindow), grpc.WithMaxHeaderListSize(resetSize),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
				conn, err := l.connect(ctx, pki.Member{})
				if err == nil {
					current.Store(&conn)
				}
				return conn, err
			}),
		)...)
	})
	if r.self.conn == nil {
		return nil, errStopping
	}
	return r.self.conn, nil
}

func (l *loopback) close() {
	l.once.Do(func() {}) // waits for a Loopback call that is creating the connection, and prevents a later one
	if l.conn != nil {
		_ = l.conn.Close()
		l.server.Stop()
	}
}
