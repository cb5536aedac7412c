package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
)

// expectLosses stops the node, and checks what it reports to have cut.
func (tn *testNode) expectLosses(want inflight.Losses) {
	tn.nw.t.Helper()
	running := tn.parts
	tn.stop()

	want.Timeout = tn.cfg.Stop.Timeout
	if got, err := running.AwaitLosses(context.Background()); got != want {
		tn.nw.t.Errorf("%s reports the losses %+v, %v; want %+v", tn.name, got, err, want)
	}
}

// Whichever node stops, it counts exactly the calls that fail, each once, and logs nothing if none does.
func TestStopCountsTheCallsThatItCuts(t *testing.T) {
	for _, c := range []struct{ stops, message string }{
		{"provider", "the provider is stopping"}, {"caller", "this node is stopping"}, {"own route", "this node is stopping"},
	} {
		for _, endless := range []int{0, 3} {
			t.Run(fmt.Sprint(c.stops, "/", endless), func(t *testing.T) {
				runNetwork(t, time.Millisecond, func(nw *testNetwork) {
					b := nw.backend()
					defer b.close()
					var log logCapture
					forward := withForward(shop, config.ProtocolGRPCApp)
					provider := nw.startFounder(withRoute(shop, config.ProtocolGRPCApp, b.at), forward, log.attach)
					caller, stopped := provider, provider
					if c.stops != "own route" {
						caller = nw.joinServer(1, provider, forward, log.attach)
						nw.waitFor(10*time.Second, "the caller knows the provider", func() bool { return len(caller.Serving(shop)) == 1 })
					}
					if c.stops == "caller" {
						stopped = caller
					}

					conn := nw.dialForward(caller.Info().Forwards[0])
					defer conn.Close()
					streams := make([]chat, 1+endless)
					for i := range streams {
						streams[i] = nw.chat(conn)
						nw.expectCode("a stream", streams[i].ping(), codes.OK)
					}
					time.AfterFunc(stopped.cfg.Stop.Timeout-time.Second, streams[0].finish)

					stopped.expectLosses(inflight.Losses{Calls: endless})
					log.want(t, min(endless, 1), "WARN", "stop.timeout")
					for _, stream := range streams[1:] {
						expectErrorContains(t, stream.ping(), c.message)
					}
				})
			})
		}
	}
}

// A call has ended in the node once gRPC has queued its last response. For the stop, it is open until the client has
// taken that response or canceled the call.
func TestStopWaitsForUnreadResponses(t *testing.T) {
	const messages = 110 // more than the client's window, and less than that plus gRPC's queue
	for client, cut := range map[string]int{"reads late": 0, "cancels": 0, "never reads": 1} {
		t.Run(client, func(t *testing.T) {
			runProxy(t, func(p *proxyFixture) {
				conn := p.dialForward(p.own.Info().Forwards[0], grpc.WithStaticStreamWindowSize(64<<10))
				defer conn.Close()
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, count)
				if err != nil {
					p.t.Fatal(err)
				}
				_ = stream.SendMsg(text(strings.Repeat(strings.Repeat("x", 1000)+" ", messages)))
				p.waitFor(5*time.Second, "the call has ended in the node", func() bool {
					return len(p.backend.all()) == 1 && p.own.serviceStats().Running == 0
				})

				received := make(chan int, 1)
				read := func() {
					n := 0
					for stream.RecvMsg(text("")) == nil {
						n++
					}
					received <- n
				}
				switch client {
				case "reads late":
					time.AfterFunc(15*time.Second, read)
				case "cancels":
					time.AfterFunc(15*time.Second, cancel)
				}

				p.own.expectLosses(inflight.Losses{Calls: cut})
				if client != "reads late" {
					return
				}
				if got := <-received; got != messages {
					p.t.Errorf("the client got %d messages, want %d", got, messages)
				}
			})
		})
	}
}

// A relay reports the connections of other members that it closes, but not gossip or its own connections to an edge.
func TestStopCountsRelayedConnections(t *testing.T) {
	for relayed := range 2 {
		runNATNetwork(t, natNetwork{}, 1, 2, func(n *natNetwork) {
			relay, callee := n.public[0], n.edges[1].name
			n.expectCode("the relay's own call", callEcho(relay.dialPeer(callee), 0), codes.OK)
			if relayed > 0 {
				conn := n.edges[0].dialPeer(callee)
				go func() { _ = callEcho(conn, time.Minute) }()
				n.advance(time.Second)
			}
			relay.expectLosses(inflight.Losses{Relayed: relayed})
		})
	}
}
