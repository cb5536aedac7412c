package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// pair starts a network of two nodes.
func pair(t testing.TB) (far, near *site) {
	t.Helper()
	far, near = newSite(t, "far"), newSite(t, "near")
	network(t, []*site{far, near})
	return far, near
}

// connect routes a service on far, forwards it on near, and returns the forward's address.
func connect(far, near *site, protocol, service, backend string, flags ...string) string {
	far.t.Helper()
	far.run("route", append([]string{"add", service, "--protocol", protocol, "--backend", backend, "--allow", near.name}, flags...)...)
	near.awaitProviders(service, 1)
	return near.run("forward", append([]string{"add", service, "--protocol", protocol, "--listen", "127.0.0.1:0", "--allow", far.name, "-o", "name"}, flags...)...)
}

func listenLoopback(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// startServer runs a server that cannot listen on port 0 itself, and returns its address once ready
// succeeds. It tries another port if the first was taken in the meantime.
func startServer(t testing.TB, server, ready func(port string) *exec.Cmd) string {
	t.Helper()
	var output strings.Builder
	for range 3 {
		l := listenLoopback(t)
		_, port, _ := net.SplitHostPort(l.Addr().String())
		_ = l.Close()
		c := server(port)
		c.Stdout, c.Stderr, c.WaitDelay = &output, &output, time.Second
		if c.SysProcAttr == nil {
			bench.KillWithParent(c)
		}
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		exited := make(chan struct{})
		go func() {
			_ = c.Wait()
			close(exited)
		}()
		t.Cleanup(func() {
			_ = c.Process.Signal(syscall.SIGINT)
			<-exited
		})
		if awaitReady(exited, func() bool { return ready(port).Run() == nil }) {
			return l.Addr().String()
		}
		_ = c.Process.Kill()
		<-exited
	}
	t.Fatalf("the server did not start:\n%s", output.String())
	return ""
}

// awaitReady polls ready until it returns true, and reports whether it did. It gives up after clitest.Timeout, or when exited
// is closed. exited may be nil.
func awaitReady(exited <-chan struct{}, ready func() bool) bool {
	ticker, timeout := time.NewTicker(50*time.Millisecond), time.After(clitest.Timeout)
	defer ticker.Stop()
	for !ready() {
		select {
		case <-ticker.C:
		case <-exited:
			return false
		case <-timeout:
			return false
		}
	}
	return true
}

// psql returns a client of the test database on a loopback port, which prints only the values of results.
func psql(port string, args ...string) *exec.Cmd {
	return exec.Command("psql", append([]string{"-XAt", "-h", "127.0.0.1", "-p", port, "-U", "g2g", "postgres"}, args...)...)
}

// startPostgres runs a PostgreSQL server with an empty database until the test ends, and returns its address.
func startPostgres(t *testing.T) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		testenv.Missing(t, "Debian's postgresql package is not installed")
	}
	dir, err := os.MkdirTemp("", "postgres") //nolint:usetesting // another user cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		nobody, err := user.Lookup("nobody")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(nobody.Uid)
		if err := os.Chown(dir, uid, uid); err != nil {
			t.Fatal(err)
		}
		attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}
	}
	command := func(program string, args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(filepath.Dir(found[0]), program), append(args, "-D", dir)...)
		c.SysProcAttr, c.Dir = attr, dir
		return c
	}
	if out, err := command("initdb", "--no-sync", "--no-locale", "-A", "trust", "-U", "g2g").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	return startServer(t, func(port string) *exec.Cmd {
		return command("postgres", "-F", "-h", "127.0.0.1", "-p", port, "-k", dir)
	},
		func(port string) *exec.Cmd { return psql(port, "-c", "select 1") })
}

// A console is a client process, such as psql or a shell, that reads commands from a pipe.
type console struct {
	t   testing.TB
	in  io.Writer
	out *bufio.Reader
}

// startConsole starts c, and kills it when the test ends. The console reads both its stdout and its stderr.
func startConsole(t testing.TB, c *exec.Cmd) console {
	t.Helper()
	bench.KillWithParent(c)
	in, _ := c.StdinPipe()
	out, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	c.Stdout, c.Stderr = w, w
	if err := errors.Join(c.Start(), out.SetReadDeadline(time.Now().Add(5*clitest.Timeout))); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _, _ = c.Process.Kill(), c.Wait(), out.Close()
	})
	return console{t, in, bufio.NewReader(out)}
}

