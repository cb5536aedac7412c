package transport

import (
	"fmt"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// One address may start RegistrationBurst registrations at once, and after that RegistrationRate per second.
func TestRegistrationsAreRateLimited(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		n := nw.newNonMember("10.0.0.2")
		register := func() codes.Code {
			stream := n.register(nw.root)
			_, err := ask(stream, aHello)
			_ = stream.CloseSend()
			_, _ = stream.Recv()
			return status.Code(err)
		}
		for i := range RegistrationBurst {
			if code := register(); code != codes.OK {
				t.Fatalf("registration %d within the burst: got %s, want OK", i, code)
			}
		}
		passed := 0
		for range 20 { // each takes 4 ms of round trips
			if register() == codes.OK {
				passed++
			}
		}
		// The bucket refills a little while the attempts run.
		if passed > 2 {
			t.Errorf("%d registrations beyond the burst were accepted, want at most 2", passed)
		}
		settle()
		if code := register(); code != codes.OK {
			t.Errorf("registration a second later: got %s, want OK", code)
		}
	})
}

// The limiter remembers a bounded number of addresses, and its global limit holds however many addresses there are.
func TestLimiterIsBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLimiter()
		source := func(i int) string { return fmt.Sprintf("10.%d.%d.1", i>>8, i&255) }
		passed := 0
		// 5000 addresses register at the same instant.
		for i := range 5000 {
			if l.allow(sourceOf(hostOf(mustTCP(source(i))))) {
				passed++
			}
			if n := l.buckets.Len(); n > maxBuckets {
				t.Fatalf("%d addresses are remembered, want at most %d", n, maxBuckets)
			}
		}
		if passed != RegistrationRateInAll {
			t.Errorf("%d simultaneous registrations were allowed, want %d", passed, RegistrationRateInAll)
		}
		advance(10 * time.Second)
		// The bucket of a busy address is not forgotten while many other addresses come and go.
		for i := range 3 * maxBuckets {
			l.bucket(sourceOf(hostOf(mustTCP(source(i)))))
			busy := l.bucket(sourceOf(hostOf(mustTCP("192.0.2.1"))))
			wantAllowed := i < RegistrationBurst
			if wantAllowed != busy.Allow() {
				t.Fatalf("registration %d of the busy address: want only the first %d allowed", i, RegistrationBurst)
			}
		}
	})
}

func mustTCP(host string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(host), Port: 1} }

// atMost rejects a stream while all of its slots are taken, and admits streams again once they are free.
func TestConcurrentRegistrationsAreBounded(t *testing.T) {
	intercept := atMost(2)
	info := &grpc.StreamServerInfo{FullMethod: "/m"}
	release := make(chan struct{})
	started := make(chan struct{})
	done := make(chan error)
	// Occupy both slots until release is closed.
	for range 2 {
		go func() {
			done <- intercept(nil, nil, info, func(any, grpc.ServerStream) error {
				started <- struct{}{}
				<-release
				return nil
			})
		}()
		<-started
	}
	noopHandler := func(any, grpc.ServerStream) error { return nil }
	expectStatus(t, intercept(nil, nil, info, noopHandler), codes.ResourceExhausted,
		"refused /m: too many run at once, try again in a second")
	close(release)
	for range 2 {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	expectStatus(t, intercept(nil, nil, info, noopHandler), codes.OK, "")
}

// The registration server refuses a registration while MaxRegistrations others are open.
func TestServerBoundsConcurrentRegistrations(t *testing.T) {
	testenv.Medium(t)
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		for i := range MaxRegistrations + 1 {
			// The claim authenticates the connection, so that the gate does not drop it. The stream stays open.
			_, err := ask(nw.newNonMember(fmt.Sprintf("10.1.0.%d", i)).register(nw.root), aClaim)
			if i < MaxRegistrations {
				expectStatus(t, err, codes.OK, "")
			} else {
				expectStatus(t, err, codes.ResourceExhausted, "refused /g2g.gossip.v1.Registration/Register: too many run at once, try again in a second")
			}
			advance(50 * time.Millisecond) // stay below the overall rate limit
		}
	})
}
