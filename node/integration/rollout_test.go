package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// readyWithBackends reports whether /readyz/backends would succeed.
func (tn *testNode) readyWithBackends() bool {
	p := testutil.Must(tn.Snapshot(context.Background()))
	routes := tn.parts.Services.ConfirmBackends(context.Background())
	return health.Blocking(admin.Findings(p)) == nil && !slices.ContainsFunc(routes, func(r proxy.RouteStatus) bool { return r.Error != "" })
}

// TestRolloutFailsNoCall replaces a service's only pod twice, as the Deployment in docs/kubernetes.md
// does: with one whose application takes 30 s to start, and with one that starts at once. An old
// application stops well before its sidecar.
func TestRolloutFailsNoCall(t *testing.T) {
	testenv.Medium(t)
	const minReady = 10 * time.Second
	for _, protocol := range []string{"grpc", config.ProtocolTCP} {
		t.Run(protocol, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				withProtocol := func(tn *testNode) {
					for _, rules := range [][]config.Rule{tn.cfg.Routes, tn.cfg.Forwards} {
						for i := range rules {
							rules[i].Protocol, rules[i].Allow = protocol, node.Allow("*")
						}
					}
				}
				first := nw.startFounder()
				oldApp := nw.backend()
				old := nw.joinServer(1, first, routing(oldApp), withProtocol)
				caller := nw.joinClient(2, first, forwarding, withProtocol)
				nw.waitFor(10*time.Second, "the caller finds the service", func() bool { return len(caller.Serving(backendName)) == 1 })
				request := "hello"
				callFor := func(d time.Duration, phase string) {
					for end := time.Now().Add(d); time.Now().Before(end); nw.advance(400 * time.Millisecond) {
						conn := nw.dialForward(caller.Info().Forwards[0])
						ctx, cancel := context.WithTimeout(context.Background(), time.Second)
						_, err := ask(ctx, conn, say, request)
						nw.expectCode(phase, err, codes.OK)
						cancel()
						_ = conn.Close()
					}
				}
				for i, startDelay := range []time.Duration{30 * time.Second, 0} {
					// Reserve an address for the new application, which starts after the delay.
					app := nw.backend()
					app.close()
					pod := nw.joinServer(3+i, first, routing(app), withProtocol)
					for range startDelay / (5 * time.Second) {
						if pod.readyWithBackends() {
							t.Error("the pod is ready before its application")
						}
						callFor(5*time.Second, "while the new application starts")
					}
					app.open(nw, app.at)
					nw.waitFor(5*time.Second, "the pod is ready", pod.readyWithBackends)
					callFor(minReady, "while both pods are ready")
					oldApp.close()
					nw.advance(time.Millisecond)
					request = strings.Repeat("x", 300<<10) // more than gRPC keeps for a retry
					callFor(4*time.Second, fmt.Sprint("after the application of ", old.name, " has stopped"))
					request = "hello"
					old.stop()
					callFor(2*time.Second, fmt.Sprint("after ", old.name, " has stopped"))
					old, oldApp = pod, app
				}
				stopAll([]*testNode{caller, old, first})
				oldApp.close()
			})
		})
	}
}
