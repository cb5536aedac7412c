package nodetest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// In a partial view, every kind of caller moves from its only provider to a new one without failing a call. If there is
// none, calls fail quickly. The soak tier adds the slow cases, in which the provider goes silent.
func TestLastProviderIsLost(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withCrowd(t, func(c *crowd) {
		var spare []*node.Node
		for i := range 5 {
			spare = append(spare, c.join(fmt.Sprint("provider-", i), c.TempDir()))
		}
		c.pass(3 * time.Second)

		var only *node.Node
		addProvider := func() (previous *node.Node) {
			previous = only
			c.pass(100 * time.Millisecond) // until the callers have searched for more providers in vain
			only = c.provide(spare[0])
			spare = spare[1:]
			c.pass(300 * time.Millisecond) // less than the pause before their next search
			return previous
		}
		addProvider()
		calls := c.callsOfEveryKind()
		c.expectCalls(calls, "at first", true, time.Second)

		c.reconfigure(addProvider(), func(cfg *config.Config) { cfg.Routes[0].Drain, cfg.Routes[1].Drain = true, true })
		c.expectCalls(calls, "after a drain", true, 3*time.Second)

		c.backends[addProvider()]()
		c.pass(10 * time.Millisecond) // a call that is already on the broken connection cannot be repeated
		c.expectCalls(calls, "after a backend has failed", true, 3*time.Second)

		c.stop(addProvider())
		c.expectCalls(calls, "after a stop", true, 3*time.Second)

		if soak := testenv.ByTier(false, false, true); soak {
			c.cutOff(only, 20*time.Second)
			c.pass(22 * time.Second)
			c.expectCalls(calls, "2 s after an outage", true, time.Second)

			c.cutOff(addProvider(), time.Minute)
			c.pass(15 * time.Second) // until a probe has failed
			c.expectCalls(calls, "after a death", true, 3*time.Second)
			return // without a provider, tunnels would now wait for the silent one, as in a small network
		}

		c.stop(only)
		c.pass(4 * time.Second)
		delete(calls, "DialContext") // it waits for a provider that restarts
		c.expectCalls(calls, "without a provider", false, time.Second)
	})
}

// callsOfEveryKind returns one call for each way to reach a service. Each starts at another node.
func (c *crowd) callsOfEveryKind() map[string]func(context.Context) error {
	client := testutil.Must(c.nodes[1].NewClientAllowing("g2g:///grpc-app/app", node.Allow("*")))
	forwarded := testutil.Must(grpc.NewClient("passthrough:///"+c.openPort(c.nodes[2], "app", config.ProtocolGRPCApp),
		grpc.WithContextDialer(c.net.Host("127.0.0.1").Dial), grpc.WithTransportCredentials(insecure.NewCredentials())))
	c.Cleanup(func() {
		_ = client.Close()
		_ = forwarded.Close()
	})

	through := func(port string) func(context.Context) error {
		return func(context.Context) error {
			_, err := c.get(port, "web.g2g")
			return err
		}
	}
	return map[string]func(context.Context) error{
		"gRPC client":  func(ctx context.Context) error { return callStock(ctx, client) },
		"gRPC forward": func(ctx context.Context) error { return callStock(ctx, forwarded) },
		"TCP forward":  through(c.openPort(c.nodes[3], "web", config.ProtocolTCP)),
		"proxy port":   through(c.openPort(c.nodes[4], "*", config.ProtocolHTTPProxy)),
		"DialContext": func(ctx context.Context) error {
			conn, err := c.nodes[5].DialContext(ctx, "tcp", "*:web")
			if err == nil {
				_, err = getOver(conn, "web")
			}
			return err
		},
	}
}

// expectCalls makes the calls at once, and checks that each succeeds or fails within the limit.
func (c *crowd) expectCalls(calls map[string]func(context.Context) error, when string, succeed bool, limit time.Duration) {
	ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
	defer cancel()

	var all sync.WaitGroup
	began := time.Now()
	for kind, call := range calls {
		all.Go(func() {
			err := call(ctx)
			if took := time.Since(began); (err == nil) != succeed || took > limit {
				c.Errorf("%s, %s: got %v after %s, want success=%t within %s", kind, when, err, took, succeed, limit)
			}
		})
	}
	all.Wait()
}
