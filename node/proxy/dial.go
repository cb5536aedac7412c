package proxy

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/proto/health"
)

// dialIdleTime is how long the connections behind [Forwards.Dial] are kept for the next tunnel.
const dialIdleTime = time.Minute

var errStopping = status.Error(codes.Unavailable, "this node is stopping")

// A pipe is one end of an in-memory connection. Closing it without CloseWrite is like a reset.
type pipe struct {
	*io.PipeReader
	*io.PipeWriter
}

func (p pipe) CloseWrite() error { return p.PipeWriter.Close() }

func (p pipe) Close() error {
	return cmp.Or(p.PipeWriter.CloseWithError(errTruncated), p.PipeReader.Close())
}

func (pipe) SetWriteDeadline(time.Time) error { return nil }

// A Tunnel is a connection to a TCP service. Read returns io.EOF only after all that the service sent.
type Tunnel struct {
	pipe
	wait func() error
}

// Wait returns the status of the tunnel once both directions have ended.
func (t *Tunnel) Wait() error { return t.wait() }

// A dialer holds the forwards without a port that [Forwards.Dial] creates.
type dialer struct {
	*tunnelServer

	mu       sync.Mutex
	closed   bool
	forwards map[dialKey]*dialed
}

type dialKey struct {
	rule  config.Passage
	named bool
}

type dialed struct {
	*forward
	users int
}

// Dial opens a tunnel to the nearest provider of a TCP service that list allows. Without a list, it
// uses those of the service's forwards. The check names the provider or, after an error, the cause if it
// is known. The tunnel is reset when ctx ends, and the caller must close it.
func (f *Forwards) Dial(ctx context.Context, service string, list config.AllowList) (*Tunnel, health.Check, error) {
	rule := config.Passage{Service: service, Protocol: config.ProtocolTCP, Allow: list}
	if !list.IsSet() {
		rule.Allow = f.listOf(rule.Name())
	}
	d, release := f.acquire(rule, list.IsSet())
	if d == nil {
		return nil, health.Check{}, errStopping
	}
	fromCaller, toNode := io.Pipe()
	fromNode, toCaller := io.Pipe()
	connected, ended := make(chan *reach, 1), make(chan error, 1)
	var last *reach
	var lastErr error
	go func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(f.dialer.ctx, cancel)()
		s := newSocket(pipe{fromCaller, toCaller})
		s.connected = connected
		err := d.tunnel(ctx, s, f.config.Calls, func(seen *reach, err error) { last, lastErr = seen, err })
		if err != nil && f.dialer.ctx.Err() != nil {
			last, err = nil, errStopping
		}
		release(err == nil)
		ended <- err
		close(connected)
	}()
	t := &Tunnel{pipe{fromNode, toNode}, sync.OnceValue(func() error { return <-ended })}
	if seen := <-connected; seen != nil {
		return t, seen.provider(), nil
	}
	return nil, last.explain(ctx, lastErr), t.Wait()
}

// listOf returns the union of the allow lists of a service's forwards, or no list if there are none.
func (f *Forwards) listOf(service string) (list config.AllowList) {
	for _, e := range *f.entries.Load() {
		if other := e.upstreams.current().Allow; e.service == service && other.IsSet() {
			list = config.Allow(slices.Concat(list.Entries(), other.Entries())...)
		}
	}
	return list
}

// acquire returns the forward for a rule, or nil if the node is stopping. After its last release, the
// forward is closed unless keep is set, so that a failed connection does not delay the next attempt.
func (f *Forwards) acquire(rule config.Passage, named bool) (d *dialed, release func(keep bool)) {
	s, key := &f.dialer, dialKey{rule, named}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, nil
	}
	if d = s.forwards[key]; d == nil {
		up := newUpstream(f.config, rule, nil)
		up.named = named
		up.retesting.Do(func() {}) // the results would not be shown
		d = &dialed{forward: f.newForward(rule)}
		d.upstreams.set(up)
		s.forwards[key] = d
	}
	d.users++
	s.running.Add(1)
	leave := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if d.users--; d.users == 0 {
			delete(s.forwards, key)
			d.rule.Retire(0, func() { go d.upstreams.current().close() })
		}
	}
	return d, func(keep bool) {
		defer s.running.Done()
		if keep {
			time.AfterFunc(dialIdleTime, leave)
		} else {
			leave()
		}
	}
}

// restrictDialed applies the lists of the forwards to the tunnels that were opened without a list.
func (f *Forwards) restrictDialed() {
	for _, d := range f.dialer.list(false) {
		if up := d.upstreams.current(); !up.named {
			d.rule.SetAllow(up.list, allow.Of(f.listOf(d.service)))
		}
	}
}

// list returns the forwards. If closing is set, no more tunnels are opened.
func (s *dialer) list(closing bool) []*dialed {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = s.closed || closing
	return slices.Collect(maps.Values(s.forwards))
}

// provider describes the peer that has accepted a tunnel.
func (r *reach) provider() health.Check {
	c := health.Check{Provider: r.peer.Load().String()}
	for _, p := range r.up.network.Order() {
		if p.ID == *r.peer.Load() {
			c.Name = p.Name
		}
	}
	return c
}

// explain returns why a tunnel's last attempt failed, or the zero check if the path is not to blame.
func (r *reach) explain(ctx context.Context, err error) health.Check {
	if r != nil && r.cause(err) != "" {
		if checks := r.up.failures(r, err, r.up.peers(ctx)); len(checks) > 0 {
			return r.up.remember(checks)[0]
		}
	}
	return health.Check{}
}
