package upstream

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// attempt picks a peer for one attempt of a call, and connects to it first if necessary. It returns the peer, whose
// number is the first byte of the ID, and the function that ends the attempt.
func (c *channel) attempt(a *inflight.Attempt) (pki.ID, func(balancer.DoneInfo)) {
	for {
		r, err := c.picker().Pick(balancer.PickInfo{Ctx: inflight.WithAttempt(context.Background(), a)})
		c.connect()
		if err == nil {
			return r.SubConn.(*subConn).peer, r.Done
		}
	}
}

// A stream that stays open restores an ejected peer with its first response.
func TestOpenStreamRestoresAPeer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := connectedChannel(2)
		// A broken connection ejects the near peer for a second.
		near, done := c.attempt(&inflight.Attempt{})
		done(balancer.DoneInfo{BytesSent: true, Err: status.Error(codes.Unavailable, "the connection broke")})
		time.Sleep(time.Second)
		// The stream is the probe. Until its first response, other calls still avoid the near peer.
		probe := &inflight.Attempt{Stream: true}
		probed, _ := c.attempt(probe)
		before, _ := c.attempt(&inflight.Attempt{})
		probe.Received(1)
		if after, _ := c.attempt(&inflight.Attempt{}); probed != near || before == near || after != near {
			t.Errorf("calls went to the peers %d, %d and %d, want 1, 2 and 1", probed[0], before[0], after[0])
		}
	})
}

// A retry by gRPC goes to another peer, even when UNAVAILABLE has become too common to eject the first.
func TestRetryGoesToAnotherPeer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := connectedChannel(2)
		success := balancer.DoneInfo{BytesSent: true, BytesReceived: true}
		failure := success
		failure.Err = status.Error(codes.Unavailable, "busy")
		failure.Trailer = metadata.Pairs("content-type", "application/grpc") // shows that the server sent the error
		// The failure ejects peer 1 in the first round. In the second, it has recurred too soon for that.
		for range 2 {
			a := &inflight.Attempt{}
			first, done := c.attempt(a)
			done(failure)
			if second, _ := c.attempt(a); first[0] != 1 || second[0] != 2 {
				t.Errorf("the attempts went to the peers %d and %d, want 1 and 2", first[0], second[0])
			}
			// Once the ejection is over, a successful call restores peer 1.
			time.Sleep(time.Second)
			_, done = c.attempt(&inflight.Attempt{})
			done(success)
		}
	})
}

// A burst waits for another connection, except for the calls and dials whose deadlines are near.
func TestUrgentCallIsNotHeld(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p := newChannel(2)
		defer p.Close()
		c.setOrder(p, peers(2))
		c.attempt(&inflight.Attempt{}) // stays in flight, so that the following calls form a burst
		urgentCall, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		urgentTunnel := inflight.WithAttempt(t.Context(), &inflight.Attempt{DialDeadline: time.Now().Add(time.Second)})
		// Only the first context has no deadline. Pick returns an error to make a call wait.
		for i, ctx := range []context.Context{t.Context(), urgentCall, urgentTunnel} {
			if _, err := c.picker().Pick(balancer.PickInfo{Ctx: ctx}); (err != nil) != (i == 0) {
				t.Errorf("call %d: Pick returned %v, want only call 0 to wait", i, err)
			}
		}
	})
}

// A timeout counts as one even if headers came first, or if a forward's client reports it as a cancellation.
func TestTimeoutsEjectAPeer(t *testing.T) {
	for _, end := range []struct {
		code            codes.Code
		after           time.Duration
		headers, ejects bool
	}{
		{code: codes.DeadlineExceeded, after: time.Second, headers: true, ejects: true},
		{code: codes.Canceled, after: 990 * time.Millisecond, headers: false, ejects: true},
		{code: codes.Canceled, after: 990 * time.Millisecond, headers: true, ejects: true},
		{code: codes.Canceled, after: 500 * time.Millisecond, headers: false, ejects: false},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			c := connectedChannel(2)
			// Three timeouts in a row eject peer 1. Each call has a deadline of one second.
			for range 3 {
				ctx, cancel := context.WithTimeout(inflight.WithAttempt(t.Context(), &inflight.Attempt{}), time.Second)
				r := testutil.Must(c.picker().Pick(balancer.PickInfo{Ctx: ctx}))
				time.Sleep(end.after)
				cancel()
				r.Done(balancer.DoneInfo{BytesSent: true, BytesReceived: end.headers, Err: status.Error(end.code, "no response")})
			}
			if next, _ := c.attempt(&inflight.Attempt{}); (next[0] == 2) != end.ejects {
				t.Errorf("%+v: the next call went to peer %d, want peer 2 only after an ejection", end, next[0])
			}
		})
	}
}

// A paused tunnel says nothing about its provider, and continues there although another is nearer.
func TestPausedTunnelStaysWithItsProvider(t *testing.T) {
	paused := balancer.DoneInfo{BytesSent: true, BytesReceived: true, Trailer: metadata.Pairs(inflight.Pause, "true")}
	tunnel := &call{attempt: &inflight.Attempt{Tunnel: true}}
	if got := tunnel.outcome(paused); got != balance.Unsent {
		t.Errorf("got the outcome %v, want Unsent", got)
	}

	testutil.Bubble(t, func(t *testing.T) {
		if peer, _ := connectedChannel(2).attempt(&inflight.Attempt{Tunnel: true, Only: pki.ID{2}}); peer[0] != 2 {
			t.Errorf("the tunnel went to the peer %d, want 2", peer[0])
		}
	})
}
