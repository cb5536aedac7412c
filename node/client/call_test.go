package client

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// attempt picks a peer for one attempt of a call, and connects to it first if necessary.
func (c *channel) attempt(a *inflight.Attempt) (pki.ID, func(balancer.DoneInfo)) {
	for {
		r, err := c.picker().Pick(balancer.PickInfo{Ctx: context.WithValue(context.Background(), inflight.AttemptKey{}, a)})
		c.connect()
		if err == nil {
			return r.SubConn.(*sub).peer, r.Done
		}
	}
}

// A stream that stays open restores an ejected peer with its first response.
func TestOpenStreamRestoresAPeer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, probe := ready(2), &inflight.Attempt{Stream: true}
		near, done := c.attempt(&inflight.Attempt{})
		done(balancer.DoneInfo{BytesSent: true, Err: status.Error(codes.Unavailable, "the connection broke")})
		time.Sleep(time.Second)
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
		c, success := ready(2), balancer.DoneInfo{BytesSent: true, BytesReceived: true}
		failure := success
		failure.Err, failure.Trailer = status.Error(codes.Unavailable, "busy"), metadata.Pairs("content-type", "application/grpc")
		for range 2 {
			a := &inflight.Attempt{}
			first, done := c.attempt(a)
			done(failure)
			if second, _ := c.attempt(a); first[0] != 1 || second[0] != 2 {
				t.Errorf("the attempts went to the peers %d and %d, want 1 and 2", first[0], second[0])
			}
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
		c.attempt(&inflight.Attempt{})
		call, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		tunnel, cancel := inflight.TunnelContext(call)
		defer cancel()
		for i, ctx := range []context.Context{t.Context(), call, tunnel} {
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
		{codes.DeadlineExceeded, time.Second, true, true},
		{codes.Canceled, 990 * time.Millisecond, false, true},
		{codes.Canceled, 990 * time.Millisecond, true, true},
		{codes.Canceled, 500 * time.Millisecond, false, false},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			c := ready(2)
			for range 3 {
				ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), inflight.AttemptKey{}, &inflight.Attempt{}), time.Second)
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
