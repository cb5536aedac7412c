package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A call fails in the handshake if a different member answers at the peer's address.
func TestPoolFindsOnlyTheExpectedNode(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n, other := nw.newMember("10.0.0.2", pki.Server), nw.newMember("10.0.0.3", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		other.address = nw.root.address
		err := callJoin(n.gossipClient(other))
		want := "transport: authentication handshake failed: expected node " + other.ID().String() + ", found " + nw.root.ID().String()
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

// All gossip calls to a peer share one connection, which lasts until the pool drops the peer.
func TestPoolKeepsOneConnectionAPeer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		first, _ := n.pool.Conn(nw.root.ID(), []string{nw.root.address})
		second, err := n.pool.Conn(nw.root.ID(), []string{nw.root.address})
		if first != second || err != nil || n.pool.Len() != 1 {
			t.Errorf("got connections %p and %p, error %v and %d peers; want one shared connection",
				first, second, err, n.pool.Len())
		}
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		n.pool.Keep(func(id pki.ID) bool { return id == nw.root.ID() })
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		if got := nw.root.registry.Counts().Inbound; got != 1 {
			t.Errorf("got %d connections, want 1", got)
		}
		n.pool.Drop(nw.root.ID())
		settle()
		if got, open := n.pool.Len(), nw.root.registry.Counts(); got != 0 || open != (Counts{}) {
			t.Errorf("after Drop: got %d peers and server counts %+v, want none", got, open)
		}
		n.pool.Close()
		if _, err := n.pool.Conn(nw.root.ID(), []string{nw.root.address}); !errors.Is(err, ErrPoolClosed) {
			t.Errorf("Conn on a closed pool: got %v, want ErrPoolClosed", err)
		}
		// Redial on a closed pool must not panic.
		n.pool.Redial(nw.root.ID())
	})
}

// A pool of MaxPool recently used peers rejects a new peer, but still serves those that it has.
func TestPoolIsBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		for i := range MaxPool {
			if _, err := n.pool.Conn(pki.ID{1, byte(i >> 8), byte(i)}, []string{"10.0.0.9:1"}); err != nil {
				t.Fatal(err)
			}
		}
		_, err := n.pool.Conn(pki.ID{2}, []string{"10.0.0.9:1"})
		if want := "connect to node " + (pki.ID{2}).String() + ": the connection pool is full"; !errors.Is(err, ErrPoolFull) || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
		if _, err := n.pool.Conn(pki.ID{1, 0, 1}, []string{"10.0.0.9:2"}); err != nil {
			t.Errorf("Conn for a peer already in the full pool: %v", err)
		}
		if _, err := n.pool.Conn(pki.ID{3}, nil); !errors.Is(err, ErrNoAddress) {
			t.Errorf("Conn without addresses: got %v, want ErrNoAddress", err)
		}
	})
}

// A full pool evicts the least recently used peer, once that has been idle for minIdleToEvict.
func TestFullPoolEvictsLeastRecentlyUsed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		open := func(id pki.ID) error {
			_, err := n.pool.Conn(id, []string{"10.0.0.9:1"})
			return err
		}
		for i := range MaxPool {
			if err := open(pki.ID{1, byte(i >> 8), byte(i)}); err != nil {
				t.Fatal(err)
			}
			advance(time.Millisecond)
		}
		// Now only the first peer has been idle for minIdleToEvict. A new peer replaces it, and no other can be
		// evicted.
		advance(minIdleToEvict - MaxPool*time.Millisecond)
		if err := open(pki.ID{2}); err != nil {
			t.Error(err)
		}
		if err := open(pki.ID{1, 0, 0}); !errors.Is(err, ErrPoolFull) {
			t.Errorf("reopening the evicted first peer: got %v, want ErrPoolFull", err)
		}
		if err := open(pki.ID{1, 0, 1}); err != nil {
			t.Errorf("the second peer should still be in the pool: %v", err)
		}
	})
}

