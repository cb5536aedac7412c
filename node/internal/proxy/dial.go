package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// dialIdleTime is how long the connections behind [Forwards.Dial] are kept for the next tunnel.
const dialIdleTime = time.Minute

var errStopping = inflight.CallerStopping.Err()

// A Tunnel is a connection to a TCP service. Read returns io.EOF only after all that the service sent.
type Tunnel struct {
	*pipe
	wait   func() error
	closed atomic.Bool
	leave  func()
	finish func() // says that the caller has passed on all that it will read
}

// Wait returns the status of the tunnel once both directions have ended.
func (t *Tunnel) Wait() error {
	t.finish()
	return t.wait()
}

// Read adds the reason to the error of a broken tunnel.
func (t *Tunnel) Read(b []byte) (int, error) {
	n, err := t.pipe.Read(b)
	if errors.Is(err, syscall.ECONNRESET) {
		err = t.failure("read", fmt.Errorf("%w: %s", syscall.ECONNRESET, base.DialError(t.Wait())))
	}
	return n, err
}

// Close does not block. The tunnel ends once it has delivered what was written, unless the
// service keeps writing instead of reading.
//
// There is no time limit for that, because a limit would cut off a slow reader, which TCP does not. The limits on
// concurrent tunnels already bound what such connections hold.
func (t *Tunnel) Close() error {
	t.finish()
	if !t.closed.Swap(true) {
		time.AfterFunc(lastRead, t.leave) // a service that closes its end in time sees no reset
	}
	return t.pipe.Close()
}

// A Target is what [Forwards.Dial] connects to.
type Target struct {
	Service string
	Allow   config.AllowList // the providers; by default, those of the service's forwards, if it has any

	// If Via is set, it leads to Peer, which is then the only provider.
	Peer pki.ID
	Via  upstream.SharedConn

	// From is set for a program in this process, and is then this node. Its tunnels do not keep a
	// stopping node from closing if they are idle.
	From pki.ID
	Show AddrFunc // optional
}

// A dialer holds the forwards without a port that [Forwards.Dial] creates.
type dialer struct {
	*tunnelServer

	mu       sync.Mutex
	closing  context.Context //nolint:containedctx // ends when no more tunnels are opened
	close    context.CancelFunc
	forwards map[dialKey]*dialed
}

type dialKey struct {
	rule  config.Rule
	named bool // the caller has given an allow list
	peer  pki.ID
	from  pki.ID
}

// A dialed is a forward without a port, which the tunnels to one target share.
type dialed struct {
	*forward
	named  bool // as in its key
	users  int
	expiry *time.Timer
}

// Dial opens a tunnel to the nearest provider of a TCP service that the target allows. The check names
// the provider or, after an error, the cause if it is known. The tunnel is reset when ctx ends, and the
// caller must close it. A deadline that is not zero says when the caller will cancel ctx if the tunnel is not open.
func (f *Forwards) Dial(ctx context.Context, to Target, deadline time.Time) (*Tunnel, health.Check, error) {
	name := config.Rule{Service: to.Service}.Name()
	if !to.Allow.IsSet() && !f.listOf(name).IsSet() {
		return nil, health.Check{}, status.Errorf(codes.InvalidArgument, "%s: no allow list was given, and no forward has one", name)
	}

	d, release := f.acquire(to)
	if d == nil {
		return nil, health.Check{}, errStopping
	}
	if to.Via != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, inflight.Last, "true")
	}

	nodeEnd, callerEnd := newPipe(nil, to.Show.of(Addr{ID: to.From}))
	s := newSocket(nodeEnd)
	s.dialDeadline = deadline
	s.allowPause(f.config)
	connected := make(chan *upstream.Attempt, 1)
	ended := make(chan error, 1)
	s.connected = func(seen *upstream.Attempt) { connected <- seen }
	t := &Tunnel{pipe: callerEnd, wait: sync.OnceValue(func() error { return <-ended }), leave: s.leave}
	finished := make(chan struct{})
	t.finish = sync.OnceFunc(func() { close(finished) })

	var lastAttempt *upstream.Attempt
	var lastErr error
	go func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(f.dialer.ctx, cancel)()

		kind := inflight.Local
		if !to.From.IsZero() {
			kind = inflight.Embedded
			defer endWhenIdle(ctx, f.dialer.closing, nodeEnd, t.closed.Load, cancel)()
		}

		err := d.track(ctx, s, f.config.Calls, kind, func(ctx context.Context) error {
			defer context.AfterFunc(ctx, s.close)()
			err := d.carry(ctx, s, func(seen *upstream.Attempt, err error) { lastAttempt, lastErr = seen, err })
			if err == nil && s.established && kind == inflight.Local {
				// Unlike a socket's buffer, the pipe does not outlive the node, so a stop must wait for its reader.
				select {
				case <-finished:
				case <-ctx.Done():
				}
			}
			return err
		})

		s.close()
		if status.Code(err) == codes.Canceled && f.dialer.closing.Err() != nil {
			lastAttempt, err = nil, errStopping
		}
		release(err == nil || s.established)
		ended <- err
		close(connected)
	}()

	// If the tunnel never opens, connected is closed after the last write to lastAttempt and lastErr.
	seen := <-connected
	if seen != nil {
		if !to.From.IsZero() {
			s.call.WatchDelivery(t.closed.Load)
		}
		callerEnd.remote = to.Show.of(Addr{ID: seen.Peer(), Service: d.service})
		return t, seen.Provider(), nil
	}
	return nil, lastAttempt.Explain(ctx, lastErr), t.Wait()
}

