package services

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
)

// backlogPause is the time between attempts to connect to a Unix socket whose accept queue is full.
const backlogPause = 10 * time.Millisecond

// listen opens the address of a forward, which is a TCP address or a Unix socket.
func (s *Services) listen(_, address string) (net.Listener, error) {
	return admin.ListenForward(address, s.Listen)
}

// dialBackend connects to the backend of a route. It passes a TCP address to Options.Dial, and connects to a Unix
// socket itself, retrying while the socket's accept queue is full.
func (s *Services) dialBackend(ctx context.Context, address string) (net.Conn, error) {
	route := config.Passage{Address: address}
	if route.Socket() == "" {
		return s.Dial(ctx, address)
	}
	for ; ; time.Sleep(backlogPause) {
		if err := admin.CheckBackends(s.Dir, route); err != nil { // a symbolic link may now lead to the admin socket
			return nil, err
		}
		if conn, err := new(net.Dialer).DialContext(ctx, "unix", route.Socket()); !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
	}
}
