package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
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
	proxy := httputil.ReverseProxy{
		// This transport can use nothing but the tunnel, so no name is ever resolved.
		Transport: &http.Transport{
			DialContext:       func(context.Context, string, string) (net.Conn, error) { return tunnel, nil },
			DisableKeepAlives: true, DisableCompression: true,
			ExpectContinueTimeout: continueTime, MaxResponseHeaderBytes: maxResponseHeaders,
		},
		Rewrite:       restoreRequest,
		FlushInterval: -1, // after each write
		ErrorLog:      s.errorLog,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			refuse(w, fmt.Errorf("%s sent no HTTP response: %w", host.service, err))
		},
		ModifyResponse: func(*http.Response) error {
			w.Header()["Content-Type"] = nil // keeps net/http from guessing a type that the backend has not sent
			return nil
		},
	}
	_ = http.NewResponseController(w).EnableFullDuplex() // a backend may respond while it reads; fails only for HTTP/2

	// ReverseProxy panics if the response breaks off. An HTTP/1.0 client would take a normal close for its end.
	completed := false
	reset := func() { newSocket(r.Context().Value(proxyConnKey{}).(*proxyConn).Conn).close() }
	defer func() {
		if !completed {
			reset()
		}
	}()
	defer context.AfterFunc(s.ctx, reset)() // net/http does not close a connection that has switched protocols
	proxy.ServeHTTP(w, r)
	completed = true
}

// restoreRequest undoes the changes that ReverseProxy makes for a proxy at the edge of a site. The backend gets what it
// would get over a direct connection.
func restoreRequest(r *httputil.ProxyRequest) {
	r.Out.URL.RawQuery = r.In.URL.RawQuery
	for _, key := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		if values, ok := r.In.Header[key]; ok {
			r.Out.Header[key] = values
		}
	}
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
