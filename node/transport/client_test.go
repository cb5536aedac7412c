package transport

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

// expectStreamAlive receives the pending response of an echo stream, and checks that another round trip works.
func expectStreamAlive(t *testing.T, s grpc.ClientStream) {
	t.Helper()
	for range 2 {
		if err := s.RecvMsg(new(wrapperspb.BytesValue)); err != nil {
			t.Fatalf("receive on the stream: %v", err)
		}
		_ = s.SendMsg(&wrapperspb.BytesValue{})
	}
}

// Application calls use their own connection to a peer, so saturating it does not delay gossip.
func TestApplicationCallsDoNotDelayGossip(t *testing.T) {
	testenv.Medium(t)
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{before: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}})
		n := nw.newMember("10.0.0.2", pki.Server)
		channel := n.channel(nw.root)
		for range programStreams {
			go func() { _ = callEcho(channel, 1) }()
		}
		settle()
		start := time.Now()
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		if took := time.Since(start); took > 20*time.Millisecond {
			t.Errorf("the gossip call took %s, want at most 20ms", took)
		}
		if got := nw.root.registry.Counts(); got.Inbound != 2 || got.Peers != 1 || n.pool.Len() != 1 {
			t.Errorf("got server counts %+v and %d peers in the pool, want 2 inbound connections and 1 peer on each side",
				got, n.pool.Len())
		}
	})
}

// Pool.Clients reports each peer's calls, failures, connection state and last error.
func TestClientsAreCounted(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{before: func(ctx context.Context) error {
			switch _, deadline := ctx.Deadline(); {
			case deadline:
				return status.Error(codes.NotFound, "nothing here")
			default:
				return nil
			}
		}})
		n, other := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		other.address = "10.0.0.3:1"
		if got := n.pool.Clients(); len(got) != 0 {
			t.Errorf("Clients of a new pool = %v, want none", got)
		}
		channel := n.channel(nw.root)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_ = channel.Invoke(ctx, echoUnary, &wrapperspb.BytesValue{}, &wrapperspb.BytesValue{})
		ctx, giveUp := context.WithCancel(t.Context())
		s, err := openEchoStream(ctx, channel, 1)
		if err != nil {
			t.Fatal(err)
		}
		_ = s.RecvMsg(new(wrapperspb.BytesValue))
		if err := callEcho(n.channel(other), 1); status.Code(err) != codes.Unavailable {
			t.Errorf("call to an unreachable peer: got %v, want Unavailable", err)
		}
		clients := make(map[pki.ID]Client)
		for _, c := range n.pool.Clients() {
			clients[c.ID] = c
		}
		got := clients[nw.root.ID()]
		if got.Calls != 4 || got.Failures != 1 || got.Running != 1 || got.State != connectivity.Ready || got.Addresses[0] != nw.root.address ||
			got.LastError != "rpc error: code = NotFound desc = nothing here" || time.Since(got.LastUsed) > 100*time.Millisecond {
			t.Errorf("reachable peer: got %+v, want a ready client with 4 calls, 1 running and 1 that failed with NotFound", got)
		}
		gone := clients[other.ID()]
		if gone.Calls != 1 || gone.Failures != 1 || gone.State != connectivity.TransientFailure || !strings.Contains(gone.LastError, "refused") {
			t.Errorf("unreachable peer: got %+v, want TransientFailure and 1 refused call", gone)
		}
		giveUp()
		settle()
		if got := n.pool.Clients(); len(got) != 2 || got[0].ID.Compare(got[1].ID) > 0 || got[0].Running+got[1].Running != 0 || got[0].Failures+got[1].Failures != 2 {
			t.Errorf("after canceling the stream: got %+v, want 2 clients sorted by ID, no running calls and still 2 failures",
				got)
		}
	})
}

