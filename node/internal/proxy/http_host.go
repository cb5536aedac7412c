package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/g2g-net/g2g/node/internal/http1"
	"github.com/g2g-net/g2g/pki"
)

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
