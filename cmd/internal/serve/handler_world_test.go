package serve

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// A world is a network of real nodes in memory and in virtual time. Its handlers are functions.
type world struct {
	*testing.T
	net      *memnet.Network
	founder  *machine
	hosts    []*machine
	lastHost int
}

// A machine is a host with a data directory whose node may be running.
type machine struct {
	*host.Node // nil while it is stopped
	w          *world
	dir, ip    string
	cfg        config.Config
	cut        *atomic.Bool // whether the running node can no longer send

	execute  func(context.Context, *program) error // runs its handlers; nil if it has none
	handlers *handlers
	log      bytes.Buffer // read it only while the node is stopped
}

// inWorld runs f in a new world whose founder is running, and stops all hosts afterward.
func inWorld(t *testing.T, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, net: memnet.New(func(_, _ netip.Addr) time.Duration { return time.Millisecond })}
		defer func() {
			for _, h := range w.hosts {
				h.stop()
			}
			time.Sleep(time.Minute) // lets the connections close
		}()
		w.founder = w.newHost("founder")
		w.founder.startWith(node.Options{Found: "test"})
		f(w)
	})
}

// newHost returns a host with the next IP address, whose node is not started.
func (w *world) newHost(name string) *machine {
	h := &machine{w: w, dir: w.TempDir(), cfg: config.Default()}
	h.cfg.Name = name
	h.newAddress()
	w.hosts = append(w.hosts, h)
	return h
}

// newAddress gives the host the next unused IP address, which applies from its next start.
func (h *machine) newAddress() {
	h.w.lastHost++
	h.ip = fmt.Sprint("10.0.0.", h.w.lastHost)
}

// join starts the node with a token from the founder, and returns h.
func (h *machine) join(mode pki.Mode) *machine {
	token, _, err := h.w.founder.Nominate(context.Background(), node.NominateRequest{Mode: mode})
	h.w.must(err)
	h.startWith(node.Options{Token: token.Reveal()})
	return h
}

func (h *machine) start() { h.startWith(node.Options{}) }

// startWith starts the node on the in-memory network, and its handlers if h.execute is set. The node resolves the
// name web.example to 10.0.0.4.
func (h *machine) startWith(o node.Options) {
	network, cut := h.w.net.Host(h.ip), new(atomic.Bool)
	o.NoAdmin = true
	o.Listen = func(_, address string) (net.Listener, error) {
		l, err := network.Listen(address)
		return cuttableListener{l, cut}, err
	}
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := network.Dial(ctx, strings.Replace(address, "web.example", "10.0.0.4", 1))
		return cuttableConn{c, cut}, err
	}
	h.cfg.Gossip.Listen, h.cfg.Register.Listen = h.ip+":7401", h.ip+":7402"
	n, err := node.Start(context.Background(), h.dir, h.cfg, o)
	h.w.must(err)
	h.Node, h.cut = &host.Node{Node: n}, cut
	if h.execute != nil {
		h.handlers = newHandlers(h.Node, h.cfg, h.dir, nil, slog.New(slog.NewTextHandler(&h.log, nil)))
		h.handlers.execute = h.execute
		h.handlers.start()
	}
}

// stop shuts the node down gracefully, if it is running.
func (h *machine) stop() {
	if h.Node == nil {
		return
	}
	h.w.must(h.Close())
	if h.handlers != nil {
		h.handlers.stop()
	}
	h.Node = nil
}

// kill stops the node without notifying its peers, and discards what its handlers save from now on.
func (h *machine) kill() {
	synctest.Wait()
	h.cut.Store(true)
	if h.handlers != nil {
		h.handlers.state.members.dir, h.handlers.state.queue.dir = h.w.TempDir(), h.w.TempDir()
		h.handlers.cancel()
	}
	h.stop()
}

// hasQueueFile reports whether the handlers have a queue file, which must be private.
func (h *machine) hasQueueFile() bool {
	info, err := os.Stat(filepath.Join(h.dir, store.HandlerQueueFile))
	if err == nil && os.PathSeparator == '/' && info.Mode().Perm() != 0o600 {
		h.w.Errorf("the queue file has mode %s", info.Mode())
	}
	return err == nil
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// eventually waits in virtual time until check returns nil.
func (w *world) eventually(check func() error) {
	w.Helper()
	for deadline := time.Now().Add(3 * time.Minute); check() != nil && time.Now().Before(deadline); {
		time.Sleep(time.Second)
	}
	w.must(check())
}

// A cuttableConn closes on the first write after cut is set, so that a killed node cannot announce its leave.
type cuttableConn struct {
	net.Conn
	cut *atomic.Bool
}

func (c cuttableConn) Write(b []byte) (int, error) {
	if c.cut.Load() {
		_ = c.Close()
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

type cuttableListener struct {
	net.Listener
	cut *atomic.Bool
}

func (l cuttableListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return cuttableConn{c, l.cut}, err
}

// on returns an entry that runs program for events. The program need not exist: the test's execute function finds
// its name in p.run[1].
func on(program string, events ...string) config.Handler {
	path, _ := filepath.Abs(program)
	return config.Handler{Event: events, Run: []string{path, program}, Timeout: time.Hour, Allow: config.Allow("*")}
}

// getenv returns the value that the program would see.
func (p *program) getenv(name string) (value string) {
	for _, variable := range p.environ {
		if v, ok := strings.CutPrefix(variable, name+"="); ok {
			value = v
		}
	}
	return value
}

// pause sleeps for d, or until ctx is done, whose cause it then returns.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// A recorder keeps what handlers were given.
type recorder struct {
	mu    sync.Mutex
	lines []string
}

func (r *recorder) add(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, line)
}

// equals returns a check that the recorded lines, joined by semicolons, are want.
func (r *recorder) equals(want string) func() error {
	return func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if got := strings.Join(r.lines, "; "); got != want {
			return fmt.Errorf("the handlers received %q, want %q", got, want)
		}
		return nil
	}
}
