package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

const (
	demoService   = "demo.Greeter"
	demoProviders = 3                      // the nodes after the first provide the service
	callInterval  = 200 * time.Millisecond // between the first node's calls to the service

	callerRole   = "frontend" // of the first node
	providerRole = "greeter"
)

// provides reports whether a node has a backend for the demo service. The providers are the nodes after the first,
// unless the first is the only node.
func (d *demo) provides(node *demoNode) bool {
	return node.index <= demoProviders && (node.index > 0 || d.size == 1)
}

// configOf returns a node's settings. The first node forwards calls to the service, and providers route
// them to their backends.
func (d *demo) configOf(node *demoNode) config.Config {
	c := demoConfig(node.name)
	c.Tags = []string{"region=" + fmt.Sprint(d.net.region(node.index)+1)}
	if node.forwards {
		c.Forwards = []config.Rule{{Service: demoService, Address: "127.0.0.1:0", Allow: config.Allow("role:" + providerRole)}}
	}
	if node.backend != nil {
		c.Routes = []config.Rule{{Service: demoService, Address: node.backend.address, Allow: config.Allow("role:" + callerRole)}}
	}
	return c
}

// addForward has the first node forward calls to the service. It must come after the providers have joined and have their
// roles, because a forward without a usable provider is reported as a failure.
func (d *demo) addForward(ctx context.Context) error {
	if d.size == 1 {
		return nil // a forward does not call its own node
	}
	first := d.nodes[0]
	first.forwards = true
	return first.failure(first.Node.Reload(ctx, d.configOf(first)))
}

// grantRoles has the first node give itself and the providers the roles that their rules allow. It may
// also inspect the others.
func (d *demo) grantRoles(ctx context.Context) error {
	for _, n := range d.nodes[:min(len(d.nodes), 1+demoProviders)] {
		g := node.Grant{Peer: n.Node.ID()}
		g.Roles, _ = pki.NewRoles(providerRole) // the names are valid
		if n.index == 0 {
			g.Roles, _ = pki.NewRoles(callerRole, api.InspectRole)
		}
		if err := d.nodes[0].Node.SetRoles(ctx, g); err != nil {
			return n.failure(err)
		}
	}
	return nil
}

// A backend is a gRPC server that answers every call with an empty message, unless it is failing.
type backend struct {
	grpc_health_v1.UnimplementedHealthServer

	server  *grpc.Server
	address string
	failing atomic.Bool
}

// startBackend starts a backend on a free loopback port.
func startBackend() (*backend, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("start the backend of %s: %w", demoService, err)
	}
	b := &backend{address: l.Addr().String()}
	b.server = grpc.NewServer(grpc.UnknownServiceHandler(b.handle))
	grpc_health_v1.RegisterHealthServer(b.server, b)
	go func() { _ = b.server.Serve(l) }() // returns when the demo stops the server
	return b, nil
}

// handle serves a call to any method.
func (b *backend) handle(_ any, stream grpc.ServerStream) error {
	if err := stream.RecvMsg(&emptypb.Empty{}); err != nil {
		return err
	}
	if b.failing.Load() {
		return status.Error(codes.Internal, "simulated backend failure")
	}
	return stream.SendMsg(&emptypb.Empty{})
}

// Check implements the gRPC health service.
func (b *backend) Check(context.Context, *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	if b.failing.Load() {
		return &grpc_health_v1.HealthCheckResponse{Status: grpc_health_v1.HealthCheckResponse_NOT_SERVING}, nil
	}
	return &grpc_health_v1.HealthCheckResponse{Status: grpc_health_v1.HealthCheckResponse_SERVING}, nil
}

// failBackend makes a node's backend fail its calls and health checks.
func (d *demo) failBackend(_ context.Context, node *demoNode) error {
	if node.backend == nil {
		return errNoBackend
	}
	node.backend.failing.Store(true)
	return nil
}

var errNoBackend = errors.New("the node does not provide " + demoService + "; g2g catalog lists those that do")

// generateTraffic calls the service through the first node until ctx is done. The node counts the
// calls that fail.
func (d *demo) generateTraffic(ctx context.Context) {
	for ; d.size > 1 && ctx.Err() == nil; cli.Pause(ctx, callInterval) {
		if conn, err := d.dialForward(ctx); err == nil { // fails while the node is stopped
			callService(ctx, conn)
			_ = conn.Close()
		}
	}
}

// callService calls the service once per callInterval until it is unavailable or ctx is done. The caller then has
// to dial again, because a restarted node listens on another port.
func callService(ctx context.Context, conn *grpc.ClientConn) {
	for ctx.Err() == nil {
		next := time.Now().Add(callInterval)
		call, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := conn.Invoke(call, "/"+demoService+"/Greet", &emptypb.Empty{}, &emptypb.Empty{})
		cancel()
		if status.Code(err) == codes.Unavailable {
			return
		}
		cli.Pause(ctx, time.Until(next))
	}
}

// dialForward returns a client for the first node's forward.
func (d *demo) dialForward(ctx context.Context) (*grpc.ClientConn, error) {
	node, err := api.Dial(ctx, d.nodes[0].dir)
	if err != nil {
		return nil, err
	}
	defer node.Close()
	p, err := node.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if len(p.Self.Forwards) == 0 {
		return nil, errors.New("the node has no forward")
	}
	return grpc.NewClient(p.Self.Forwards[0].Listen, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
}