// Sweep drops a peer only if it is both idle and not wanted.
func TestSweepDropsUnusedPeers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		open := func(ids ...byte) {
			for _, id := range ids {
				if _, err := n.pool.Conn(pki.ID{id}, []string{"10.0.0.9:1"}); err != nil {
					t.Fatal(err)
				}
			}
		}
		open(1, 2, 3)
		advance(time.Minute)
		open(2)
		n.pool.Sweep(time.Minute, func(id pki.ID) bool { return id == pki.ID{3} })
		if got := n.pool.Len(); got != 2 { // peer 2 was just used, and peer 3 is wanted
			t.Errorf("%d peers are left, want 2", got)
		}
	})
}

// gRPC keeps redialing an unreachable peer for as long as its connection exists, so the pool drops it after failedIdle.
func TestConnectionsThatFailedAreDroppedSoon(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.address = "10.0.0.1:1" // nothing listens there
		if err := callJoin(n.gossipClient(nw.root)); status.Code(err) != codes.Unavailable {
			t.Fatal(err)
		}
		peersAfterSweep := func() int {
			n.pool.Sweep(time.Minute, func(pki.ID) bool { return true })
			return n.pool.Len()
		}
		if peersAfterSweep() != 1 {
			t.Error("the failed connection was dropped before failedIdle")
		}
		advance(failedIdle)
		if peersAfterSweep() != 0 {
			t.Error("the failed connection is still in the pool after failedIdle")
		}
	})
}

// A call to a peer that refuses connections fails at once, instead of waiting for gRPC to reconnect.
func TestUnreachablePeersFailFast(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.address = "10.0.0.1:1" // nothing listens there
		start := time.Now()
		if err := callJoin(n.gossipClient(nw.root)); status.Code(err) != codes.Unavailable || time.Since(start) > 100*time.Millisecond {
			t.Errorf("got %v after %s, want Unavailable within 100ms", err, time.Since(start))
		}
	})
}

// A dial to a host that never answers ends after connectTimeout, however long the backoff has grown.
func TestConnectsAreBoundedInTime(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		var longestDial atomic.Int64
		n.pool.config.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			start := time.Now()
			<-ctx.Done()
			longestDial.Store(max(longestDial.Load(), int64(time.Since(start))))
			return nil, ctx.Err()
		}
		nw.root.address = "10.0.0.1:1"
		for range 60 { // until the backoff is at its maximum
			_ = callJoin(n.gossipClient(nw.root))
			settle()
		}
		if got := time.Duration(longestDial.Load()); got != connectTimeout {
			t.Errorf("the longest dial took %s, want %s", got, connectTimeout)
		}
	})
}

// However long a peer was down, it is reached again within the maximum backoff plus one dial.
func TestBackoffIsBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		var down atomic.Bool
		down.Store(true)
		n.pool.config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if down.Load() {
				return nil, errors.New("away")
			}
			return n.host.Dial(ctx, address)
		}
		for range 600 { // ten minutes of failed calls
			_ = callJoin(n.gossipClient(nw.root))
			settle()
		}
		down.Store(false)
		recovered := time.Now()
		for callJoin(n.gossipClient(nw.root)) != nil {
			advance(100 * time.Millisecond)
		}
		// The bound is backoffMax (5 s), plus 20% jitter, plus a second to connect.
		if took := time.Since(recovered); took > 7*time.Second {
			t.Errorf("reconnected after %s, want at most 7s", took)
		}
	})
}

// A new address of a peer is dialed at once, even while its old address is in a long backoff.
func TestNewAddressesAreTriedAtOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		realAddress := nw.root.address
		nw.root.address = "10.0.0.1:1" // nothing listens there
		for range 30 {                 // until the backoff is long
			_ = callJoin(n.gossipClient(nw.root))
			settle()
		}
		conn, err := n.pool.Conn(nw.root.ID(), []string{"10.0.0.1:1", realAddress})
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		for callJoin(gossippb.NewGossipClient(conn)) != nil {
			advance(10 * time.Millisecond)
		}
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("reached the new address after %s, want at most 100ms", took)
		}
		// Removing the old address does not fail a call.
		nw.root.address = realAddress
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
	})
}

