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

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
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
	portKey string
	table   *forwardTable
	gate    *gate
	members *memberPorts // nil unless the address is members:PORT
	config  ForwardsConfig
	ctx     context.Context //nolint:containedctx // ends all tunnels
	stop    context.CancelFunc
	running sync.WaitGroup // the accept loop and the tunnels
	stopped atomic.Bool
}

func newTunnelServer(p *port, c ForwardsConfig) *tunnelServer {
	s := &tunnelServer{portKey: p.key, table: p.table, gate: p.gate, members: p.members, config: c}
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
				base.Sleep(s.ctx, acceptPause)
			} else {
				s.start(f, newSocket(conn))
			}
		}
	}
}

// start runs the tunnel of a client in the background. It reports false if the gate has reset the connection instead.
func (s *tunnelServer) start(f *forward, client *socket) bool {
	leave := s.gate.admit(client.conn)
	if leave == nil {
		return false
	}

	client.allowPause(s.config)
	client.allowHandOver(s.config)
	s.running.Go(func() {
		defer leave()
		err := s.tunnel(f, client)
		if code := status.Code(err); code != codes.OK && code != codes.Canceled {
			f.logFailure(err)
		}
	})
	return true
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

// tunnel carries one client connection to a provider, until both sides have closed it, the server stops or the node restarts.
func (s *tunnelServer) tunnel(f *forward, client *socket) error {
	defer client.close()
	return f.track(s.ctx, client, s.config.Calls, inflight.Local, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, client.close)()
		client.call.SetPausable(client.restarting != nil) // until it opens, the next program could open it instead
		if err := s.carry(ctx, f, client); err != nil || !client.paused {
			return err
		}
		return client.handOverClient(s.config.Handover, pausedEnd{Service: f.service, Address: s.portKey})
	})
}

// carry is [forward.carry] for a client of the server.
func (s *tunnelServer) carry(ctx context.Context, f *forward, client *socket) error {
	if s.members != nil {
		return s.members.carry(ctx, f, client)
	}
	return f.carry(ctx, client, nil)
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
	err = run(ctx)
	s.spool.release()
	s.call.Keep(0)
	return s.call.End(err)
}

// carry finds a provider for a tracked connection, and runs its tunnel to the end. It reports the outcome of each
// attempt to open it to onAttempt, unless that is nil. If it returns nil with s.paused set, the next program must go on.
func (f *forward) carry(ctx context.Context, s *socket, onAttempt func(*upstream.Attempt, error)) (err error) {
	if !s.paused {
		err = f.dispatch(ctx, s, onAttempt)
	}
	if errors.Is(err, errHandOver) {
		s.paused = true
		return nil
	}
	for err == nil && s.paused && !s.mustHandOver() {
		if s.ended {
			s.deliverRest(ctx)
		} else {
			err = f.continueTunnel(ctx, s)
		}
	}
	return err
}

// dispatch is like carry, but returns when the tunnel first pauses.
func (f *forward) dispatch(ctx context.Context, s *socket, onAttempt func(*upstream.Attempt, error)) error {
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
		base.Sleep(ctx, stuckPause) // until the balancer has let go of the old connection
	}
}

// errStuck means that a tunnel was requested during an outage, on a connection that TCP has not resumed yet.
var errStuck = errors.New("the connection is stuck")

// connectOnce opens a stream to one provider, waits until the provider has connected to its backend, and then carries
// the tunnel until it ends or pauses. It reports whether the tunnel never opened, so that it may be tried again.
func (f *forward) connectOnce(ctx context.Context, s *socket, conn grpc.ClientConnInterface, seen *upstream.Attempt) (again bool, err error) {
	ctx, cancelFor := context.WithCancelCause(ctx)
	cancel := func() { cancelFor(nil) }
	defer cancel()

	out, header, err := f.openStream(ctx, cancelFor, s, conn, seen)
	if err != nil {
		return !errors.Is(err, errHandOver), err
	}

	s.pausable = s.token != "" && len(header[inflight.Pause]) > 0
	s.call.SetPausable(s.pausable && s.restarting != nil)
	s.call.Connected()
	seen.Responded()
	switch {
	case s.paused && !s.pausable: // it has ignored the request to continue, and made another connection to its backend
		return true, status.Error(codes.Aborted, "the provider has been replaced by a release that cannot continue a connection")
	case s.paused:
		s.paused = false
		s.unpause()
		_ = sendMark(out, s.token) // the session notices a failure
	default:
		s.established = true
		s.provider = seen.Peer()
		if s.connected != nil {
			s.connected(seen)
		}
	}
	s.settle(sockets.Continued)
	s.call.SetInherited(s.inherited != nil)
	return false, s.session(ctx, &pacedRequests{out, pacer{call: s.call}}, cancel)
}

