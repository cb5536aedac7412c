package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// loneNode starts a network of one node.
func loneNode(t testing.TB) *site {
	t.Helper()
	s := newSite(t, "lone")
	s.found()
	s.start()
	return s
}

// A tunnel to the node's own route starts with a PROXY header that names the node itself.
func TestLocalTunnelSendsAProxyHeader(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	backend := listenLoopback(t)
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			go func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn)
			}()
		}
	}()
	s := loneNode(t)
	s.run("route", "add", "echo", "--protocol", "tcp", "--backend", backend.Addr().String(), "--proxy-protocol", "--allow", s.name)
	address := s.run("forward", "add", "echo", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--local", "--allow", s.name, "-o", "name")
	conn := dialTCP(t, address)
	fmt.Fprint(conn, "payload")
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)

	// The signature is followed by version 2 with the command PROXY, TCP over IPv6, and the length of the rest.
	rest, isHeader := bytes.CutPrefix(got, []byte("\r\n\r\n\x00\r\nQUIT\n\x21\x21"))
	if err != nil || !isHeader || len(rest) < 2 {
		t.Fatalf("the backend received %q (%v), want a PROXY header", got, err)
	}
	fields, hasPayload := bytes.CutSuffix(rest[2:], []byte("payload"))
	if !hasPayload || len(fields) != int(binary.BigEndian.Uint16(rest)) {
		t.Fatalf("the backend received %q, want the payload right after the header", got)
	}
	if !bytes.HasPrefix(fields, net.IPv6unspecified) || !bytes.Contains(fields, []byte(s.ready["id"])) {
		t.Errorf("the header has the fields %q, want the source :: and the ID %s", fields, s.ready["id"])
	}
}

// A route's backend is the node's own forward, under a name that validation does not recognize. Calls fail, and do not multiply.
func TestLocalRouteRefusesLoops(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for protocol, flags := range map[string][]string{"tcp": {"--local"}, "grpc": {"--local"}, "grpc-app": nil} {
		for _, alias := range []string{"host name", "symbolic link"} {
			t.Run(protocol+"/"+alias, func(t *testing.T) {
				t.Parallel()
				s, dir := loneNode(t), testenv.ShortTempDir(t)
				listen := "127.0.0.1:0"
				if alias == "symbolic link" {
					listen = "unix:" + filepath.Join(dir, "socket")
				}
				rule := []string{"add", loadService, "--protocol", protocol, "--allow", s.name}
				address := s.run("forward", slices.Concat(rule, flags, []string{"--listen", listen, "-o", "name"})...)
				s.run("route", append(rule, "--backend", aliasOf(t, address))...)
				for range 3 {
					checkCallFails(t, protocol, address)
				}
				// An unchecked loop would reach the limit of 1,024 calls in flight.
				if calls, _ := s.finishedCalls(); calls > 50 {
					t.Errorf("three calls have led to %d, want at most 50", calls)
				}
				why, _ := s.command("g2g", "why", "--dir", s.dir, loadService).CombinedOutput()
				if !strings.Contains(string(why), "would loop") {
					t.Errorf("g2g why does not report the loop:\n%s", why)
				}
			})
		}
	}
}

// aliasOf returns another address that leads to the same listener.
func aliasOf(t *testing.T, address string) string {
	socket, isSocket := strings.CutPrefix(address, "unix:")
	if !isSocket {
		return strings.Replace(address, "127.0.0.1", "localhost", 1)
	}
	if err := os.Symlink(socket, socket+".link"); err != nil {
		t.Fatal(err)
	}
	return address + ".link"
}

// checkCallFails checks that a forward ends a call or a connection without an answer, before the client's deadline.
func checkCallFails(t *testing.T, protocol, address string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		if socket, isSocket := strings.CutPrefix(address, "unix:"); isSocket {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if protocol != "tcp" {
		conn := dialGRPC(t, "forward", grpc.WithContextDialer(dial))
		err := conn.Invoke(ctx, echoMethod, wrapperspb.Bytes(nil), new(wrapperspb.BytesValue))
		if status.Code(err) != codes.Unavailable {
			t.Errorf("the call ended with %v, want UNAVAILABLE", err)
		}
		return
	}
	conn, err := dial(ctx, "")
	if errors.Is(err, syscall.ECONNRESET) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(clitest.Timeout))
	if got, err := io.ReadAll(conn); len(got) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection carried %q and ended with %v, want it closed without data", got, err)
	}
}
