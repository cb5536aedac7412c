package transport

import (
	"net"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The host of a suspended process acknowledges data until its buffer is full. That must not count as progress that extends a
// timeout.
func TestUnreadDataIsNoProgress(t *testing.T) {
	l := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	conn := testutil.Must(net.Dial("tcp", l.Addr().String()))
	defer conn.Close()
	// Nobody accepts or reads the connection, as if the process were suspended. sinceAcknowledged reports "no progress"
	// as a huge time, so any result below an hour means progress.
	testutil.Must(conn.Write([]byte{1}))
	if since := sinceAcknowledged(conn); since < time.Hour {
		t.Errorf("a trickle counts as an upload that was acknowledged %s ago", since)
	}
	// Write until the buffers of both sockets are full.
	testutil.NoError(t, conn.SetWriteDeadline(time.Now().Add(200*time.Millisecond)))
	for block := make([]byte, 1<<20); ; {
		if _, err := conn.Write(block); err != nil {
			break
		}
	}
	poll := time.Tick(10 * time.Millisecond)
	for deadline := time.Now().Add(time.Minute); sinceAcknowledged(conn) < time.Hour; <-poll {
		if time.Now().After(deadline) {
			t.Fatal("an upload into a full buffer still counts as progress")
		}
	}
}

// connection.socket finds the TCP socket of each kind of connection, whose wrappers differ.
func TestSocketIsFoundBeneathItsWrappers(t *testing.T) {
	socket := new(net.TCPConn)
	for name, wrapped := range map[string]raw{
		"leased":   hook(socket),
		"pooled":   routed{raw: hook(socket)},
		"accepted": &gated{hooked: &hooked{Conn: relayedConn{Conn: socket}}},
	} {
		if got := (&connection{raw: wrapped}).socket(); got != net.Conn(socket) {
			t.Errorf("%s: got %T, want the socket", name, got)
		}
	}
}
