package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// serveModes serves connections whose first line selects what the server does. "echo" echoes the input and then writes "bye",
// "close" writes "closed", and "reset" resets the connection. "sink" closes the output, reads the input to its end, and sends
// the number of bytes on sunk.
func serveModes(l net.Listener, sunk chan<- int64) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			in := bufio.NewReader(conn)
			switch mode, _ := in.ReadString('\n'); mode {
			case "echo\n":
				_, _ = io.Copy(conn, in)
				fmt.Fprint(conn, "bye")
			case "close\n":
				fmt.Fprint(conn, "closed")
			case "reset\n":
				_ = conn.(*net.TCPConn).SetLinger(0)
			case "sink\n":
				_ = conn.(*net.TCPConn).CloseWrite()
				n, _ := io.Copy(io.Discard, in)
				sunk <- n
			}
		}()
	}
}

// connectOnce runs g2g connect with the input in. It checks the exit code, that stdout equals wantOut, and that stderr
// contains wantMessage.
func (s *site) connectOnce(args string, in io.Reader, wantCode int, wantOut, wantMessage string) {
	s.t.Helper()
	c := s.command("g2g", append([]string{"connect", "--dir", s.dir}, strings.Fields(args)...)...)
	var stderr strings.Builder
	c.Stdin, c.Stderr = in, &stderr
	got, _ := c.Output()
	if c.ProcessState.ExitCode() != wantCode || string(got) != wantOut || !strings.Contains(stderr.String(), wantMessage) {
		s.t.Errorf("connect %s: %v, printed %.40q and %q; want code %d, %.40q and %q",
			args, c.ProcessState, got, &stderr, wantCode, wantOut, wantMessage)
	}
}

// connectOpen starts g2g connect, and returns once the service has echoed a line.
func (s *site) connectOpen(t *testing.T, args ...string) *exec.Cmd {
	c := s.command("g2g", append([]string{"connect", "--dir", s.dir}, args...)...)
	startConsole(t, c).ask("echo\nhello")
	return c
}

// wantExit waits for c to exit, and checks its exit code. cause names what should have ended it.
func wantExit(t *testing.T, cause string, c *exec.Cmd, code int) {
	t.Helper()
	defer time.AfterFunc(clitest.Timeout, func() { _ = c.Process.Kill() }).Stop()
	_ = c.Wait()
	if c.ProcessState.ExitCode() != code {
		t.Errorf("%s: %v, want code %d", cause, c.ProcessState, code)
	}
}

