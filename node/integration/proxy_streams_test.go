package integration

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A chat is an open stream to a backend.
type chat struct{ grpc.ClientStream }

func (nw *testNetwork) chat(conn grpc.ClientConnInterface) chat {
	nw.t.Helper()
	s, err := conn.NewStream(nw.t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, talk)
	if err != nil {
		nw.t.Fatal(err)
	}
	return chat{s}
}

// ping returns nil if the backend answers, and otherwise the status of the stream.
func (c chat) ping() error {
	_ = c.SendMsg(text("ping"))
	return c.RecvMsg(text(""))
}

func (nw *testNetwork) expectCode(what string, err error, want codes.Code) {
	nw.t.Helper()
	if status.Code(err) != want {
		nw.t.Errorf("%s: got %v, want %s", what, err, want)
	}
}

// expectCall makes one unary call to the backend, and checks its status code.
func (nw *testNetwork) expectCall(conn grpc.ClientConnInterface, want codes.Code) {
	nw.t.Helper()
	ctx, cancel := context.WithTimeout(nw.t.Context(), 10*time.Second)
	defer cancel()
	_, err := ask(ctx, conn, say, "hello")
	nw.expectCode("a call", err, want)
}

// The backend allows 100 streams per connection, as many servers do. With 2,000 streams open, other calls still succeed,
// until the forward reaches its own limit of inflight.MaxPerForward.
func TestOpenStreamsDoNotBlockOtherCalls(t *testing.T) {
	testenv.Medium(t)
	runProxyTo(t, &backend{streams: 100}, func(p *proxyFixture) {
		other := p.dialForward(p.own.Info().Forwards[0])
		program := p.own.newClient(backendName)
		defer other.Close()
		defer program.Close()
		for _, conn := range []*grpc.ClientConn{p.conn, program} {
			for range 1000 {
				p.chat(conn)
			}
		}
		p.waitFor(10*time.Second, "all streams reach the backend", func() bool { return len(p.backend.all()) == 2000 })
		p.expectCall(other, codes.OK)
		p.expectCall(program, codes.OK)

		// Fill the forward, which already carries 1,000 of the streams.
		for range inflight.MaxPerForward - 1000 {
			p.expectCode("a stream within the limit", p.chat(p.conn).ping(), codes.OK)
		}
		p.expectCall(other, codes.ResourceExhausted)
	})
}

// An error message of 9,000 bytes arrives whole, and one of 1 MiB is shortened. Neither disturbs a stream on the same
// connection.
func TestLongErrorFailsOnlyItsCall(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		other := p.chat(p.conn)
		p.expectCode("before", other.ping(), codes.OK)
		if _, err := ask(context.Background(), p.conn, say, "long"); len(status.Convert(err).Message()) != 9000 {
			t.Errorf("a long error became %.100v", err)
		}
		_, err := ask(context.Background(), p.conn, say, "endless")
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "g2g shortened this error") {
			t.Errorf("an error beyond the limit became %.100v", err)
		}
		p.expectCode("after", other.ping(), codes.OK)
	})
}

// A compressed call stays compressed between the nodes, and the message limit applies to its decompressed size.
// A small message that expands enormously thus costs CPU time only until decompression stops at proxy.max_message.
func TestCompressedCalls(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		before := p.own.parts.Self.Member().Registry.Traffic().Socket
		if got, err := ask(context.Background(), p.conn, say, strings.Repeat("x", 1<<20), grpc.UseCompressor(gzip.Name)); err != nil || len(got) < 1<<20 {
			t.Fatalf("compressed call: got %d bytes, %v", len(got), err)
		}
		if after := p.own.parts.Self.Member().Registry.Traffic().Socket; after.Written-before.Written+after.Read-before.Read > 100<<10 {
			t.Errorf("the call was not compressed between the nodes: %+v, then %+v", before, after)
		}
		_, err := ask(context.Background(), p.conn, say, strings.Repeat("x", 5<<20), grpc.UseCompressor(gzip.Name))
		p.expectCode("a message that is too large once decompressed", err, codes.ResourceExhausted)
	})
}

