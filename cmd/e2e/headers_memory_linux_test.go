package e2e

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	ruleRequests = 1024 // as many as one rule admits
	portClients  = 255  // gRPC connections that one port admits, less one for the final call
)

// A headerLoad sends large headers through two nodes. It returns a function that makes an ordinary request.
type headerLoad func(t *testing.T, far, near *site, progress *atomic.Int64) (ordinary func() error)

// Two nodes with the memory of a small sidecar survive a rule's full number of requests with the largest headers, and go on
// serving. The soak tier tries more kinds of headers.
func TestLargeHeadersWithinAMemoryLimit(t *testing.T) {
	testenv.Long(t)
	if testenv.Race {
		t.Skip("the race detector multiplies the memory of a node")
	}

	const (
		get    = "GET http://site.g2g/ HTTP/1.1\r\nHost: site.g2g\r\n"
		ok     = "HTTP/1.1 200 OK\r\n"
		chunks = "Transfer-Encoding: chunked\r\n\r\n0\r\n"
	)
	requestFields, responseFields := httpFields(63<<10, 1000), httpFields(1000<<10, 1000)
	largest, tiny, oversized := grpcFields(29, 950), grpcFields(750, 0), grpcFields(1, 900<<10)
	loads := map[string]headerLoad{
		"paused responses": httpLoad(get+"\r\n", ok+responseFields),
	}
	more := map[string]headerLoad{
		"whole responses":             httpLoad(get+"\r\n", ok+responseFields+"\r\n"),
		"responses of tiny fields":    httpLoad(get+"\r\n", ok+httpFields(200<<10, 0)+"\r\n"),
		"paused response trailers":    httpLoad(get+"\r\n", ok+chunks+responseFields),
		"paused requests":             httpLoad(get+requestFields, ""),
		"whole requests":              httpLoad(get+requestFields+"\r\n", ""),
		"requests of tiny fields":     httpLoad(get+httpFields(63<<10, 0), ""),
		"long URLs":                   httpLoad(strings.Replace(get, "/ ", "/%20"+strings.Repeat("x", 63<<10)+" ", 1)+"\r\n", ""),
		"paused request trailers":     httpLoad(get+chunks+requestFields, ""),
		"both directions":             httpLoad(get+requestFields+"\r\n", ok+responseFields),
		"metadata":                    metadataLoad(largest, largest),
		"metadata of tiny fields":     metadataLoad(tiny, tiny),
		"oversized request metadata":  metadataLoad(oversized, nil),
		"oversized response metadata": metadataLoad(nil, oversized),
		"paused metadata":             blockLoad("grpc", 15<<20),
		"paused metadata of an app":   blockLoad("grpc-app", 1000<<10),
		"paused in connection mode":   blockLoad("grpc", 1000<<10, "--balance", "connection"),
	}
	maps.Copy(loads, testenv.ByTier(nil, nil, more))

	for name, load := range loads {
		t.Run(name, func(t *testing.T) { runHeaderLoad(t, load) })
	}
}

func runHeaderLoad(t *testing.T, load headerLoad) {
	far, near := newSite(t, "far"), newSite(t, "near")
	distantPair(t, far, near, 0, func(s *site) {
		defer s.limitMemory()()
		s.start()
	})

	var progress atomic.Int64
	ordinary := load(t, far, near, &progress)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for before := int64(-1); before != progress.Load(); <-ticker.C {
		before = progress.Load()
	}

	for _, s := range []*site{near, far} {
		peak := s.peakMemory() // fails if the node has been killed
		t.Logf("%s: peak resident memory %d MiB", s.name, peak)
		if peak > 2*containerMiB { // possible only without a cgroup; the figure includes the program's shared pages
			t.Errorf("%s used %d MiB, want about %d at most", s.name, peak, containerMiB)
		}
	}
	pollUntil(t, clitest.Timeout, ordinary)
}

// httpFields returns about size bytes of header lines with distinct names, and values of the given size.
func httpFields(size, valueSize int) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		fmt.Fprintf(&b, "%x:%s\r\n", i, strings.Repeat("x", valueSize))
	}
	return b.String()
}

// writeCounting writes data in pieces, and counts each. It gives up at the first error, because the node may end any request.
func writeCounting(conn net.Conn, data string, progress *atomic.Int64) {
	const pieceSize = 32 << 10
	_ = conn.(*net.TCPConn).SetWriteBuffer(pieceSize) // spares the test gigabytes
	for data != "" {
		n, err := io.WriteString(conn, data[:min(len(data), pieceSize)])
		if err != nil {
			return
		}
		data = data[n:]
		progress.Add(1)
	}
}