// openStream opens the stream of a tunnel, and waits for its response headers. It cancels ctx if that takes too long.
func (f *forward) openStream(
	ctx context.Context, cancelFor context.CancelCauseFunc, s *socket, conn grpc.ClientConnInterface, seen *upstream.Attempt,
) (out grpc.ClientStream, header metadata.MD, err error) {
	if s.mustHandOver() {
		return nil, nil, errHandOver
	}

	limit := connectTime
	if s.paused {
		limit = min(limit, time.Until(s.dialDeadline).Round(time.Millisecond))
	}
	timeout := time.AfterFunc(limit, func() { cancelFor(nil) })
	defer timeout.Stop()
	giveUp := func(cause error) {
		if timeout.Stop() { // otherwise, the tunnel is open or has failed
			cancelFor(cause)
		}
	}
	seen.Restart = func() { giveUp(errStuck) }
	if s.restarting != nil {
		defer context.AfterFunc(s.restarting, func() { giveUp(errHandOver) })()
	}

	seen.Tunnel = true
	seen.Holdable = !seen.SharesConnection() && !f.application()
	if seen.Holdable {
		ctx = metadata.AppendToOutgoingContext(ctx, inflight.Hold, "true")
	}
	if s.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, inflight.Pause, s.token)
	}

	responses, readerOption := grpcx.OutboundReader()
	s.call.Watch(inflight.Response, responses)
	out, err = conn.NewStream(inflight.WithAttempt(ctx, &seen.Attempt), bidiStream, tunnelMethod(f.service, f.application()), rawCodec, readerOption)
	if err == nil {
		err = cmp.Or(seen.CheckAllowed(), seen.Verify(out))
	}

	// The last provider waits up to acceptTime for its backend, so wait a little longer than that.
	if seen.Last.Load() && !s.paused && timeout.Stop() {
		limit = acceptTime + time.Second
		timeout.Reset(limit)
	}

	if err == nil {
		header, err = awaitHeader(out)
	}

	if !timeout.Stop() {
		// The timer has fired or giveUp has stopped it. Either one cancels ctx, and the cause says which.
		<-ctx.Done()
		if cause := context.Cause(ctx); errors.Is(cause, errStuck) || errors.Is(cause, errHandOver) {
			return nil, nil, cause
		}
		err = status.Errorf(codes.Unavailable, "no provider connected within %s", limit)
	}
	return out, header, err
}

// awaitHeader returns the response headers of a tunnel, or the status with which its provider has refused it.
func awaitHeader(out grpc.ClientStream) (metadata.MD, error) {
	if header, _ := out.Header(); header != nil {
		return header, nil
	}
	err := out.RecvMsg(new(frame)) // a stream without headers has ended, and this returns its status
	if err == nil || errors.Is(err, io.EOF) {
		err = status.Error(codes.Internal, "the provider did not open a tunnel")
	}
	return nil, err
}

// splice copies both ways between a client and its stream, and returns the status of the tunnel. If the tunnel pauses,
// it sets s.paused and leaves the socket open.
func (s *socket) splice(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc) error {
	pausing := make(chan struct{}, 1)
	if s.pausable {
		defer s.onPause(s.pauseSignals(out), func() {
			s.interruptRead()
			base.TrySend(pausing, struct{}{})
		})()
	}

	var marked atomic.Bool
	sent := make(chan struct{})
	s.requestsSent = sent
	go func() {
		defer close(sent)
		if s.sendRequests(ctx, out, cancel, pausing) {
			marked.Store(true)
			_ = sendMark(out, s.token) // receive notices a failure
		}
	}()

	defer func() {
		// The sender may be blocked on the socket or on the stream, so end both before waiting for it.
		if !s.paused {
			s.close()
			cancel()
		}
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

	succeeded := errors.Is(err, io.EOF) || errors.Is(err, errTruncated) // the stream, whatever the tunnel did
	switch {
	case clientGone:
	case succeeded && marked.Load() && inflight.IsPaused(out.Trailer()):
		s.paused = true
		return nil
	case errors.Is(err, io.EOF) && !s.spool.isEmpty(): // the tunnel has ended ahead of a slow client
		s.paused = true
		s.ended = true
		return nil
	}
	return endStatus(err, clientGone)
}

// sendRequests copies the client's data to the stream. It reports whether it has stopped because the tunnel is pausing.
func (s *socket) sendRequests(ctx context.Context, out grpc.ClientStream, cancel context.CancelFunc, pausing <-chan struct{}) bool {
	err := s.send(out)
	switch {
	case errors.Is(err, errPaused):
		return true
	case isSocketError(err): // the connection of the client broke
		cancel()
		return false
	case err != nil: // the stream has ended
		s.refuseWrites()
		return false
	}

	// The client has half-closed.
	select {
	case <-s.left: // it no longer reads either
		_ = out.CloseSend()
	case <-pausing:
		return true
	case <-ctx.Done():
	}
	return false
}

// endStatus returns the status of a tunnel whose stream has ended with err.
func endStatus(err error, clientGone bool) error {
	switch {
	case errors.Is(err, io.EOF):
		return nil
	case clientGone:
		return status.Error(codes.Canceled, "the client closed the connection")
	case base.StreamReset(err): // see responseStream.reset
		return status.Error(codes.Aborted, "the connection was reset")
	}
	return err
}