// TestConnectAndUnixSockets checks what g2g connect prints and how it exits, and then a tunnel between two Unix sockets.
func TestConnectAndUnixSockets(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	far, near := newSite(t, "far"), newSite(t, "near")
	near.env = append(near.env, "G2G_STOP_TIMEOUT=1s")
	network(t, []*site{far, near})
	backend, sunk := listenLoopback(t), make(chan int64, 1)
	go serveModes(backend, sunk)
	// far provides the TCP service s to members with the role app, and the gRPC service a.B.
	far.run("route", "add", "s", "--protocol", "tcp", "--backend", backend.Addr().String(), "--allow", "role:app")
	far.run("route", "add", "a.B", "--allow", "*", "--backend", backend.Addr().String(), "--no-health-check")
	near.awaitProviders("a.B", 1)

	// Each reason why a session cannot be opened has its own exit code and message. near does not have the role yet.
	near.connectOnce("s far", nil, 4, "", "g2g roles set "+near.ready["id"]+" app")
	near.connectOnce("s nobody", nil, 5, "", "no peer matches")
	near.connectOnce("s role:db", nil, 5, "", "role:db")
	near.connectOnce("s near", nil, 2, "", "the local node")
	near.connectOnce("s", nil, 2, "", "missing argument PEER")
	near.connectOnce("a.B far", nil, 1, "", "over gRPC")

	// With the role, sessions open, and the exit code shows how the backend ended them.
	far.run("roles", "set", "near", "app")
	large := strings.Repeat("x", 1<<20)
	near.run("forward", "add", "s", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "far")
	near.connectOnce("s", strings.NewReader("echo\n"+large), 0, large+"bye", "connected to far")
	near.connectOnce("s far", strings.NewReader("reset\n"), 1, "", "reset")
	near.connectOnce("s far", strings.NewReader("close\n"), 0, "closed", "")
	var many sync.WaitGroup
	for range 50 { // more than the queries that one member may run at once
		many.Go(func() { near.connectOnce("s far", strings.NewReader("close\n"), 0, "closed", "") })
	}
	many.Wait()

	// Input still arrives after the service's half-close has ended the output.
	c := near.command("g2g", "connect", "--dir", near.dir, "s", "far")
	in, _ := c.StdinPipe()
	out, _ := c.StdoutPipe()
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(in, "sink")
	_, _ = io.Copy(io.Discard, out)
	fmt.Fprint(in, large)
	_ = in.Close()
	wantExit(t, "the end of input", c, 0)
	if <-sunk != int64(len(large)) {
		t.Error("the input after the service's half-close was lost")
	}

	c = near.connectOpen(t, "s", "far")
	_ = c.Process.Signal(syscall.SIGHUP)
	wantExit(t, "SIGHUP", c, 130)

	// If the command names no peer, the allow lists of the service's forwards apply. A new list that excludes far ends the
	// open session, and prevents new ones.
	c = near.connectOpen(t, "s")
	near.run("forward", "add", "s", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "role:db", "--source", "127.0.0.5", "--replace")
	wantExit(t, "a new list", c, 4)
	near.connectOnce("s", nil, 4, "", "excluded")

	// Replacing the forward's address keeps its --source.
	near.run("forward", "add", "s", "--replace", "--listen", "127.0.0.2:0")
	clitest.WantContains(t, near.run("forward", "list"), "from: 127.0.0.5")

	socket := checkUnixSockets(t, far, near)

	c = near.connectOpen(t, "s", "far")
	near.stop()
	wantExit(t, "a stopped node", c, 3)
	if _, err := os.Lstat(socket); err == nil {
		t.Error("the stopped node left its socket behind")
	}
}

// checkUnixSockets checks a tunnel whose forward and backend are Unix sockets. It returns the path of the forward's socket.
func checkUnixSockets(t *testing.T, far, near *site) string {
	dir := testenv.ShortTempDir(t)
	socket, target := filepath.Join(dir, "forward"), filepath.Join(dir, "backend")
	backend, err := net.Listen("unix", target)
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	go serveModes(backend, nil)
	far.run("route", "add", "u", "--protocol", "tcp", "--backend", "unix:"+target, "--allow", "near")
	near.awaitProviders("u", 1)
	// The socket has the mode that --socket-mode gives, or 0600 if that flag is empty.
	for _, mode := range []os.FileMode{0o660, 0o600} {
		near.run("forward", "add", "u", "--replace", "--protocol", "tcp", "--listen", "unix:"+socket, "--allow", "far",
			"--socket-mode", map[os.FileMode]string{0o660: "0660"}[mode])
		if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != mode {
			t.Fatalf("socket: %v, %v; want mode %o", info, err, mode)
		}
	}
	// g2g why reports a deleted socket, and a reload creates it again.
	_ = os.Remove(socket)
	if out, err := near.command("g2g", "why", "--service", "u", "--dir", near.dir).CombinedOutput(); err == nil || !strings.Contains(string(out), "g2g reload") {
		t.Errorf("why with a deleted socket: %v: %s", err, out)
	}
	near.run("reload")
	conn, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "echo\nhello ")
	_ = conn.(*net.UnixConn).CloseWrite()
	if got, err := io.ReadAll(conn); err != nil || string(got) != "hello bye" {
		t.Errorf("read %q (%v), want %q", got, err, "hello bye")
	}

	// A backend that has become a link to the admin socket is not dialed.
	_ = backend.Close()
	if err := os.Symlink(filepath.Join(far.dir, "admin.sock"), target); err != nil {
		t.Fatal(err)
	}
	near.connectOnce("u far", nil, 3, "", "backend")
	return socket
}
