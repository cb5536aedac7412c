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
	"github.com/g2g-net/g2g/node/nodetest/testenv"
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
		// Saturate the application connection with calls that the handler never answers.
		for range programStreams {
			go func() { _ = callEcho(channel, 1) }()
		}
		settle()
		// 20 ms is enough for a new connection and one call at an RTT of 2 ms.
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
		// The echo service fails exactly those unary calls that have a deadline.
		nw.root.serveEcho(&echo{before: func(ctx context.Context) error {
			switch _, hasDeadline := ctx.Deadline(); {
			case hasDeadline:
				return status.Error(codes.NotFound, "nothing here")
			default:
				return nil
			}
		}})
		n, unreachable := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		unreachable.address = "10.0.0.3:1" // nothing listens there
		if got := n.pool.Clients(); len(got) != 0 {
			t.Errorf("Clients of a new pool = %v, want none", got)
		}
		// Make four calls to the root: two that succeed, one that fails and a stream that stays open.
		channel := n.channel(nw.root)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_ = channel.Invoke(ctx, echoUnary, &wrapperspb.BytesValue{}, &wrapperspb.BytesValue{})
		ctx, cancelStream := context.WithCancel(t.Context())
		s, err := openEchoStream(ctx, channel, 1)
		if err != nil {
			t.Fatal(err)
		}
		_ = s.RecvMsg(new(wrapperspb.BytesValue))
		if err := callEcho(n.channel(unreachable), 1); status.Code(err) != codes.Unavailable {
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
		gone := clients[unreachable.ID()]
		if gone.Calls != 1 || gone.Failures != 1 || gone.State != connectivity.TransientFailure || !strings.Contains(gone.LastError, "refused") {
			t.Errorf("unreachable peer: got %+v, want TransientFailure and 1 refused call", gone)
		}
		// A canceled call stops running, but does not count as a failure.
		cancelStream()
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
		// Each sweep closes the connections that have been idle for a minute.
		sweepAndExpectOpen := func(want int) {
			t.Helper()
			n.pool.Sweep(time.Minute, wanted)
			synctest.Wait()
			settle()
			if got := nw.root.registry.Counts().Inbound; got != want {
				t.Errorf("got %d open connections, want %d", got, want)
			}
		}
		// Open two connections: one for an application's stream, and one for gossip.
		ctx, cancel := context.WithCancel(t.Context())
		s, err := openEchoStream(ctx, channel, 1)
		if err != nil {
			t.Fatal(err)
		}
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		advance(time.Hour)
		sweepAndExpectOpen(2) // a stream is still open
		expectStreamAlive(t, s)
		cancel()
		settle()
		advance(55 * time.Second)
		sweepAndExpectOpen(2) // the stream ended less than a minute ago
		advance(10 * time.Second)
		sweepAndExpectOpen(1) // the gossip connection to a wanted peer stays
		// The channel reconnects on demand.
		expectStatus(t, callEcho(channel, 1), codes.OK, "")
		sweepAndExpectOpen(2)
		wanted = func(pki.ID) bool { return false }
		advance(time.Minute)
		sweepAndExpectOpen(0)
		if got := n.pool.Clients(); len(got) != 0 || n.pool.Len() != 0 {
			t.Errorf("Clients after the sweep = %+v, want none", got)
		}
		// The channel still works after the pool has dropped the peer, but not after the pool is closed.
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
		var lookups atomic.Int32
		var addresses atomic.Pointer[[]string]
		addresses.Store(new([]string))
		channel := n.pool.Channel(nw.root.ID(), nil, func(context.Context) []string {
			lookups.Add(1)
			return *addresses.Load()
		})
		expectStatus(t, callEcho(channel, 1), codes.Unavailable, "connect to node "+nw.root.ID().String()+": the peer has no known address")
		// Nothing listens at this address.
		addresses.Store(&[]string{"10.0.0.1:1"})
		for range 30 { // until the backoff is long
			if err := callEcho(channel, 1); status.Code(err) != codes.Unavailable {
				t.Errorf("call to a wrong address: got %v, want Unavailable", err)
			}
			settle()
		}
		// One lookup finds the right address, which is dialed at once despite the backoff.
		addresses.Store(&[]string{nw.root.address})
		start, lookupsBefore := time.Now(), lookups.Load()
		for callEcho(channel, 1) != nil {
			advance(time.Millisecond)
		}
		if took := time.Since(start); took > 100*time.Millisecond || lookups.Load() != lookupsBefore+1 {
			t.Errorf("reached the new address after %s and %d lookups, want at most 100ms and 1", took, lookups.Load()-lookupsBefore)
		}
		// Calls on the established connection cause no further lookups.
		for range 1000 {
			expectStatus(t, callEcho(channel, 1), codes.OK, "")
		}
		if lookups.Load() != lookupsBefore+1 {
			t.Errorf("got %d address lookups, want 1", lookups.Load()-lookupsBefore)
		}
		addresses.Store(new([]string)) // the lookup now finds nothing, so the pool's last addresses are used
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
		// Add enough peers to replace the whole pool, slowly enough that the oldest can always be evicted. The root was
		// added first, and only its open stream protects it.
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
		// Each echo call takes 10 s, so the first one is still in progress at the Redial.
		nw.root.serveEcho(&echo{before: func(context.Context) error {
			advance(10 * time.Second)
			return nil
		}})
		n := nw.newMember("10.0.0.2", pki.Server)
		channel := n.channel(nw.root)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		oldCall := make(chan error, 1)
		go func() { oldCall <- callEcho(channel, 1) }()
		settle()
		n.issueCertificate(2, time.Hour)
		n.pool.Redial(nw.root.ID())
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		newCall := make(chan error, 1)
		go func() { newCall <- callEcho(channel, 1) }()
		settle()
		if got := nw.root.registry.Counts().Inbound; got != 3 { // two new connections, and the old one that carries oldCall
			t.Errorf("got %d connections, want 3", got)
		}
		expectStatus(t, <-oldCall, codes.OK, "")
		settle()
		// The old connection has closed with its call, so only the two with the new certificate remain.
		epochs := make(map[uint64]int)
		nw.root.registry.mu.Lock()
		for _, c := range nw.root.registry.peers[n.ID()] {
			epochs[c.claims.Epoch]++
		}
		nw.root.registry.mu.Unlock()
		if len(epochs) != 1 || epochs[2] != 2 {
			t.Errorf("connections by epoch = %v, want only two with epoch 2", epochs)
		}
		expectStatus(t, <-newCall, codes.OK, "")
	})
}
