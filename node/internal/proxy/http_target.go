package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/http1"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

// tunnel runs the session of a proxy's client on a tunnel to a host, as one call of the rule f. It leaves the connection
// to the session, so that the client can get the reason if no tunnel opens.
func (s *httpServer) tunnel(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	err := f.track(ctx, client, s.config.Calls, inflight.Local, func(ctx context.Context) error {
		if err := s.checkMembership(ctx); err != nil {
			return err
		}

		client.call.SetPausable(client.restarting != nil) // so far, only an inherited tunnel can be handed over
		isConnect := client.token != ""
		if isConnect && client.canHandOver() {
			client.call.SetOpening()
		}

		err := s.tunnelToHost(ctx, f, host, client)
		if !client.established { // the node may have learned of its eviction from this very attempt
			err = cmp.Or(s.checkMembership(ctx), err)
		}
		if err != nil || !client.paused {
			return err
		}
		return client.handOverClient(s.config.Handover, pausedEnd{Service: f.service, Address: s.portKey, Proxied: host.service})
	})
	if code := status.Code(err); code != codes.OK && code != codes.Canceled {
		f.logFailure(err)
	}
	return err
}

// checkMembership returns a denial if the node knows that it is no longer a member. Its peers would otherwise just look
// unknown or unreachable.
func (s *httpServer) checkMembership(ctx context.Context) error {
	if err := s.config.Network.CheckMembership(ctx); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// tunnelToHost carries a connection to the providers that a host names.
//
// A member in the host narrows the allow list of f and never replaces it. A named rule never falls back to "*",
// whose list may be wider. Clients choose the service names, so statistics and limits count under f.
func (s *httpServer) tunnelToHost(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	switch {
	case host.member != "":
		return s.tunnelToMember(ctx, f, host, client)
	case f.service == upstream.AnyService:
		return s.tunnelToService(ctx, f, host.service, client)
	}
	return f.carry(ctx, client, nil)
}

// tunnelToService carries a connection to the nearest provider of a service, under the rule f for every service.
func (s *httpServer) tunnelToService(ctx context.Context, f *forward, service string, client *socket) error {
	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)
	target, release := up.ForService(service)
	defer func() { release(client.established) }()
	return f.through(target).carry(ctx, client, nil)
}

// tunnelToMember carries a connection to one member, if the rule f accepts that member. It uses the connection that all
// callers of the member share, so hundreds of targets need no balancers.
func (s *httpServer) tunnelToMember(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	up := f.upstreams.Current()
	finding, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	member, conn, err := s.config.Network.FindMember(finding, host.member, up.Allow)
	if err != nil {
		return status.Errorf(codes.Unavailable, "member %s: %v", host.member, err)
	}
	if err := client.call.SetVerifiedPeer(member.ID, member.Chain); err != nil {
		return err
	}

	// The member need not advertise the service, so that a new route works at once.
	if conn == nil || up.Filter().CheckRecord(upstream.PlaceOf(member)).Has(upstream.WrongTags) {
		return status.Errorf(codes.PermissionDenied, "forward %s does not select the member %s", up.Service, host.member)
	}

	target := up.Narrow(host.service, upstream.Member{ID: member.ID, Chain: member.Chain, Conn: conn})
	defer target.Close()
	err = f.through(target).carry(metadata.AppendToOutgoingContext(ctx, inflight.Last, "true"), client, nil)
	switch code := status.Code(err); {
	case client.established:
	case code == codes.Unimplemented:
		return status.Errorf(code, "member %s has no TCP route named %s", host.member, host.service)
	case code == codes.Unavailable:
		return status.Errorf(code, "member %s: %s", host.member, base.DialError(err))
	}
	return err
}

// through returns a forward for the service of up whose tunnels count under the rule of f, and obey its allow list.
func (f *forward) through(up *upstream.Upstream) *forward {
	narrowed := &forward{service: up.Name(), protocol: f.protocol, rule: f.rule, network: f.network}
	narrowed.upstreams.Set(up)
	return narrowed
}

