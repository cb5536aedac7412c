package transport

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Services is the set of services that an application serves on the gossip port.
//
// Their names are distinct and outside the reserved packages. Each implementation has the type that
// its descriptor requires.
type Services struct {
	list    []service
	unary   []grpc.UnaryServerInterceptor
	streams []grpc.StreamServerInterceptor
}

type service struct {
	desc grpc.ServiceDesc // a copy from when it was validated
	impl any
}

// CollectServices calls register to collect an application's services, and returns all errors in
// them. gRPC's own server would exit the process instead. register may be nil.
func CollectServices(register func(grpc.ServiceRegistrar)) (Services, error) {
	if register == nil {
		return Services{}, nil
	}
	var c collector
	register(&c)
	c.ended = true
	return Services{list: c.list}, errors.Join(c.errs...)
}

// Intercept returns a copy of s whose methods run the application's interceptors, in order, after
// the caller is authorized.
func (s Services) Intercept(unary []grpc.UnaryServerInterceptor, streams []grpc.StreamServerInterceptor) (Services, error) {
	for i, f := range unary {
		if f == nil {
			return Services{}, fmt.Errorf("unary interceptor %d is nil", i)
		}
	}
	for i, f := range streams {
		if f == nil {
			return Services{}, fmt.Errorf("stream interceptor %d is nil", i)
		}
	}
	s.unary, s.streams = slices.Clone(unary), slices.Clone(streams)
	return s, nil
}

// None reports whether s is empty.
func (s Services) None() bool { return len(s.list) == 0 }

// Names returns the full names of the services, sorted.
func (s Services) Names() []string {
	var names []string
	for _, service := range s.list {
		names = append(names, service.desc.ServiceName)
	}
	slices.Sort(names)
	return names
}

// addTo registers the services behind the node's checks.
func (s Services) addTo(server *grpc.Server, c checks, config ServerConfig) {
	c.ownUnary, c.ownStream = chainUnary(s.unary), chainStream(s.streams)
	for _, service := range s.list {
		if c.rule = config.Rules[service.desc.ServiceName]; c.rule == nil {
			c.rule = config.Calls.NewRule(inflight.Server, service.desc.ServiceName, allow.All)
		}
		server.RegisterService(c.wrap(service.desc), service.impl)
	}
}

// collector is the grpc.ServiceRegistrar that an application's register function receives.
type collector struct {
	list  []service
	errs  []error
	ended bool
}

// RegisterService adds a service. It panics after CollectServices has returned, because the service
// would never be served. gRPC's own server also treats that as fatal.
func (c *collector) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if c.ended {
		panic(fmt.Sprintf("service %q: registered after the node was opened", desc.ServiceName))
	}
	if err := c.check(desc, impl); err != nil {
		c.errs = append(c.errs, fmt.Errorf("service %q: %w", desc.ServiceName, err))
		return
	}
	held := *desc
	held.Methods, held.Streams = slices.Clone(desc.Methods), slices.Clone(desc.Streams)
	c.list = append(c.list, service{held, impl})
}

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
