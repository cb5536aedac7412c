package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Two nodes with the memory of a small sidecar survive as many stalled requests as one rule admits, by ending some of them.
func TestProxyPortSurvivesStalledRequests(t *testing.T) {
	testenv.Long(t)
	testenv.NeedPrograms(t, "curl")
	if testenv.Race {
		t.Skip("the race detector multiplies the memory of a node")
	}
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		t.Run(method, func(t *testing.T) { stallRequests(t, method) })
	}
}

// stallRequests makes downloads with GET, or uploads with PUT, whose bodies nobody reads.
func stallRequests(t *testing.T, method string) {
	const requests = 1024
	far, near := newSite(t, "far"), newSite(t, "near")
	distantPair(t, far, near, 0, func(s *site) {
		defer s.limitMemory()()
		s.start()
	})
	var bodies largeBodies
	backend := listenLoopback(t)
	go bodies.serve(t.Context(), backend)
	far.addTCPRoute("files", backend.Addr().String(), near)
	proxy := near.addForward("files", "--protocol", "http-proxy")

	arrivals := time.NewTicker(testenv.ByTier(0, 5*time.Millisecond, time.Microsecond))
	defer arrivals.Stop()
	for range requests {
		<-arrivals.C
		conn := dialTCP(t, proxy)
		fmt.Fprintf(conn, "%s http://files.g2g/ HTTP/1.1\r\nHost: files.g2g\r\n", method)
		if method == http.MethodPut {
			go bodies.send(conn)
		} else {
			fmt.Fprint(conn, "\r\n")
		}
	}
	bodies.awaitStall()

	// Linux doubles the size that a program sets for each of the two buffers, and the last packet can exceed it.
	const maxQueued = 3 * 128 << 10
	if queued := largestSocketQueue(t, proxy); queued == 0 || queued > maxQueued {
		t.Errorf("the fullest socket of the port holds %d bytes, want 1 to %d", queued, maxQueued)
	}
	pollUntil(t, clitest.Timeout, func() error { return curl(proxy, "--head", "http://files.g2g/").Run() })
	for _, s := range []*site{near, far} {
		t.Logf("%s: peak resident memory %d MiB", s.name, s.peakMemory()) // fails if the node has been killed
	}
}

// largeBodies are bodies that exceed the buffers on their way.
type largeBodies struct {
	piece  [32 << 10]byte
	writes atomic.Int64
}

// send writes the last header of a message, and its body.
func (b *largeBodies) send(conn net.Conn) {
	_ = conn.(*net.TCPConn).SetWriteBuffer(len(b.piece)) // spares the test gigabytes

	const pieces = 64
	fmt.Fprintf(conn, "Content-Length: %d\r\n\r\n", pieces*len(b.piece))
	for range pieces {
		if _, err := conn.Write(b.piece[:]); err != nil {
			return
		}
		b.writes.Add(1)
	}
}

// serve answers GET with a large body and HEAD with none. It neither reads nor answers an upload.
func (b *largeBodies) serve(ctx context.Context, l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		go func() {
			switch method, _ := bufio.NewReader(conn).ReadString(' '); method {
			case "GET ":
				fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n")
				b.send(conn)
			case "HEAD ":
				fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n")
			}
		}()
	}
}

// awaitStall returns once no body has made progress for a while.
func (b *largeBodies) awaitStall() {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for before := int64(-1); before != b.writes.Load(); <-ticker.C {
		before = b.writes.Load()
	}
}

// largestSocketQueue returns the most bytes that the kernel holds for one connection that a port has accepted.
func largestSocketQueue(t *testing.T, address string) (largest int) {
	table, err := os.ReadFile("/proc/self/net/tcp")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(table)) {
		var port, sending, received int
		var other uint32
		_, err := fmt.Sscanf(line, "%d: %x:%x %x:%x %x %x:%x", &other, &other, &port, &other, &other, &other, &sending, &received)
		if err == nil && strings.HasSuffix(address, fmt.Sprint(":", port)) {
			largest = max(largest, sending+received)
		}
	}
	return largest
}
