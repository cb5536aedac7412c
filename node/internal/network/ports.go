package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// PortsConfig lists what Ports needs.
type PortsConfig struct {
	Dir      *store.Dir
	Loop     *core.Loop
	Log      *slog.Logger
	Settings func() *config.Config
	Listen   func(network, address string) (net.Listener, error)
	Handover *sockets.Handover
}

// Ports holds a node's servers. Bind is safe for concurrent use. Drain runs once the node is stopping,
// and the other methods run before that, in the event loop or before it starts.
type Ports struct {
	PortsConfig
	gossip   *gossipPort // nil until the node serves
	register *grpc.Server

	mu    sync.Mutex
	bound map[string]net.Listener // by sockets.ListenerKey; a join that has failed leaves closed ones
}

// NewPorts returns the ports of a node that is not listening yet.
func NewPorts(cfg PortsConfig) *Ports {
	return &Ports{PortsConfig: cfg, bound: map[string]net.Listener{}}
}

// Bind opens the listeners of a node in the given mode. If the settings leave a port number to the
// system, it tries the previous one first.
func (s *Ports) Bind(mode pki.Mode) (core.Listeners, error) {
	if mode == pki.Client {
		return core.Listeners{}, nil
	}

	lastGossip, lastRegister, err := s.Dir.Ports()
	if err != nil {
		return core.Listeners{}, err
	}

	var listeners core.Listeners
	cfg := s.Settings()
	preferred := lastGossip
	if strings.HasSuffix(cfg.Register.Listen, fmt.Sprint(":", lastGossip)) {
		preferred = 0 // the previous gossip port is now configured as the registration port
	}
	if listeners.Gossip, err = s.bind("gossip", cfg.Gossip.Listen, preferred); err != nil {
		return core.Listeners{}, err
	}

	// Equal addresses share one listener, unless they leave the port number to the system.
	if cfg.Register.Listen == cfg.Gossip.Listen && !strings.HasSuffix(cfg.Gossip.Listen, ":0") {
		listeners.Register, listeners.Shared = listeners.Gossip, true
	} else if listeners.Register, err = s.bind("register", cfg.Register.Listen, lastRegister); err != nil {
		listeners.Close()
		return core.Listeners{}, err
	}

	gossipNumber, registerNumber := PortOf(listeners.Gossip), PortOf(listeners.Register)
	if gossipNumber != lastGossip || registerNumber != lastRegister {
		// A full disk is not an error here. At worst, the next start picks other ports.
		if err := s.Dir.SavePorts(gossipNumber, registerNumber); err != nil && !errors.Is(err, store.ErrNoRoom) {
			listeners.Close()
			return core.Listeners{}, err
		}
	}
	return listeners, nil
}

// bind returns the listener of the named port, "gossip" or "register", which may be inherited.
func (s *Ports) bind(name, address string, lastPort uint16) (net.Listener, error) {
	return s.open(sockets.ListenerKey(address, name), func() (net.Listener, error) { return s.listen(name, address, lastPort) })
}

// BindAdmin returns the listener of the admin socket, which may be inherited, and its path.
func (s *Ports) BindAdmin() (net.Listener, string, error) {
	l, err := s.open(sockets.AdminKey, func() (net.Listener, error) {
		l, _, err := sockets.ListenAdmin(s.Dir.Path())
		return l, err
	})
	return l, sockets.AdminPath(s.Dir.Path()), err
}

// open returns the inherited listener with a key, or else the result of listen.
func (s *Ports) open(key string, listen func() (net.Listener, error)) (l net.Listener, err error) {
	if l = s.Handover.TakeListener(key); l == nil {
		if l, err = listen(); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bound[key] = l
	return l, nil
}

// HandOverAdmin keeps the admin socket for the next program. Its server accepts no more connections.
func (s *Ports) HandOverAdmin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Handover.KeepListener(sockets.AdminKey, s.bound[sockets.AdminKey])
	delete(s.bound, sockets.AdminKey)
}

// HandOver keeps the ports for the next program. The servers accept no more connections.
func (s *Ports) HandOver() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, l := range s.bound {
		s.Handover.KeepListener(key, l)
	}
}

// CloseListeners makes the ports and the admin socket refuse new connections.
func (s *Ports) CloseListeners() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.bound {
		_ = l.Close()
	}
}

// listen listens on address for the named port. If the address has port 0, it first tries lastPort, unless that is 0 too.
func (s *Ports) listen(name, address string, lastPort uint16) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err == nil && port == "0" && lastPort != 0 {
		l, err := s.Listen("tcp", net.JoinHostPort(host, fmt.Sprint(lastPort)))
		if err == nil {
			return l, nil
		}
		s.Log.Warn("previous port in use, advertising a new one", "port", name, "last", lastPort)
	}
	l, err := s.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("bind %s.listen: %w", name, err)
	}
	return l, nil
}

// PortOf returns a listener's port number, or 0 if it has none.
func PortOf(l net.Listener) uint16 {
	a, err := netip.ParseAddrPort(l.Addr().String())
	if err != nil {
		return 0
	}
	return a.Port()
}

// A gossipPort serves the gossip port. gRPC fixes a server's codec and limits when it is created, so
// a second server takes over when the first route is added. A node without routes or services thus
// keeps the small limits that gossip needs. Otherwise, any member could force large buffers on a node that only
// gossips.
type gossipPort struct {
	socket  *sockets.SharedListener
	config  transport.ServerConfig
	service transport.GossipService
	servers []*grpc.Server // at most two; the last one accepts connections
}

