package proxy

import (
	"strings"

	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/pki"
)

// Between nodes, a call to one gRPC service has its usual path, /pkg.Service/Method. A call to an application has the
// application's name in front, as in /NAME/pkg.Service/Method. The name could not be a header, because gRPC gives a call
// to the node's own services by its path alone. No registered service matches a path of three parts.

// What follows the name in the paths that nodes use for themselves. No program has these methods: the names of protobuf
// methods cannot contain dots, and the package g2g is reserved.
const (
	tunnelSuffix            = "/g2g.Tunnel"
	checkSuffix             = "/" + inflight.CheckMethod
	applicationTunnelSuffix = "/g2g/Tunnel"
	applicationCheckSuffix  = "/g2g/Check"
)

// tunnelMethod returns the method whose streams carry the connections of a service. Each message holds bytes of the
// connection, and an empty one is a half-close.
func tunnelMethod(service string, application bool) string {
	if application {
		return "/" + service + applicationTunnelSuffix
	}
	return "/" + service + tunnelSuffix
}

// checkMethod returns the method that tests the path to a gRPC service or application.
func checkMethod(service string, application bool) string {
	if application {
		return "/" + service + applicationCheckSuffix
	}
	return "/" + service + checkSuffix
}

// A callPath is what the path of a member's call asks for.
type callPath struct {
	route       string // the service or application
	application bool   // the path has three parts
	tunnel      bool
	check       bool   // the path itself marks a test; see also checkKey
	method      string // for the backend, if the call is neither of those
}

// parsePath parses the path of a member's call. It returns the zero value, which matches no route, for an invalid path.
func parsePath(path string) callPath {
	if service := serviceOf(path); service != "" {
		if path[1+len(service):] == tunnelSuffix {
			return callPath{route: service, tunnel: true}
		}
		return callPath{route: service, method: path}
	}
	rest, hasSlash := strings.CutPrefix(path, "/")
	name, _, _ := strings.Cut(rest, "/")
	if !hasSlash || name == "" {
		return callPath{}
	}
	switch method := rest[len(name):]; {
	case method == applicationTunnelSuffix:
		return callPath{route: name, application: true, tunnel: true}
	case method == applicationCheckSuffix:
		return callPath{route: name, application: true, check: true}
	case isApplicationMethod(method):
		return callPath{route: name, application: true, method: method}
	}
	return callPath{}
}

// isApplicationMethod reports whether an application's backend may get a call with this path. The service must have a
// valid name, which rules out the reserved packages, and segments such as ".." that a backend could resolve.
func isApplicationMethod(method string) bool { return pki.CheckServiceName(serviceOf(method)) == nil }

// serviceOf returns the service in a method name of the form /service/method, or "" if it has
// another form. That includes a method that a backend could resolve to another service's path.
func serviceOf(method string) string {
	rest, hasSlash := strings.CutPrefix(method, "/")
	service, name, _ := strings.Cut(rest, "/")
	if !hasSlash || name == "" || name[0] == '.' || strings.ContainsFunc(name, specialInPath) {
		return ""
	}
	return service
}

// specialInPath reports whether a server may treat r as a separator, an escape or a control character in a path.
func specialInPath(r rune) bool { return r <= ' ' || r == 0x7f || strings.ContainsRune(`/\%?#;`, r) }