// A channel stays usable after its connection closes. The connection closes only after it has been idle long enough.
func TestChannelOutlivesItsConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		n := nw.newMember("10.0.0.2", pki.Client)
		channel := n.channel(nw.root)
		wanted := func(pki.ID) bool { return true }
		open := func(want int) {
			t.Helper()
			n.pool.Sweep(time.Minute, wanted)
			synctest.Wait()
			settle()
			if got := nw.root.registry.Counts().Inbound; got != want {
				t.Errorf("got %d open connections, want %d", got, want)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		s, err := openEchoStream(ctx, channel, 1)
		if err != nil {
			t.Fatal(err)
		}
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		advance(time.Hour)
		open(2) // a stream is still open
		expectStreamAlive(t, s)
		cancel()
		settle()
		advance(55 * time.Second)
		open(2) // the stream ended less than a minute ago
		advance(10 * time.Second)
		open(1) // the gossip connection to a wanted peer stays
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
		open(2)
		wanted = func(pki.ID) bool { return false }
		advance(time.Minute)
		open(0)
		if got := n.pool.Clients(); len(got) != 0 || n.pool.Len() != 0 {
			t.Errorf("Clients after the sweep = %+v, want none", got)
		}
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
		n.pool.Close()
		expectStatus(t, callEcho(channel, 1), codes.Unavailable, "connect to node "+nw.root.ID().String()+": the connection pool is closed")
		if _, err := openEchoStream(t.Context(), channel, 1); status.Code(err) != codes.Unavailable {
			t.Errorf("stream on a closed pool: got %v, want Unavailable", err)
		}
	})
}

// A channel follows the peer's latest addresses, and looks them up only while it has no connection.
func TestChannelFollowsThePeer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		n := nw.newMember("10.0.0.2", pki.Server)
		var asked atomic.Int32
		var at atomic.Pointer[[]string]
		at.Store(new([]string))
		channel := n.pool.Channel(nw.root.ID(), nil, func(context.Context) []string {
			asked.Add(1)
			return *at.Load()
		})
		expectStatus(t, callEcho(channel, 1), codes.Unavailable, "connect to node "+nw.root.ID().String()+": the peer has no known address")
		at.Store(&[]string{"10.0.0.1:1"})
		for range 30 { // until the backoff is long
			if err := callEcho(channel, 1); status.Code(err) != codes.Unavailable {
				t.Errorf("call to a wrong address: got %v, want Unavailable", err)
			}
			settle()
		}
		at.Store(&[]string{nw.root.address})
		start, before := time.Now(), asked.Load()
		for callEcho(channel, 1) != nil {
			advance(time.Millisecond)
		}
		if took := time.Since(start); took > 100*time.Millisecond || asked.Load() != before+1 {
			t.Errorf("reached the new address after %s and %d lookups, want at most 100ms and 1", took, asked.Load()-before)
		}
		for range 1000 {
			expectStatus(t, callEcho(channel, 1), codes.OK, "")
		}
		if asked.Load() != before+1 {
			t.Errorf("got %d address lookups, want 1", asked.Load()-before)
		}
		at.Store(new([]string)) // the lookup now finds nothing, so the pool's last addresses are used
		nw.root.registry.Close(n.ID())
		settle()
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
	})
}

// A full pool does not evict a peer that has calls in progress.
func TestFullPoolKeepsWhatIsInUse(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{})
		n := nw.newMember("10.0.0.2", pki.Server)
		ctx, cancel := context.WithCancel(t.Context())
		s, err := openEchoStream(ctx, n.channel(nw.root), 1)
		if err != nil {
			t.Fatal(err)
		}
		settle()
		for i := range 2 * MaxPool {
			if _, err := n.pool.Conn(pki.ID{1, byte(i >> 8), byte(i)}, []string{"10.0.0.9:1"}); err != nil {
				t.Fatal(err)
			}
			advance(minIdleToEvict / (MaxPool / 2))
		}
		expectStreamAlive(t, s)
		cancel()
		settle()
	})
}

// After Redial, both connections to a peer present the current certificate. Calls in progress finish on the old ones.
func TestRedialRenewsBothConnections(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveEcho(&echo{before: func(context.Context) error {
			advance(10 * time.Second)
			return nil
		}})
		n := nw.newMember("10.0.0.2", pki.Server)
		channel := n.channel(nw.root)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		slow := make(chan error, 1)
		go func() { slow <- callEcho(channel, 1) }()
		settle()
		n.issueCertificate(2, time.Hour)
		n.pool.Redial(nw.root.ID())
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		quick := make(chan error, 1)
		go func() { quick <- callEcho(channel, 1) }()
		settle()
		if got := nw.root.registry.Counts().Inbound; got != 3 { // two new connections, and the old one of the slow call
			t.Errorf("got %d connections, want 3", got)
		}
		expectStatus(t, <-slow, codes.OK, "")
		settle()
		epochs := make(map[uint64]int)
		nw.root.registry.mu.Lock()
		for _, c := range nw.root.registry.peers[n.ID()] {
			epochs[c.claims.Epoch]++
		}
		nw.root.registry.mu.Unlock()
		if len(epochs) != 1 || epochs[2] != 2 {
			t.Errorf("connections by epoch = %v, want only two with epoch 2", epochs)
		}
		expectStatus(t, <-quick, codes.OK, "")
	})
}
