package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

type restartResult struct {
	Program, Release  string
	Kept, Paused, Cut int
}

// tryRestart runs g2g restart with this tree's binary, and returns its messages and exit status too.
func (s *site) tryRestart() (result restartResult, messages string, code int) {
	own := *s
	own.binary = ""
	c := own.command("g2g", "restart", "--dir", s.dir, "-o", "json")
	var stderr strings.Builder
	c.Stderr = &stderr
	out, _ := c.Output()
	_ = json.Unmarshal(out, &result) // it stays empty after a failure
	return result, stderr.String(), c.ProcessState.ExitCode()
}

// restart restarts the node in place. Any goroutine may call it.
func (s *site) restart() (restartResult, string) {
	result, messages, code := s.tryRestart()
	if code != 0 {
		s.t.Errorf("%s: g2g restart: got exit status %d and %q, want success", s.name, code, messages)
	}
	return result, messages
}

// linkBinary makes the site run g2g through a symbolic link, which replaceBinary can replace.
func (s *site) linkBinary() {
	dir := s.t.TempDir()
	s.binary = filepath.Join(dir, "g2g")
	s.env = append(s.env, "PATH="+dir+":"+os.Getenv("PATH")) // testscript reduces the first argument to the name
	s.replaceBinary("")
}

// replaceBinary installs a file with the contents, as an upgrade would. Without contents, it installs g2g itself.
func (s *site) replaceBinary(contents string) {
	s.t.Helper()
	_ = os.Remove(s.binary)
	var err error
	if contents == "" {
		err = os.Symlink(pathOfG2G(s.t), s.binary)
	} else {
		// Another test's child must not inherit the file while it is open for writing, or it could not be executed.
		syscall.ForkLock.RLock()
		err = os.WriteFile(s.binary, []byte(contents), 0o700) //nolint:gosec // it must be executable
		syscall.ForkLock.RUnlock()
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// runBeforeStart installs a g2g that runs a shell command after its check has passed and the node has stopped.
func (s *site) runBeforeStart(command string) {
	s.replaceBinary(fmt.Sprintf("#!/bin/sh\n[ -z \"$_G2G_HANDOVER\" ] || { %s; }\nexec %s \"$@\"\n", command, pathOfG2G(s.t)))
}

// restartSlowly starts a restart, and returns once the old program is gone. The new one starts when finish is called.
func (s *site) restartSlowly() (finish func() (messages string)) {
	dir := s.t.TempDir()
	stopped, proceed := filepath.Join(dir, "stopped"), filepath.Join(dir, "proceed")
	s.runBeforeStart(fmt.Sprintf("touch %s; until [ -e %s ]; do sleep 0.02; done", stopped, proceed))
	ended := make(chan string, 1)
	go func() {
		_, messages := s.restart()
		ended <- messages
	}()
	pollUntil(s.t, clitest.Timeout, func() error { return errorOf(os.Stat(stopped)) })

	return func() string {
		if err := os.WriteFile(proceed, nil, 0o600); err != nil {
			s.t.Fatal(err)
		}
		defer s.replaceBinary("")
		return <-ended
	}
}

func errorOf[T any](_ T, err error) error { return err }

func pathOfG2G(t testing.TB) string {
	path, err := exec.LookPath("g2g")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// A restartPair is a provider and a caller whose binaries can be replaced, with a forward to a backend that hands its
// connections to the test.
type restartPair struct {
	t                *testing.T
	far, near        *site
	backend, forward string
	accepted         chan net.Conn
}

// startRestartPair makes a third node the founder, so that it can remove either of the two.
func startRestartPair(t *testing.T) (p *restartPair, founder *site) {
	testenv.Long(t)
	parallel(t)
	founder = newSite(t, "founder")
	p = &restartPair{t: t, far: newSite(t, "far"), near: newSite(t, "near"), accepted: make(chan net.Conn, 100)}
	p.far.linkBinary()
	p.near.linkBinary()
	network(t, []*site{founder, p.far, p.near})

	backend := listenLoopback(t)
	p.backend = backend.Addr().String()
	go func() {
		for conn, err := backend.Accept(); err == nil; conn, err = backend.Accept() {
			go func() {
				if _, err := conn.Read(make([]byte, 1)); err != nil { // a test of the path sends nothing
					_ = conn.Close()
					return
				}
				p.accepted <- conn
			}()
		}
	}()
	p.far.run("route", "add", "lines", "--protocol", "tcp", "--backend", p.backend, "--allow", "*")
	p.near.awaitProviders("lines", 1)
	p.forward = p.near.run("forward", "add", "lines", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "*", "-o", "name")
	return p, founder
}

// A linkedEnds is both ends of one connection through g2g.
type linkedEnds struct{ client, server net.Conn }

func (p *restartPair) open() linkedEnds {
	p.t.Helper()
	ends := linkedEnds{client: dialTCP(p.t, p.forward)}
	fmt.Fprintln(ends.client)
	select {
	case ends.server = <-p.accepted:
	case <-time.After(clitest.Timeout):
		p.t.Fatal("the connection has not reached the backend")
	}
	p.t.Cleanup(func() { _ = ends.server.Close() })
	_ = ends.server.SetDeadline(time.Now().Add(5 * clitest.Timeout))
	p.wantOpen(ends, "at first")
	return ends
}

// awaitPath waits until a connection through the forward works.
func (p *restartPair) awaitPath() {
	p.t.Helper()
	pollUntil(p.t, clitest.Timeout, func() error {
		conn := dialTCP(p.t, p.forward)
		defer conn.Close()
		_ = conn.(*net.TCPConn).CloseWrite()
		return errorOf(io.ReadAll(conn))
	})
}

// wantOpen checks that a byte passes in each direction.
func (p *restartPair) wantOpen(ends linkedEnds, when string) {
	p.t.Helper()
	for _, direction := range [][2]net.Conn{{ends.client, ends.server}, {ends.server, ends.client}} {
		_, writeErr := direction[0].Write([]byte("x"))
		if err := errors.Join(writeErr, errorOf(direction[1].Read(make([]byte, 1)))); err != nil {
			p.t.Fatalf("%s, the connection has failed: %v", when, err)
		}
	}
}

// wantReset checks that a connection fails without delivering a byte.
func wantReset(t *testing.T, conn net.Conn, whose string) {
	t.Helper()
	n, err := conn.Read(make([]byte, 1))
	if n > 0 || !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("%s read: got %d bytes and %v, want a reset", whose, n, err)
	}
}

func (s *site) starts() int {
	log, _ := os.ReadFile(s.log)
	return strings.Count(string(log), "routing service to backend\" service=lines") + strings.Count(string(log), "to service\" service=lines")
}

func TestRestartRefusesWhatCouldNotStart(t *testing.T) {
	p, _ := startRestartPair(t)
	s, ends := p.near, p.open()
	path := filepath.Join(s.dir, config.FileName)
	original, _ := os.ReadFile(path)
	key, state := filepath.Join(s.dir, store.IdentityFile), filepath.Join(s.dir, store.StateFile)
	binary, _ := os.ReadFile(pathOfG2G(t))
	busy := listenLoopback(t).Addr().String()
	prepend := func(text string) func() {
		return func() { _ = clitest.WriteFile(s.dir, config.FileName, text+"\n"+string(original)) }
	}
	forward := func(address string) func() {
		return func() {
			s.configure(fmt.Sprintf("[[forward]]\nservice = 'other'\nprotocol = 'tcp'\nlisten = '%s'\nallow = ['*']\n", address))
		}
	}

	for _, c := range []struct {
		name  string
		spoil func()
		want  string
	}{
		{"an unknown setting", prepend("nonsense = 1"), `unknown key "nonsense"`},
		{"an emptied file", func() { _ = os.Truncate(path, 0) }, "missing or empty"},
		{"a busy monitoring port", prepend("monitor.listen = '" + busy + "'"), "address already in use"},
		{"a busy forward", forward(busy), "address already in use"},
		{"a socket in a missing directory", forward("unix:/nonexistent/other.sock"), "no such file"},
		{"a key that others can read", func() { _ = os.Chmod(key, 0o604) }, "identity.key"},
		{"a moved database", func() { _ = os.Rename(state, state+".moved") }, "replaced or deleted"},
		{"a missing binary", func() { _ = os.Remove(s.binary) }, "find the new binary"},
		{"a truncated binary", func() { s.replaceBinary(string(binary[:len(binary)/4])) }, "does not run"},
		{"another program", func() { s.replaceBinary("#!/bin/sh\n") }, "too old or not g2g"},
	} {
		c.spoil()
		if _, messages, code := s.tryRestart(); code != cli.ExitFailed || !strings.Contains(messages, c.want) {
			t.Errorf("%s: got exit status %d and %q, want 1 and %q", c.name, code, messages, c.want)
		}
		p.wantOpen(ends, "after "+c.name)
		_ = clitest.WriteFile(s.dir, config.FileName, string(original))
		_ = os.Chmod(key, 0o600)
		_ = os.Rename(state+".moved", state)
		s.replaceBinary("")
	}
	if got := s.starts(); got != 1 {
		t.Errorf("the node has started %d times, want once", got)
	}

	if result, _ := s.restart(); result.Program != s.binary || result.Kept != 1 {
		t.Errorf("after the refusals: got %+v, want %s with one connection", result, s.binary)
	}
	p.wantOpen(ends, "after the restart")
}

// What happens between the check and the start must not lock the operator out.
func TestRestartReturnsToThePreviousSettings(t *testing.T) {
	p, _ := startRestartPair(t)
	s, ends := p.far, p.open()
	path := filepath.Join(s.dir, config.FileName)
	original, _ := os.ReadFile(path)
	wantFailure := func(want string) {
		t.Helper()
		if _, messages, code := s.tryRestart(); code != cli.ExitFailed || !strings.Contains(messages, want) {
			t.Errorf("got exit status %d and %q, want 1 and %q", code, messages, want)
		}
		_ = clitest.WriteFile(s.dir, config.FileName, string(original))
	}

	s.runBeforeStart("echo nonsense >>" + path)
	wantFailure("uses the previous ones")
	p.wantOpen(ends, "after an invalid file")

	s.replaceBinary(fmt.Sprintf("#!/bin/sh\nrm \"$0\"\nexec %s \"$@\"\n", pathOfG2G(t)))
	wantFailure("the old program goes on")
	p.wantOpen(ends, "after the binary has vanished")

	busy := listenLoopback(t).Addr().String()
	s.runBeforeStart(fmt.Sprintf(`printf '[[forward]]\nservice = "a.B"\nlisten = %q\nallow = ["*"]\n' >>%s`, busy, path))
	wantFailure("address already in use")
	pollUntil(t, clitest.Timeout, func() error { return p.near.ping(s) })

	s.replaceBinary("")
	s.restart()
}

// While no program runs, the ports queue, the directory stays locked, and SIGHUP does no harm.
func TestRestartLeavesNoGap(t *testing.T) {
	p, _ := startRestartPair(t)
	s := p.near
	s.run("config", "set", "monitor.listen", "127.0.0.1:0")
	s.run("tags", "set", "stored=1", "yielding=1")
	s.run("config", "set", "tags", "yielding=2", "--no-reload")
	_, messages := s.restart()
	clitest.WantContains(t, messages, "to restore them, run g2g tags set yielding=1")
	clitest.WantContains(t, s.run("tags", "-o", "name"), "stored")
	log, _ := os.ReadFile(s.log)
	monitor := string(monitorAddress.FindSubmatch(log)[1])

	finish := s.restartSlowly()
	if _, err := store.Open(s.dir); !errors.Is(err, store.ErrBusy) {
		t.Errorf("open the data directory: got %v, want it locked", err)
	}
	_ = s.process.Process.Signal(syscall.SIGHUP)
	for _, address := range []string{s.ready["gossip"], s.ready["register"]} {
		dialTCP(t, address)
	}
	probe, client := dialTCP(t, monitor), dialTCP(t, p.forward)
	fmt.Fprintln(client)
	fmt.Fprint(probe, "GET /healthz HTTP/1.0\r\n\r\n")
	command := s.command("g2g", "status", "--dir", s.dir)
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	finish()

	if line, err := bufio.NewReader(probe).ReadString('\n'); !strings.Contains(line, "200") {
		t.Errorf("the probe that has waited: got %q and %v, want 200", line, err)
	}
	p.wantOpen(linkedEnds{client, <-p.accepted}, "having waited in the queue")
	if err := command.Wait(); err != nil {
		t.Errorf("the command that has waited: %v", err)
	}
}

// A caller that loses its access during a pause delivers no further byte, whichever node restarts.
func TestRestartChecksAccessAgain(t *testing.T) {
	for name, remove := range map[string]func(p *restartPair, founder *site){
		"evict": func(_ *restartPair, founder *site) { founder.run("evict", "near", "--yes") },
		"role":  func(_ *restartPair, founder *site) { founder.run("roles", "set", "near", "other") },
	} {
		for _, victim := range []string{"far", "near"} {
			t.Run(name+"/"+victim, func(t *testing.T) {
				p, founder := startRestartPair(t)
				founder.run("roles", "set", "near", "app")
				p.far.run("route", "add", "lines", "--replace", "--allow", "role:app")
				if name == "evict" && victim == "far" { // no other server could confirm the eviction
					witness := newSite(t, "witness")
					witness.join(founder)
					witness.start()
					founder.run("wait", "--for", "peer:witness=alive")
				}
				p.awaitPath()
				ends := p.open()

				finish := map[string]*site{"far": p.far, "near": p.near}[victim].restartSlowly()
				remove(p, founder)
				_, _ = ends.client.Write([]byte("late"))
				if victim == "near" { // the provider does not wait for the caller to return
					_ = ends.server.SetDeadline(time.Now().Add(20 * time.Second))
					wantReset(t, ends.server, "the backend's")
				}
				finish()
				if victim == "far" {
					wantReset(t, ends.server, "the backend's")
				}
				wantReset(t, ends.client, "the client's")
			})
		}
	}
}

// Only a connection that has continued counts as kept.
func TestRestartAppliesChangesToPausedConnections(t *testing.T) {
	p, founder := startRestartPair(t)
	restartWith := func(s *site, replacements ...string) (restartResult, string) {
		text, _ := os.ReadFile(filepath.Join(s.dir, config.FileName))
		_ = clitest.WriteFile(s.dir, config.FileName, strings.NewReplacer(replacements...).Replace(string(text)))
		return s.restart()
	}
	wantCut := func(s *site, old, changed string) {
		t.Helper()
		ends := p.open()
		result, messages := restartWith(s, old, changed)
		if result.Kept != 0 || result.Cut+result.Paused != 1 {
			t.Errorf("%s with %s: got %+v, want one connection that is not kept", s.name, changed, result)
		}
		clitest.WantContains(t, messages, "1 paused connection")
		wantReset(t, ends.client, "the client's")
		if s == p.far {
			wantReset(t, ends.server, "the backend's")
		}
		restartWith(s, changed, old)
		p.awaitPath()
	}

	everyone, onlyFounder := `["*"]`, fmt.Sprintf("[%q]", founder.ready["id"])
	wantCut(p.far, p.backend, listenLoopback(t).Addr().String())
	wantCut(p.far, everyone, onlyFounder)
	wantCut(p.near, everyone, onlyFounder)
}

// The connections of a Go program pause too, whether it has accepted or dialed them.
func TestGoProgramOutlivesItsPeersRestart(t *testing.T) {
	p, founder := startRestartPair(t)
	cfg := config.Default()
	cfg.Name = "program"
	cfg.Gossip.Listen = "127.0.0.1:0"
	cfg.Register.Listen = "127.0.0.1:0"
	n, err := node.Start(t.Context(), t.TempDir(), cfg, node.Options{Token: founder.run("nominate", "-q"), NoAdmin: true})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	l, err := n.Listen("own", config.Allow("*"))
	if err != nil {
		t.Fatal(err)
	}
	p.far.awaitProviders("own", 1)

	var accepted, dialed linkedEnds
	accepted.client = dialTCP(t, p.far.run("forward", "add", "own", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "*", "-o", "name"))
	fmt.Fprintln(accepted.client)
	for read := 0; read == 0 && err == nil; { // the test of the path sends nothing
		if accepted.server, err = l.Accept(); err == nil {
			defer accepted.server.Close() //nolint:gocritic // at most two
			read, _ = accepted.server.Read(make([]byte, 1))
		}
	}
	if err == nil {
		dialed.client, err = n.DialContext(t.Context(), "tcp", "far:lines")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.client.Close()
	fmt.Fprintln(dialed.client)
	dialed.server = <-p.accepted
	defer dialed.server.Close()

	if result, _ := p.far.restart(); result.Kept != 2 {
		t.Errorf("got %+v, want both connections kept", result)
	}
	p.wantOpen(accepted, "accepted by the program")
	p.wantOpen(dialed, "dialed by the program")
}

// A quick restart does not make calls wait for a stopped server, as a start does.
func TestRestartStaysCaughtUp(t *testing.T) {
	p, founder := startRestartPair(t)
	founder.run("roles", "set", "near", "app")
	p.far.run("route", "add", "lines", "--replace", "--allow", "role:app")
	p.awaitPath()
	ends := p.open()
	founder.stop()

	p.far.restart()
	p.wantOpen(ends, "after the restart")
	if events := p.far.events("roles"); slices.ContainsFunc(events, func(e api.EventView) bool { return strings.Contains(e.Detail, "with only") }) {
		t.Errorf("got the events %+v, want no wait for the stopped server", events)
	}
}

// A restart waits for calls that cannot pause, and serves new ones meanwhile. It reports those that outlast stop.timeout.
func TestRestartWaitsForLongCalls(t *testing.T) {
	p, _ := startRestartPair(t)
	var release sync.RWMutex // a long call ends once it can be locked
	began := make(chan struct{}, 10)
	calls := p.addLongCalls(func() {
		began <- struct{}{}
		release.RLock()
		defer release.RUnlock()
	})

	release.Lock()
	var all sync.WaitGroup
	for name, call := range calls {
		all.Go(func() {
			if err := call(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
		<-began
	}
	for _, s := range []*site{p.far, p.near} {
		all.Go(func() {
			if result, messages := s.restart(); result.Cut > 0 || !strings.Contains(messages, "for 3 calls that cannot pause") {
				t.Errorf("%s: got %+v and %q, want it to wait for 3 calls and cut none", s.name, result, messages)
			}
		})
		s.awaitLogged("msg=restarting")
	}
	ends := p.open()
	if _, messages, code := p.far.tryRestart(); code == 0 || !strings.Contains(messages, "already restarting") {
		t.Errorf("a second restart: got exit status %d and %q, want a refusal", code, messages)
	}
	hold := testenv.ByTier(3*time.Second, 3*time.Second, 10*time.Second) // longer than a node waits once its ports queue
	cli.Pause(t.Context(), hold)
	release.Unlock()
	all.Wait()
	p.wantOpen(ends, "after both restarts")

	release.Lock()
	defer release.Unlock()
	p.far.run("config", "set", "stop.timeout", "1s")
	go calls["a gRPC call"]()
	<-began
	result, messages := p.far.restart()
	if result.Cut != 1 || !strings.Contains(messages, "could not pause: 1") {
		t.Errorf("with an endless call: got %+v and %q, want it reported", result, messages)
	}
}

// addLongCalls returns a function for each kind of call that cannot pause. Their backends call wait before they finish.
func (p *restartPair) addLongCalls(wait func()) map[string]func() error {
	grpcBackend, webBackend := listenLoopback(p.t), listenLoopback(p.t)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.Method(stream.Context()); strings.HasSuffix(method, "/Long") {
			wait()
		}
		return stream.SendMsg(new(emptypb.Empty))
	}))
	p.t.Cleanup(server.Stop)
	go server.Serve(grpcBackend)

	download := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "first half")
		w.(http.Flusher).Flush()
		wait()
		fmt.Fprint(w, "second half")
	})
	go http.Serve(webBackend, download) //nolint:gosec // it needs no timeouts

	invoker := func(service string, flags ...string) func() error {
		address := connect(p.far, p.near, "grpc", service, grpcBackend.Addr().String(), flags...)
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			p.t.Fatal(err)
		}
		p.t.Cleanup(func() { _ = conn.Close() })
		return func() error {
			return conn.Invoke(context.Background(), "/"+service+"/Long", new(emptypb.Empty), new(emptypb.Empty))
		}
	}
	p.far.run("route", "add", "web", "--protocol", "tcp", "--backend", webBackend.Addr().String(), "--allow", "*")
	proxy := p.near.run("forward", "add", "*", "--protocol", "http-proxy", "--listen", "127.0.0.1:0", "--allow", "*", "-o", "name")
	client := http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: proxy})}}

	return map[string]func() error{
		"a gRPC call":                  invoker("test.Single"),
		"a call in a whole connection": invoker("test.Whole", "--balance", "connection"),
		"a download": func() error {
			response, err := client.Get("http://web.far.g2g/")
			if err != nil {
				return err
			}
			defer response.Body.Close()
			return errorOf(io.ReadAll(response.Body))
		},
	}
}

