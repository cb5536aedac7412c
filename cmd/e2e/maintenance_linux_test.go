package e2e

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// serveSources answers each line with the IP address that its connection comes from.
func serveSources(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				fmt.Fprintln(conn, conn.RemoteAddr().(*net.TCPAddr).IP)
			}
		}()
	}
}

// A loginNetwork has two servers that provide the service ssh, and a laptop.
type loginNetwork struct {
	t                     *testing.T
	server, other, laptop *site
}

func startLoginNetwork(t *testing.T) loginNetwork {
	testenv.Long(t)
	parallel(t)
	n := loginNetwork{t, newSite(t, "server"), newSite(t, "other"), newSite(t, "laptop")}
	n.server.env = append(n.server.env, "G2G_STOP_TIMEOUT=1s")
	network(t, []*site{n.server, n.other, n.laptop})

	backend := listenLoopback(t)
	go serveSources(backend)
	for _, s := range []*site{n.server, n.other} {
		s.run("route", "add", "ssh", "web", "--protocol", "tcp", "--backend", backend.Addr().String(), "--allow", "*")
	}
	n.laptop.awaitProviders("ssh", 2)
	return n
}

// logIn opens a session from one member to another, and returns it with the address that the backend sees.
func (n loginNetwork) logIn(from, to *site) (session console, source string) {
	session = startConsole(n.t, from.command("g2g", "connect", "--dir", from.dir, "ssh", to.name))
	source = session.ask("")
	if net.ParseIP(source) == nil {
		n.t.Fatalf("login from %s to %s: got %q, want an address", from.name, to.name, source)
	}
	return session, source
}

// awaitLogged waits until the site's log contains text.
func (s *site) awaitLogged(text string) {
	s.t.Helper()
	var log []byte
	found := awaitReady(nil, func() bool {
		log, _ = os.ReadFile(s.log)
		return strings.Contains(string(log), text)
	})
	if !found {
		s.t.Errorf("%s: got the log\n%s\nwant %q in it", s.name, log, text)
	}
}

// wantMessages runs a command, and checks what it prints on standard error. Without want, it must print no warning.
func (n loginNetwork) wantMessages(s *site, command string, want ...string) {
	n.t.Helper()
	_, got := s.runVerbose(strings.Fields(command)...)
	clitest.WantContains(n.t, got, want...)
	if len(want) == 0 && strings.Contains(got, "warning") {
		n.t.Errorf("g2g %s: got %q, want no warning", command, got)
	}
}

func TestBackendSeesMemberAddresses(t *testing.T) {
	n := startLoginNetwork(t)
	early, _ := n.logIn(n.laptop, n.server)
	n.server.run("route", "add", "ssh", "--replace", "--member-address")
	if got := n.server.snapshot().Self.Routes[0]; !got.MemberAddress || got.Running != 1 {
		t.Errorf("got the route %+v, want it with the option and its session", got)
	}
	if got := early.ask(""); got != "127.0.0.1" {
		t.Errorf("the session from before the change: got %q, want 127.0.0.1", got)
	}

	n.other.awaitProviders("ssh", 1)
	var peers []api.PeerView
	n.server.decode(&peers, "peers")
	for _, caller := range []*site{n.laptop, n.other} {
		_, got := n.logIn(caller, n.server)
		if peer, _ := api.Resolve(peers, caller.name); got != peer.MemberAddress {
			t.Errorf("%s: the backend got %s, want %s as in g2g peers", caller.name, got, peer.MemberAddress)
		}
		clitest.WantContains(t, n.server.run("why", caller.name), got)
		n.server.awaitLogged("member_address=" + got)
	}

	// An earlier release rejects the key, so turning the option off must remove it.
	n.server.run("route", "add", "ssh", "--replace", "--member-address=false")
	file, _ := os.ReadFile(filepath.Join(n.server.dir, config.FileName))
	if _, got := n.logIn(n.laptop, n.server); got != "127.0.0.1" || strings.Contains(string(file), "\nmember_address") {
		t.Errorf("without the option: got %s and the file\n%s\nwant 127.0.0.1 and no key", got, file)
	}
}

