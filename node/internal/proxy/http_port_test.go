package proxy

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/view"
)

// These tests use real sockets, because the in-memory network has neither resets nor half-closes.

const (
	connectRequest = "CONNECT db.g2g:80 HTTP/1.1\r\n\r\n"
	upgradeHeaders = "Connection: Upgrade\r\nUpgrade: raw\r\n\r\n"
	upgradeRequest = "GET http://db.g2g/ HTTP/1.1\r\nHost: db.g2g\r\n" + upgradeHeaders
	switched       = "HTTP/1.1 101 Switching Protocols\r\n" + upgradeHeaders
)

// newHTTPProxy returns a tunnel whose forward is an HTTP proxy with the given sources.
func newHTTPProxy(t *testing.T, sources string) *tunnel {
	u := &tunnel{T: t, backend: listen(t)}
	var peer fakePeer
	peer, u.server, u.calls = tcpRoute(t, second, config.Rule{Address: u.backend.Addr().String(), NoHealthCheck: true})
	u.address = serveForward(t, config.Rule{Service: "db", Address: "127.0.0.1:0", Protocol: config.ProtocolHTTPProxy, Sources: sources, Allow: config.Allow("*")},
		&roundRobin{peers: []fakePeer{peer}, flags: view.OfferTCP})
	return u
}

// send sends a request to the proxy.
func (u *tunnel) send(request string) *net.TCPConn {
	u.Helper()
	client, err := net.Dial("tcp", u.address)
	if err != nil {
		u.Fatal(err)
	}
	u.Cleanup(func() { _ = client.Close() })
	_ = client.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(client, request) // the response shows a failure
	return client.(*net.TCPConn)
}

// accept returns the backend's end of the next tunnel.
func (u *tunnel) accept() *net.TCPConn {
	u.Helper()
	deadline := time.Now().Add(time.Minute)
	_ = u.backend.(*net.TCPListener).SetDeadline(deadline)
	server, err := u.backend.Accept()
	if err != nil {
		u.Fatal(err)
	}
	u.Cleanup(func() { _ = server.Close() })
	_ = server.SetDeadline(deadline)
	return server.(*net.TCPConn)
}

// readThrough reads up to the end of the first occurrence of marker, and returns what it has read.
func readThrough(t *testing.T, conn net.Conn, marker string) string {
	t.Helper()
	var got []byte
	for next := make([]byte, 1); !bytes.HasSuffix(got, []byte(marker)); got = append(got, next[0]) {
		if _, err := conn.Read(next); err != nil {
			t.Fatalf("got %q and then %v, want %q", got, err, marker)
		}
	}
	return string(got)
}

// A connection that carries raw bytes passes on its first bytes, half-closes and resets, as a TCP forward does.
func TestHTTPProxyEndsConnectionsAsTheyEnded(t *testing.T) {
	u := newHTTPProxy(t, "")
	for request, response := range map[string]string{connectRequest + "\r\n\r\n": "", upgradeRequest: switched} {
		open := func() [2]*net.TCPConn {
			client := u.send(request + "early")
			server := u.accept()
			readThrough(t, server, "\r\n\r\n")
			_, _ = io.WriteString(server, response+"welcome")
			readThrough(t, client, "welcome")
			readThrough(t, server, "early")
			return [2]*net.TCPConn{client, server}
		}
		for first := range 2 {
			ends := open()
			_ = ends[first].SetLinger(0)
			_ = ends[first].Close()
			if _, err := io.ReadAll(ends[1-first]); !base.IsErrno(err, syscall.ECONNRESET) {
				t.Errorf("%q: end %d has reset the connection, but the other got %v", request, first, err)
			}

			ends = open()
			for _, i := range []int{first, 1 - first} {
				_, _ = io.WriteString(ends[i], "bye")
				_ = ends[i].CloseWrite()
				if got, err := io.ReadAll(ends[1-i]); string(got) != "bye" || err != nil {
					t.Errorf("%q: after a half-close of end %d, the other got %q, %v", request, i, got, err)
				}
			}
		}
	}
	u.awaitIdle()
}