// A stop while a restart waits is an ordinary stop.
func TestStopOverridesARestart(t *testing.T) {
	p, founder := startRestartPair(t)
	session := p.near.command("g2g", "connect", "--dir", p.near.dir, "lines")
	fmt.Fprintln(startConsole(t, session).in)
	<-p.accepted

	failed := make(chan int, 1)
	go func() {
		_, _, code := p.near.tryRestart()
		failed <- code
	}()
	p.near.awaitLogged("awaited_calls=1")
	_ = p.near.process.Process.Signal(syscall.SIGTERM)
	await(t, []*site{founder}, "alive==1")
	_ = session.Process.Kill()

	if err := p.near.process.Wait(); err != nil {
		t.Errorf("the node: got %v, want exit status 0", err)
	}
	p.near.process = nil
	if code := <-failed; code != cli.ExitFailed {
		t.Errorf("g2g restart: got exit status %d, want 1", code)
	}
	if len(founder.events("left")) != 1 {
		t.Error("the peer has not seen the node leave")
	}
}

// Restarts leave nothing behind, even in PID 1 and with handlers that start background jobs. Peers notice none of them.
func TestRestartsLeaveNoTrace(t *testing.T) {
	testenv.NeedRoot(t, "create a PID namespace")
	p, founder := startRestartPair(t)
	s, marks := p.far, t.TempDir()
	founder.configure(fmt.Sprintf("[[on]]\nevent = ['alive', 'dead', 'left', 'tags']\nrun = ['/bin/sh', '-c', 'cat >>%s/peer']\n", marks))
	founder.run("reload")
	s.configure(fmt.Sprintf("[[on]]\nevent = ['alive']\nrun = ['/bin/sh', '-c', 'ls -l /proc/self/fd/ >>%s/own; sleep 0.3 &']\n", marks))

	for _, isInit := range []bool{false, true} {
		s.stop()
		s.enter = nil
		if isInit {
			s.enter = []string{"unshare", "--pid", "--kill-child"}
		}
		s.start()
		await(t, []*site{founder, p.near}, "alive==2")
		pid := fmt.Sprint(s.process.Process.Pid)
		if isInit {
			pid = s.moveOutOfInit()
		}
		p.awaitPath()
		ends := p.open()
		checkRestarts(t, s, founder, pid, filepath.Join(marks, "peer"))
		p.wantOpen(ends, "after the restarts")
		_ = ends.client.Close()
		_ = ends.server.Close()
	}

	if files, _ := os.ReadFile(filepath.Join(marks, "own")); len(files) == 0 || strings.Contains(string(files), "socket:") {
		t.Errorf("the handlers' open files: got\n%s\nwant some, and no socket", files)
	}
}

