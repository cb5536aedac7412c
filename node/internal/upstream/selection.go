package upstream

import (
	"strings"

	"github.com/g2g-net/g2g/node/internal/allow"
)

// A Selection describes one load-balanced connection.
type Selection struct {
	Target   string // as for [ParseTarget]
	Filter   Filter
	Searches []Search // what to look for in a network larger than the view
	Use      Use
	WithSelf bool // the node's own routes count as providers

	// Handshake, if not nil, must accept each provider as it appears in its handshake, for as long as the
	// connection lasts.
	Handshake func(allow.Member) error
}

// A Use is what a connection to providers carries. It decides how long calls wait for a silent provider.
type Use uint8

// The uses.
const (
	ForTest    Use = iota // a test of the path
	ForCalls              // the calls of a gRPC forward
	ForTunnels            // the tunnels of a TCP forward, or of g2g connect
	ForProgram            // the tunnels of the program that embeds the node
)

// selection describes a connection to the upstream's providers.
func (u *Upstream) selection(use Use) Selection {
	s := Selection{Target: u.target(), Filter: u.filter, Searches: u.filter.Searches(), Use: use, WithSelf: IncludesSelf(u.Rule)}
	if len(u.filter.Allow.Roles()) > 0 {
		s.Handshake = func(m allow.Member) error {
			if u.replaced.Load() { // the new list decides about the remaining calls
				return nil
			}
			return u.filter.Allow.Check(m)
		}
	}
	return s
}

// target returns the gRPC target of the service, with its tag filter and balancing strategy.
func (u *Upstream) target() string {
	target := Scheme + ":///" + u.Service
	switch {
	case u.Pick == "":
		return target
	case strings.Contains(u.Service, "?"):
		return target + "&pick=" + u.Pick
	}
	return target + "?pick=" + u.Pick
}
