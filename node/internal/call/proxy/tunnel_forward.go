package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base/chans"
	"github.com/g2g-net/g2g/node/internal/base/libtext"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/upstream"
	"github.com/g2g-net/g2g/node/internal/conn/flowctl"
	"github.com/g2g-net/g2g/pki"
)

const (
	// connectTime is how long one provider may take to connect to its backend, unless it is the last.
	connectTime = 10 * time.Second

	// maxWait limits how long a connection waits for a provider. The forward does not read from it in
	// the meantime, so it would not notice that the client has given up.
	maxWait = 30 * time.Second

	// lastRead is how long a client has to read what is left after its stream has broken.
	lastRead = time.Second

	acceptPause = 100 * time.Millisecond // after an error such as too many open files
	stuckPause  = 50 * time.Millisecond  // before a tunnel is requested again; see errStuck
)

// A tunnelServer passes TCP connections to the one forward of a port.
type tunnelServer struct {
	table   *forwardTable
	gate    *gate
	config  ForwardsConfig
	ctx     context.Context //nolint:containedctx // ends all tunnels
	stop    context.CancelFunc
	running sync.WaitGroup // the accept loop and the tunnels
	stopped atomic.Bool
}

func newTunnelServer(p *port, c ForwardsConfig) *tunnelServer {
	s := &tunnelServer{table: p.table, gate: p.gate, config: c}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Serve returns when l is closed and all tunnels have ended.
func (s *tunnelServer) Serve(l net.Listener) {
	defer s.running.Wait()
	defer s.running.Done()
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		for _, f := range *s.table.Load() { // a TCP port has exactly one forward
			if err != nil {
				f.logFailure(err)
				chans.Sleep(s.ctx, acceptPause)
			} else if leave := s.gate.admit(conn); leave != nil {
				s.running.Go(func() {
					defer leave()
					err := f.tunnel(s.ctx, newSocket(conn), s.config.Calls)
					if code := status.Code(err); code != codes.OK && code != codes.Canceled {
						f.logFailure(err)
					}
				})
			}
		}
	}
}

func (s *tunnelServer) GracefulStop() {
	s.running.Wait()
	s.stopped.Store(true)
}

func (s *tunnelServer) Stop() { s.stop() }

func (s *tunnelServer) Stopped() bool { return s.stopped.Load() }

// logFailure logs why a connection was reset, which its client has no way to learn.
func (f *forward) logFailure(err error) {
	f.logged.Do(func() {
		f.log.Warn("tunnel failed", "service", f.service, "error", inflight.Truncate(status.Convert(err).Message(), 500))
	})
}

// tunnel carries one client connection to a provider, until both sides have closed it or ctx ends.
func (f *forward) tunnel(ctx context.Context, s *socket, calls *inflight.Tracker) error {
	defer s.close()
	return f.track(ctx, s, calls, inflight.Local, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, s.close)()
		return f.carry(ctx, s, nil)
	})
}

// track runs a tunnel as one call of the forward's rule, unless the rule refuses it. It sets s.call, and cancels the
// context of run if the tracker ends the call.
func (f *forward) track(ctx context.Context, s *socket, calls *inflight.Tracker, kind inflight.Kind, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	load := calls.Open(kind, cancel)
	defer load.Closed()
	var err error
	if s.call, err = f.rule.Begin(ctx, load, pki.Member{}, func(*status.Status) { cancel() }); err != nil {
		return err
	}
	return s.call.End(run(ctx))
}

// carry finds a provider for a tracked connection, and runs its tunnel to the end. It reports the outcome of each
// attempt to onAttempt, unless that is nil.
func (f *forward) carry(ctx context.Context, s *socket, onAttempt func(*upstream.Attempt, error)) error {
	waiting, stopWaiting := context.WithTimeout(ctx, maxWait)
	defer stopWaiting()

	deadline := time.Now().Add(maxWait)
	if !s.dialDeadline.IsZero() && s.dialDeadline.Before(deadline) {
		deadline = s.dialDeadline
	}

	return f.upstreams.Dispatch(waiting, f.rule, s.call, func(conn grpc.ClientConnInterface, seen *upstream.Attempt) (bool, error) {
		seen.DialDeadline = deadline
		again, err := f.connect(ctx, s, conn, seen)
		if onAttempt != nil {
			onAttempt(seen, err)
		}
		return again, err
	})
}

