package outbound

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Select returns the configured proxy, or that of the environment for "env". It returns nil for an address in
// no_proxy, and for loopback and link-local addresses.
func TestSelect(t *testing.T) {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "ALL_PROXY", "NO_PROXY"} {
		t.Setenv(name, "")
	}
	t.Setenv("all_proxy", "env.example:3128")
	t.Setenv("no_proxy", "10.0.0.0/8,.lan")
	for _, c := range []struct{ setting, address, want string }{
		{"", "192.0.2.1:443", "<nil>"},
		{"env", "192.0.2.1:443", "http://env.example:3128"},
		{"env", "10.1.2.3:7401", "<nil>"},
		{"env", "nas.lan:7401", "<nil>"},
		{"socks5://p", "10.1.2.3:7401", "socks5://p:1080"},
		{"http://[2001:db8::1]/", "nas.lan:7401", "http://[2001:db8::1]:80/"},
		{"http://p:1", "127.0.0.2:7401", "<nil>"},
		{"http://p:1", "[::1]:7401", "<nil>"},
		{"http://p:1", "localhost:7401", "<nil>"},
		{"http://p:1", "169.254.1.1:7401", "<nil>"},
	} {
		if via, err := Select(c.setting, c.address); fmt.Sprint(via) != c.want || err != nil {
			t.Errorf("%q for %s: got %v, %v; want %s", c.setting, c.address, via, err, c.want)
		}
	}
}

// An invalid proxy URL is refused, and no message reveals its password.
func TestInvalidProxyIsRefusedAndHidden(t *testing.T) {
	for _, text := range []string{
		"u:secret@p:1", "http://u:secret", "http://u:secret%zz@p:1", "http://u:1/secret@p:1", "http://u:1#secret@p:1",
		"http://u:1?secret@p:1", "https://u:secret@p:1", "http://u:secret@:1", "http://u:secret@p:0", "http://u:secret@p:70000",
	} {
		t.Setenv("HTTPS_PROXY", text)
		_, err := Select("env", "192.0.2.1:443")
		if shown := fmt.Sprint(Check(text), Redact(text), err, CheckEnvironment("env")); Check(text) == "" || strings.Contains(shown, "secret") {
			t.Errorf("%s was accepted, or its password was revealed: %s", text, shown)
		}
		// A variable without a scheme gets http://, which can make it valid. An empty setting ignores the variable.
		accepted := err == nil || CheckEnvironment("env") == nil
		if (accepted && strings.Contains(text, "://")) || CheckEnvironment("") != nil {
			t.Errorf("%s in the environment is accepted", text)
		}
	}
}

// scripted returns a dialer for a proxy that alternately expects and sends the given texts.
func scripted(t *testing.T, script ...string) func(context.Context, string) (net.Conn, error) {
	return func(context.Context, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			for i := 0; i < len(script); i += 2 {
				got := make([]byte, len(script[i]))
				_, _ = io.ReadFull(theirs, got)
				if string(got) != script[i] {
					t.Errorf("the proxy got %q, want %q", got, script[i])
				}
				_, _ = io.WriteString(theirs, script[i+1])
			}
		}()
		return ours, nil
	}
}

// Dial performs the handshake of an HTTP or SOCKS5 proxy, and leaves the bytes that follow it ("hello") unread. If the
// handshake fails, the error ends with the expected cause and does not reveal the password.
func TestDial(t *testing.T) {
	const (
		connect = "CONNECT vm.example:443 HTTP/1.1\r\nHost: vm.example:443\r\nProxy-Authorization: Basic dTpzZWNyZXRA\r\n\r\n"
		// These are SOCKS5 messages: the authentication methods that the client offers, its login, its request for
		// vm.example:443, and the bound address at the end of a reply.
		methods = "\x05\x02\x00\x02"
		login   = "\x01\x01u\x07secret@"
		request = "\x05\x01\x00\x03\x0avm.example\x01\xbb"
		bound   = "\x00\x01\x00\x00\x00\x00\x00\x00"
	)
	for _, c := range []struct {
		scheme, failure string   // failure is the end of the expected error, or "" for success
		script          []string // alternately what the proxy expects and what it sends
	}{
		{"http", "", []string{connect, "HTTP/1.0 200 OK\r\nVia: x\r\n\r\nhello"}},
		{"http", "", []string{connect, "HTTP/1.1 200\n\nhello"}},
		{"http", "407 Proxy Authentication Required", []string{connect, "HTTP/1.1 407 secret is wrong\r\n\r\n"}},
		{"http", "invalid HTTP response", []string{connect, "secret\r\n\r\n"}},
		{"http", "invalid HTTP response", []string{connect, "HTTP/1.1 200 " + strings.Repeat("x", maxReply)}},
		{"http", "no response", []string{connect, "HTTP/1.1 200 OK\r\n"}},
		{"socks5", "", []string{methods, "\x05\x02", login, "\x01\x00", request, "\x05\x00" + bound + "hello"}},
		{"socks5", "authentication failed", []string{methods, "\x05\x02", login, "\x01\x01"}},
		{"socks5", "connection refused", []string{methods, "\x05\x00", request, "\x05\x05" + bound}},
		{"socks5", "no response", nil},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			via, _ := parse(c.scheme + "://u:secret%40@p:1")
			conn, err := Dial(ctx, scripted(t, c.script...), via, "vm.example:443")
			if LoginFailed(err) != strings.Contains(strings.ToLower(c.failure), "authentication") {
				t.Errorf("LoginFailed(%v) = %t", err, LoginFailed(err))
			}
			if err != nil || c.failure != "" {
				if text := fmt.Sprint(err); c.failure == "" || !strings.HasSuffix(text, c.failure) || strings.Contains(text, "secret") {
					t.Errorf("%s: got %v, want %q", c.scheme, err, c.failure)
				}
				return
			}
			defer conn.Close()
			cancel() // it limits only the dial
			got := make([]byte, 5)
			if _, err := io.ReadFull(conn, got); string(got) != "hello" || conn.RemoteAddr().String() != "vm.example:443" {
				t.Errorf("%s: read %q from %s, error %v; want hello from vm.example:443", c.scheme, got, conn.RemoteAddr(), err)
			}
			conn.(interface{ Proxied() }).Proxied() // panics if the marker method is missing
		})
	}
}

// If the proxy itself refuses the connection, the error does not wrap ECONNREFUSED, which would mean that the peer is
// down.
func TestProxyRefusalIsNotBlamedOnThePeer(t *testing.T) {
	via, _ := parse("http://p:1")
	_, err := Dial(t.Context(), func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }, via, "192.0.2.1:443")
	if !errors.Is(err, ErrDown) || errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want ErrDown without ECONNREFUSED", err)
	}
}
