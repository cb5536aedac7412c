package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// A natSite is a node on its own host behind its own router.
type natSite struct {
	*site
	host   *host
	router *natRouter
}

// twoNATs is a lab with public addresses. Its routers preserve ports and drop unexpected SYNs.
//
//	caller - NAT -+- NAT - edge
//	            relay
type twoNATs struct {
	*lab
	relay        *site
	relayHost    *host
	caller, edge natSite
	callerMode   string

	nebulas map[*host]nebula // see startNebula
}

// A nebula is a running Nebula, and the script that has started it.
type nebula struct {
	script  string
	process *os.Process
}

// newTwoNATs creates the hosts of a public relay, and of a caller and an edge that are each behind a NAT. A test can change
// routers and settings before it calls start.
func newTwoNATs(t testing.TB) *twoNATs {
	t.Helper()
	n := &twoNATs{lab: newLab(t, 0), callerMode: "server"}
	n.public = true
	behindNAT := func(name, subnet string) natSite {
		r := n.addNAT(subnet)
		h := r.addHost()
		return natSite{h.site(name), h, r}
	}
	n.relayHost = n.add()
	n.relay, n.caller, n.edge = n.relayHost.site("relay"), behindNAT("caller", "192.168.1"), behindNAT("edge", "192.168.2")
	return n
}

// start runs the three nodes, and returns once the edge is reachable through the relay.
func (n *twoNATs) start() {
	n.t.Helper()
	n.relay.found()
	n.relay.start()
	startMembers(n.relay, n.edge.site)
	n.caller.run("join", n.relay.run("nominate", "-q", "--mode", n.callerMode), "-q", "--name", n.caller.name)
	n.caller.start()
	n.edge.awaitRelay(n.relay)
}

// listen opens a port on all addresses of the host until the test ends.
func (h *host) listen() (l net.Listener, port string) {
	h.t.Helper()
	l, err := listenOn(h, "0.0.0.0:0")
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { _ = l.Close() })
	_, port, _ = net.SplitHostPort(l.Addr().String())
	return l, port
}

// tunnel forwards to a port on the edge's host, and returns the address on the caller's host.
func (n *twoNATs) tunnel(port string) string {
	n.t.Helper()
	// The allow lists use node IDs, because a name would not resolve until every member has a relay.
	caller, edge := n.caller.snapshot().Self.ID, n.edge.snapshot().Self.ID
	n.edge.run("route", "add", "backend", "--protocol", "tcp", "--backend", "127.0.0.1:"+port, "--allow", caller)
	n.caller.awaitProviders("backend", 1)
	return n.caller.run("forward", "add", "backend", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", edge, "-o", "name")
}

// openEcho connects from the caller's host to an echo server. It retries until a byte comes back.
func (n *twoNATs) openEcho(address string) (conn net.Conn) {
	n.t.Helper()
	pollUntil(n.t, clitest.Timeout, func() (err error) {
		if conn, err = dialOn(n.caller.host)(n.t.Context(), "tcp", address); err != nil {
			return err
		}
		if err = echoRandom(conn, 1); err != nil {
			_ = conn.Close()
		}
		return err
	})
	n.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// echoRandom sends random letters to an echo server, and verifies what comes back.
func echoRandom(conn net.Conn, size int) error {
	var sent []byte
	for len(sent) < size {
		sent = append(sent, rand.Text()...)
	}
	_ = conn.SetDeadline(time.Now().Add(clitest.Timeout))
	go func() { _, _ = conn.Write(sent[:size]) }() // if it fails, so does the read
	received := make([]byte, size)
	if _, err := io.ReadFull(conn, received); err != nil {
		return fmt.Errorf("read the echo: %w", err)
	}
	if !bytes.Equal(received, sent[:size]) {
		return errors.New("the echo differs from what was sent")
	}
	return nil
}
