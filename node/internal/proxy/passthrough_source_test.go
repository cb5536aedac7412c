package proxy

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"sort"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// A heldWrites collects what a client writes, so that the forward gets all of it at once.
type heldWrites []byte

func (w *heldWrites) Write(b []byte) (int, error) {
	*w = append(*w, b...)
	return len(b), nil
}

// sendAtOnce calls a forward with messages that have values of the given sizes, and half-closes the call if ended is set.
func sendAtOnce(t *testing.T, address string, sizes []int, ended bool) {
	t.Helper()
	client := attack(t, address)
	var held heldWrites
	client.Framer = http2.NewFramer(&held, nil)

	testutil.NoError(t, client.begin(1, completeKey, "true")) // the forward must not believe a client
	for _, size := range sizes {
		encoded := testutil.Must(proto.Marshal(wrapperspb.Bytes(make([]byte, size))))
		head := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(encoded))) //nolint:gosec // a small size
		for piece := range slices.Chunk(append(head, encoded...), maxFrame) {
			testutil.NoError(t, client.WriteData(1, false, piece))
		}
	}
	if ended {
		testutil.NoError(t, client.WriteData(1, true, nil))
	}
	testutil.Must(client.conn.Write(held))
}

// A forward announces a request as complete only if it is one small message. It passes every request on as it is, and
// does not wait for one that has not ended.
func TestOnlySmallUnaryRequestsAreComplete(t *testing.T) {
	const end = -1 // stands for the end of the request among the sizes
	for name, c := range map[string]struct {
		sizes           []int
		ended, complete bool
	}{
		"one message":      {sizes: []int{100}, ended: true, complete: true},
		"an empty message": {sizes: []int{0}, ended: true, complete: true},
		"a large message":  {sizes: []int{maxComplete + 1}, ended: true},
		"three messages":   {sizes: []int{1, 2, 3}, ended: true},
		"no message":       {ended: true},
		"an open stream":   {sizes: []int{100}},
		"only headers":     {},
	} {
		t.Run(name, func(t *testing.T) {
			announced, arrived := make(chan bool, 1), make(chan int, 4)
			provider := grpcPeer(t, first, new(atomic.Int32), func(_ any, in grpc.ServerStream) error {
				announced <- len(metadata.ValueFromIncomingContext(in.Context(), completeKey)) > 0
				var m wrapperspb.BytesValue
				err := in.RecvMsg(&m)
				for ; err == nil; err = in.RecvMsg(&m) {
					arrived <- len(m.GetValue())
				}
				if errors.Is(err, io.EOF) {
					arrived <- end
				}
				return nil
			})
			rule := config.Rule{Service: "a.B", Address: "127.0.0.1:0", Allow: config.Allow("*")}
			sendAtOnce(t, serveForward(t, rule, &roundRobin{peers: []fakePeer{provider}}), c.sizes, c.ended)

			if got := nextOf(t, announced); got != c.complete {
				t.Errorf("announced as complete: got %t, want %t", got, c.complete)
			}
			want := c.sizes
			if c.ended {
				want = append(want, end)
			}
			for i, size := range want {
				if got := nextOf(t, arrived); got != size {
					t.Errorf("message %d: got the size %d, want %d", i, got, size)
				}
			}
		})
	}
}

// nextOf returns the provider's next report.
func nextOf[T any](t *testing.T, reports <-chan T) (report T) {
	t.Helper()
	select {
	case report = <-reports:
	case <-time.After(20 * time.Second):
		t.Fatal("the provider has received nothing")
	}
	return report
}

// A withoutProvider is a network whose calls wait for a provider until they end.
type withoutProvider struct {
	roundRobin
	waiting chan struct{}
}

func (n *withoutProvider) Connect(upstream.Selection) (*grpc.ClientConn, error) {
	wait := func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
		n.waiting <- struct{}{}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStreamInterceptor(wait))
}

// A request that was read ahead counts toward the node's memory while its call waits for a provider.
func TestRequestThatIsReadAheadIsCounted(t *testing.T) {
	const size = 1000
	calls := inflight.NewTracker(inflight.Config{})
	space := func() int {
		return sort.Search(math.MaxInt32, func(n int) bool { return !calls.Budget().CanKeep(int64(n)) })
	}
	before := space()

	network := &withoutProvider{waiting: make(chan struct{}, 1)}
	network.peers = []fakePeer{{id: first}}
	forwards := NewForwards(ForwardsConfig{Listen: net.Listen, Network: network, Calls: calls, MaxMessage: 4 << 20, Log: slog.New(slog.DiscardHandler)})
	t.Cleanup(forwards.Close)
	testutil.Must(forwards.Prepare([]config.Rule{{Service: "a.B", Address: "127.0.0.1:0", Allow: config.Allow("*")}})).Commit(0)

	sendAtOnce(t, forwards.Status()[0].Bound, []int{size}, true)
	nextOf(t, network.waiting)
	if counted := before - space(); counted < size {
		t.Errorf("%d bytes are counted, want at least %d", counted, size)
	}
}