// checkRestarts restarts a node many times, and checks its process and the peer's events and handler, which appends to a file.
func checkRestarts(t *testing.T, s, peer *site, pid, handled string) {
	var previous []string // the open files of the program before the latest restart
	restart := func() {
		previous = openFilesOf(pid)
		s.restart()
	}
	// Nodes connect on demand, so the number of new sockets varies. One that leaks is no longer new after the next restart.
	isNewSocket := func(file string) bool { return strings.HasPrefix(file, "socket:") && !slices.Contains(previous, file) }
	descriptors := func() []string { return slices.DeleteFunc(openFilesOf(pid), isNewSocket) }
	noticed := func() string {
		input, _ := os.ReadFile(handled)
		return fmt.Sprintf("%d dead, %d left, handlers got %q", len(peer.events("dead")), len(peer.events("left")), input)
	}

	restart()
	cli.Pause(t.Context(), 2*time.Second) // the handler sees the stop and start from before
	first, before := descriptors(), noticed()
	for range testenv.ByTier(3, 3, 100) {
		restart()
	}
	pollUntil(t, clitest.Timeout, func() error {
		if now, children := descriptors(), childrenOf(pid); len(now) > len(first) || len(children) > 0 {
			return fmt.Errorf("got the open files %q and the children %v, want no more files than %q, and no child", now, children, first)
		}
		return nil
	})
	if after := noticed(); after != before {
		t.Errorf("the peer: got %s, want still %s", after, before)
	}
}

