package services

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// holdPoll is how often a held call to one peer checks on its connection.
const holdPoll = 50 * time.Millisecond

// programCaller returns the kind of caller that the embedding program is.
func (s *Services) programCaller() patience.Caller {
	if s.Patient {
		return patience.Patient
	}
	return patience.Impatient
}

// callerOf returns the kind of caller that the connection of an upstream is for.
func (s *Services) callerOf(use upstream.Use) patience.Caller {
	switch {
	case use == upstream.ForProgram:
		return s.programCaller()
	case use == upstream.ForTest || !s.Settings().Proxy.Patient:
		return patience.Impatient
	case use == upstream.ForCalls:
		return patience.UntilDead
	}
	return patience.Patient
}

// Await has the node probe a peer if that is a last resort.
func (n network) Await(id pki.ID) {
	if resort := n.services.Self.LastResort(id); resort != nil {
		resort.Await()
	}
}

// A patientChannel is the connection of a patient program to one peer.
type patientChannel struct {
	*transport.Channel
	impatient *transport.Channel // for a peer that is not expected back
	self      *core.Self
	peer      pki.ID
}

// Invoke performs a unary call.
func (c patientChannel) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := c.hold(ctx, opts); err != nil {
		return err
	}
	return c.choose(ctx).Invoke(ctx, method, args, reply, opts...)
}

// NewStream starts a streaming call.
func (c patientChannel) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := c.hold(ctx, opts); err != nil {
		return nil, err
	}
	return c.choose(ctx).NewStream(ctx, desc, method, opts...)
}

// Reconnect implements [redialer].
func (c patientChannel) Reconnect(ctx context.Context, since time.Time) bool {
	return c.choose(ctx).Reconnect(ctx, since)
}

// choose returns the channel for a new call. If the peer has been given up and cannot be connected to, that is the
// impatient channel, so that the call fails fast.
func (c patientChannel) choose(ctx context.Context) *transport.Channel {
	if c.self.GivenUp(c.peer) && !c.Connect(ctx) {
		return c.impatient
	}
	return c.Channel
}

// hold blocks while the peer is silent and may return. If it does not return in time, hold returns an error,
// unless the call waits for a connection anyway.
func (c patientChannel) hold(ctx context.Context, opts []grpc.CallOption) error {
	resort := c.self.LastResort(c.peer)
	if resort == nil || !patience.Patient.Awaits(resort.Doubt) {
		return nil
	}
	until := patience.HoldUntil(time.Now(), inflight.Deadline(ctx))
	for ; !c.self.GivenUp(c.peer); resort = c.self.LastResort(c.peer) {
		if resort != nil {
			resort.Await()
		}
		if usable := resort == nil || patience.Patient.Tries(resort.Doubt); usable && c.Connect(ctx) {
			return nil
		}
		switch remaining := time.Until(until); {
		case remaining <= 0 && inflight.WaitsForReady(opts):
			return nil
		case remaining <= 0:
			return status.Errorf(codes.Unavailable, "node %s does not respond", c.peer)
		case !base.Sleep(ctx, min(holdPoll, remaining)):
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	return nil
}
