package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
)

// A client that is connected directly detects a frozen server with its keepalive pings. A forward answers those itself,
// and a route cannot send its own, because servers disconnect clients that send many. The route of an application
// therefore tests a silent backend with a new connection, which even a busy server answers with its settings. Other
// routes do not, because their backends may rely on calls that are never ended.

const (
	frozenAfter = 30 * time.Second // without a frame on any connection
	quietTime   = 5 * time.Second  // the part of frozenAfter that passes before the test; health checks are more frequent
)

var errFrozen = fmt.Errorf("the backend has sent nothing for %s", frozenAfter)

// A freezeDetector observes all connections to one backend.
type freezeDetector struct {
	heard atomic.Bool // a connection has received something since this was last cleared
	conns sync.Map    // a set of the open *observedConn
}

// observe returns a dialer whose connections report to d.
func (d *freezeDetector) observe(dial Dialer) Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		observed := &observedConn{Conn: conn, detector: d}
		d.conns.Store(observed, nil)
		return observed, nil
	}
}

// endCallsIfFrozen closes the connections to the backend whenever it is frozen, until ctx ends. That fails the calls on
// them, whereas a call that is still waiting for a connection can go to another provider.
func (r *route) endCallsIfFrozen(ctx context.Context, d *freezeDetector) {
	for ctx.Err() == nil {
		d.heard.Store(false)
		base.Sleep(ctx, quietTime)
		if d.heard.Load() || r.rule.Running() == 0 {
			continue
		}
		if !r.ignoresNewConnection(ctx) || d.heard.Load() {
			continue
		}
		for key := range d.conns.Range {
			conn := key.(*observedConn)
			conn.frozen.Store(true)
			_ = conn.Close()
		}
	}
}

// ignoresNewConnection reports whether the backend leaves a new connection unanswered for the rest of frozenAfter. A
// refusal does not count, because a server that stops gracefully refuses connections while it finishes its calls.
func (r *route) ignoresNewConnection(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, frozenAfter-quietTime)
	defer cancel()
	conn, _, err := r.greet(ctx)
	if err == nil {
		_ = conn.Close()
		return false
	}
	deadline, _ := ctx.Deadline()
	return !time.Now().Before(deadline) && !errors.Is(ctx.Err(), context.Canceled) // a dial can time out before ctx ends
}

// An observedConn is a connection to a backend that reports to a freezeDetector.
type observedConn struct {
	net.Conn
	detector *freezeDetector
	frozen   atomic.Bool // the detector has closed it
}

func (c *observedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && !c.detector.heard.Load() { // the load spares most reads an atomic write
		c.detector.heard.Store(true)
	}
	if err != nil && c.frozen.Load() {
		err = errFrozen // gRPC includes it in the status of the calls
	}
	return n, err
}

func (c *observedConn) Close() error {
	c.detector.conns.Delete(c)
	return c.Conn.Close()
}

func (c *observedConn) Unwrap() net.Conn { return c.Conn }