// openFilesOf returns what each descriptor of a process refers to. A socket's name contains its inode.
func openFilesOf(pid string) (files []string) {
	links, _ := filepath.Glob("/proc/" + pid + "/fd/*")
	for _, link := range links {
		if file, err := os.Readlink(link); err == nil { // otherwise it has just been closed
			files = append(files, file)
		}
	}
	return files
}

// childrenOf returns the IDs of a process's children, including zombies.
func childrenOf(pid string) (children []string) {
	lists, _ := filepath.Glob("/proc/" + pid + "/task/*/children")
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		children = append(children, strings.Fields(string(text))...)
	}
	return children
}

// Real SSH sessions and PostgreSQL transactions behind NATs survive the restart of each node, and of both ends at once.
func TestSessionsSurviveRestarts(t *testing.T) {
	testenv.Long(t)
	testenv.NeedRoot(t, "create network namespaces")
	testenv.NeedPrograms(t, "psql")
	parallel(t)
	n := startOutageNetwork(t, pathRelay, startSharedDatabase(t))
	address := n.caller.run("forward", "add", "ssh", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", n.provider.ready["id"], "-o", "name")
	_, port, _ := net.SplitHostPort(address)
	forwarded, _ := n.openSSH("SSH through a forward", n.ssh+" -p "+port+" 127.0.0.1")
	sessions := []outageSession{forwarded, n.openSendingTransaction(), n.openReceivingTransaction(), n.openIdleTransaction()}

	began := time.Now()
	var both sync.WaitGroup
	both.Go(func() { n.caller.restart() })
	both.Go(func() { n.provider.restart() })
	both.Wait()
	n.caller.restart()

	connected, _ := n.openSSH("SSH through g2g connect", n.sshThroughG2G())
	sessions = append(sessions, connected)
	n.provider.restart()
	n.third.restart()

	for _, s := range sessions {
		s.write()
	}
	n.finishAll(sessions, began)
	n.checkNewSessions()
}

// The next program cannot tell a stopped TCP backend from one behind NAT rules, so it must remember the failure.
func TestRestartRemembersAStoppedBackend(t *testing.T) {
	p, founder := startRestartPair(t)
	backend := listenLoopback(t)
	p.far.run("route", "add", "idle", "--protocol", "tcp", "--backend", backend.Addr().String(), "--allow", "*")
	_ = backend.Close()
	checkFinding := func() error {
		out, _ := founder.command("g2g", "doctor", "--all", "--dir", founder.dir).CombinedOutput()
		return unless(strings.Contains(string(out), "backend"), "g2g doctor --all: got %q, want the backend's finding", out)
	}
	pollUntil(t, clitest.Timeout, checkFinding)

	p.far.restart()
	pollUntil(t, clitest.Timeout, checkFinding)
}
