package transport

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Ping handles a ping. If the caller is measuring this node, it also measures the RTT to the
// caller.
func (s *GossipService) Ping(ctx context.Context, pb *gossippb.PingRequest) (*gossippb.PingResponse, error) {
	now := startStopwatch()
	member, isMember := MemberFrom(ctx)
	c, hasConn := ctx.Value(openKey{}).(*connection)
	if !isMember || !hasConn {
		return nil, status.Error(codes.PermissionDenied, "members only")
	}
	var random [8]byte
	_, _ = rand.Read(random[:]) // it never fails
	number := binary.BigEndian.Uint64(random[:])
	if rtts := c.pings.next(now, pb.GetEcho(), number); rtts != nil {
		s.Handler.Timed(member.ID, rtts)
	}
	resp := &gossippb.PingResponse{Number: number}
	if s.Registry != nil {
		resp.Lost = s.Registry.Direct.Reconcile(member.ID, pb.GetLost())
	}
	return resp, nil
}

// Ping times one call on conn. The time includes connecting, if that is necessary.
func Ping(ctx context.Context, conn grpc.ClientConnInterface) (time.Duration, error) {
	began := startStopwatch()
	_, err := gossippb.NewGossipClient(conn).Ping(ctx, &gossippb.PingRequest{})
	return elapsedSince(began), err
}

// ExchangeLost exchanges the lists of lost direct connections with a peer in one ping, so that each node closes the
// connections that the other has lost.
func (p *Pool) ExchangeLost(ctx context.Context, id pki.ID, paths []string) error {
	conn, err := p.Conn(id, paths)
	if err != nil {
		return err
	}
	sessions := p.config.Registry.Direct
	resp, err := gossippb.NewGossipClient(conn).Ping(ctx, &gossippb.PingRequest{Lost: sessions.Reconcile(id, nil)})
	sessions.Reconcile(id, resp.GetLost())
	return err
}

// pings measures the RTT to a caller from its consecutive pings on one connection. Each response
// carries a random number that the next request echoes, and the time in between is one round trip.
// The caller cannot know the number earlier, so it can appear farther away by waiting, as it can to
// its own callers, but never nearer.
//
//   - number is from the last response, which was produced at sent. It is 0 before the first.
//   - rtts holds the samples of the current measurement, always fewer than latency.Enough.
type pings struct {
	mu     sync.Mutex
	number uint64
	sent   stopwatch
	rtts   []time.Duration
}

// next records a ping that echoes echo and will be answered with number. It returns the samples
// whenever it has collected latency.Enough of them.
func (p *pings) next(now stopwatch, echo, number uint64) (rtts []time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if echo == 0 || echo != p.number { // the first ping of a measurement
		p.rtts = nil
	} else {
		p.rtts = append(p.rtts, now.Sub(p.sent))
	}
	if len(p.rtts) == latency.Enough {
		rtts = p.rtts
		p.rtts = nil
	}
	p.number = number
	p.sent = startStopwatch()
	return rtts
}