// connect runs the tunnel through one provider. It reads nothing from the client before the backend
// is connected, so another provider can be tried after any failure up to that point.
func (f *forward) connect(ctx context.Context, s *socket, conn grpc.ClientConnInterface, seen *upstream.Attempt) (again bool, err error) {
	for {
		if again, err = f.connectOnce(ctx, s, conn, seen); !errors.Is(err, errStuck) {
			return again, err
		}
		chans.Sleep(ctx, stuckPause) // until the balancer has let go of the old connection
	}
}

// errStuck means that a tunnel was requested during an outage, on a connection that TCP has not resumed yet.
var errStuck = errors.New("the connection is stuck")

// connectOnce opens a stream to one provider, waits until the provider has connected to its backend, and then carries
// the tunnel to its end. It reports whether the tunnel never opened, so that it may be tried again.
func (f *forward) connectOnce(ctx context.Context, s *socket, conn grpc.ClientConnInterface, seen *upstream.Attempt) (again bool, err error) {
	ctx, cancelFor := context.WithCancelCause(ctx)
	cancel := func() { cancelFor(nil) }
	defer cancel()

	limit := connectTime
	timeout := time.AfterFunc(limit, cancel)
	defer timeout.Stop()
	seen.Restart = func() {
		if timeout.Stop() { // otherwise, the tunnel is open or has failed
			cancelFor(errStuck)
		}
	}

	seen.Tunnel = true
	seen.Holdable = !seen.SharesConnection() && !f.application()
	if seen.Holdable {
		ctx = metadata.AppendToOutgoingContext(ctx, inflight.Hold, "true")
	}

	responses, readerOption := flowctl.Outbound()
	s.call.Watch(inflight.Response, responses)
	out, err := conn.NewStream(attempt.NewContext(ctx, &seen.Attempt), bidiStream, tunnelMethod(f.service, f.application()), rawCodec, readerOption)
	if err == nil {
		err = cmp.Or(seen.CheckAllowed(), seen.Verify(conn, out))
	}

	// The last provider waits up to acceptTime for its backend, so wait a little longer than that.
	if seen.Last.Load() && timeout.Stop() {
		limit = acceptTime + time.Second
		timeout.Reset(limit)
	}

	if err == nil {
		if header, _ := out.Header(); header == nil {
			err = out.RecvMsg(new(frame)) // a stream without headers has ended, and this returns its status
			if err == nil || errors.Is(err, io.EOF) {
				err = status.Error(codes.Internal, "the provider did not open a tunnel")
			}
		}
	}

	if !timeout.Stop() {
		// The timer has fired or a restart has stopped it. Either one cancels ctx, and the cause says which.
		<-ctx.Done()
		if errors.Is(context.Cause(ctx), errStuck) {
			return true, errStuck
		}
		err = status.Errorf(codes.Unavailable, "no provider connected within %s", limit)
	}
	if err != nil {
		return true, err
	}

	s.call.Connected()
	seen.Responded()
	s.established = true
	if s.connected != nil {
		s.connected(seen)
	}
	return false, s.session(ctx, &pacedRequests{out, pacer{call: s.call}}, cancel)
}

// splice copies both ways between a client and its stream, and returns the status of the tunnel.
func (s *socket) splice(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc) error {
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		err := s.send(out)
		switch {
		case isSocketError(err): // the connection of the client broke
			cancel()
		case err != nil: // the stream has ended
			s.refuseWrites()
		default: // the client has half-closed; end the stream once it no longer reads either
			select {
			case <-s.left:
				_ = out.CloseSend()
			case <-ctx.Done():
			}
		}
	}()

	defer func() {
		// The sender may be blocked on the socket or on the stream, so end both before waiting for it.
		s.close()
		cancel()
		<-sent
	}()

	err := s.receive(out, inflight.Response)
	clientGone := isSocketError(err)
	if clientGone { // the backend should still get what the client sent before it left
		s.leave()
		err = nil
	}
	if err == nil {
		err = s.discard(out)
	}
	return endStatus(err, clientGone)
}

// endStatus returns the status of a tunnel whose stream has ended with err.
func endStatus(err error, clientGone bool) error {
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case clientGone:
		return status.Error(codes.Canceled, "the client closed the connection")
	case libtext.StreamReset(err): // see responseStream.reset
		return status.Error(codes.Aborted, "the connection was reset")
	}
	return err
}
