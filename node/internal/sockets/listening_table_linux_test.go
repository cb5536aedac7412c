package sockets

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

// For each kind of listener and each loopback address, the table agrees with a connection.
func TestTCPAgreesWithConnections(t *testing.T) {
	for _, bound := range []struct{ network, address string }{
		{"tcp4", "127.0.0.1:0"}, {"tcp4", "127.0.0.2:0"}, {"tcp4", "0.0.0.0:0"}, {"tcp6", "[::1]:0"}, {"tcp6", "[::]:0"}, {"tcp", ":0"},
	} {
		t.Run(bound.network+" "+bound.address, func(t *testing.T) {
			l, err := net.Listen(bound.network, bound.address)
			if err != nil {
				t.Skip("this host lacks the address:", err)
			}
			defer l.Close()
			port := netip.MustParseAddrPort(l.Addr().String()).Port()

			rows, err := tcpListeners(port)
			if err != nil {
				t.Skip("this kernel has no table of listeners:", err)
			}
			if len(rows) != 1 {
				t.Skipf("another program uses the port too: %v", rows)
			}

			for _, host := range []string{"127.0.0.1", "127.0.0.2", "0.0.0.0", "::1", "::ffff:127.0.0.1"} {
				to := netip.AddrPortFrom(netip.MustParseAddr(host), port)
				got, _ := TCPPresence([]netip.AddrPort{to})

				want := Absent
				if conn, err := net.Dial("tcp", to.String()); err == nil {
					want = Present
					_ = conn.Close()
				}
				if got != want {
					t.Errorf("%s: got state %d, want %d", to, got, want)
				}
			}

			// A wildcard listener says nothing about the same port of another host.
			remote := netip.AddrPortFrom(netip.MustParseAddr("192.0.2.255"), port)
			if got, _ := TCPPresence([]netip.AddrPort{remote}); got != PresenceUnknown {
				t.Errorf("%s: got state %d, want Unknown", remote, got)
			}
		})
	}
}

// A Unix socket is present while it listens, also through a symbolic link. A file that it leaves behind does not count.
func TestUnix(t *testing.T) {
	t.Chdir(t.TempDir())
	expect := func(when, path string, want Presence) {
		t.Helper()
		got := UnixPresence(path)
		if got == PresenceUnknown {
			t.Skip("this kernel has no table of Unix sockets")
		}
		if got != want {
			t.Errorf("%s: got state %d, want %d", when, got, want)
		}
	}
	expect("without a file", "socket", Absent)

	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: "socket"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	link := filepath.Join(t.TempDir(), "link")
	target, _ := filepath.Abs("socket")
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	expect("while it listens", link, Present)

	l.SetUnlinkOnClose(false)
	_ = l.Close()
	expect("after it has closed", link, Absent)
}
