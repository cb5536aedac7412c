package transport

import (
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/stats"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Program holds an application's gRPC options, which node.Options describes. All are optional.
type Program struct {
	Register func(grpc.ServiceRegistrar)
	Server   func(*grpc.Server)
	Unary    []grpc.UnaryServerInterceptor
	Streams  []grpc.StreamServerInterceptor
	Stats    stats.Handler
}

// Services is the set of services that an application serves on the gossip port.
//
// Their names are distinct and outside the reserved packages. Each implementation has the type that
// its descriptor requires.
type Services struct {
	Program
	list    []service
	methods map[string]bool // by full name
}

type service struct {
	desc    grpc.ServiceDesc // a copy from when it was validated
	impl    any
	adopted bool // its unary methods are in desc.Streams, and run the interceptors themselves
}

// A Collector gathers an application's services until [Collector.End]. It is not safe for concurrent use before that.
type Collector struct {
	Services
	server *grpc.Server // lists all services, for reflection
}

// CollectServices calls p.Server and p.Register to collect an application's first services, and returns
// all errors in them. gRPC's own server would exit the process instead.
//
// p.Server gets a stopped server, whose handlers are then wrapped like any others. Passing it the real server would
// make authorization depend on interceptors, which a service descriptor can ignore. A second server behind an
// in-memory connection would copy every message, and could not recover from every panic.
func CollectServices(p Program) (*Collector, error) {
	p.Unary, p.Streams = slices.Clone(p.Unary), slices.Clone(p.Streams)
	if i := slices.IndexFunc(p.Unary, func(f grpc.UnaryServerInterceptor) bool { return f == nil }); i >= 0 {
		return nil, fmt.Errorf("unary interceptor %d is nil", i)
	}
	if i := slices.IndexFunc(p.Streams, func(f grpc.StreamServerInterceptor) bool { return f == nil }); i >= 0 {
		return nil, fmt.Errorf("stream interceptor %d is nil", i)
	}

	c := &Collector{Services: Services{Program: p, methods: map[string]bool{}}, server: stoppedServer(p.Unary)}
	r := programRegistrar{collector: c}
	if p.Server != nil {
		p.Server(c.server)
		list, err := adopt(c.server)
		if err != nil {
			return nil, err
		}
		for _, s := range list {
			r.errs = append(r.errs, c.add(s))
		}
	}
	if p.Register != nil {
		p.Register(&r)
	}

	r.ended = true
	return c, errors.Join(r.errs...)
}

// None reports whether s is empty.
func (s Services) None() bool { return len(s.list) == 0 }

// Names returns the full names of the services, sorted.
func (s Services) Names() []string {
	names := lists.Map(s.list, func(s service) string { return s.desc.ServiceName })
	slices.Sort(names)
	return names
}

// Health returns the application's health server, which can be called without its interceptors. It returns nil if
// there is none, or if its implementation does not use gRPC's own message types.
func (s Services) Health() inflight.HealthServer {
	registered := lists.Find(s.list, func(s service) bool { return s.desc.ServiceName == healthpb.Health_ServiceDesc.ServiceName })
	server, _ := registered.impl.(inflight.HealthServer)
	return server
}

// addTo registers the services behind the node's checks.
func (s Services) addTo(server *grpc.Server, c checks, config ServerConfig) {
	c.ownUnary, c.ownStream = chainUnary(s.Unary), chainStream(s.Streams)
	for _, service := range s.list {
		c.rule = config.Rules[service.desc.ServiceName]
		if c.rule == nil {
			c.rule = config.Calls.NewRule(inflight.Server, service.desc.ServiceName, allow.List{})
		}
		c.readiness = config.Probes[service.desc.ServiceName]
		server.RegisterService(c.wrap(service), service.impl)
	}
}

// A programRegistrar is the grpc.ServiceRegistrar that an application's register function receives.
type programRegistrar struct {
	collector *Collector
	errs      []error
	ended     bool
}

// GetServiceInfo makes the registrar a reflection.GRPCServer. The result includes the services that are added later.
func (r *programRegistrar) GetServiceInfo() map[string]grpc.ServiceInfo {
	return r.collector.server.GetServiceInfo()
}

// RegisterService adds a service. It panics after CollectServices has returned, because nothing would
// check the service. gRPC's own server also treats a late registration as fatal.
func (r *programRegistrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if r.ended {
		panic(fmt.Sprintf("service %q: registered after the node was opened", desc.ServiceName))
	}
	r.errs = append(r.errs, r.collector.Add(desc, impl))
}

// Add collects a service, unless it is invalid.
func (c *Collector) Add(desc *grpc.ServiceDesc, impl any) error {
	descCopy := *desc
	descCopy.Methods, descCopy.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	return c.add(service{desc: descCopy, impl: impl})
}

// End makes the services final. It fails if the application has kept the server that Program.Server received, and has
// registered a service there since. That service would never be served.
func (c *Collector) End() error {
	_ = c.server.Serve(new(net.TCPListener)) // fails at once, and makes gRPC refuse later registrations
	names := c.Names()
	for name := range c.server.GetServiceInfo() {
		if !slices.Contains(names, name) {
			return fmt.Errorf("service %q: registered after Options.GRPCServer returned; in Options.Setup, register it on the node", name)
		}
	}
	return nil
}

// add is like Add for a service whose descriptor the application can no longer change.
func (c *Collector) add(s service) error {
	name := s.desc.ServiceName
	if err := c.check(s); err != nil {
		return fmt.Errorf("service %q: %w", name, err)
	}

	c.list = append(c.list, s)
	if !s.adopted { // an adopted service is already registered with c.server
		c.server.RegisterService(&s.desc, nil)
	}
	for _, m := range c.server.GetServiceInfo()[name].Methods {
		c.methods["/"+name+"/"+m.Name] = true
	}
	return nil
}

// check returns an error if a service cannot be added to those collected so far.
func (c *Collector) check(s service) error {
	desc, impl := s.desc, s.impl
	_, listed := c.server.GetServiceInfo()[desc.ServiceName]
	switch {
	case desc.ServiceName == "":
		return errors.New("the service name is empty")
	case reserved("/" + desc.ServiceName + "/"):
		return errors.New("the packages g2g and g2g.* are reserved")
	case len(c.list) >= view.MaxServes:
		return fmt.Errorf("too many services (maximum %d per node)", view.MaxServes)
	case listed && !s.adopted:
		return errors.New("registered twice")
	case pki.CheckServiceName(desc.ServiceName) != nil: // it could not be advertised to peers
		return pki.CheckServiceName(desc.ServiceName)
	case impl == nil || desc.HandlerType == nil:
		return nil
	}
	wanted := reflect.TypeOf(desc.HandlerType).Elem()
	if wanted.Kind() == reflect.Interface && !reflect.TypeOf(impl).Implements(wanted) {
		return fmt.Errorf("%T does not implement %s", impl, wanted)
	}
	return nil
}

// reserved reports whether a method is in g2g's own packages, where only those in Table exist.
func reserved(method string) bool {
	name := strings.TrimLeft(method, "/")
	return strings.HasPrefix(name, "g2g.") || strings.HasPrefix(name, "g2g/")
}
