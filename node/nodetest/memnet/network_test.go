package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// connect opens a connection between two hosts.
func connect(t *testing.T, n *Network) (client, server net.Conn) {
	t.Helper()
	l, err := n.Host("10.0.0.2").Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err = n.Host("10.0.0.1").Dial(t.Context(), l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return client, server
}

// With 10 ms from client to server and 30 ms back, a dial takes one round trip and data takes the delay of its
// direction.
func TestLatencyIsExact(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := New(func(from, _ netip.Addr) time.Duration {
			if from == netip.MustParseAddr("10.0.0.1") {
				return 10 * time.Millisecond
			}
			return 30 * time.Millisecond
		})
		start := time.Now()
		client, server := connect(t, n)
		if got := time.Since(start); got != 40*time.Millisecond {
			t.Errorf("the dial took %s, want 40ms", got)
		}
		start = time.Now()
		_, _ = client.Write([]byte("ping"))
		b := make([]byte, 10)
		if k, err := server.Read(b); string(b[:k]) != "ping" || err != nil || time.Since(start) != 10*time.Millisecond {
			t.Errorf("read %q, %v after %s; want ping after 10ms", b[:k], err, time.Since(start))
		}
		_, _ = server.Write([]byte("pong"))
		_ = server.Close()
		all, err := io.ReadAll(client)
		if string(all) != "pong" || err != nil || time.Since(start) != 40*time.Millisecond {
			t.Errorf("read %q, %v after %s; want pong after 40ms", all, err, time.Since(start))
		}
		if _, err := client.Write([]byte("late")); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("write to a closed peer: got %v, want EPIPE", err)
		}
		_ = client.Close()
	})
}

func TestConnectionsHaveHostAddresses(t *testing.T) {
	client, server := connect(t, New(nil))
	if client.LocalAddr().String() != server.RemoteAddr().String() || client.RemoteAddr().String() != server.LocalAddr().String() {
		t.Errorf("the addresses of the ends do not mirror each other: client %s-%s, server %s-%s",
			client.LocalAddr(), client.RemoteAddr(), server.LocalAddr(), server.RemoteAddr())
	}
	if a, ok := server.RemoteAddr().(*net.TCPAddr); !ok || a.IP.String() != "10.0.0.1" || a.Port == 0 {
		t.Errorf("got remote address %v, want a TCP address of 10.0.0.1 with a port", server.RemoteAddr())
	}
}

// A deadline interrupts a blocked read and fails later writes, until it is cleared.
func TestDeadlines(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		client, server := connect(t, New(nil))
		start := time.Now()
		_ = client.SetDeadline(start.Add(time.Second))
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != time.Second {
			t.Errorf("Read: got %v after %s, want a timeout after 1s", err, time.Since(start))
		}
		if _, err := client.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write after the deadline: got %v, want a timeout", err)
		}
		_ = client.SetDeadline(time.Time{})
		go func() { _, _ = server.Write([]byte("x")) }()
		if _, err := client.Read(make([]byte, 1)); err != nil {
			t.Errorf("read without deadline: %v", err)
		}
		_, _ = client.Close(), server.Close()
	})
}

// A write of three times inFlight bytes blocks until the other end reads, and loses no data.
func TestWriterWaitsForTheReader(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		client, server := connect(t, New(func(netip.Addr, netip.Addr) time.Duration { return time.Millisecond }))
		sent := bytes.Repeat([]byte("0123456789abcdef"), 3*inFlight/16)
		done := make(chan error, 1)
		go func() {
			_, err := client.Write(sent)
			_ = client.Close()
			done <- err
		}()
		synctest.Wait()
		select {
		case err := <-done:
			t.Fatalf("the writer did not wait: %v", err)
		default:
		}
		got, err := io.ReadAll(server)
		if !bytes.Equal(got, sent) || err != nil {
			t.Errorf("%d bytes of %d arrived, %v", len(got), len(sent), err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
		_ = server.Close()
	})
}

// Listen, Dial and Accept fail with the same errors as on a real network.
func TestDialFails(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := New(func(netip.Addr, netip.Addr) time.Duration { return time.Second })
		h := n.Host("10.0.0.1")
		l, err := n.Host("10.0.0.2").Listen("10.0.0.2:0")
		if err != nil {
			t.Fatal(err)
		}
		address := l.Addr().String()
		if _, err := n.Host("10.0.0.2").Listen(address); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("second Listen on an address: got %v, want EADDRINUSE", err)
		}
		if _, err := h.Listen(address); !errors.Is(err, syscall.EADDRNOTAVAIL) {
			t.Errorf("Listen on another host's address: got %v, want EADDRNOTAVAIL", err)
		}
		// A dial takes one round trip of 2 s, so it misses this deadline.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if _, err := h.Dial(ctx, address); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Dial past its deadline: got %v, want DeadlineExceeded", err)
		}
		cancel()
		unaccepted, err := h.Dial(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
		if _, err := unaccepted.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("Read on a connection that was never accepted: got %v, want EOF", err)
		}
		if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Accept on a closed listener: got %v, want ErrClosed", err)
		}
		if _, err := h.Dial(t.Context(), address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Dial without a listener: got %v, want ECONNREFUSED", err)
		}
		if _, err := h.Dial(t.Context(), "nowhere:1"); err == nil || err.Error() != `dial tcp: "nowhere:1": no such host` {
			t.Errorf("Dial of an unknown name: got %v, want no such host", err)
		}
	})
}