// A response that only the end of the connection delimits must not look complete if it was cut off.
func TestHTTPProxyResetsATruncatedResponse(t *testing.T) {
	u := newHTTPProxy(t, "")
	client := u.send("GET http://db.g2g/ HTTP/1.0\r\n\r\n")
	server := u.accept()
	readThrough(t, server, "\r\n\r\n")
	_, _ = io.WriteString(server, "HTTP/1.0 200 OK\r\n\r\npart")
	readThrough(t, client, "part")
	_ = server.SetLinger(0)
	_ = server.Close()
	if _, err := io.ReadAll(client); !base.IsErrno(err, syscall.ECONNRESET) {
		t.Errorf("got %v, want a reset", err)
	}
}

// A tappedListener also sends each connection that it accepts to a channel.
type tappedListener struct {
	net.Listener
	accepted chan net.Conn
}

func (l tappedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.accepted <- conn
	}
	return conn, err
}

// When a node stops or is killed, net/http or the kernel closes the client's connection before the handler can react.
func TestHTTPProxyResetsAResponseWhenItsNodeExits(t *testing.T) {
	u := &tunnel{T: t, backend: listen(t)}
	peer, _, _ := tcpRoute(t, second, config.Rule{Address: u.backend.Addr().String(), NoHealthCheck: true})
	port := tappedListener{Listener: listen(t), accepted: make(chan net.Conn, 1)}
	u.address = serveForwardWith(t, config.Rule{Service: "db", Address: "127.0.0.1:0", Protocol: config.ProtocolHTTPProxy, Allow: config.Allow("*")},
		&roundRobin{peers: []fakePeer{peer}, flags: view.OfferTCP}, func(string, string) (net.Listener, error) { return port, nil })
	download := func() (client, node, server net.Conn) {
		client = u.send("GET http://db.g2g/ HTTP/1.0\r\n\r\n")
		server = u.accept()
		readThrough(t, server, "\r\n\r\n")
		_, _ = io.WriteString(server, "HTTP/1.0 200 OK\r\n\r\npart")
		readThrough(t, client, "part")
		return client, <-port.accepted, server
	}

	client, node, _ := download()
	_ = node.Close()
	if _, err := io.ReadAll(client); !base.IsErrno(err, syscall.ECONNRESET) {
		t.Errorf("truncated response: got %v, want a reset", err)
	}

	client, _, server := download()
	_ = server.Close()
	if _, err := io.ReadAll(client); err != nil {
		t.Errorf("complete response: got %v, want a normal end", err)
	}
}

// The backend gets a request's path and trailers as the client sent them.
func TestHTTPProxyKeepsPathsAndTrailers(t *testing.T) {
	u := newHTTPProxy(t, "")
	for _, path := range []string{"/a%2Fb", "/a%2F..%2Fb/c|d?e|f", "/é", "//a", "//a%2F|", "/a?"} {
		client := u.send("POST http://db.g2g" + path + " HTTP/1.1\r\nHost: db.g2g\r\nTransfer-Encoding: chunked\r\nTrailer: Sum\r\n\r\n1\r\nx\r\n")
		server := u.accept()
		if got := readThrough(t, server, "x\r\n"); !strings.HasPrefix(got, "POST "+path+" ") {
			t.Errorf("%s: the backend got %q", path, got)
		}
		_, _ = io.WriteString(client, "0\r\nSum: abc\r\n\r\n")
		readThrough(t, server, "Sum: abc\r\n\r\n")
	}
}

