package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxResponseHeaders = 1 << 20

	// continueTime is how long a request with "Expect: 100-continue" waits for the backend before it sends its body.
	continueTime = time.Second
)

// request passes a request with an absolute URL through a tunnel of its own, and the response back.
func (s *httpServer) request(w http.ResponseWriter, r *http.Request, f *forward, host proxyHost) {
	tunnel, err := s.openTunnel(r.Context(), f, host)
	if err != nil {
		refuse(w, err)
		return
	}
	defer tunnel.Close()
	client := r.Context().Value(proxyConnKey{}).(*proxyConn).Conn
	body := &requestBody{from: r.Body, conn: client}
	backend := &backendTunnel{Tunnel: tunnel, body: body}
	proxy := httputil.ReverseProxy{
		// This transport can use nothing but the tunnel, so no name is ever resolved. It does not ask the backend to close
		// the connection, because a backend that responds early would then reset it, which can destroy the response.
		Transport: &http.Transport{
			DialContext:        func(context.Context, string, string) (net.Conn, error) { return backend, nil },
			DisableCompression: true, ExpectContinueTimeout: continueTime, MaxResponseHeaderBytes: maxResponseHeaders,
		},
		Rewrite:       restoreRequest,
		FlushInterval: -1, // after each write
		ErrorLog:      s.errorLog,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuse(w, fmt.Errorf("%s sent no HTTP response: %w", host.service, err))
		},
		ModifyResponse: func(response *http.Response) error {
			body.markAnswered()
			w.Header()["Content-Type"] = nil // keeps net/http from guessing a type that the backend has not sent
			if response.StatusCode == http.StatusSwitchingProtocols {
				backend.switchProtocols()
			} else if r.ContentLength != 0 && !body.ended.Load() {
				w.Header().Set("Connection", "close") // the rest of the body may never be read, so no request can follow it
			}
			return nil
		},
	}
	_ = http.NewResponseController(w).EnableFullDuplex() // a backend may respond while it reads; fails only for HTTP/2
	outbound := r.WithContext(r.Context())               // a copy, because net/http still needs the original body
	outbound.Body = body

	// An HTTP/1.0 client takes a normal close for the end of the response. Until that is complete, any close must therefore
	// be a reset, including the kernel's if this process is killed.
	resetting := newSocket(client)
	completed := false
	defer func() {
		if !completed { // ReverseProxy panics if the response breaks off
			resetting.close()
		}
	}()
	defer context.AfterFunc(s.ctx, resetting.close)() // net/http does not close a connection that has switched protocols
	proxy.ServeHTTP(switchingWriter{w}, outbound)
	completed = true
	resetting.linger(-1)
}

// restoreRequest undoes the changes that ReverseProxy makes for a proxy at the edge of a site. The backend gets what it
// would get over a direct connection.
func restoreRequest(r *httputil.ProxyRequest) {
	r.Out.Trailer = r.In.Trailer // its values arrive after the body, so a copy would lack them
	r.Out.URL.RawQuery = r.In.URL.RawQuery
	// If a path has a character that should have been escaped, net/url encodes all of it again, which turns %2F into /.
	if raw := r.In.URL.RawPath; raw != "" && raw != r.In.URL.EscapedPath() {
		r.Out.URL.Opaque = raw
		if strings.HasPrefix(raw, "//") { // only an absolute URL can express this
			r.Out.URL.Opaque = "//" + r.In.URL.Host + raw
		}
	}
	for _, key := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if values, ok := r.In.Header[key]; ok {
			r.Out.Header[key] = values
		}
	}
}

// A requestBody notes when a client's body has been read to its end, and can be aborted until the response arrives.
type requestBody struct {
	from    io.Reader
	conn    net.Conn // the client's
	ended   atomic.Bool
	outcome sync.Once // the response or the first abort
	failure atomic.Pointer[error]
}

func (b *requestBody) Read(p []byte) (int, error) {
	n, err := b.from.Read(p)
	if failure := b.failure.Load(); failure != nil {
		return 0, *failure
	}
	if err != nil {
		b.ended.Store(true)
	}
	return n, err
}

// abort makes reads fail with err. The transport reports a failure only once it has stopped reading the body, so the client
// would otherwise have to finish its upload to learn of it.
func (b *requestBody) abort(err error) {
	b.outcome.Do(func() {
		b.failure.Store(&err)
		_ = b.conn.SetReadDeadline(time.Now().Add(lastRead)) // for a client that has paused; fails only if it is gone
	})
}

// markAnswered turns abort off, because a failed read would cut the response short.
func (b *requestBody) markAnswered() {
	b.outcome.Do(func() {})
	// The end of the tunnel can overtake a response that has no body.
	_ = b.conn.SetReadDeadline(time.Time{})
}

// Close leaves the body to net/http, which closes it after the response. Closing it here would wait for the client.
func (*requestBody) Close() error { return nil }

// A backendTunnel is the transport's connection to a backend. It hides failed writes, because the transport would give up
// on the response of a backend that has answered and closed before the end of the request. Reads report any real failure.
type backendTunnel struct {
	*Tunnel
	body     *requestBody
	switched atomic.Bool
}

func (t *backendTunnel) Read(b []byte) (int, error) {
	n, err := t.Tunnel.Read(b)
	if err != nil {
		t.body.abort(err)
	}
	return n, err
}

// Close also aborts the body, because the transport gives up on a response that it cannot parse without a failed read.
func (t *backendTunnel) Close() error {
	t.body.abort(errors.New("malformed response"))
	return t.Tunnel.Close()
}

func (t *backendTunnel) Write(b []byte) (int, error) {
	n, err := t.Tunnel.Write(b)
	if t.switched.Load() {
		return n, err
	}
	return len(b), nil
}

// switchProtocols makes the tunnel behave like any other: writes can fail, and only a half-close ends it normally.
func (t *backendTunnel) switchProtocols() {
	t.switched.Store(true)
	_ = t.SetLinger(0) // cannot fail
}

// A switchingWriter hands the client's connection to ReverseProxy in the state that a tunnel needs.
type switchingWriter struct{ http.ResponseWriter }

func (w switchingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Hijack returns a connection that has the bytes which followed the request, and that only a half-close ends normally.
func (w switchingWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := hijack(w.ResponseWriter)
	if err == nil {
		newSocket(conn.Conn).linger(0)
	}
	return conn, buffered, err
}

// openTunnel returns a tunnel to a host, which the caller must close. The tunnel outlives ctx once it is open, so that it
// can end normally after the response.
func (s *httpServer) openTunnel(ctx context.Context, f *forward, host proxyHost) (*Tunnel, error) {
	nodeEnd, callerEnd := newPipe(nil, nil)
	client := newSocket(nodeEnd)
	opened := make(chan bool, 2) // only the first of up to two values is read
	ended := make(chan error, 1)
	tunnel := &Tunnel{pipe: callerEnd, wait: sync.OnceValue(func() error { return <-ended }), leave: client.leave}
	client.connected = func(*reach) { opened <- true }
	tunnelCtx, cancel := context.WithCancel(s.ctx)
	defer context.AfterFunc(ctx, cancel)()
	s.running.Go(func() {
		defer cancel()
		defer client.close()
		ended <- s.tunnel(tunnelCtx, f, host, client)
		opened <- false
	})
	if !<-opened {
		return nil, tunnel.Wait()
	}
	return tunnel, nil
}
