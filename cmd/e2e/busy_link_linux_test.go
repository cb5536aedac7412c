package e2e

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// slowLink returns the address of a TCP proxy to target that carries 4 Mbit/s per connection and direction. Its buffers are as
// small as a router's, so a queue can build up only in the nodes.
func slowLink(t *testing.T, target func() string) string {
	shrinkBuffer := func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10) })
	}
	l, err := (&net.ListenConfig{Control: shrinkBuffer}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	pass := func(to, from net.Conn) {
		defer to.Close()
		buffer := make([]byte, 8<<10)
		for limit := rate.NewLimiter(4e6/8, len(buffer)); ; {
			n, err := from.Read(buffer)
			if _, writeErr := to.Write(buffer[:n]); err != nil || writeErr != nil || limit.WaitN(context.Background(), n) != nil {
				return
			}
		}
	}
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := (&net.Dialer{Control: shrinkBuffer}).Dial("tcp", target()); err != nil {
				_ = in.Close()
			} else {
				go pass(in, out)
				go pass(out, in)
			}
		}
	}()
	return l.Addr().String()
}

// A byteCounter counts the bytes that are written to it.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

// zeros is an endless reader of zero bytes.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// While a bulk transfer fills a slow link, a request in a new session must be answered before 1 MB more of that transfer has
// passed, which takes the link 2 s. With -v, the test prints how long the request took.
func TestRequestBesideBulkTransfer(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	far, near := newSite(t, "far"), newSite(t, "near")
	// far advertises the slow link, whose target is known only once far has started.
	var gossipAddress atomic.Pointer[string]
	gossipAddress.Store(new(""))
	far.env = []string{"G2G_GOSSIP_ADVERTISE=" + slowLink(t, func() string { return *gossipAddress.Load() })}
	far.found()
	far.start()
	gossipAddress.Store(new(far.ready["gossip"]))
	near.join(far)
	near.start()
	await(t, []*site{far, near}, "alive==1")
	// A connection's first byte selects a download ('d'), an upload ('u') or an echo of that byte.
	var bulkBytes byteCounter
	backend := listenLoopback(t)
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			go func() {
				defer conn.Close()
				kind := make([]byte, 1)
				switch _, _ = conn.Read(kind); kind[0] {
				case 'd':
					_, _ = io.Copy(conn, zeros{})
				case 'u':
					_, _ = io.Copy(&bulkBytes, conn)
				default:
					_, _ = conn.Write(kind)
				}
			}()
		}
	}()
	tunnel := connect(far, near, "tcp", "files", backend.Addr().String())
	for _, direction := range []string{"download", "upload"} {
		// Start the bulk transfer, and let it carry 500 KB before the request.
		bulk := dialTCP(t, tunnel)
		linkFullAt := bulkBytes.Load() + 500e3
		_, _ = bulk.Write([]byte(direction[:1]))
		if direction == "download" {
			go func() { _, _ = io.Copy(&bulkBytes, bulk) }()
		} else {
			go func() { _, _ = io.Copy(bulk, zeros{}) }()
		}
		pollUntil(t, time.Minute, func() error {
			if bulkBytes.Load() < linkFullAt {
				return io.ErrNoProgress
			}
			return nil
		})
		began := time.Now()
		before := bulkBytes.Load()
		request := dialTCP(t, tunnel)
		_, _ = request.Write([]byte("?"))
		answer, err := io.ReadAll(request)
		bytesAhead := bulkBytes.Load() - before
		t.Logf("%s: the request took %s, behind %d KB", direction, time.Since(began).Round(10*time.Millisecond), bytesAhead/1000)
		if string(answer) != "?" || err != nil || bytesAhead > 1e6 {
			t.Errorf("%s: got %q (%v) behind %d bytes, want the echo behind at most 1 MB", direction, answer, err, bytesAhead)
		}
		_, _ = request.Close(), bulk.Close()
	}
}
