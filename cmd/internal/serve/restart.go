package serve

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// A process is g2g serve across its restarts, in each of which it replaces its program and keeps its sockets.
//
// If a restart fails after the node has stopped, the process runs the node again with the previous settings, because the
// operator may have no other way in.
type process struct {
	a    *cli.App
	dir  string
	path string // of the binary, without resolving links

	from    handover // what this run of the node has inherited; zero after a start
	failure error    // why that restart has not brought about the new program with the new settings
	ready   chan struct{}

	// These belong to the next restart.
	mu      sync.Mutex
	next    *handover   // set by a check that has succeeded
	checked fs.FileInfo // of the binary then
	stopped bool        // the node has handed over its files
}

// newProcess takes what the previous program has left for this one, if there was any.
func newProcess(a *cli.App, dir string) (*process, error) {
	from, environ, err := inherit(a.Environ)
	if err != nil {
		return nil, fmt.Errorf("take over from the previous program: %w", err)
	}
	a.Environ = environ

	p := &process{a: a, dir: dir, path: from.Program, from: from, ready: make(chan struct{})}
	if p.path == "" {
		p.path = ownPath()
	}
	return p, nil
}

// ownPath returns the absolute path by which this program was started. It keeps symbolic links, because an upgrade may
// change their targets.
func ownPath() string {
	executable, _ := os.Executable() // if it is unknown, the check of a restart reports that
	path, err := exec.LookPath(os.Args[0])
	if err == nil {
		path, err = filepath.Abs(path)
	}

	// A supervisor can pass any text as the first argument.
	named, _ := os.Stat(path) //nolint:gosec // the operator has chosen the path
	running, _ := os.Stat(executable)
	if err != nil || !os.SameFile(named, running) {
		return executable
	}
	return path
}

// restarted reports whether the node runs as the result of a restart.
func (p *process) restarted() bool { return p.from.ID != "" }

// markReady lets g2g restart return. It can be called more than once, but not concurrently.
func (p *process) markReady() {
	if !p.isReady() {
		close(p.ready)
	}
}

func (p *process) isReady() bool {
	select {
	case <-p.ready:
		return true
	default:
		return false
	}
}

// takeMonitor returns the inherited listener of the monitoring port if that still has the address, and otherwise nil.
func (p *process) takeMonitor(address string) net.Listener {
	i := slices.IndexFunc(p.from.items, func(it host.Item) bool { return it.Name == monitorItem })
	if i < 0 {
		return nil
	}
	inherited := p.from.items[i]
	p.from.items = slices.Delete(p.from.items, i, i+1)

	defer inherited.File.Close()
	if string(inherited.Data) != address {
		return nil
	}
	l, _ := net.FileListener(inherited.File) // after a failure, the address is bound again
	return l
}

// previousSettings returns the settings from before the restart, to which the node returns because of err. It reports
// false if the node has not just restarted, or has already returned to them.
func (p *process) previousSettings(err error) (config.Loaded, bool) {
	if !p.restarted() || p.isReady() || p.failure != nil {
		return config.Loaded{}, false
	}
	layer, parseErr := config.Parse(p.from.Settings, "the previous settings")
	if parseErr != nil {
		return config.Loaded{}, false
	}
	p.failure = fmt.Errorf("the new program cannot start with the new settings, so it uses the previous ones: %s", cli.Reason(err))
	return config.Loaded{Config: layer.Apply(config.Default())}, true
}

// handedOver returns the restart for which the node has stopped, or nil.
func (p *process) handedOver() *handover {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.stopped {
		return nil
	}
	return p.next
}

// replace replaces the program after the node has handed over its files. If that fails, it returns the process in which
// the old program runs the node again.
func (p *process) replace(ctx context.Context, to *handover) *process {
	err := errors.New("the binary has changed since it was checked")
	if now, statErr := os.Stat(p.path); statErr == nil && sameContents(p.checked, now) {
		p.a.Async.Flush()
		err = execute(ctx, to, p.dir, p.a.Environ)
	}
	return &process{
		a: p.a, dir: p.dir, path: p.path, from: *to, ready: make(chan struct{}),
		failure: fmt.Errorf("cannot hand over to %s, so the old program goes on with the previous settings: %w", p.path, err),
	}
}

func sameContents(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// A restarter is the Options.Reloader of one run of the node. Its other methods let that node restart the process; see the
// interface Program in node/internal/restart.
type restarter struct {
	*reloader
	process *process
	options serveOptions
	monitor *monitored

	// Set before the node runs.
	handlers *handlers
}

// Inherited returns the files for the node.
func (r *restarter) Inherited() []host.Item {
	items := r.process.from.items
	r.process.from.items = nil
	return items
}

// CheckRestart has the binary check that it could take over.
func (r *restarter) CheckRestart(ctx context.Context) (id, path string, err error) {
	p := r.process
	info := r.handlers.node.Info()
	switch {
	case !canExecute || !p.a.OwnsProcess:
		return "", "", errors.New("this node cannot replace its program; stop it and start it again")
	case !info.Member && r.options.given == "-":
		return "", "", errors.New("the node is still joining with a token from standard input, which it cannot read again")
	}

	checked, err := os.Stat(p.path)
	if err != nil {
		return "", "", fmt.Errorf("find the new binary: %w", err)
	}
	held := append(listenAddresses(r.settings(), info.Gossip != ""), info.Gossip, info.Register)
	if err := runCheck(ctx, p.path, p.a.Environ, held); err != nil {
		return "", "", err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.checked = checked
	p.next = &handover{ID: rand.Text(), Program: p.path}
	return p.next.ID, p.path, nil
}

// DeferBroadcasts leaves the queued broadcasts to the next program.
func (r *restarter) DeferBroadcasts() { r.handlers.deferBroadcasts() }

// DeferMemberEvents leaves the changes of members to the next program.
func (r *restarter) DeferMemberEvents() { r.handlers.deferMemberEvents() }

// RunningHandlers counts the running handlers.
func (r *restarter) RunningHandlers() (events, queries int) { return r.handlers.running() }

// StopHandlers terminates the handlers.
func (r *restarter) StopHandlers() { r.handlers.terminate() }

// CutHandlers counts the handlers that have not run to their end.
func (r *restarter) CutHandlers() int { return r.handlers.countCut() }

// BeginRestart keeps the monitoring port.
func (r *restarter) BeginRestart() {
	kept := r.monitor.handOver()

	r.process.mu.Lock()
	defer r.process.mu.Unlock()
	r.process.next.items = kept
}

// closeHandlers stops the handlers, if the start has come that far. A node that restarts does not tell them that it has left.
func (r *restarter) closeHandlers() {
	switch {
	case r.handlers == nil:
	case r.process.handedOver() != nil:
		r.handlers.suspend()
	default:
		r.handlers.stop()
	}
}

// HandOver takes the files of the node that has stopped.
func (r *restarter) HandOver(items []host.Item) {
	p := r.process
	settings := config.Template(r.settings())
	isMember := r.handlers.node.Info().Member

	p.mu.Lock()
	defer p.mu.Unlock()
	p.next.items = append(p.next.items, items...)
	p.next.Settings = settings
	p.next.Member = isMember
	p.stopped = true
}

// AwaitRestart blocks until the node is ready, and returns the outcome of the restart with the ID.
func (r *restarter) AwaitRestart(ctx context.Context, id string) error {
	p := r.process
	if id != p.from.ID {
		return errors.New("the node was stopped during the restart")
	}
	select {
	case <-p.ready:
		return p.failure
	case <-ctx.Done():
		return ctx.Err()
	}
}
