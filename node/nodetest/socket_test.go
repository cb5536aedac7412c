package nodetest_test

import (
	"net"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A peer reaches a backend on a Unix socket, whose path has a drive letter on Windows.
func TestBackendOnAUnixSocket(t *testing.T) {
	socket := filepath.Join(testenv.ShortTempDir(t), "app.sock")
	l := testutil.Must(net.Listen("unix", socket))
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go func() { _ = server.Serve(l) }()
	defer server.Stop()

	service := grpc_health_v1.Health_ServiceDesc.ServiceName
	nodes := nodetest.Start(t, 2, func(i int, cfg *node.Config, _ *node.Options) {
		if i == 0 {
			cfg.Routes = []config.Rule{{Service: service, Address: "unix:" + filepath.ToSlash(socket), Allow: config.Allow("*")}}
		}
	})

	conn := testutil.Must(nodes[1].NewClientAllowing("g2g:///"+service, node.Allow("*")))
	defer conn.Close()
	resp, err := grpc_health_v1.NewHealthClient(conn).Check(t.Context(), new(grpc_health_v1.HealthCheckRequest), grpc.WaitForReady(true))
	if resp.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Errorf("got %v, %v; want SERVING", resp, err)
	}
}