// A backend can refuse an upload before it has read it. The client gets all of that response, and learns that the
// connection cannot take another request.
func TestHTTPProxyPassesAnEarlyResponse(t *testing.T) {
	u := newHTTPProxy(t, "")
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength < 100 {
			w.Header().Set("Connection", "close") // net/http would otherwise read a small body before it responds
		}
		http.Error(w, "no", http.StatusUnauthorized)
	})}
	go func() { _ = server.Serve(u.backend) }()
	defer server.Close()
	check := func(response *http.Response, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body := make([]byte, len("no\n"))
		if _, err := io.ReadFull(response.Body, body); response.StatusCode != http.StatusUnauthorized || !response.Close || err != nil {
			t.Errorf("got %d with %q, %v, and a close: %t; want 401 and a close", response.StatusCode, body, err, response.Close)
		}
	}
	stalled := u.send("POST http://db.g2g/ HTTP/1.1\r\nHost: db.g2g\r\nContent-Length: 10\r\n\r\n12345")
	check(http.ReadResponse(bufio.NewReader(stalled), nil)) //nolint:bodyclose // check closes it

	client := http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Host: u.address})}}
	upload := make([]byte, 32<<20) // more than the buffers on the way
	for range 5 {
		check(client.Post("http://db.g2g/", "", bytes.NewReader(upload))) //nolint:bodyclose,noctx // check closes it
	}
}

// A client learns that its upload has failed without having to finish it, as it does over a direct connection.
func TestHTTPProxyEndsAFailedUpload(t *testing.T) {
	reset := func(server *net.TCPConn) {
		_ = server.SetLinger(0)
		_ = server.Close()
	}
	for name, test := range map[string]struct {
		fail    func(server *net.TCPConn)
		sending bool
		want    string
	}{
		"reset while the client pauses": {reset, false, "connection was reset"},
		"reset while the client sends":  {reset, true, "connection was reset"},
		"half-close":                    {func(server *net.TCPConn) { _ = server.CloseWrite() }, true, "EOF"},
		"another protocol":              {func(server *net.TCPConn) { _, _ = io.WriteString(server, "-ERR\r\n") }, true, "malformed"},
	} {
		t.Run(name, func(t *testing.T) {
			const chunk = "1\r\nx\r\n"
			u := newHTTPProxy(t, "")
			client := u.send("POST http://db.g2g/ HTTP/1.1\r\nHost: db.g2g\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk)
			server := u.accept()
			readThrough(t, server, chunk)
			test.fail(server)
			if test.sending {
				go func() {
					for range time.Tick(time.Millisecond) {
						if _, err := io.WriteString(client, chunk); err != nil {
							return
						}
					}
				}()
			}
			readThrough(t, client, "502 Bad Gateway")
			readThrough(t, client, test.want)
		})
	}
}

// The proxy answers OPTIONS and TRACE itself once Max-Forwards is used up. The header does not concern other methods.
func TestHTTPProxyObeysMaxForwards(t *testing.T) {
	const rest = " http://db.g2g/ HTTP/1.1\r\nHost: db.g2g\r\nMax-Forwards: 0\r\n\r\n"
	u := newHTTPProxy(t, "")
	for method, want := range map[string]string{http.MethodOptions: "200 OK", http.MethodTrace: "501 Not Implemented"} {
		client := u.send(method + rest)
		readThrough(t, client, want)
		readThrough(t, client, "g2g: the request ends at this proxy")
	}

	u.send(http.MethodGet + rest)
	if got := readThrough(t, u.accept(), "Max-Forwards: 0\r\n"); !strings.HasPrefix(got, http.MethodGet) {
		t.Errorf("the backend's first request is %q, want the GET", got)
	}
}

func TestHTTPProxyObeysItsSources(t *testing.T) {
	u := newHTTPProxy(t, "192.0.2.0/24")
	client, err := net.Dial("tcp", u.address)
	if err == nil { // the reset can arrive before Dial returns
		defer client.Close()
		_, _ = io.WriteString(client, "GET / HTTP/1.0\r\n\r\n")
		if got, _ := io.ReadAll(client); len(got) > 0 {
			t.Errorf("a client from outside the sources got %q", got)
		}
	}
}
