package transport

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Services are what a program serves on the Gossip port, beside the node's own.
//
//  1. No two have one name, and none has one of the node's own packages.
//  2. Each has an implementation of the type that its description asks for.
type Services struct {
	list    []service
	unary   []grpc.UnaryServerInterceptor
	streams []grpc.StreamServerInterceptor
}

type service struct {
	desc grpc.ServiceDesc // as it was when it was checked
	impl any
}

// CollectServices has a program register its services, and reports everything that is wrong with them. gRPC's own server would
// end the process. A nil register is a program without services.
func CollectServices(register func(grpc.ServiceRegistrar)) (Services, error) {
	if register == nil {
		return Services{}, nil
	}
	var c collector
	register(&c)
	c.ended = true
	return Services{list: c.list}, errors.Join(c.faults...)
}

// Intercept has a program's own interceptors run before the methods of its services, in order, each once the caller was judged.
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

// None tells whether there is no service.
func (s Services) None() bool { return len(s.list) == 0 }

// Names are the full names of the services, ordered.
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
			c.rule = config.Calls.NewRule(inflight.Server, service.desc.ServiceName, func(pki.ID) bool { return true })
		}
		server.RegisterService(c.before(service.desc), service.impl)
	}
}

// collector is the registrar that a program sees.
type collector struct {
	list   []service
	faults []error
	ended  bool
}

// RegisterService takes a service. The port opens with the services that were registered before: one that comes later would never
// be served, so that is a panic, as it is the end of the process with gRPC's own server.
func (c *collector) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if c.ended {
		panic(fmt.Sprintf("service %q: registered after the node was opened", desc.ServiceName))
	}
	if err := c.check(desc, impl); err != nil {
		c.faults = append(c.faults, fmt.Errorf("service %q: %w", desc.ServiceName, err))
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
	case pki.CheckServiceName(desc.ServiceName) != nil: // peers could not be told of it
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

// reserved tells the methods in the node's own packages, of which there are those in the Table and no others.
func reserved(method string) bool {
	name := strings.TrimLeft(method, "/")
	return strings.HasPrefix(name, "g2g.") || strings.HasPrefix(name, "g2g/")
}