// listOf returns the union of the allow lists of a service's forwards, or no list if there are none.
func (f *Forwards) listOf(service string) (list config.AllowList) {
	for _, e := range *f.entries.Load() {
		if other := e.upstreams.Current().Allow; e.service == service && other.IsSet() {
			list = config.Allow(slices.Concat(list.Entries(), other.Entries())...)
		}
	}
	return list
}

// acquire returns the forward for a target, or nil if the node is stopping. After its last release, the
// forward is closed unless keep is set, so that a failed connection does not delay the next attempt.
func (f *Forwards) acquire(to Target) (d *dialed, release func(keep bool)) {
	rule := config.Rule{Service: to.Service, Protocol: config.ProtocolTCP, Allow: to.Allow}
	if !to.Allow.IsSet() {
		rule.Allow = f.listOf(rule.Name())
	}

	s := &f.dialer
	key := dialKey{rule: rule, named: to.Allow.IsSet(), peer: to.Peer, from: to.From}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Err() != nil {
		return nil, nil
	}

	d = s.forwards[key]
	if d == nil {
		caller := upstream.Dial{Named: key.named, Program: !to.From.IsZero(), Only: upstream.Member{ID: to.Peer, Conn: to.Via}}
		d = &dialed{forward: f.newForward(rule), named: key.named, expiry: time.AfterFunc(dialIdleTime, func() { s.expire(key) })}
		d.upstreams.Set(upstream.NewDialed(f.config.upstream(), rule, caller))
		s.forwards[key] = d
	}

	d.users++
	s.running.Add(1)
	return d, func(keep bool) {
		defer s.running.Done()
		s.mu.Lock()
		d.users--
		d.expiry.Reset(dialIdleTime)
		s.mu.Unlock()
		if !keep {
			s.expire(key)
		}
	}
}

// expire closes a forward unless it is in use.
func (s *dialer) expire(key dialKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.forwards[key]; d != nil && d.users == 0 {
		delete(s.forwards, key)
		d.expiry.Stop()
		d.rule.Retire(0, func() { go d.upstreams.Current().Close() })
	}
}

// restrictDialed applies the lists of the forwards to the tunnels that were opened without a list.
func (f *Forwards) restrictDialed() {
	for _, d := range f.dialer.list(false) {
		// Removing the last forward takes no provider off a list, so its tunnels continue.
		if list := f.listOf(d.service); !d.named && list.IsSet() {
			d.rule.SetAllow(d.upstreams.Current().Filter().Allow, allow.Of(list))
		}
	}
}

// list returns the dialer's forwards. If closing is set, it first stops the dialer from opening more tunnels.
func (s *dialer) list(closing bool) []*dialed {
	s.mu.Lock()
	defer s.mu.Unlock()
	if closing {
		s.close()
	}
	return slices.Collect(maps.Values(s.forwards))
}
