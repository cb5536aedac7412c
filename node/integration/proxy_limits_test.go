package integration

import (
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// smallLimit is the lowest proxy.max_message.
const smallLimit = 64 << 10

// lowerLimit restarts one of the fixture's nodes with smallLimit, and returns its log.
func (p *proxyFixture) lowerLimit(tn *testNode) *logLines {
	log := &logLines{message: "request hit a limit of this node"}
	tn.stop()
	tn.cfg.Proxy.MaxMessage = smallLimit
	log.attach(tn)
	tn.start()

	_ = p.conn.Close()
	p.conn = p.dialForward(p.own.Info().Forwards[0])
	p.waitFor(time.Minute, "calls pass again", func() bool {
		_, err := ask(p.t.Context(), p.conn, say, "hello")
		return err == nil
	})
	return log
}

// expectError checks the code and the message of a call's error.
func (p *proxyFixture) expectError(what string, err error, code codes.Code, parts ...string) {
	p.t.Helper()
	p.expectCode(what, err, code)
	for _, part := range parts {
		expectContains(p.t, what, status.Convert(err).Message(), part)
	}
}

// unknownCompressor announces an encoding that no node has. Nothing decodes its output.
type unknownCompressor struct{}

func (unknownCompressor) Type() string { return "deflate" }

func (unknownCompressor) Do(w io.Writer, message []byte) error {
	_, err := w.Write(message)
	return err
}

// The error for a message above proxy.max_message names g2g, the node and the setting, in both directions.
func TestSizeErrorsNameTheNode(t *testing.T) {
	for _, side := range []string{"caller", "provider"} {
		t.Run(side, func(t *testing.T) {
			runProxy(t, func(p *proxyFixture) {
				p.lowerLimit(map[string]*testNode{"caller": p.own, "provider": p.far}[side])
				ctx := p.t.Context()
				fix := "64KiB on the " + side + "'s node; raise proxy.max_message"

				_, err := ask(ctx, p.conn, say, strings.Repeat("x", 1<<20))
				p.expectError("a request", err, codes.ResourceExhausted, "g2g refused a request of 1048580 bytes", fix)

				// The backend's prefix pushes the response over the limit.
				almost := strings.Repeat("x", smallLimit-8)
				_, err = ask(ctx, p.conn, say, almost)
				p.expectError("a response", err, codes.ResourceExhausted, "g2g refused a response", fix)
				_, err = ask(ctx, p.conn, say, almost, grpc.UseCompressor(gzip.Name))
				p.expectError("a compressed response", err, codes.ResourceExhausted, "g2g refused a response", fix)

				stream := p.chat(p.conn)
				p.expectCode("the start of a stream", stream.ping(), codes.OK)
				_ = stream.SendMsg(text(strings.Repeat("x", 2*smallLimit))) // RecvMsg reports the error
				p.expectError("a stream", stream.RecvMsg(text("")), codes.ResourceExhausted, "g2g refused a request", fix)
			})
		})
	}
}

// A backend's own limit has the same words as that of a node's gRPC server, and is not blamed on the node.
func TestSizeErrorOfTheBackendIsUnchanged(t *testing.T) {
	runProxyTo(t, &backend{options: []grpc.ServerOption{grpc.MaxRecvMsgSize(100)}}, func(p *proxyFixture) {
		_, err := ask(p.t.Context(), p.conn, say, strings.Repeat("x", 200))
		if got, want := status.Convert(err).Message(), "grpc: received message larger than max (203 vs. 100)"; got != want {
			p.t.Errorf("got the error %q, want %q", got, want)
		}
	})
}

// A backend may compress its responses with an algorithm that the route has not offered.
func TestUnknownEncodingOfAResponseIsExplained(t *testing.T) {
	options := []grpc.ServerOption{grpc.RPCCompressor(unknownCompressor{})} //nolint:staticcheck // its successor would give the nodes the algorithm too
	runProxyTo(t, &backend{options: options}, func(p *proxyFixture) {
		_, err := ask(p.t.Context(), p.conn, say, "hello")
		p.expectError("the response", err, codes.Internal, "g2g refused a response compressed with deflate", "grpc-app")
	})
}

// If the gRPC server of a forward refuses a request by itself, the log and the forward's check name the limit.
func TestForwardExplainsWhatGRPCRefuses(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		log := p.lowerLimit(p.own)
		ctx := p.t.Context()

		deflating := p.dialForward(p.own.Info().Forwards[0], grpc.WithCompressor(unknownCompressor{})) //nolint:staticcheck // as above
		defer deflating.Close()
		for range 3 {
			_, err := ask(ctx, deflating, say, "hello")
			p.expectCode("an unknown encoding", err, codes.Unimplemented)
		}
		log.expect(p.testNetwork, "grpc-app")

		// Beyond 28 MiB above the limit, gRPC refuses a request unless the node can split it.
		huge := strings.Repeat("x", 29<<20)
		_, err := ask(ctx, p.conn, say, huge)
		p.expectError("a huge request", err, codes.ResourceExhausted, "g2g refused a request")
		_, err = ask(ctx, p.conn, say, huge, grpc.UseCompressor(gzip.Name))
		p.expectCode("a huge compressed request", err, codes.ResourceExhausted)
		log.expect(p.testNetwork, "64KiB on the caller's node; raise proxy.max_message")

		p.own.expectChecks(backendName, "", health.CauseProtocol, health.CauseProtocol)
		p.own.expectChecks("", "") // a check of all rules would turn them into findings

		// The refusals say nothing about a rule with another protocol.
		p.own.changeRules(func(r *config.Rule) { r.Protocol, r.Allow = config.ProtocolGRPCApp, config.Allow(config.AnyMember) })
		p.own.expectChecks(backendName, health.CauseProtocol)
	})
}

// If the gRPC server of a provider refuses a request by itself, its node logs the limit, and the forward names it.
func TestRouteExplainsWhatGRPCRefuses(t *testing.T) {
	runProxy(t, func(p *proxyFixture) {
		log := p.lowerLimit(p.far)
		for range 3 {
			_, err := ask(p.t.Context(), p.conn, say, strings.Repeat("x", 2<<20), grpc.UseCompressor(gzip.Name))
			p.expectError("a compressed request", err, codes.ResourceExhausted, "g2g", "raise proxy.max_message")
		}
		log.expect(p.testNetwork, "64KiB on the provider's node; raise proxy.max_message")
	})
}