// httpLoad has each client of a proxy send request, and the backend answer with response. Neither reads more than a word.
func httpLoad(request, response string) headerLoad {
	return func(t *testing.T, far, near *site, progress *atomic.Int64) func() error {
		backend := listenLoopback(t)
		go func() {
			for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
				context.AfterFunc(t.Context(), func() { _ = conn.Close() })
				go func() {
					if method, _ := bufio.NewReader(conn).ReadString(' '); method == "HEAD " {
						fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n")
					} else {
						writeCounting(conn, response, progress)
					}
				}()
			}
		}()
		far.addTCPRoute("site", backend.Addr().String(), near)
		proxy := near.addForward("site", "--protocol", "http-proxy")

		for range ruleRequests - 1 { // the last is the ordinary one
			go writeCounting(dialTCP(t, proxy), request, progress)
		}
		return func() error {
			conn := dialTCP(t, proxy)
			defer conn.Close()
			fmt.Fprint(conn, "HEAD http://site.g2g/ HTTP/1.1\r\nHost: site.g2g\r\n\r\n")
			if status, err := bufio.NewReader(conn).ReadString('\n'); status != "HTTP/1.1 200 OK\r\n" {
				return fmt.Errorf("an ordinary request got %q, %w; want status 200", status, err)
			}
			return nil
		}
	}
}

// serveMetadata adds a route and a forward to a backend, and returns the forward's address. The backend answers the method Hold
// with headers, and then waits.
func serveMetadata(t *testing.T, far, near *site, headers metadata.MD, protocol string, flags ...string) string {
	l := listenLoopback(t)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.Method(s.Context()); strings.HasSuffix(method, "/Hold") {
			_ = s.SendHeader(headers) // the node may have ended the call
			<-s.Context().Done()
		}
		return s.SendMsg(new(emptypb.Empty))
	}))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)

	service := map[string]string{"grpc": "lab.Site", "grpc-app": "site"}[protocol]
	far.run("route", append([]string{"add", service, "--protocol", protocol, "--backend", l.Addr().String(), "--allow", near.name, "--no-health-check"}, flags...)...)
	near.awaitProviders(service, 1)
	return near.addForward(service, append([]string{"--protocol", protocol}, flags...)...)
}

func ordinaryCall(t *testing.T, address string) func() error {
	conn := dialGRPC(t, address)
	return func() error { return conn.Invoke(t.Context(), "/lab.Site/Get", new(emptypb.Empty), new(emptypb.Empty)) }
}

// grpcFields returns a number of fields with values of the given size.
func grpcFields(count, valueSize int) metadata.MD {
	md := metadata.MD{}
	for i := range count {
		md.Set(fmt.Sprint("x", i), strings.Repeat("x", valueSize))
	}
	return md
}

// metadataLoad opens calls with the given request and response headers, and leaves them open.
func metadataLoad(request, response metadata.MD) headerLoad {
	return func(t *testing.T, far, near *site, progress *atomic.Int64) func() error {
		address := serveMetadata(t, far, near, response, "grpc")

		conn := dialGRPC(t, address)
		var calls sync.WaitGroup
		t.Cleanup(calls.Wait)
		for range ruleRequests - 1 {
			calls.Go(func() {
				if s, err := conn.NewStream(metadata.NewOutgoingContext(t.Context(), request), bidirectional, "/lab.Site/Hold"); err == nil {
					_, _ = s.Header() // the node may end any call
				}
				progress.Add(1)
			})
		}
		return ordinaryCall(t, address)
	}
}

// blockLoad has each client of a gRPC port send size bytes of a header block, and pause.
func blockLoad(protocol string, size int, flags ...string) headerLoad {
	return func(t *testing.T, far, near *site, progress *atomic.Int64) func() error {
		address := serveMetadata(t, far, near, nil, protocol, flags...)

		var fragment bytes.Buffer
		_ = hpack.NewEncoder(&fragment).WriteField(hpack.HeaderField{Name: "x", Value: strings.Repeat("~", 16000)})
		sent := bytes.NewBufferString(http2.ClientPreface)
		framer := http2.NewFramer(sent, nil) // a buffer does not fail
		_ = framer.WriteSettings()
		_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: fragment.Bytes()})
		for sent.Len() < size {
			_ = framer.WriteContinuation(1, false, fragment.Bytes())
		}

		start := sent.String()
		for range portClients {
			go writeCounting(dialTCP(t, address), start, progress)
		}
		return ordinaryCall(t, address)
	}
}
