package services

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/sockets"
)

// backlogPause is the time between attempts to connect to a Unix socket whose accept queue is full.
const backlogPause = 10 * time.Millisecond

// listen opens the address of a forward, which is a TCP address or a Unix socket.
func (s *Services) listen(_, address string) (net.Listener, error) {
	return sockets.ListenForward(address, s.Listen)
}

// dialBackend connects to the backend of a route. It passes a TCP address to DialBackend, and connects to a Unix
// socket itself, retrying while the socket's accept queue is full.
func (s *Services) dialBackend(ctx context.Context, address string) (net.Conn, error) {
	route := config.Rule{Address: address}
	if route.Socket() == "" {
		return s.DialBackend(ctx, address)
	}
	for ; ; time.Sleep(backlogPause) {
		if err := sockets.CheckBackends(s.Dir, route); err != nil { // a symbolic link may now lead to the admin socket
			return nil, err
		}
		if conn, err := new(net.Dialer).DialContext(ctx, "unix", route.Socket()); !errors.Is(err, syscall.EAGAIN) {
			return conn, err
		}
	}
}

// findListener implements [proxy.ListenerTable] for the addresses of dialBackend.
func (s *Services) findListener(ctx context.Context, address string) (sockets.Presence, netip.AddrPort) {
	route := config.Rule{Address: address}
	switch {
	case route.Socket() == "" && s.Listeners != nil:
		return s.Listeners(s.ResolveBackend(ctx, address))
	case route.Socket() != "" && sockets.CheckBackends(s.Dir, route) == nil:
		return sockets.UnixPresence(route.Socket()), netip.AddrPort{}
	}
	return sockets.PresenceUnknown, netip.AddrPort{}
}

// CheckMemberAddresses returns an error if a rule asks for member addresses, and the node cannot use them.
// customDial says whether the program has set Options.Dial, which takes no source address and must not be bypassed.
func CheckMemberAddresses(cfg config.Config, customDial bool) error {
	if i := slices.IndexFunc(cfg.Forwards, forMembers); i >= 0 {
		if err := sockets.CheckMemberAddresses(); err != nil {
			return fmt.Errorf("forward %q: cannot listen on %s, because %w", cfg.Forwards[i].Service, cfg.Forwards[i].Address, err)
		}
	}

	i := slices.IndexFunc(cfg.Routes, func(r config.Rule) bool { return r.MemberAddress })
	if i < 0 {
		return nil
	}
	if customDial {
		return fmt.Errorf("route %q: member_address cannot be combined with Options.Dial", cfg.Routes[i].Service)
	}
	if err := sockets.CheckMemberAddresses(); err != nil {
		return fmt.Errorf("route %q: remove member_address, because %w", cfg.Routes[i].Service, err)
	}
	return nil
}

// forMembers reports whether a forward listens on members:PORT.
func forMembers(forward config.Rule) bool { return forward.MemberPort() != "" }

// sharesMemberPort reports whether a route's backend is on this host, and has the port of a forward on members:PORT.
func (s *Services) sharesMemberPort(route config.Rule) bool {
	host, port, _ := net.SplitHostPort(route.Address)
	ip, _ := netip.ParseAddr(host)
	hasPort := func(forward config.Rule) bool { return forward.MemberPort() == port }
	return (ip.IsLoopback() || host == "localhost") && slices.ContainsFunc(s.Settings().Forwards, hasPort)
}
