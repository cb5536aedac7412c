// Package outbound reaches hosts that have no direct route. It interprets the setting outbound.proxy and connects through
// an HTTP CONNECT or SOCKS5 proxy, and it finds the addresses of IPv4 hosts behind a NAT64 gateway (RFC 7050 and RFC 6052).
//
// No error of this package contains a proxy's credentials, or any text that a proxy sent. It must not decide which
// addresses a peer may have this node dial.
package outbound

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpproxy"
	"golang.org/x/net/proxy"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	// Setting is the name of the setting that selects a proxy.
	Setting         = "outbound.proxy"
	fromEnvironment = "env"    // the setting's value that selects the proxy variables
	maxReply        = 16 << 10 // bytes in the header of an HTTP proxy's response

	// maxRejected is for how many addresses the login must fail before dials to other addresses back off too. One is
	// not enough, because some proxies refuse a destination with the error of a failed login.
	maxRejected = 3
)

// ErrDown means that the proxy itself could not be reached.
var ErrDown = errors.New("cannot connect")

var defaultPorts = map[string]string{"http": "80", "socks5": "1080", "socks5h": "1080"}

// A loginError means that the proxy wants other credentials.
type loginError struct{ error }

func (e loginError) Unwrap() error { return e.error }

// Check returns why text is not a valid setting, or "" if it is one.
func Check(text string) string {
	if _, err := parse(text); err != nil && text != "" && text != fromEnvironment {
		return err.Error()
	}
	return ""
}

// Redact returns a setting without its credentials. In an invalid one, they could be anywhere.
func Redact(text string) string {
	switch u, _ := parse(text); {
	case Check(text) != "":
		return "(hidden)"
	case u != nil && u.User != nil:
		return u.Scheme + "://xxxxx@" + u.Host
	}
	return text
}

// parse validates a proxy URL, and adds the default port of its scheme. Its errors do not quote the text, which may
// contain a password.
func parse(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil, strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "":
		return nil, errors.New("not a valid proxy URL")
	case defaultPorts[u.Scheme] == "":
		return nil, errors.New("the URL does not start with http:// or socks5://")
	}
	port := cmp.Or(u.Port(), defaultPorts[u.Scheme])
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || u.Hostname() == "" {
		return nil, errors.New("the URL has no host, or an invalid port")
	}
	u.Host = net.JoinHostPort(u.Hostname(), port)
	return u, nil
}

// Select returns the proxy for host:port under a setting, or nil to connect directly. Loopback and
// link-local addresses never have a proxy, because they would mean another machine there.
func Select(setting, address string) (*url.URL, error) {
	// Package httpproxy only decides whether the address is exempt. It gets a placeholder, because it would ignore
	// an invalid URL and select a direct connection.
	rules := httpproxy.Config{HTTPSProxy: "any"}
	if setting == fromEnvironment {
		setting, rules.NoProxy = Variable(), getenv("NO_PROXY")
	}
	if to, _ := netip.ParseAddrPort(address); setting == "" || to.Addr().IsLinkLocalUnicast() {
		return nil, nil
	}
	if applies, _ := rules.ProxyFunc()(&url.URL{Scheme: "https", Host: address}); applies == nil {
		return nil, nil
	}
	return parse(setting) // see CheckEnvironment
}

// InUse reports whether a setting selects a proxy for any address.
func InUse(setting string) bool {
	return setting != "" && (setting != fromEnvironment || Variable() != "")
}

// CheckEnvironment returns an error if a setting selects a proxy variable that is not valid.
func CheckEnvironment(setting string) error {
	if _, err := parse(Variable()); err != nil && setting == fromEnvironment && Variable() != "" {
		return fmt.Errorf("%w is env, but HTTPS_PROXY, ALL_PROXY or HTTP_PROXY is invalid: %w", reason.Proxy, err)
	}
	return nil
}

// Variable returns the URL of the proxy that the environment names, if any. It may contain credentials.
func Variable() string {
	value := getenv("HTTPS_PROXY", "ALL_PROXY", "HTTP_PROXY")
	if value != "" && !strings.Contains(value, "://") {
		return "http://" + value
	}
	return value
}

// getenv returns the first of the variables that is set, in upper or lower case.
func getenv(names ...string) (value string) {
	for _, name := range names {
		value = cmp.Or(value, os.Getenv(name), os.Getenv(strings.ToLower(name)))
	}
	return value
}

