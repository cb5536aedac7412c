package integration

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A load is a continuous application workload: calls of 5 to 500 ms, and streams that never end.
type load struct {
	t               *testing.T
	calls, failed   atomic.Int64
	messages, dials atomic.Int64
	mu              sync.Mutex
	latest          time.Duration // the largest delay of a call, beyond the time that its handler takes
	done            chan struct{}
	callers         sync.WaitGroup
}

func (l *load) ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// call makes sequential calls without a deadline, a retry or a pause.
func (l *load) call(from, to string, conn grpc.ClientConnInterface) {
	for !l.ended() {
		takes := 5*time.Millisecond + rand.N(495*time.Millisecond)
		began := time.Now()
		err := callEcho(conn, takes)
		l.calls.Add(1)
		if err != nil && l.failed.Add(1) <= 10 {
			l.t.Errorf("call from %s to %s: got %v after %s; its handler takes %s", from, to, err, time.Since(began), takes)
		}
		l.mu.Lock()
		l.latest = max(l.latest, time.Since(began)-takes)
		l.mu.Unlock()
	}
}

// stream exchanges messages on one stream, which must last as long as the load.
func (l *load) stream(from, to string, conn grpc.ClientConnInterface) {
	if err := l.converse(conn); err != nil {
		l.t.Errorf("the stream from %s to %s: %v", from, to, err)
	}
}

func (l *load) converse(conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, echoStream)
	if err != nil {
		return err
	}
	for !l.ended() {
		if err := s.SendMsg(durationpb.New(time.Second)); err != nil {
			return s.RecvMsg(new(durationpb.Duration)) // returns the stream's status
		}
		if err := s.RecvMsg(new(durationpb.Duration)); err != nil {
			return err
		}
		l.messages.Add(1)
	}
	return nil
}

// This is the project's central promise. Every node calls every other continuously, while certificates are rotated
// every few seconds, on schedule and on request, and connections are constantly replaced. No call fails.
func TestRotationCostsNoCall(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	duration := minutes(testenv.ByTier(2, 2, 30))
	if testenv.Race {
		duration = 2 * time.Minute
	}
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		l := &load{t: t, done: make(chan struct{})}
		configure := func(tn *testNode) {
			withEcho(tn)
			tn.cfg.Leaf.Life = time.Minute // the minimum: a rotation every 40 s, and a connection lives for 10 s
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				l.dials.Add(1)
				return dial(ctx, address)
			}
		}
		nodes := []*testNode{nw.startFounder(configure)}
		for i := 1; i < 6; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[i-1], configure))
		}
		nw.waitForAlivePeers(10*time.Second, nodes, 5)
		for _, a := range nodes {
			for _, b := range nodes {
				if a != b {
					conn := a.dialPeer(b.name)
					l.callers.Go(func() { l.call(a.name, b.name, conn) })
					l.callers.Go(func() { l.stream(a.name, b.name, conn) })
				}
			}
		}
		epochs := make(map[uint64]bool)
		began := time.Now()
		for i := 0; time.Since(began) < duration; i++ {
			nw.advance(time.Second)
			a := nodes[i%len(nodes)]
			if _, err := a.Rotate(context.Background(), false); err != nil {
				t.Error(err)
			}
			// Check the certificate that the next node has seen from this one. An epoch is a Unix time.
			if cert, ok := nodes[(i+1)%len(nodes)].parts.Self.Member().Registry.Certificate(a.ID()); ok {
				epochs[cert.Epoch] = true
				if age := time.Now().Unix() - int64(cert.Epoch); age > 30 {
					t.Errorf("%s still presents a certificate that is %d s old, want at most 30 s", a.name, age)
				}
			}
		}
		nw.waitForAlivePeers(time.Second, nodes, 5)
		close(l.done)
		l.callers.Wait()
		t.Logf("%d calls, %d failed, at most %s late; %d messages on streams; %d connections, %d certificates seen",
			l.calls.Load(), l.failed.Load(), l.latest, l.messages.Load(), l.dials.Load(), len(epochs))
		minutes := int64(duration / time.Minute)
		if l.calls.Load() < 5000*minutes || l.dials.Load() < 300*minutes || l.messages.Load() < 600*minutes || int64(len(epochs)) < 20*minutes {
			t.Error("too few calls, dials, messages or rotations, so the test shows nothing")
		}
		stopAll(nodes)
	})
}