const (
	hostSuffix = ".g2g"
)

// idPrefix matches a node ID, or at least its first 32 characters, which no other member can find a key for. A whole ID is
// too long for clients that limit the labels of a host name.
var idPrefix = regexp.MustCompile(`^g2gn1_[a-z0-9]{26,64}$`)

// A proxyHost is the destination that a request to an HTTP proxy names, as SERVICE.g2g or SERVICE.MEMBER.g2g.
type proxyHost struct {
	service string
	member  string // a name or an ID prefix; empty for any provider
}

// A forbiddenError refuses a request that is well formed.
type forbiddenError struct{ error }

// destinationOf returns where a request to the proxy is for. Its error is a forbiddenError unless the request is
// malformed.
func destinationOf(r *http1.Request) (proxyHost, error) {
	// A browser sends neither form to a server that it has reached by a rebound DNS name.
	isTunnel := r.Method == http.MethodConnect && r.URL.Path == "" && r.URL.RawQuery == ""
	isAbsolute := r.Method != http.MethodConnect && r.URL.Scheme == "http"
	if (!isTunnel && !isAbsolute) || r.URL.Host == "" || r.URL.User != nil {
		return proxyHost{}, errors.New("this port is an HTTP proxy; send CONNECT or an absolute http:// URL, as curl --proxy does")
	}
	host, err := parseProxyHost(r.URL.Hostname())
	if err != nil {
		return proxyHost{}, err
	}
	for _, origin := range r.Origins {
		if !host.isOrigin(origin) {
			return proxyHost{}, foreignOrigin(origin, host)
		}
	}
	return host, nil
}

// foreignOrigin explains why a request with an Origin header of another host is refused. Any page can hide its origin, and
// any allowed member can serve a page, so neither "null" nor another host under .g2g can be an exception.
func foreignOrigin(origin string, host proxyHost) error {
	cause := fmt.Sprintf("its Origin header names another site, %.100q", origin)
	if origin == "null" {
		cause = `its Origin header is "null", as for a page with "Referrer-Policy: no-referrer" or in a sandbox`
	}
	return forbiddenError{fmt.Errorf("the request may come from a foreign web page, because %s; to allow it, use a TCP forward "+
		"instead of this proxy: g2g forward add %s --protocol tcp --listen ADDRESS --allow PEER", cause, host.service)}
}

// parseProxyHost parses a host name without its port.
func parseProxyHost(name string) (proxyHost, error) {
	labels, ok := strings.CutSuffix(strings.TrimSuffix(lowerASCII(name), "."), hostSuffix)
	if !ok {
		return proxyHost{}, forbiddenError{fmt.Errorf("host %.100q: this proxy reaches only SERVICE.g2g and SERVICE.MEMBER.g2g", name)}
	}
	// The first label is the service, because the name of a member can contain dots.
	service, member, hasMember := strings.Cut(labels, ".")
	selector, err := pki.ParseSelector(service)
	if err == nil && selector.Service != service {
		err = errors.New("a host cannot select tags")
	}
	if err == nil && hasMember && pki.CheckName(member) != nil && !idPrefix.MatchString(member) {
		err = errors.New("the member must be a name, or at least the first 32 characters of a node ID")
	}
	if err != nil {
		return proxyHost{}, fmt.Errorf("host %.100q: %w", name, err)
	}
	return proxyHost{service: service, member: member}, nil
}

// isOrigin reports whether the value of an Origin header names this host.
func (h proxyHost) isOrigin(origin string) bool {
	parsed, err := url.Parse(origin)
	if err != nil {
		return false
	}
	other, err := parseProxyHost(parsed.Hostname())
	return err == nil && other == h
}

// lowerASCII is like strings.ToLower, but turns no other character into an ASCII letter.
func lowerASCII(text string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' {
			return r - 'A' + 'a'
		}
		return r
	}, text)
}