// ServeGossip serves the gossip service on l, together with the services and routes in sc.
func (s *Ports) ServeGossip(l net.Listener, sc transport.ServerConfig, service transport.GossipService) {
	s.gossip = &gossipPort{socket: sockets.NewSharedListener(l), config: sc, service: service}
	s.startGossipServer()
}

// EnableRoutes makes the gossip port carry routes. It replaces the server the first time.
func (s *Ports) EnableRoutes(routes transport.Routes) {
	if s.gossip.config.Routes == nil {
		s.gossip.config.Routes = routes
		s.startGossipServer()
	}
}

// startGossipServer starts a server with the current configuration, hands the socket over to it, and lets the
// previous server finish its calls.
func (s *Ports) startGossipServer() {
	p := s.gossip
	server := transport.NewGossipServer(p.config)
	service := p.service
	service.AddTo(server)
	s.Serve("gossip", server, p.socket.Next())
	for _, old := range p.servers {
		go old.GracefulStop() // as in DrainServer, the node does not wait for handlers that never return
	}
	p.servers = append(p.servers, server)
}

// ServeRegistration serves the registration service on l.
func (s *Ports) ServeRegistration(l net.Listener, sc transport.ServerConfig, service *transport.RegistrationService) {
	s.register = transport.NewRegistrationServer(sc)
	service.AddTo(s.register)
	s.Serve("register", s.register, l)
}

// Serve runs a server in the background, and logs it if the listener fails.
func (s *Ports) Serve(name string, server *grpc.Server, l net.Listener) {
	s.Loop.Go(func() {
		err := server.Serve(l)
		if err != nil && !errors.Is(err, grpc.ErrServerStopped) && !errors.Is(err, net.ErrClosed) {
			s.Log.Error("listener failed", "port", name, "error", err)
		}
	})
}

// Drain stops both servers as the function [DrainServer] does. Running and cut apply to the calls of programs.
func (s *Ports) Drain(ctx context.Context, running func() int, cut func()) {
	var all sync.WaitGroup
	all.Go(func() { CloseServer(s.register) })
	all.Go(func() { DrainServer(ctx, s.gossip, running, cut) })
	all.Wait()
}

// GracefulStop closes the port and waits for its calls to end.
func (p *gossipPort) GracefulStop() {
	_ = p.socket.Close()
	var all sync.WaitGroup
	for _, s := range p.servers {
		all.Go(s.GracefulStop)
	}
	all.Wait()
}

// Stop closes the port and ends its calls.
func (p *gossipPort) Stop() {
	_ = p.socket.Close()
	for _, s := range p.servers {
		s.Stop()
	}
}

const (
	// quietTime is how long a server must have had no calls before it is stopped without waiting for
	// its peers to disconnect. A peer that hangs never does.
	quietTime = time.Second
	drainPoll = quietTime / 10

	// A stopping node waits idleTime for the next call of a connected client, and reconnectTime for a
	// client that connects for each call.
	idleTime      = 5 * time.Second
	reconnectTime = 2 * time.Second
)

// A Server is a gRPC server or a set of forwards.
type Server interface {
	GracefulStop()
	Stop()
}

// Linger blocks while local clients use the forwards, at most until the deadline. A program that is stopping
// together with its node may need the forwards to finish its work. The function use returns when they were last
// used, and whether a client is connected.
func Linger(deadline time.Time, use func() (last time.Time, connected bool)) {
	for began := time.Now(); time.Now().Before(deadline); time.Sleep(drainPoll) {
		last, connected := use()
		// A connected client gets idleTime, counted from its last use or the start of Linger, whichever is later.
		if idle := time.Since(last); idle >= reconnectTime && (!connected || min(idle, time.Since(began)) >= idleTime) {
			return
		}
	}
}

// AwaitNone blocks until count returns zero or ctx ends.
func AwaitNone(ctx context.Context, count func() int) {
	for count() > 0 && ctx.Err() == nil {
		time.Sleep(drainPoll)
	}
}

// CloseServer stops a server that carries no calls of applications.
func CloseServer(s Server) { DrainServer(context.Background(), s, func() int { return 0 }, func() {}) }

// CloseServerSoon is like CloseServer, but gives a client that does not read only a moment.
func CloseServerSoon(s Server) {
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	DrainServer(expired, s, func() int { return 1 }, func() {})
}

// DrainServer makes s refuse new calls, and returns as soon as none is running. If some remain when ctx is done, it calls cut,
// which should end them with a status. It then closes their connections, and does not wait for their handlers.
func DrainServer(ctx context.Context, s Server, running func() int, cut func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.GracefulStop()
	}()

	poll := time.NewTicker(drainPoll)
	defer poll.Stop()
	for quiet := time.Duration(0); quiet < quietTime; quiet += drainPoll {
		select {
		case <-ended:
			return
		case <-poll.C:
		}

		switch {
		case running() == 0: // the quiet period continues
		case ctx.Err() != nil:
			cut()
			select { // let the statuses be written
			case <-ended:
			case <-time.After(drainPoll):
			}
			s.Stop()
			return
		default:
			quiet = 0
		}
	}

	s.Stop()
}
