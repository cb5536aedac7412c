package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/pki"
)

// Valid values for [Rule.Protocol].
const (
	ProtocolGRPC      = "grpc"       // proxy each call to one gRPC service
	ProtocolGRPCApp   = "grpc-app"   // proxy each call to any service of one gRPC server
	ProtocolTCP       = "tcp"        // tunnel each connection
	ProtocolHTTPProxy = "http-proxy" // in a forward: tunnel each request to the TCP service that its host names
)

// anyService is the name of an HTTP proxy's rule for the services that have no rule of their own on its port.
const anyService = "*"

// maxLabel is the length limit of one part of a host name.
const maxLabel = 63

// checkRouteService returns an error unless p names a service that a route can offer.
func checkRouteService(p Rule) error {
	if p.Protocol == ProtocolHTTPProxy {
		return errors.New("only a forward can use http-proxy; the routes that it reaches use tcp")
	}
	if strings.Contains(p.Service, "?") {
		return errors.New("service name " + quoted(p.Service) + ": only a forward can select peers by tag")
	}
	_, err := pki.ParseSelector(p.Service)
	return err
}

// checkForwardService returns an error unless p names a service, with optional tags, that its forward can reach.
func checkForwardService(p Rule) error {
	name, tags, _ := strings.Cut(p.Service, "?")
	isProxy := p.Protocol == ProtocolHTTPProxy
	if name == anyService {
		if !isProxy {
			return errors.New(`the service "*" requires --protocol http-proxy or protocol = "http-proxy"`)
		}
		_, err := pki.ParseTags(tags)
		return err
	}
	if _, err := pki.ParseSelector(p.Service); err != nil {
		return err
	}
	isLabel := name == strings.ToLower(name) && !strings.Contains(name, ".") && len(name) <= maxLabel
	if isProxy && !isLabel {
		return fmt.Errorf("a host name cannot select a service with dots, capitals or more than %d characters; use a tcp forward", maxLabel)
	}
	return nil
}

// checkProtocol returns an error if p has an unknown protocol, or a name or option that does not fit its protocol.
func (p Rule) checkProtocol() error {
	protocol := cmp.Or(p.Protocol, ProtocolGRPC)
	switch protocol {
	case ProtocolGRPC:
		if strings.Contains(p.Name(), "-") {
			return errors.New(`a gRPC service name cannot contain hyphens; for all services of a gRPC server, use --protocol grpc-app, ` +
				`and for a TCP service, use --protocol tcp or protocol = "tcp"`)
		}
	case ProtocolTCP, ProtocolGRPCApp, ProtocolHTTPProxy:
		if !p.Allow.IsSet() {
			return errors.New(`the rule requires allow, with role:NAME, node IDs, or "*" for every member`)
		}
	default:
		return errors.New("unsupported protocol " + quoted(protocol) + ", expected grpc, grpc-app, tcp or http-proxy")
	}

	tunnels := protocol == ProtocolTCP || protocol == ProtocolHTTPProxy
	switch {
	case p.Balance != "" && p.Balance != "call" && p.Balance != BalanceConnection:
		return errors.New("balance must be call or connection, not " + quoted(p.Balance))
	case p.Balance != "" && tunnels:
		return errors.New("balance requires gRPC; a TCP rule always carries whole connections")
	case p.ProxyProtocol && !tunnels:
		return errors.New("proxy_protocol requires TCP; a gRPC backend receives the caller's ID as metadata")
	}
	return nil
}

// sharingConflict returns why forward f cannot use the port of another forward, or "".
func sharingConflict(f, other Rule) string {
	switch {
	case f.TCP() || other.TCP():
		return "another forward already uses this port, and a TCP forward cannot share one"
	case f.Protocol == ProtocolGRPCApp || other.Protocol == ProtocolGRPCApp:
		return "another forward already uses this port, and a grpc-app forward cannot share one"
	case (f.Protocol == ProtocolHTTPProxy) != (other.Protocol == ProtocolHTTPProxy):
		return "another forward already uses this port, and an http-proxy forward can share one only with others of its kind"
	case f.Balance == BalanceConnection || other.Balance == BalanceConnection:
		return "another forward already uses this port, and one that balances connections cannot share it"
	case f.Name() == other.Name():
		return "another forward already uses this port for the service"
	case f.Sources != other.Sources || f.SocketMode != other.SocketMode:
		return "another forward uses this port with different sources or socket_mode"
	}
	return ""
}
