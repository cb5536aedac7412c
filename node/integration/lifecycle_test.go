package integration

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// stoppableMethods calls each method that can return ErrStopped, except Reload, which needs the node's settings.
var stoppableMethods = map[string]func(context.Context, *testNode) error{
	"AddService": func(ctx context.Context, n *testNode) error {
		return n.parts.Admin().AddSeed(ctx, "mesh.example:7401")
	},
	"RemoveService": func(ctx context.Context, n *testNode) error {
		return n.parts.Admin().RemoveSeed(ctx, "mesh.example:7401")
	},
	"Services": func(ctx context.Context, n *testNode) error { _, err := n.parts.Admin().SeedAddresses(ctx); return err },
	"DataStat": func(ctx context.Context, n *testNode) error { _, err := n.DataStat(ctx); return err },
	"DrawData": func(ctx context.Context, n *testNode) error { _, err := n.DrawData(ctx, 1); return err },
	"ClearData": func(ctx context.Context, n *testNode) error {
		_, err := n.parts.Admin().ClearData(ctx, false)
		return err
	},
	"ReplaceData": func(ctx context.Context, n *testNode) error {
		_, err := n.ReplaceData(ctx, func() ([][]float32, bool, error) { return [][]float32{{1}}, false, nil })
		return err
	},
	"LoadData": func(ctx context.Context, n *testNode) error {
		_, err := n.LoadData(ctx, func() ([][]float32, bool, error) { return [][]float32{{1}}, false, nil })
		return err
	},
	"Dial": func(ctx context.Context, n *testNode) error { _, err := n.Dial(ctx, "n0"); return err },
	"NewClient": func(_ context.Context, n *testNode) error {
		_, err := n.NewClientAllowing("g2g:///a.B", node.Allow("*"))
		return err
	},
	"DialOptions": func(_ context.Context, n *testNode) error { _, err := n.DialOptions(node.Allow("*")); return err },
	"Providers": func(ctx context.Context, n *testNode) error {
		_, err := n.Providers(ctx, "a.B", node.Allow("*"))
		return err
	},
	"Join": func(ctx context.Context, n *testNode) error {
		_, err := n.Join(ctx, pki.Token{}, "10.0.0.1:1")
		return err
	},
	"Nominate": func(ctx context.Context, n *testNode) error {
		_, _, err := n.Nominate(ctx, node.NominateRequest{})
		return err
	},
	"Revoke":   func(ctx context.Context, n *testNode) error { _, err := n.Revoke(ctx, "x"); return err },
	"Peers":    func(ctx context.Context, n *testNode) error { _, err := n.Peers(ctx); return err },
	"Snapshot": func(ctx context.Context, n *testNode) error { _, err := n.Snapshot(ctx); return err },
	"Ping":     func(ctx context.Context, n *testNode) error { return n.Ping(ctx, n.ID(), 1, nil) },
	"PublishSummary": func(ctx context.Context, n *testNode) error {
		_, err := n.PublishSummary(ctx, node.Summary{Mean: []float64{1}, Histogram: []float64{1}, Count: 1})
		return err
	},
	"Query": func(ctx context.Context, n *testNode) error { _, err := n.Query(ctx, fanout.Query{}); return err },
	"HandleQuery": func(_ context.Context, n *testNode) error {
		return n.HandleQuery("late", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { return nil, nil })
	},
	"Rotate": func(ctx context.Context, n *testNode) error { _, err := n.Rotate(ctx, false); return err },
	"ShowSignature": func(ctx context.Context, n *testNode) error {
		_, err := n.parts.Admin().ShowSignature(ctx, node.ID{})
		return err
	},
}

// Close stops a running node and waits for it: the data directory is released, and every method returns
// ErrStopped.
func TestCloseStopsTheNode(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		founder := nw.startFounder(func(tn *testNode) { tn.cfg.Signature.Source = "application" })
		events := founder.Events(ctx)
		for range 2 { // a second Close succeeds too
			if err := founder.Close(); err != nil {
				t.Error(err)
			}
		}
		if err := <-founder.runErr; err != nil {
			t.Errorf("a concurrent Close: %v", err)
		}
		for range events {
			continue // the sequence must end
		}
		for name, use := range stoppableMethods {
			if err := use(ctx, founder); !errors.Is(err, node.ErrStopped) {
				t.Errorf("%s on a stopped node: got %v, want ErrStopped", name, err)
			}
		}
		if err := founder.Reload(ctx, founder.cfg); !errors.Is(err, node.ErrStopped) {
			t.Errorf("Reload on a stopped node: got %v, want ErrStopped", err)
		}
		if err := founder.parts.Leave(ctx); err != nil {
			t.Errorf("Leave of a stopped node: %v", err)
		}
		founder.start() // in the same data directory
		founder.stop()
	})
}

