package queries

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

// A stream holds at most two replies, so these limits also bound the memory. A dashboard needs up to four streams.
const (
	maxStreams   = 32
	maxPerCaller = 16
)

const (
	// partSize is small enough for a slow link to show progress every few seconds.
	partSize = 16 << 10

	// A stream may carry any one snapshot at once, and then about one of a full view per second. More would crowd out
	// other traffic on a slow link or a relay.
	burstBytes     = 1 << 20
	bytesPerSecond = 256 << 10

	// keepaliveTime is the longest pause between two parts. The caller is authorized before each, so it is also the time
	// within which the loss of its role ends a stream.
	keepaliveTime = time.Second
)

var inspectors = config.Allow(allow.RolePrefix + InspectRole)

var errStopping = status.Error(codes.Unavailable, "the node is stopping")

var _ transport.Inspectable = (*Inspection)(nil)

// Serve implements [transport.Inspectable].
func (in *Inspection) Serve(ctx context.Context, caller pki.Member, method string, request []byte, send func(transport.ReplyPart) error) error {
	if err := in.authorize(ctx, caller, metadata.ValueFromIncomingContext(ctx, inflight.Grants)...); err != nil {
		return err
	}
	if in.Answer == nil {
		return status.Error(codes.FailedPrecondition, "its program has turned inspection off with Options.NoAdmin")
	}

	// Only authorized callers count, so that others cannot use up the streams.
	if !in.streams.enter(caller.ID) {
		return status.Errorf(codes.ResourceExhausted, "too many inspections at once (limit %d, and %d per member)", maxStreams, maxPerCaller)
	}
	defer in.streams.leave(caller.ID)

	if key := (audit.Key{Action: "inspected", Peer: caller.ID}); in.Events.Trail.Admit(key) {
		in.Events.Trail.Write(key, slog.String("method", fmt.Sprintf("%.32s", method)))
	}

	return in.stream(ctx, method, request, func(part transport.ReplyPart) error {
		if err := in.authorize(ctx, caller); err != nil {
			return err
		}
		return send(part)
	})
}

// authorize returns an error unless the caller is a member and holds InspectRole. After a start or a suspension, it first waits for
// the records that the node has missed. It then applies the grants that the caller presents, if any, so that a role works as
// soon as its holder knows of it.
func (in *Inspection) authorize(ctx context.Context, caller pki.Member, presented ...string) error {
	var err error
	if in.Self.CatchingUp() {
		err = in.Self.AwaitRecordsFor(ctx, caller, true)
	}
	if err == nil && len(presented) > 0 {
		in.Self.LearnGrants(ctx, caller.Chain, []byte(presented[len(presented)-1]))
	}
	if err == nil {
		err = in.Self.Authorize(inspectors, caller.Chain)
	}

	switch {
	case err == nil:
		return nil
	case in.Life.Stopping.Reached():
		return errStopping
	case ctx.Err() != nil, errors.Is(err, allow.ErrUnsynchronized):
		return status.Error(codes.Unavailable, err.Error())
	case errors.Is(err, allow.ErrNotListed):
		err = errors.New("it lacks the role " + InspectRole)
	}

	detail := fmt.Sprintf("%s is not allowed to inspect this node: %v", caller.ID, err)
	in.Events.Emit(gossip.Event{Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: caller.ID, Name: in.NameOf(caller.ID), Detail: detail})
	return status.Error(codes.PermissionDenied, detail)
}

// stream runs a method, and passes its replies to send in parts. While there is no reply, it sends an empty part every
// keepaliveTime. A send that blocks holds up only this stream: the method waits with its next reply.
func (in *Inspection) stream(ctx context.Context, method string, request []byte, send func(transport.ReplyPart) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	replies := make(chan []byte)
	ended := make(chan error, 1)
	go func() { ended <- in.answer(ctx, method, request, replies) }()

	limiter := rate.NewLimiter(bytesPerSecond, burstBytes)
	keepalive := time.NewTicker(keepaliveTime)
	defer keepalive.Stop()
	for {
		var err error
		select {
		case reply := <-replies:
			err = sendParts(ctx, reply, limiter, send)
		case <-keepalive.C:
			err = send(transport.ReplyPart{})
		case <-in.Life.Stopping:
			return errStopping
		case err := <-ended:
			return err
		}
		if err != nil {
			return err
		}
	}
}

// answer runs a method, and hands over its replies one at a time.
func (in *Inspection) answer(ctx context.Context, method string, request []byte, replies chan<- []byte) (err error) {
	defer in.Panics.Catch("Inspect", &err)
	return in.Answer(ctx, method, request, func(reply []byte) error {
		select {
		case replies <- reply:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// sendParts sends one reply, which may be empty, at the rate that limiter allows.
func sendParts(ctx context.Context, reply []byte, limiter *rate.Limiter, send func(transport.ReplyPart) error) error {
	for {
		size := min(len(reply), partSize)
		if err := limiter.WaitN(ctx, size); err != nil {
			return status.Error(codes.DeadlineExceeded, err.Error())
		}

		part := transport.ReplyPart{Data: reply[:size], End: size == len(reply)}
		if err := send(part); err != nil || part.End {
			return err
		}
		reply = reply[size:]
	}
}

// A streamLimit counts the streams that a node serves.
type streamLimit struct {
	mu       sync.Mutex
	total    int
	byCaller map[pki.ID]int
}

// enter counts a stream, and reports false if it would exceed a limit.
func (l *streamLimit) enter(caller pki.ID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= maxStreams || l.byCaller[caller] >= maxPerCaller {
		return false
	}
	l.total++
	l.byCaller[caller]++
	return true
}

func (l *streamLimit) leave(caller pki.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.byCaller[caller]--
	if l.byCaller[caller] == 0 {
		delete(l.byCaller, caller)
	}
}
