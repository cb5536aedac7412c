package services

import (
	"errors"
	"fmt"

	"google.golang.org/grpc"
)

// Register adds a gRPC service during Options.Setup. If the service is invalid, EndSetup returns the error. Register
// panics after Setup, because the gossip server cannot take more services, and calls read Rules without a lock.
func (s *Services) Register(desc *grpc.ServiceDesc, impl any) {
	duringSetup := false
	s.Life.BeforeRun(func() {
		duringSetup = !s.setupEnded
		if duringSetup {
			s.invalid = append(s.invalid, s.register(desc, impl))
		}
	})
	if !duringSetup {
		panic(fmt.Sprintf("register service %q: a node accepts services only during Options.Setup", desc.ServiceName))
	}
}

// register adds a service and its rule, or returns why it cannot.
func (s *Services) register(desc *grpc.ServiceDesc, impl any) error {
	if s.listeners[desc.ServiceName] != nil {
		return fmt.Errorf("service %q: the node already provides it through Node.Listen", desc.ServiceName)
	}
	if err := s.Registered.Add(desc, impl); err != nil {
		return err
	}
	s.addRule(desc.ServiceName)
	return nil
}

// EndSetup makes the registered services final. It returns an error if one is invalid, has no allow list or conflicts
// with a route. It does nothing if Setup has closed the node.
func (s *Services) EndSetup() (err error) {
	s.Life.BeforeRun(func() {
		s.setupEnded = true
		// An invalid service is reported alone, because its list would look like that of an unknown service.
		if err = errors.Join(append(s.invalid, s.Registered.End())...); err != nil {
			return
		}
		err = errors.Join(s.checkListed(), CheckRoutes(s.Settings().Routes, s.Own()))
		s.Probes = probesOf(s.Registered.Services, s.Log)
	})
	return err
}
