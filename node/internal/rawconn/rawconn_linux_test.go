package rawconn

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// pair returns both ends of a new loopback connection.
func pair(t *testing.T) (near, far *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err == nil {
		far, err = l.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	for _, c := range []net.Conn{near, far} {
		_ = c.SetDeadline(time.Now().Add(time.Minute))
	}
	return near, far
}

func TestWrap(t *testing.T) {
	tcp, _ := pair(t)
	pipe, _ := net.Pipe()
	if Wrap(tcp) != net.Conn(tcp) {
		t.Error("wrapped a connection before Enable")
	}
	Enable()
	defer enabled.Store(false)
	if Wrap(tcp) == net.Conn(tcp) || Wrap(pipe) != pipe {
		t.Error("Wrap must wrap TCP connections, and only those")
	}
}

func read(c net.Conn) error {
	_, err := c.Read(make([]byte, 1))
	return err
}

// fill writes until that fails.
func fill(c net.Conn) (err error) {
	for b := make([]byte, 1<<20); err == nil; {
		_, err = c.Write(b)
	}
	return err
}

func reset(c *net.TCPConn) { _, _ = c.SetLinger(0), c.Close() }

// Each error has the cause, type and text that it has without the wrapper.
func TestErrors(t *testing.T) {
	const soon = 10 * time.Millisecond // either order gives the same error
	for name, c := range map[string]struct {
		cause func(c net.Conn, far *net.TCPConn)
		do    func(net.Conn) error
		want  error
	}{
		"end of file":        {func(_ net.Conn, far *net.TCPConn) { _ = far.CloseWrite() }, read, io.EOF},
		"reset during read":  {func(_ net.Conn, far *net.TCPConn) { time.AfterFunc(soon, func() { reset(far) }) }, read, syscall.ECONNRESET},
		"write after reset":  {func(c net.Conn, far *net.TCPConn) { reset(far); _ = read(c) }, fill, syscall.EPIPE},
		"past deadline":      {func(c net.Conn, _ *net.TCPConn) { _ = c.SetDeadline(time.Unix(1, 0)) }, read, os.ErrDeadlineExceeded},
		"read deadline":      {func(c net.Conn, _ *net.TCPConn) { _ = c.SetReadDeadline(time.Now().Add(soon)) }, read, os.ErrDeadlineExceeded},
		"write deadline":     {func(c net.Conn, _ *net.TCPConn) { _ = c.SetWriteDeadline(time.Now().Add(soon)) }, fill, os.ErrDeadlineExceeded},
		"close during read":  {func(c net.Conn, _ *net.TCPConn) { time.AfterFunc(soon, func() { _ = c.Close() }) }, read, net.ErrClosed},
		"close during write": {func(c net.Conn, _ *net.TCPConn) { time.AfterFunc(soon, func() { _ = c.Close() }) }, fill, net.ErrClosed},
	} {
		var got []string
		for _, wrapped := range []bool{false, true} {
			tcp, far := pair(t)
			near := net.Conn(tcp)
			if wrapped {
				near = wrap(tcp)
			}
			c.cause(near, far)
			err := c.do(near)
			if !errors.Is(err, c.want) {
				t.Errorf("%s, wrapped %t: got %v, want %v", name, wrapped, err, c.want)
			}
			text := fmt.Sprintf("%T %[1]v, timeout %t", err, os.IsTimeout(err))
			got = append(got, strings.Replace(text, fmt.Sprint(tcp.LocalAddr(), "->", tcp.RemoteAddr()), "", 1))
		}
		if got[0] != got[1] {
			t.Errorf("%s: got %s, want %s", name, got[1], got[0])
		}
	}
}

// A write that times out reports exactly what it sent, and the connection stays usable.
func TestTransferAcrossDeadline(t *testing.T) {
	a, b := pair(t)
	_ = a.SetWriteBuffer(maxCall) // so that the data cannot fit
	near, far, data := wrap(a), wrap(b), make([]byte, 64*maxCall)
	_, _ = rand.Read(data)
	if n, err := far.Read(nil); n != 0 || err != nil {
		t.Errorf("an empty read returned %d, %v", n, err)
	}
	_ = near.SetWriteDeadline(time.Now().Add(20 * time.Millisecond))
	sent, err := near.Write(data)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("wrote %d bytes without a reader: %v", sent, err)
	}
	_ = near.SetWriteDeadline(time.Time{})
	go func() {
		_, _ = near.Write(data[sent:])
		_ = near.Close()
	}()
	if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, data) {
		t.Errorf("received %d of %d bytes, or other bytes: %v", len(got), len(data), err)
	}
}

// Concurrent writes do not interleave, even if each takes several system calls.
func TestConcurrentWrites(t *testing.T) {
	const writers, size = 4, 8 * maxCall
	a, b := pair(t)
	near, got := wrap(a), make([]byte, size)
	for i := range byte(writers) {
		go func() { _, _ = near.Write(bytes.Repeat([]byte{i}, size)) }()
	}
	for range writers {
		if _, err := io.ReadFull(b, got); err != nil || bytes.Count(got, got[:1]) != size {
			t.Fatalf("the writes were interleaved or failed: %v", err)
		}
	}
}