// After Redial, both ends see the other's current certificate, and a call in progress still completes.
func TestRedialPresentsCurrentCertificates(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		finishPush := make(chan struct{})
		nw.root.serveGossip(stubGossipServer{push: func(context.Context) (*gossippb.PushResponse, error) {
			<-finishPush
			return &gossippb.PushResponse{}, nil
		}})
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		// Start a call that stays in progress until finishPush is closed.
		pushed := make(chan error, 1)
		go func() {
			_, err := n.gossipClient(nw.root).Push(context.Background(), &gossippb.PushRequest{})
			pushed <- err
		}()
		settle()
		// Both ends rotate their certificates, which does not affect the open connection.
		n.issueCertificate(2, time.Hour)
		nw.root.issueCertificate(3, time.Hour)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		if claims, _ := nw.root.registry.Certificate(n.ID()); claims.Epoch != 1 {
			t.Errorf("the caller's epoch before Redial is %d, want 1", claims.Epoch)
		}
		n.pool.Redial(nw.root.ID())
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		if claims, _ := nw.root.registry.Certificate(n.ID()); claims.Epoch != 2 {
			t.Errorf("the caller's epoch is %d, want 2", claims.Epoch)
		}
		if claims, _ := n.registry.Certificate(nw.root.ID()); claims.Epoch != 3 {
			t.Errorf("the server's epoch is %d, want 3", claims.Epoch)
		}
		close(finishPush)
		if err := <-pushed; err != nil {
			t.Errorf("the call that was in progress failed: %v", err)
		}
		settle()
		// The old connection closes once its call has ended.
		if got := nw.root.registry.Counts().Inbound; got != 1 {
			t.Errorf("got %d connections, want 1", got)
		}
	})
}

// hostOf returns an IP address without a zone or IPv4 mapping, and an invalid address for other kinds of endpoint.
func TestObservedHosts(t *testing.T) {
	for address, want := range map[string]string{
		"192.0.2.1:7":          "192.0.2.1",
		"[::ffff:192.0.2.1]:7": "192.0.2.1",
		"[2001:db8::1]:7":      "2001:db8::1",
		"[fe80::1%eth0]:7":     "fe80::1",
	} {
		tcp, err := net.ResolveTCPAddr("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range []net.Addr{tcp, textAddr(address)} {
			if got := hostOf(a).String(); got != want {
				t.Errorf("hostOf(%T %s) = %s, want %s", a, address, got, want)
			}
		}
	}
	for _, a := range []net.Addr{nil, textAddr("pipe"), &net.UnixAddr{Name: "/x"}} {
		if got := hostOf(a); got.IsValid() {
			t.Errorf("hostOf(%v) = %s, want an invalid address", a, got)
		}
	}
}

type textAddr string

func (textAddr) Network() string  { return "test" }
func (a textAddr) String() string { return string(a) }

// After a failed dial, gRPC fails every call with that error until another dial has ended. Freshen discards the failure, so
// that the next call connects and succeeds. Repeating it on a working connection fails no call and leaks no connection.
func TestFreshenMakesAConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveGossip(stubGossipServer{})
		n := nw.newMember("10.0.0.2", pki.Server)
		var networkUp atomic.Bool
		pool := NewPool(PoolConfig{Source: n, Registry: n.registry, Dial: func(ctx context.Context, address string) (net.Conn, error) {
			if !networkUp.Load() {
				return nil, errors.New("the network is down")
			}
			return n.host.Dial(ctx, address)
		}})
		defer pool.Close()
		join := func() error {
			conn, err := pool.Conn(nw.root.ID(), []string{nw.root.address})
			if err != nil {
				return err
			}
			return callJoin(gossippb.NewGossipClient(conn))
		}
		pool.Freshen(nw.root.ID()) // no connection exists yet
		if err := join(); status.Code(err) != codes.Unavailable {
			t.Fatalf("while the network is down: got %v, want Unavailable", err)
		}
		networkUp.Store(true)
		if err := join(); status.Code(err) != codes.Unavailable {
			t.Errorf("before Freshen: got %v, want Unavailable from the earlier dial", err)
		}
		synctest.Wait() // gRPC fails calls a moment before it reports the failure in its state
		pool.Freshen(nw.root.ID())
		expectStatus(t, join(), codes.OK, "")
		for range 5 {
			pool.Freshen(nw.root.ID())
			expectStatus(t, join(), codes.OK, "")
		}
		settle()
		if got := nw.root.registry.Counts().Inbound; got != 1 {
			t.Errorf("%d connections are left, want 1", got)
		}
		pool.Close()
		// Freshen on a closed pool must not panic.
		pool.Freshen(nw.root.ID())
	})
}

