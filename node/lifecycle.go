package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

var (
	// ErrStopped is what every method says once the node has stopped. Nothing was changed.
	ErrStopped = errors.New("the node is stopped")
	// ErrRunning is a second Run. The first one goes on.
	ErrRunning = errors.New("the node runs already")
)

// life is how far a node has come, from Open to its end.
//
//  1. begun is set once, by Run or by the Close of a node that never ran: only that one ends the life.
//  2. The channels from stop on are closed in the order in which they stand here.
type life struct {
	mu    sync.Mutex
	begun bool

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

// Run serves until the context ends, Close or Leave; then it says goodbye, and lets the calls of programs that are under way end, for as long as
// stop.timeout. It returns when its last goroutine has, and closes the folder. A node runs once: a second Run is refused (ErrRunning, ErrStopped).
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
	err = errors.Join(err, n.dir.Close())
	n.life.end(err)
	return err
}

// serveUntil is Run between the first port and the last goroutine.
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
		err = n.fatal
	}
	close(n.life.said)
	n.drain()
	close(n.life.stopped)
	n.shutdown(adminServer)
	return err
}

// Stopping is closed when the node begins to stop and takes no new calls. A handler whose stream would last returns then, or it is cut after
// stop.timeout.
func (n *Node) Stopping() <-chan struct{} { return n.life.said }

// Done is closed once the node has ended, in whatever way. Close then tells why.
func (n *Node) Done() <-chan struct{} { return n.life.done }

// Close stops the node and waits for its end, as Run does when its context ends, and closes the folder. It may be called more than once, and of a
// node that never ran. Its error is why the node had ended by itself, if it had.
func (n *Node) Close() error {
	n.quit()
	<-n.life.done
	return n.life.err
}

// Leave stops the node, and returns when its peers know that it goes. Run returns later, when the calls under way have ended.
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
	return nil, ErrNoNetwork
}
