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

	"github.com/g2g-net/g2g/node/testenv"
)

// slowLink passes each connection of a new listener on at 4 Mbit/s. Its buffers are as small as a
// router's, so a queue can build up only in the nodes.
func slowLink(t *testing.T, target func() string) string {
	small := func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10) })
	}
	l, err := (&net.ListenConfig{Control: small}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	pass := func(to, from net.Conn) {
		defer to.Close()
		buffer := make([]byte, 8<<10)
		for limit := rate.NewLimiter(4e6/8, len(buffer)); ; {
			n, err := from.Read(buffer)
			if _, failed := to.Write(buffer[:n]); err != nil || failed != nil || limit.WaitN(context.Background(), n) != nil {
				return
			}
		}
	}
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := (&net.Dialer{Control: small}).Dial("tcp", target()); err != nil {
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

type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

// A request in a new session waits for less of a bulk transfer than the link carries in 2 s. With -v,
// the test prints how long it took.
func TestRequestBesideBulkTransfer(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	far, near := newSite(t, "far"), newSite(t, "near")
	var gossip atomic.Pointer[string]
	gossip.Store(new(""))
	far.env = []string{"G2G_GOSSIP_ADVERTISE=" + slowLink(t, func() string { return *gossip.Load() })}
	far.found()
	far.start()
	gossip.Store(new(far.ready["gossip"]))
	near.join(far)
	near.start()
	await(t, []*site{far, near}, "alive==1")
	var moved byteCounter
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
					_, _ = io.Copy(&moved, conn)
				default:
					_, _ = conn.Write(kind)
				}
			}()
		}
	}()
	tunnel := connect(far, near, "tcp", "files", backend.Addr().String())
	for _, direction := range []string{"download", "upload"} {
		bulk, target := dialTCP(t, tunnel), moved.Load()+500e3
		if _, _ = bulk.Write([]byte(direction[:1])); direction == "download" {
			go func() { _, _ = io.Copy(&moved, bulk) }()
		} else {
			go func() { _, _ = io.Copy(bulk, zeros{}) }()
		}
		pollUntil(t, time.Minute, func() error {
			if moved.Load() < target {
				return io.ErrNoProgress
			}
			return nil
		})
		began, before, request := time.Now(), moved.Load(), dialTCP(t, tunnel)
		_, _ = request.Write([]byte("?"))
		answer, err := io.ReadAll(request)
		overtook := moved.Load() - before
		t.Logf("%s: the request took %s, behind %d KB", direction, time.Since(began).Round(10*time.Millisecond), overtook/1000)
		if string(answer) != "?" || err != nil || overtook > 1e6 {
			t.Errorf("%s: got %q (%v) behind %d bytes, want the echo behind at most 1 MB", direction, answer, err, overtook)
		}
		_, _ = request.Close(), bulk.Close()
	}
}