// A dial into a partition hangs until it times out. Once the partition has healed, Freshen replaces that dial, so the next
// call need not wait. A dial that is younger than hangTimeout is left alone.
func TestFreshenEndsADialThatHangs(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveGossip(stubGossipServer{})
		n := nw.newMember("10.0.0.2", pki.Server)
		var healed atomic.Bool
		var dials atomic.Int32
		pool := NewPool(PoolConfig{Source: n, Registry: n.registry, Dial: func(ctx context.Context, address string) (net.Conn, error) {
			dials.Add(1)
			if !healed.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return n.host.Dial(ctx, address)
		}})
		defer pool.Close()
		join := func(timeout time.Duration) error {
			conn, err := pool.Conn(nw.root.ID(), []string{nw.root.address})
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err = gossippb.NewGossipClient(conn).Join(ctx, &gossippb.JoinRequest{})
			return err
		}
		if err := join(hangTimeout - time.Millisecond); status.Code(err) != codes.DeadlineExceeded {
			t.Fatalf("call during the partition: got %v, want DeadlineExceeded", err)
		}
		// The dial is a millisecond younger than hangTimeout, so Freshen leaves it alone.
		pool.Freshen(nw.root.ID())
		synctest.Wait()
		if dials.Load() != 1 {
			t.Errorf("got %d dials within %s, want 1", dials.Load(), hangTimeout)
		}
		// The dial reaches hangTimeout, so Freshen replaces it.
		healed.Store(true)
		advance(time.Millisecond)
		began := time.Now()
		pool.Freshen(nw.root.ID())
		expectStatus(t, join(connectTimeout), codes.OK, "")
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the call took %s with %d dials, want at most 100ms", took, dials.Load())
		}
	})
}

// A blocked Broken callback must not block the reader that detected the failure. The pool waits for that reader when it
// closes the connection, so it would block too.
func TestBrokenCallbackDoesNotBlockPool(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveGossip(stubGossipServer{})
		n := nw.newMember("10.0.0.2", pki.Server)
		inCallback, release := make(chan struct{}, 8), make(chan struct{})
		pool := NewPool(PoolConfig{Source: n, Registry: n.registry, Dial: n.host.Dial, Broken: func(pki.ID) {
			inCallback <- struct{}{}
			<-release
		}})
		conn, err := pool.Conn(nw.root.ID(), []string{nw.root.address})
		if err != nil {
			t.Fatal(err)
		}
		expectStatus(t, callJoin(gossippb.NewGossipClient(conn)), codes.OK, "")
		// The server closes the connection, which calls Broken. The callback blocks until release is closed.
		nw.root.registry.CloseAll()
		<-inCallback
		done := make(chan struct{})
		go func() {
			pool.Redial(nw.root.ID())
			pool.Freshen(nw.root.ID())
			close(done)
		}()
		settle()
		select {
		case <-done:
		default:
			t.Error("Redial or Freshen waits for the Broken callback")
		}
		close(release)
		<-done
		pool.Close()
	})
}

// A node that calls more members than the pool holds keeps the connections to its active peers.
func TestFullPoolEvictsWantedPeersLast(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := newNetwork(t).newMember("10.0.0.2", pki.Server)
		addresses := []string{"10.0.0.9:1"}
		wanted := testutil.Must(n.pool.Conn(pki.ID{2}, addresses))
		n.pool.Sweep(time.Minute, func(pki.ID) bool { return true })

		for i := range MaxPool {
			advance(2 * minIdleToEvict / MaxPool)
			testutil.Must(n.pool.Conn(pki.ID{1, byte(i >> 8), byte(i)}, addresses))
		}
		if testutil.Must(n.pool.Conn(pki.ID{2}, addresses)) != wanted {
			t.Error("the wanted peer was evicted before the others")
		}
	})
}
