package nodetest_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest"
)

// A node that listens on a wildcard address calls itself, and does not ask its outbound proxy.
func TestDialSelfOnAWildcardAddress(t *testing.T) {
	for _, address := range []string{":0", "0.0.0.0:0", "[::]:0"} {
		t.Run(address, func(t *testing.T) {
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				t.Errorf("the node asked its proxy for %s", r.Host)
				w.WriteHeader(http.StatusForbidden)
			}))
			t.Cleanup(proxy.Close)

			n := nodetest.Start(t, 1, func(_ int, cfg *node.Config, opt *node.Options) {
				cfg.Gossip.Listen = address
				cfg.Outbound.Proxy = proxy.URL
				opt.Services = func(r grpc.ServiceRegistrar) { grpc_health_v1.RegisterHealthServer(r, health.NewServer()) }
				opt.Allow = map[string]node.AllowList{"*": node.Allow("*")}
			})[0]

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			conn, err := n.Dial(ctx, "node-0")
			testutil.NoError(t, err)
			resp, err := grpc_health_v1.NewHealthClient(conn).Check(ctx, new(grpc_health_v1.HealthCheckRequest))
			if resp.GetStatus() != grpc_health_v1.HealthCheckResponse_SERVING {
				t.Errorf("got %v, %v; want SERVING", resp, err)
			}
		})
	}
}