// ask sends a command, and returns the next line of output.
func (c console) ask(command string) string {
	fmt.Fprintln(c.in, command)
	return c.line()
}

func (c console) line() string {
	line, err := c.out.ReadString('\n')
	if err != nil {
		c.t.Fatalf("the client printed %q: %v", line, err)
	}
	return strings.TrimSpace(line)
}

// PostgreSQL and Redis sessions through tunnels survive certificate rotations and reloads, and end when the caller is evicted.
// Unchanged session IDs show that neither client has reconnected.
func TestDatabaseSessions(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "psql", "redis-server", "redis-cli")
	far, near := pair(t)
	redis := startServer(t,
		func(port string) *exec.Cmd {
			return exec.Command("redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "")
		},
		func(port string) *exec.Cmd { return exec.Command("redis-cli", "-p", port, "ping") })
	_, pgPort, _ := net.SplitHostPort(connect(far, near, "tcp", "postgres", startPostgres(t)))
	_, redisPort, _ := net.SplitHostPort(connect(far, near, "tcp", "redis-cache", redis))
	pg, redisClient := startConsole(t, psql(pgPort)), startConsole(t, exec.Command("redis-cli", "-p", redisPort))
	sessionIDs := func() string { return pg.ask("select pg_backend_pid();") + " " + redisClient.ask("client id") }
	firstIDs := sessionIDs()
	if _, err := fmt.Sscanf(firstIDs, "%d %d", new(int), new(int)); err != nil {
		t.Fatalf("the session IDs are %q", firstIDs)
	}
	for i := range 3 {
		for _, s := range []*site{far, near} {
			s.run("cert", "rotate")
		}
		connect(far, near, "tcp", fmt.Sprint("other", i), redis) // reloads both nodes
		if now := sessionIDs(); now != firstIDs {
			t.Fatalf("after %d rotations, the session IDs are %q instead of %q", i+1, now, firstIDs)
		}
	}

	// Leave both clients waiting for their servers, so that they report the end of the connection at once.
	fmt.Fprintln(pg.in, `select 'waiting'; select pg_sleep(600);`)
	fmt.Fprintln(redisClient.in, "monitor")
	_, _ = pg.line(), redisClient.line()
	began := time.Now()
	far.run("evict", near.name, "--yes")
	for _, c := range []console{pg, redisClient} {
		if line := c.line(); !strings.Contains(strings.ToLower(line), "connection") {
			t.Errorf("after the eviction, a client printed %q", line)
		}
	}
	t.Logf("both sessions ended %s after g2g evict started", time.Since(began))
}

// streamRandom writes size bytes to each connection of l. It sends the checksum of each complete transfer on the returned
// channel.
func streamRandom(l net.Listener, size int64) <-chan uint32 {
	sums := make(chan uint32, 8)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			sum := crc32.NewIEEE()
			_, err = io.CopyN(io.MultiWriter(conn, sum), rand.NewChaCha8([32]byte{}), size)
			_ = conn.Close()
			if err == nil { // adding a route or a forward tests it with a connection that ends early
				sums <- sum.Sum32()
			}
		}
	}()
	return sums
}

func dialTCP(t testing.TB, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(5 * clitest.Timeout))
	return conn
}

// A download of 1 GiB through a tunnel arrives intact. If either node is killed during a download, the client sees a reset,
// and so cannot take the partial data for complete.
func TestLargeTransfer(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	size := int64(1 << 30)
	if testenv.Race {
		size = 64 << 20
	}
	far, near := pair(t)
	l := listenLoopback(t)
	sums := streamRandom(l, size)
	address := connect(far, near, "tcp", "files", l.Addr().String())
	sum := crc32.NewIEEE()
	if n, err := io.Copy(sum, dialTCP(t, address)); err != nil || n != size || sum.Sum32() != <-sums {
		t.Fatalf("received %d of %d bytes, with checksum %x: %v", n, size, sum.Sum32(), err)
	}
	for _, victim := range []*site{far, near} {
		conn := dialTCP(t, address)
		if _, err := io.CopyN(io.Discard, conn, 1<<20); err != nil {
			t.Fatal(err)
		}
		victim.kill()
		if _, err := io.Copy(io.Discard, conn); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after %s was killed, the transfer ended with %v, want ECONNRESET", victim.name, err)
		}
		// Restore the tunnel for the next round, and wait until it works.
		if victim == far {
			far.start()
			near.run("forward", "add", "files", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "*", "--wait", "--replace")
		}
	}
}