// Raising proxy.max_message on the caller's node alone is not enough, and the error says that both nodes need it.
func TestMessageLimitOfEachNode(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		p.own.stop()
		p.own.cfg.Proxy.MaxMessage = 8 << 20
		p.own.start()
		conn := p.dialForward(p.own.Info().Forwards[0])
		defer conn.Close()
		if _, err := ask(context.Background(), conn, say, strings.Repeat("x", 5<<20)); err == nil || !strings.Contains(err.Error(), "proxy.max_message on both nodes") {
			t.Errorf("a message above the provider's limit: got %v, want an error that names proxy.max_message", err)
		}
	})
}

// Streams outlive several certificates of two minutes each, but end after the caller's standing token has expired.
func TestStreamsLastAsLongAsTheMembership(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		shortCertificateLife := func(tn *testNode) { tn.cfg.Leaf.Life, tn.cfg.Gossip.Interval = 2*time.Minute, 10*time.Second }
		provider := nw.startFounder(routing(b), shortCertificateLife)
		caller, err := nw.joinWithToken(1, provider.newStandingToken(9*time.Minute), provider, forwarding, shortCertificateLife)
		if err != nil {
			t.Fatal(err)
		}
		nw.waitFor(20*time.Second, "the route is known", func() bool { return len(caller.Serving(backendName)) == 1 })
		conn := nw.dialForward(caller.Info().Forwards[0])
		chats := []chat{nw.chat(conn), nw.chat(caller.dialPeer("n0"))}
		_, until := caller.membershipPeriod()
		for time.Now().Unix() < until {
			if err := errors.Join(chats[0].ping(), chats[1].ping()); err != nil {
				t.Fatalf("%d s before the membership ends: %v", until-time.Now().Unix(), err)
			}
			nw.advance(30 * time.Second)
		}
		nw.advance(6 * time.Minute) // clocks may differ by five minutes
		for _, c := range chats {
			nw.expectCode("after the membership", c.ping(), codes.Unavailable)
		}
		_ = conn.Close()
		stopAll([]*testNode{caller, provider})
		b.close()
	})
}

// Each forward has its own connection to a peer. Streams through 21 forwards to the same peer all keep working.
func TestManyForwardsToOnePeer(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		cfg := p.own.cfg
		// A different allow list makes each of these rules distinct.
		for i := range 20 {
			cfg.Forwards = append(cfg.Forwards, config.Rule{Service: backendName, Address: "127.0.0.1:0", Allow: node.Allow("*", pki.ID{byte(i)}.String())})
		}
		p.own.reload(cfg)
		var chats []chat
		for _, at := range p.own.Info().Forwards {
			conn := p.dialForward(at)
			p.t.Cleanup(func() { _ = conn.Close() })
			chats = append(chats, p.chat(conn))
		}
		p.advance(time.Second)
		for _, c := range chats {
			p.expectCode("a stream", c.ping(), codes.OK)
		}
	})
}

// A provider keeps an idle stream, but ends it once the caller has vanished. This holds even on a connection past its
// maximum age, which gets no more pings from the gRPC server.
func TestStreamOfAVanishedCallerEnds(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		b := nw.backend()
		dropping := new(atomic.Bool)
		provider := nw.startFounder(routing(b), func(tn *testNode) { tn.cfg.Leaf.Life = time.Minute })
		caller := nw.joinServer(1, provider, func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				c, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return vanishing{c, dropping}, nil
			}
		})
		stream := nw.chat(caller.dialPeer("n0"))
		nw.expectCode("at first", stream.ping(), codes.OK)
		nw.advance(2 * core.SilentCaller)
		nw.expectCode("an idle stream", stream.ping(), codes.OK)
		dropping.Store(true)
		nw.waitFor(2*core.SilentCaller, "the provider ends the stream", func() bool { return provider.parts.Services.Calls.Running(inflight.Server) == 0 })
		stopAll([]*testNode{provider, caller})
		b.close()
	})
}

// A vanishing connection drops its writes and its close once dropping is set.
type vanishing struct {
	net.Conn
	dropping *atomic.Bool
}

func (v vanishing) Write(b []byte) (int, error) {
	if v.dropping.Load() {
		return len(b), nil
	}
	return v.Conn.Write(b)
}

func (v vanishing) Close() error {
	if v.dropping.Load() {
		return v.SetDeadline(time.Now())
	}
	return v.Conn.Close()
}
