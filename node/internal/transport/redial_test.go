package transport

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A call that fails with the error of an earlier dial says nothing about the peer's current state. Reconnect dials again at
// once, and finds out that nobody listens.
func TestReconnectReplacesStaleDialError(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		// Nothing listens at this address.
		conn, err := n.pool.Conn(nw.root.ID(), []string{"10.0.0.1:1"})
		if err != nil {
			t.Fatal(err)
		}
		join := func(ctx context.Context, options ...grpc.CallOption) error {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			_, err := gossippb.NewGossipClient(conn).Join(ctx, &gossippb.JoinRequest{}, options...)
			return err
		}
		expectCode := func(err error, code codes.Code) {
			t.Helper()
			if status.Code(err) != code {
				t.Errorf("got %v, want %s", err, code)
			}
		}
		// The first call dials, so its failure is current and not worth a retry.
		expectCode(join(t.Context()), codes.Unavailable)
		if _, _, ok := n.pool.Reconnect(t.Context(), nw.root.ID(), time.Now().Add(-time.Second), false); ok {
			t.Error("Reconnect dialed again although a dial has failed since the given time")
		}
		// The second call falls into gRPC's backoff, and fails with the error of the first dial.
		advance(10 * time.Millisecond)
		begun := time.Now()
		expectCode(join(t.Context()), codes.Unavailable)
		if n.pool.Absent(nw.root.ID(), begun) {
			t.Fatal("Absent = true although nothing was dialed since the call began")
		}
		ctx, cancelRetry, ok := n.pool.Reconnect(t.Context(), nw.root.ID(), begun, false)
		if !ok {
			t.Fatal("Reconnect did not dial again although the last dial predates the call")
		}
		// The retry's context is canceled as soon as the new dial is refused.
		expectCode(join(ctx, grpc.WaitForReady(true)), codes.Canceled)
		cancelRetry()
		if took := time.Since(begun); took > 100*time.Millisecond || !n.pool.Absent(nw.root.ID(), begun) {
			t.Errorf("Reconnect took %s, want it to find the peer absent within 100ms", took)
		}
	})
}