// Dial connects to host:port through a proxy, which resolves the host. dial connects to the proxy. An
// error does not wrap its cause: a connection that the proxy refuses says nothing about the peer.
func Dial(ctx context.Context, dial func(context.Context, string) (net.Conn, error), via *url.URL, address string) (net.Conn, error) {
	raw, err := dial(ctx, via.Host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w to %s: %s", reason.Proxy, ErrDown, via.Host, err.Error())
	}
	request := requestSOCKS
	if via.Scheme == "http" {
		request = requestHTTP
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	err = request(raw, via.User, address)
	if !stop() { // ctx has ended and closed the connection
		err = errors.New("no response")
	}
	if err != nil {
		_ = raw.Close()
		failure := fmt.Errorf("%w: %s did not connect to %s: %s", reason.Proxy, via.Host, address, err.Error())
		if LoginFailed(err) {
			return nil, loginError{failure}
		}
		return nil, failure
	}
	return conn{raw, target(address)}, nil
}

// LoginFailed reports whether an error of [Dial] means that the proxy wants other credentials.
func LoginFailed(err error) bool {
	_, failed := errors.AsType[loginError](err)
	return failed
}

// A Backoff spaces out a node's failed logins, which can lock an account. It is safe for concurrent use.
type Backoff struct {
	mu       sync.Mutex
	proxy    string          // the URL that the other fields describe
	good     string          // the address of the last success, which backs off only if its own login fails
	rejected map[string]bool // the addresses whose login has failed since then
	err      error           // of the last failed login
	delay    time.Duration
	next     time.Time
	retrying bool
}

// Do calls dial, which connects to address through via. If the login has failed recently for that address, or for
// several others, Do allows only one retry at a time, after a growing delay. In between, it returns the error of the
// last failed login without dialing.
func (b *Backoff) Do(via *url.URL, address string, dial func() (net.Conn, error)) (net.Conn, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	presumedRejected := len(b.rejected) >= maxRejected && address != b.good
	retry := b.proxy == via.String() && (b.rejected[address] || presumedRejected)
	if retry {
		if b.retrying || time.Now().Before(b.next) {
			return nil, b.err
		}
		b.retrying = true
		defer func() { b.retrying = false }()
	}

	b.mu.Unlock()
	conn, err := dial()
	b.mu.Lock()

	// A success or a change of the proxy URL starts over.
	if err == nil || b.proxy != via.String() {
		b.proxy = via.String()
		b.good = address
		b.rejected = map[string]bool{}
		b.delay = 2 * time.Second
	}

	if via.User != nil && LoginFailed(err) {
		if retry {
			b.delay = min(2*b.delay, time.Minute)
		} else if len(b.rejected) < maxRejected || address == b.good {
			b.rejected[address] = true
		}
		b.err = err
		b.next = time.Now().Add(b.delay)
	}
	return conn, err
}

// requestHTTP asks for a tunnel (RFC 9110, section 9.3.6). It reads one byte at a time, so that it
// consumes nothing that follows the response.
func requestHTTP(c net.Conn, user *url.Userinfo, address string) error {
	request := "CONNECT " + address + " HTTP/1.1\r\nHost: " + address + "\r\n"
	if password, _ := user.Password(); user != nil {
		request += "Proxy-Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)) + "\r\n"
	}
	_, err := io.WriteString(c, request+"\r\n")
	// The header ends with an empty line.
	var reply []byte
	for err == nil && len(reply) < maxReply && !bytes.HasSuffix(reply, []byte("\n\r\n")) && !bytes.HasSuffix(reply, []byte("\n\n")) {
		reply = append(reply, 0)
		_, err = io.ReadFull(c, reply[len(reply)-1:])
	}
	var minor, code int
	switch _, scanErr := fmt.Sscanf(string(reply), "HTTP/1.%d %d", &minor, &code); {
	case code == http.StatusUnauthorized, code == http.StatusProxyAuthRequired:
		return loginError{fmt.Errorf("%d %s", code, http.StatusText(code))}
	case scanErr == nil && code/100 != 2:
		return fmt.Errorf("%d %s", code, http.StatusText(code))
	case err == nil && (scanErr != nil || len(reply) == maxReply):
		return errors.New("invalid HTTP response")
	}
	return err
}

// requestSOCKS asks for a connection (RFC 1928 and RFC 1929).
func requestSOCKS(c net.Conn, user *url.Userinfo, address string) error {
	var auth *proxy.Auth
	if password, _ := user.Password(); user != nil {
		auth = &proxy.Auth{User: user.Username(), Password: password}
	}
	d, err := proxy.SOCKS5("tcp", "", auth, conn{Conn: c})
	if err == nil {
		_, err = d.Dial("tcp", address)
	}

	err = cmp.Or(errors.Unwrap(err), err) // the outer error only adds addresses
	if err != nil && base.SOCKSLoginFailed(err) {
		return loginError{err}
	}
	return err
}

// A conn is a connection through a proxy.
type conn struct {
	net.Conn
	to target
}

// Proxied marks the connection, so that package transport knows that the socket ends at a proxy, and not at the peer.
func (conn) Proxied() {}

// RemoteAddr returns the address that was dialed. The proxy's must not be taken for the peer's.
func (c conn) RemoteAddr() net.Addr { return c.to }

// Dial implements [proxy.Dialer]. It returns the connection that is already open, for the SOCKS5 handshake.
func (c conn) Dial(string, string) (net.Conn, error) { return c.Conn, nil }

type target string

func (target) Network() string  { return "tcp" }
func (t target) String() string { return string(t) }