// Close and Leave release a node that is still in Options.Setup, and it does not run afterward.
func TestCloseOrLeaveInSetup(t *testing.T) {
	for name, end := range map[string]func(*node.Node) error{
		"Close": (*node.Node).Close,
		"Leave": func(n *node.Node) error { return partsOf(n).Leave(context.Background()) },
	} {
		dir := t.TempDir()
		opt := host.Options{}
		opt.Setup = func(n *host.Node) error {
			cfg := node.DefaultConfig()
			cfg.Stop.Timeout = time.Second
			if err := n.Reload(t.Context(), cfg); err != nil || partsOf(n.Node).Settings().Stop.Timeout != time.Second {
				t.Errorf("Reload in Setup: %v", err)
			}
			return end(n.Node)
		}
		if _, err := host.Start(t.Context(), dir, node.DefaultConfig(), opt); !errors.Is(err, node.ErrStopped) {
			t.Errorf("Start with %s in Setup: got %v, want ErrStopped", name, err)
		}

		opt.Setup = nil
		again, err := host.Start(t.Context(), dir, node.DefaultConfig(), opt)
		if err != nil {
			t.Fatalf("Start after %s: %v", name, err)
		}
		testutil.NoError(t, again.Close())
	}
}

// Info is safe to call while the node starts. The race detector does the checking.
func TestInfoDuringStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		a.stop()

		isMember := make(chan struct{})
		a.onStart = func(n *node.Node, _ *instance.Instance) {
			for !n.Info().Member {
				nw.advance(time.Microsecond)
			}
			close(isMember)
		}
		a.start()
		<-isMember
		a.stop()
	})
}

// A stopping node lets unary and streaming application calls finish. Meanwhile, its snapshot shows that it is leaving.
func TestStopLetsCallsFinish(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		conn := n1.dialPeer("n0")
		const callTime = 10 * time.Second
		unary, stream := make(chan error, 1), make(chan error, 1)
		go func() { unary <- callEcho(conn, callTime) }()
		go func() {
			s, err := conn.NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
			if err == nil {
				err = errors.Join(s.SendMsg(durationpb.New(callTime)), s.CloseSend(), s.RecvMsg(new(durationpb.Duration)))
			}
			stream <- err
		}()
		nw.advance(time.Second)
		leaving := make(chan bool, 1)
		time.AfterFunc(callTime/2, func() {
			p, err := founder.Snapshot(context.Background())
			leaving <- err == nil && p.Leaving && p.Gossip != nil
		})
		began := time.Now()
		founder.stop()
		if !<-leaving {
			t.Error("the snapshot does not show Leaving while calls finish")
		}
		if took := time.Since(began); took < callTime-2*time.Second || took > callTime+2*time.Second {
			t.Errorf("the node stopped after %s, want about %s", took, callTime)
		}
		for _, ended := range []chan error{unary, stream} {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		n1.stop()
	})
}

// The handler of a long-lived stream learns from Stopping that its node stops, and so does not delay the shutdown.
func TestLongLivedStreamsEndOnStopping(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var founder *testNode
		founder = nw.startFounder(func(tn *testNode) {
			tn.editOptions = func(o *instance.Options) {
				o.Services = func(r grpc.ServiceRegistrar) {
					r.RegisterService(&grpc.ServiceDesc{ServiceName: "test.Watch", Streams: []grpc.StreamDesc{{
						StreamName: "Stream", ServerStreams: true, Handler: func(any, grpc.ServerStream) error { <-founder.Stopping(); return nil },
					}}}, nil)
				}
			}
		})
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		s, err := n1.dialPeer("n0").NewStream(context.Background(), &grpc.StreamDesc{ServerStreams: true}, "/test.Watch/Stream")
		if err == nil {
			err = errors.Join(s.SendMsg(new(durationpb.Duration)), s.CloseSend())
		}
		if err != nil {
			t.Fatal(err)
		}
		nw.advance(time.Second)
		began := time.Now()
		founder.stop()
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the node stopped after %s, want at most 5s", took)
		}
		if err := s.RecvMsg(new(durationpb.Duration)); !errors.Is(err, io.EOF) {
			t.Errorf("the stream ended with %v, want io.EOF", err)
		}
		n1.stop()
	})
}