func TestDrainAllSparesALogin(t *testing.T) {
	n := startLoginNetwork(t)
	expectSkipped := func(s *site, want bool) {
		t.Helper()
		var routes []api.RouteView
		s.decode(&routes, "route", "drain", "--all", "--timeout", "0")
		got := map[string][2]bool{}
		for _, r := range routes {
			got[r.Service] = [2]bool{r.Skipped, r.Drain}
		}
		if want := map[string][2]bool{"ssh": {want, !want}, "web": {false, true}}; !maps.Equal(got, want) {
			t.Errorf("%s: got skipped and drain as %v, want %v", s.name, got, want)
		}
	}

	// A balanced session could go elsewhere, so neither its provider nor the one without a session is spared.
	balanced, err := net.Dial("tcp", n.laptop.addForward("ssh", "--protocol", "tcp"))
	if err != nil {
		t.Fatal(err)
	}
	defer balanced.Close()
	_ = balanced.SetDeadline(time.Now().Add(clitest.Timeout))
	console{t, balanced, bufio.NewReader(balanced)}.ask("")
	for _, s := range []*site{n.server, n.other} {
		expectSkipped(s, false)
		n.wantMessages(s, "route drain --all --undo")
	}

	n.logIn(n.laptop, n.server)
	expectSkipped(n.server, true)
	n.wantMessages(n.server, "route drain --all", "skipped ssh", "drained web") // it does not wait for the login
	n.logIn(n.laptop, n.server)
	n.wantMessages(n.server, "route drain ssh --timeout 0", "ssh refuses new logins")
	n.laptop.connectOnce("ssh server", nil, 3, "", "ssh")

	n.logIn(n.laptop, n.other)
	n.wantMessages(n.other, "route remove ssh", "add it again now", "--protocol tcp --allow '*'")
}

func TestStopSaysWhatItCut(t *testing.T) {
	n := startLoginNetwork(t)
	n.wantMessages(n.other, "leave")
	n.other.kill() // collects the process

	session, _ := n.logIn(n.laptop, n.server)
	n.logIn(n.laptop, n.server)
	n.wantMessages(n.server, "leave", "stop.timeout (1s) passed", "still open: 2")
	n.server.kill()
	clitest.WantContains(t, session.line(), "the connection ended because the node server")
}

// However little of a finished download is still in the node, a stop counts the g2g connect that loses it.
func TestStopCountsUnreadOutputOfConnect(t *testing.T) {
	n := startLoginNetwork(t)
	backend := listenLoopback(t)
	go serveModes(backend, nil)
	n.other.addTCPRoute("echo", backend.Addr().String(), n.server)

	// The sizes span the buffers between the node and the reader.
	outputs := map[*exec.Cmd]io.Reader{}
	for size := 100_000; size < 600_000; size += 40_000 {
		c := n.server.command("g2g", "connect", "--dir", n.server.dir, "echo", "other")
		c.Stdin = strings.NewReader("echo\n" + strings.Repeat("x", size))
		outputs[c], _ = c.StdoutPipe()
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Process.Kill() })
		if _, err := outputs[c].Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}

	_, messages := n.server.runVerbose("leave")
	n.server.kill() // collects the process
	var reported, failed int
	_, count, _ := strings.Cut(messages, "still open: ")
	_, _ = fmt.Sscan(count, &reported) // without a warning, it stays 0
	for c, output := range outputs {
		_, _ = io.Copy(io.Discard, output)
		if c.Wait() != nil {
			failed++
		}
	}
	if reported != failed {
		t.Errorf("leave reported %d cut connections, want the %d that failed", reported, failed)
	}
}

// A template that overwrites the file undoes what commands have saved. Every way to reload says so.
func TestReloadSaysWhatItUndid(t *testing.T) {
	n := startLoginNetwork(t)
	s := n.server
	template, err := os.ReadFile(filepath.Join(s.dir, config.FileName))
	if err != nil {
		t.Fatal(err)
	}
	save := func() {
		s.run("route", "drain", "web")
		s.run("tags", "set", "--save", "zone=eu")
	}
	saveAndOverwrite := func() {
		save()
		if err := clitest.WriteFile(s.dir, config.FileName, string(template)); err != nil {
			t.Fatal(err)
		}
	}

	for _, command := range []string{"reload -q", "route remove ssh", "tags set --save rack=1", "config set dead.keep 2h"} {
		saveAndOverwrite()
		n.wantMessages(s, command, "ended the drain of web", "dropped saved tags", "zone=eu")
	}

	saveAndOverwrite()
	_ = s.process.Process.Signal(syscall.SIGHUP)
	s.awaitLogged(`ended a drain" services=web`)
	s.awaitLogged(`dropped saved tags" tags="zone=eu"`)

	save()
	for _, requested := range []string{"route drain web --undo", "tags set --save zone=us", "tags remove --save zone", "reload"} {
		n.wantMessages(s, requested)
	}
}

// runVerbose is like run, but also returns stderr. The arguments start with the command and its subcommand.
func (s *site) runVerbose(args ...string) (stdout, stderr string) {
	s.t.Helper()
	c := s.command("g2g", append(args, "--dir", s.dir)...)
	var messages strings.Builder
	c.Stderr = &messages
	out, err := c.Output()
	if err != nil {
		s.t.Fatalf("%s: g2g %q: %v: %s", s.name, args, err, &messages)
	}
	return strings.TrimSpace(string(out)), messages.String()
}
