package integration

import (
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// begin sends raw bytes to the proxy, and returns the client's connection.
func (p *httpFixture) begin(request string) net.Conn {
	p.t.Helper()
	client, err := p.net.Host("127.0.0.1").Dial(p.t.Context(), proxyPort)
	if err != nil {
		p.t.Fatal(err)
	}
	_, _ = io.WriteString(client, request)
	return client
}

// running returns the number of requests in flight.
func (p *httpFixture) running() (calls int) {
	for _, s := range p.own.adminSnapshot().ServiceStats {
		calls += s.Running
	}
	return calls
}

// A request whose client has left gives up its place in the rule, unless the backend has accepted a body that it has yet to
// read.
func TestHTTPProxyEndsAbandonedRequests(t *testing.T) {
	testenv.Medium(t)
	runHTTPProxy(t, func(p *httpFixture) {
		p.own.cfg.Forwards = slices.Clone(p.own.cfg.Forwards)
		p.own.cfg.Forwards[0].Wait = true
		p.own.reload(p.own.cfg)
		l, err := p.web2.Listen("slow", node.Allow("*"))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		accept := func() net.Conn {
			backend, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			return backend
		}
		expectOneAfter := func(d time.Duration, what string) {
			p.advance(d)
			if got := p.running(); got != 1 {
				t.Errorf("%s: got %d requests in flight, want 1", what, got)
			}
		}
		idle := func() bool { return p.running() == 0 }

		client := p.begin("DELETE http://none.g2g/ HTTP/1.0\r\n\r\n")
		expectOneAfter(5*time.Second, "waiting for a route")
		_ = client.Close()
		p.waitFor(time.Second, "the request for a missing route ends", idle)

		client = p.begin("GET http://slow.web2.g2g/ HTTP/1.0\r\n\r\nGET")
		defer accept().Close()
		expectOneAfter(time.Minute, "waiting for a response")
		_ = client.Close()
		p.waitFor(20*time.Second, "the request to a hung backend ends", idle)

		const size = 50_000
		client = p.begin(fmt.Sprintf("PUT http://slow.web2.g2g/ HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", size, make([]byte, size)))
		backend := accept()
		_, _ = io.WriteString(backend, "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n")
		_, _ = io.Copy(io.Discard, client)
		_ = client.Close()
		expectOneAfter(time.Minute, "after an early response")
		_ = backend.Close()
		p.waitFor(time.Second, "the upload ends with the backend's close", idle)
	})
}
