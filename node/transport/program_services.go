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

	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/call/inflight"
	"github.com/g2g-net/g2g/node/internal/call/readiness"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/node/view"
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

// CollectServices calls p.Server and p.Register to collect an application's services, and returns
// all errors in them. gRPC's own server would exit the process instead.
//
// p.Server gets a stopped server, whose handlers are then wrapped like any others. Passing it the real server would
// make authorization depend on interceptors, which a service descriptor can ignore. A second server behind an
// in-memory connection would copy every message, and could not recover from every panic.
func CollectServices(p Program) (Services, error) {
	p.Unary, p.Streams = slices.Clone(p.Unary), slices.Clone(p.Streams)
	if i := slices.IndexFunc(p.Unary, func(f grpc.UnaryServerInterceptor) bool { return f == nil }); i >= 0 {
		return Services{}, fmt.Errorf("unary interceptor %d is nil", i)
	}
	if i := slices.IndexFunc(p.Streams, func(f grpc.StreamServerInterceptor) bool { return f == nil }); i >= 0 {
		return Services{}, fmt.Errorf("stream interceptor %d is nil", i)
	}

	c := collector{Services: Services{Program: p, methods: map[string]bool{}}, server: stoppedServer(p.Unary)}
	if p.Server != nil {
		p.Server(c.server)
		list, err := adopt(c.server)
		if err != nil {
			return Services{}, err
		}
		for _, s := range list {
			c.add(s)
		}
	}
	if p.Register != nil {
		p.Register(&c)
	}

	c.ended = true
	_ = c.server.Serve(new(net.TCPListener)) // fails at once, and makes gRPC refuse later registrations
	return c.Services, errors.Join(c.errs...)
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
func (s Services) Health() readiness.Server {
	registered := lists.Find(s.list, func(s service) bool { return s.desc.ServiceName == healthpb.Health_ServiceDesc.ServiceName })
	server, _ := registered.impl.(readiness.Server)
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

// collector is the grpc.ServiceRegistrar that an application's register function receives.
type collector struct {
	Services
	server *grpc.Server // lists all services, for reflection
	errs   []error
	ended  bool
}

// GetServiceInfo makes the collector a reflection.GRPCServer.
func (c *collector) GetServiceInfo() map[string]grpc.ServiceInfo { return c.server.GetServiceInfo() }

// RegisterService adds a service. It panics after CollectServices has returned, because the service
// would never be served. gRPC's own server also treats that as fatal.
func (c *collector) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if c.ended {
		panic(fmt.Sprintf("service %q: registered after the node was opened", desc.ServiceName))
	}
	descCopy := *desc
	descCopy.Methods, descCopy.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	c.add(service{desc: descCopy, impl: impl})
}

// add collects a service, or records the error if the service is invalid.
func (c *collector) add(s service) {
	name := s.desc.ServiceName
	if err := c.check(&s.desc, s.impl); err != nil {
		c.errs = append(c.errs, fmt.Errorf("service %q: %w", name, err))
		return
	}
	c.list = append(c.list, s)
	if !s.adopted { // an adopted service is already registered with c.server
		c.server.RegisterService(&s.desc, nil)
	}
	for _, m := range c.GetServiceInfo()[name].Methods {
		c.methods["/"+name+"/"+m.Name] = true
	}
}

// check returns an error if a service cannot be added to those collected so far.
func (c *collector) check(desc *grpc.ServiceDesc, impl any) error {
	switch {
	case desc.ServiceName == "":
		return errors.New("the service name is empty")
	case reserved("/" + desc.ServiceName + "/"):
		return errors.New("the packages g2g and g2g.* are reserved")
	case len(c.list) >= view.MaxServes:
		return fmt.Errorf("too many services (maximum %d per node)", view.MaxServes)
	case slices.ContainsFunc(c.list, func(s service) bool { return s.desc.ServiceName == desc.ServiceName }):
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
