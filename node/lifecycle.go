package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

var (
	// ErrStopped is returned by methods that are called after the node has stopped. The call has no
	// effect.
	ErrStopped = errors.New("the node is stopped")

	// ErrRunning is returned by [Node.Run] if the node is already running. The node keeps running.
	ErrRunning = errors.New("the node is already running")
)

// errNotRunning is the [ErrNoNetwork] of a node that has not loaded its membership yet.
var errNotRunning = also{errors.New("the node is not running yet; wait until Start returns or Node.Entered is closed"), ErrNoNetwork}

// life is how far a node has come, from Open to its end.
//
//  1. begun is set once, by Run or by the Close of a node that never ran: only that one ends the life.
//  2. The channels from stop on are closed in the order in which they stand here.
type life struct {
	mu    sync.Mutex
	begun bool
	holds sync.WaitGroup // calls of HoldDir; added to under mu, and only until stopped is closed

	ready   chan struct{} // Run serves
	entered chan struct{} // the node is a member whose ports are up
	settled chan struct{} // settleTime after that

	wish    func()        // closes stop
	stop    chan struct{} // Close, Leave or the end of Run's context asks for the end
	said    chan struct{} // the peers know that it goes
	stopped chan struct{} // the loop has ended: nothing is asked of the node any more
	done    chan struct{} // the last goroutine has ended, and the folder is free
	err     error         // why it ended by itself; set before done is closed
}

func newLife() *life {
	l := &life{
		ready: make(chan struct{}), entered: make(chan struct{}), settled: make(chan struct{}),
		stop: make(chan struct{}), said: make(chan struct{}), stopped: make(chan struct{}), done: make(chan struct{}),
	}
	l.wish = sync.OnceFunc(func() { close(l.stop) })
	return l
}

// begin says whether the caller is the first, who has to end the life.
func (l *life) begin() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := !l.begun
	l.begun = true
	return first
}

// before does something if the life has not begun, and tells whether it did.
func (l *life) before(do func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.begun {
		do()
	}
	return !l.begun
}

// asked tells whether the end was asked for.
func (l *life) asked() bool {
	select {
	case <-l.stop:
		return true
	default:
		return false
	}
}

// isReady reports whether the node has finished starting.
func (l *life) isReady() bool {
	select {
	case <-l.ready:
		return true
	default:
		return false
	}
}

// isSettled reports whether the node has been a member for settleTime since it started.
func (l *life) isSettled() bool {
	select {
	case <-l.settled:
		return true
	default:
		return false
	}
}

// whenStopped calls f if the end is asked for before the returned function is called.
func (l *life) whenStopped(f func()) (undo func()) {
	over := make(chan struct{})
	go func() {
		select {
		case <-l.stop:
			f()
		case <-over:
		}
	}()
	return func() { close(over) }
}

func (l *life) end(err error) {
	l.err = err
	close(l.done)
}

// over tells whether the loop has ended.
func (l *life) over() bool {
	select {
	case <-l.stopped:
		return true
	default:
		return false
	}
}

// Run runs the node and blocks until it stops. The node stops when ctx is done, when [Node.Close]
// or [Node.Leave] is called, or when a fatal error occurs. On a graceful shutdown, the node
// notifies its peers and waits up to stop.timeout for in-flight gRPC calls to finish. Run returns
// after the node's goroutines have exited and the data directory is closed.
//
// If the disk does not finish the node's last writes within 30 seconds, Run returns an error. The
// data directory then stays locked until the write in progress ends.
//
// A node can run only once. Further calls return [ErrRunning] or [ErrStopped].
func (n *Node) Run(ctx context.Context) error {
	if !n.life.begin() {
		select {
		case <-n.life.stop:
			return fmt.Errorf("run node: %w", ErrStopped)
		case <-n.life.done:
			return fmt.Errorf("run node: %w", ErrStopped)
		default:
			return fmt.Errorf("run node: %w", ErrRunning)
		}
	}
	err := n.serveUntil(ctx)
	if err != nil {
		err = fmt.Errorf("run node: %w", err)
	}
	closeDir := func() error {
		n.tasks.Wait()
		return n.dir.Close()
	}
	if errors.Is(err, errFlushTimeout) {
		go func() { _ = closeDir() }() // blocks as long as the disk does
	} else {
		err = errors.Join(err, closeDir())
	}
	n.life.end(err)
	return err
}

// serveUntil opens the ports, runs the event loop until the node stops, and closes the ports.
func (n *Node) serveUntil(ctx context.Context) error {
	adminServer, err := n.serveAdmin()
	if err == nil {
		err = n.openForwards()
	}
	if err == nil {
		err = n.startIfMember()
	}
	if err == nil {
		close(n.life.ready)
		n.loop(ctx)
	}
	close(n.life.said)
	n.drain()
	flushed := n.finalFlush()
	n.life.mu.Lock() // HoldDir adds no hold after this
	close(n.life.stopped)
	n.life.mu.Unlock()
	n.shutdown(adminServer)
	return errors.Join(firstOf(err, n.fatal), flushed)
}

// Stopping returns a channel that is closed when the node begins to shut down and stops accepting
// calls. Handlers of long-lived streams should return at that point. Streams that are still open
// after stop.timeout are terminated.
func (n *Node) Stopping() <-chan struct{} { return n.life.said }

// Done returns a channel that is closed once the node has stopped for any reason. Call [Node.Close]
// to get the error that stopped it, if any.
func (n *Node) Done() <-chan struct{} { return n.life.done }

// HoldDir keeps the data directory locked until release is called, so that a program can finish
// writing its own files there before another process takes over. A node that shuts down ends its
// event streams and then waits for release, so do not wait for [Node.Close] or [Node.Done] first.
// HoldDir returns [ErrStopped] if the node has stopped, and [ErrNoNetwork] if it is not running yet.
func (n *Node) HoldDir() (release func(), err error) {
	n.life.mu.Lock()
	defer n.life.mu.Unlock()
	switch {
	case n.life.over():
		return nil, fmt.Errorf("hold data directory: %w", ErrStopped)
	case !n.life.isReady():
		return nil, fmt.Errorf("hold data directory: %w", errNotRunning)
	}
	n.life.holds.Add(1)
	return sync.OnceFunc(n.life.holds.Done), nil
}

// Close shuts the node down gracefully, waits for it to stop and closes the data directory. It is
// safe to call Close more than once, or on a node that never ran. If the node already failed, Close
// returns that error.
func (n *Node) Close() error {
	n.quit()
	<-n.life.done
	return n.life.err
}

// Leave starts a graceful shutdown and returns once the node has notified its peers. Unlike
// [Node.Close], it does not wait for in-flight calls to finish. The node's credentials remain
// valid, so it can be started again without a new token.
func (n *Node) Leave(ctx context.Context) error {
	n.quit()
	select {
	case <-n.life.said:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// quit asks for the end. A node that never ran is ended here.
func (n *Node) quit() {
	n.life.wish()
	if !n.life.begin() {
		return
	}
	close(n.life.said)
	close(n.life.stopped)
	n.events.ring.Close()
	n.life.end(n.dir.Close())
}

// membership is the node's membership, or why it has none.
func (n *Node) membership() (*member, error) {
	if n.life.over() {
		return nil, ErrStopped
	}
	if m := n.member.Load(); m != nil {
		return m, nil
	}
	if n.life.before(func() {}) {
		return nil, errNotRunning
	}
	return nil, ErrNoNetwork
}
