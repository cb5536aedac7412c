package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const (
	addPeerRoute   = "route add peer --protocol tcp --backend 127.0.0.1:7000 --allow role:db"
	addPeerForward = "forward add peer --protocol tcp --listen members:7000 --allow role:db --local"
)

// expectLine runs a command line, checks its exit status, and that its output has each of the wanted texts.
func (s *site) expectLine(line string, wantCode int, want ...string) {
	s.t.Helper()
	out, messages, code := s.tryLine(line)
	all := strings.Join(strings.Fields(out+" "+messages), " ") // without the line breaks of tables
	if code != wantCode {
		s.t.Errorf("%s: g2g %s: got the status %d, want %d: %s", s.name, line, code, wantCode, all)
	}
	for _, text := range want {
		if !strings.Contains(all, text) {
			s.t.Errorf("%s: g2g %s: got %q, want %q in it", s.name, line, all, text)
		}
	}
}

// serveEcho runs a server on the host that echoes each connection.
func (h *host) serveEcho(address string) net.Listener {
	h.t.Helper()
	l, err := listenOn(h, address)
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	return l
}

func expectEcho(t *testing.T, when string, conn net.Conn) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(clitest.Timeout))
	_, _ = conn.Write([]byte("x"))
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatalf("%s, the connection to %s has failed: %v", when, conn.RemoteAddr(), err)
	}
}

// Sessions and listeners outlast the restart of either node, and the commands name a member that is down.
func TestMemberAddressesSurviveRestarts(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l := newLab(t, 2)
	sites := l.sites()
	near, far := sites[0], sites[1]
	near.linkBinary()
	network(t, sites)
	for i, s := range sites {
		near.run("roles", "set", s.name, "db")
		l.hosts[i].serveEcho("127.0.0.1:7000")
		s.expectLine(addPeerRoute, 0)
	}
	near.expectLine(addPeerForward, 0)

	var status api.StatusView
	far.decode(&status, "status")
	near.expectLine("peers -o wide", 0, status.MemberAddress)
	near.expectLine("why peer", 0, "address "+status.MemberAddress+":7000")
	dial := func(address string) net.Conn {
		conn, err := dialOn(l.hosts[0])(t.Context(), "tcp", address+":7000")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	session := dial(status.MemberAddress)
	expectEcho(t, "at first", session)

	finish := near.restartSlowly()
	queued, own := dial(status.MemberAddress), dial(memberAddressOf(near, far))
	finish()
	expectEcho(t, "having waited in the queue", queued)

	// The sessions continue under the list that is in effect now, not the one with which they began.
	near.run("roles", "set", far.name, "db", "new")
	near.expectLine("forward add peer --listen members:7000 --replace --allow role:new --allow "+near.snapshot().Self.ID, 0)
	near.run("roles", "set", far.name, "new")
	far.restart()
	for _, conn := range []net.Conn{session, queued, own} {
		expectEcho(t, "after the restarts", conn)
	}

	far.kill()
	near.expectLine("why peer", cli.ExitUnhealthy, "unreachable (n1)", "start n1")
	near.expectLine("doctor", cli.ExitUnhealthy, "unreachable (n1)", "start n1")
}

// memberAddressOf returns the member address of a site, as another lists it.
func memberAddressOf(s, other *site) string {
	var peers []api.PeerView
	other.decode(&peers, "peers")
	peer, _ := api.Resolve(peers, s.name)
	return peer.MemberAddress
}

// A forward on members:PORT that cannot work on a host says why, and changes nothing.
func TestMemberAddressesNeedThePortAndTheRange(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	h := newLab(t, 1).hosts[0]
	s := h.site("db")
	network(t, []*site{s})
	s.run("roles", "set", "db", "db")
	s.expectLine(addPeerRoute, 0)
	file := filepath.Join(s.dir, config.FileName)
	before, _ := os.ReadFile(file)

	// As on macOS, the loopback interface has only 127.0.0.1.
	const changeLoopback = "ip address del 127.0.0.1/%d dev lo; ip address add 127.0.0.1/%d dev lo"
	h.sh(fmt.Sprintf(changeLoopback, 8, 32))
	s.expectLine(addPeerForward, cli.ExitFailed, "this host cannot bind the addresses in 127.128.0.0/9")
	h.sh(fmt.Sprintf(changeLoopback, 32, 8))

	const wildcard = "binds the wildcard address"
	server := h.serveEcho(":7000")
	s.expectLine(addPeerForward, cli.ExitFailed, wildcard, "bind only 127.0.0.1")
	if after, _ := os.ReadFile(file); string(after) != string(before) {
		t.Errorf("the refused commands have changed the file to\n%s", after)
	}

	// Once the node has the port, such a server cannot start.
	_ = server.Close()
	s.expectLine(addPeerForward, 0)
	s.expectLine("why peer", cli.ExitUnhealthy, wildcard, "bind only 127.0.0.1:7000")
	s.expectLine("doctor", cli.ExitUnhealthy, wildcard, "bind only 127.0.0.1:7000")

	s.expectLine(strings.Replace(addPeerForward, "7000", "7001", 1), 0)
	s.expectLine("forward remove peer --listen members:7001", 0)

	s.stop()
	h.serveEcho(":7000")
	s.expectLine("doctor", cli.ExitUnhealthy, wildcard, "bind only 127.0.0.1")
}
