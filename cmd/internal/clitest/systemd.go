package clitest

import (
	"net"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// ListenNotify opens a notification socket like that of systemd.
func ListenNotify(t *testing.T) (socket *net.UnixConn, path string) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("no datagram sockets")
	}
	path = filepath.Join(testenv.ShortTempDir(t), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return socket, path
}

// ReadNotification returns the next message sent to a socket from ListenNotify.
func ReadNotification(t *testing.T, socket *net.UnixConn) string {
	t.Helper()
	b := make([]byte, 256)
	_ = socket.SetReadDeadline(time.Now().Add(10 * time.Second))
	n, err := socket.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}
