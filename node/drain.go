package node

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/inflight"
)

const (
	// quietTime is how long no call must have been under way for a server to be stopped whose peers do not close their connections: one that
	// hangs never does.
	quietTime = time.Second
	drainLook = quietTime / 10
)

// drain lets the calls of programs that are under way end. What their handlers ask of this node the loop goes on answering.
func (n *Node) drain() {
	ended := make(chan struct{})
	n.tasks.Go(func() {
		defer close(ended)
		ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Load().Stop.Timeout)
		defer cancel()
		n.stopServing(ctx)
	})
	for {
		select {
		case j := <-n.inbox:
			n.perform(j)
		case <-ended:
			return
		}
	}
}

// stopServing stops the ports for members, and then the forwards: who serves a member's call may call others through them.
func (n *Node) stopServing(ctx context.Context) {
	var all sync.WaitGroup
	if m := n.member.Load(); m != nil && m.gossip != nil {
		all.Go(func() { n.drainHub(ctx) })
		all.Go(func() { finish(ctx, m.register, func() int { return 0 }) })
		all.Go(func() { finish(ctx, m.gossip, func() int { return n.services.calls.Running(inflight.Server) }) })
	}
	all.Wait()
	n.trade.close(ctx)
	finish(ctx, n.services.forwards, func() int { return n.services.calls.Running(inflight.Client) })
}

// server is a gRPC server or a forward.
type server interface {
	GracefulStop()
	Stop()
}

// finish takes no new calls, and returns as soon as none is left. What runs when the context ends is cut. Handlers that go on after that are not
// waited for.
func finish(ctx context.Context, s server, running func() int) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.GracefulStop()
	}()
	look := time.NewTicker(drainLook)
	defer look.Stop()
	for quiet := time.Duration(0); quiet < quietTime; quiet += drainLook {
		select {
		case <-ended:
			return
		case <-look.C:
		}
		switch {
		case running() == 0:
		case ctx.Err() != nil:
			s.Stop()
			return
		default:
			quiet = 0
		}
	}
	s.Stop()
}

// shutdown closes what is left open.
func (n *Node) shutdown(adminServer *grpc.Server) {
	n.services.close()
	n.relays.close()
	if m := n.member.Load(); m != nil {
		m.close()
	}
	n.names.end()
	n.strange.end()
	n.events.ring.Close() // ends the streams that follow
	n.life.holds.Wait()   // before the admin socket closes, which is what g2g leave waits for
	if adminServer != nil {
		finish(context.Background(), adminServer, func() int { return 0 })
	}
}

// served tells that a port went down by itself. A stopped server returns nil.
func (n *Node) served(what string, err error) {
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) && !errors.Is(err, net.ErrClosed) {
		n.log.Error("listener failed", "port", what, "error", err)
	}
}
