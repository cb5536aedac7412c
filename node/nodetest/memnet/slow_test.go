package memnet

import (
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// Bytes arrive in order, however much the latency varies.
func TestJitterKeepsTheOrder(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 1))
		n := New(func(netip.Addr, netip.Addr) time.Duration { return time.Duration(r.IntN(50)) * time.Millisecond })
		sender, receiver := connected(t, n)
		go func() {
			for i := range 100 {
				sender.Write([]byte{byte(i)})
				time.Sleep(time.Millisecond)
			}
			sender.Close()
		}()
		got, err := io.ReadAll(receiver)
		if err != nil || len(got) != 100 {
			t.Fatalf("read %d bytes, %v; want 100", len(got), err)
		}
		for i, x := range got {
			if int(x) != i {
				t.Fatalf("byte %d arrived at position %d", x, i)
			}
		}
		receiver.Close()
		time.Sleep(time.Second) // lets the close arrive before the bubble ends
	})
}

// connected opens a connection between two hosts and returns both ends.
func connected(t *testing.T, n *Network) (dialled, accepted net.Conn) {
	t.Helper()
	l, err := n.Host("10.0.0.2").Listen(":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if dialled, err = n.Host("10.0.0.1").Dial(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if accepted, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return dialled, accepted
}

// Slow adds a delay in each direction, which may change while the connection is open.
func TestSlow(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		client, server := connected(t, New(nil))
		var outbound time.Duration
		back := 50 * time.Millisecond
		slowClient := Slow(client, func() time.Duration { return outbound }, func() time.Duration { return back })
		go func() { // the other end answers at once
			b := make([]byte, 16)
			for {
				n, err := server.Read(b)
				if err != nil {
					server.Write([]byte("bye"))
					server.Close()
					return
				}
				server.Write(b[:n])
			}
		}()
		b := make([]byte, 16)
		for _, delay := range []time.Duration{30 * time.Millisecond, 30 * time.Millisecond, 70 * time.Millisecond} { // the outbound delay grows
			outbound = delay
			want := outbound + back
			began := time.Now()
			if _, err := slowClient.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			if n, err := slowClient.Read(b); err != nil || string(b[:n]) != "x" {
				t.Fatalf("Read = %q, %v; want x", b[:n], err)
			}
			if got := time.Since(began); got != want {
				t.Errorf("a round trip of %s, want %s", got, want)
			}
		}
		_ = slowClient.Close()
		time.Sleep(time.Second) // lets the close arrive before the bubble ends
	})
}
