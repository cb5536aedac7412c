package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/client"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/proxy"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// serves are the names of all that this node serves to members on its Gossip port: its program's and those of other programs, ordered.
func (n *Node) serves() []string {
	names := n.programs.Names()
	for _, r := range n.cfg.Load().Routes {
		names = append(names, r.Service)
	}
	slices.Sort(names)
	return names
}

// checkRoutes reports routes that do not go with the services of the program.
func checkRoutes(routes []config.Passage, programs transport.Services) error {
	var errs []error
	names := programs.Names()
	for _, r := range routes {
		if slices.Contains(names, r.Service) {
			errs = append(errs, fmt.Errorf("route %q: the service is already registered in Options.Services", r.Service))
		}
	}
	if all := len(names) + len(routes); all > view.MaxServes {
		errs = append(errs, fmt.Errorf("too many gRPC services, including routes: %d (limit %d)", all, view.MaxServes))
	}
	return errors.Join(errs...)
}

// openRoutes makes what carries members' calls to programs on this host; nil where none are.
func (n *Node) openRoutes() (*proxy.Routes, error) {
	routes := n.cfg.Load().Routes
	if len(routes) == 0 {
		return nil, nil
	}
	c := proxy.RoutesConfig{Backends: make(map[string]string, len(routes)), Dial: n.opt.Dial, Caller: routedFor, Log: n.log}
	for _, r := range routes {
		c.Backends[r.Service] = r.Address
		n.log.Info("routing service to backend", "service", r.Service, "backend", r.Address)
	}
	return proxy.NewRoutes(c)
}

func routedFor(ctx context.Context) (proxy.Caller, bool) {
	c, ok := CallerFrom(ctx)
	return proxy.Caller{ID: c.ID.String(), Mode: c.Mode.String()}, ok
}

// forward is a port on this host, and the connection to those that serve what is called there.
type forward struct {
	*proxy.Forward
	node   *Node
	target string
	at     string // as bound

	mu   sync.Mutex
	made *grpc.ClientConn
}

// conn is made by the first call: before it the node may belong to no network.
func (f *forward) conn() (grpc.ClientConnInterface, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.made != nil {
		return f.made, nil
	}
	options, err := f.node.serviceOptions()
	if err != nil {
		return nil, err
	}
	made, err := grpc.NewClient(f.target, append(options, grpc.WithDefaultServiceConfig(client.ServiceConfig))...)
	if err != nil {
		return nil, err
	}
	f.made = made
	return made, nil
}

// close ends the connection, once the port is closed.
func (f *forward) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.made != nil {
		_ = f.made.Close()
	}
}

// localSockets are what Run has opened for this host alone.
type localSockets struct {
	mu       sync.Mutex
	admin    string // where the admin socket is
	forwards []*forward
}

func (s *localSockets) openedAdmin(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.admin = path
}

func (s *localSockets) openedForward(f *forward) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forwards = append(s.forwards, f)
}

// bound tells their addresses.
func (s *localSockets) bound() (admin string, forwards []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.forwards {
		forwards = append(forwards, f.at)
	}
	return s.admin, forwards
}

// openForwards opens the ports on this host, or none.
func (n *Node) openForwards() error {
	for _, f := range n.cfg.Load().Forwards {
		l, err := n.opt.Listen("tcp", f.Address)
		if err != nil {
			return fmt.Errorf("open local port for forward %s: %w", f.Service, err)
		}
		service, err := pki.ParseSelector(f.Service)
		if err != nil {
			return fmt.Errorf("forward %s: %w", f.Service, err)
		}
		opened := &forward{node: n, target: targetOf(f), at: l.Addr().String()}
		opened.Forward = proxy.NewForward(proxy.ForwardConfig{Service: service.Service, Conn: opened.conn})
		n.local.openedForward(opened)
		n.tasks.Go(func() { n.served("forward for "+f.Service, opened.Serve(l)) })
		n.log.Info("forwarding local port to service", "service", f.Service, "listen", opened.at)
	}
	return nil
}

// targetOf is what package client calls the peers that a forward leads to.
func targetOf(f config.Passage) string {
	target := client.Scheme + ":///" + f.Service
	switch {
	case f.Pick == "":
		return target
	case strings.Contains(f.Service, "?"):
		return target + "&pick=" + f.Pick
	}
	return target + "?pick=" + f.Pick
}
