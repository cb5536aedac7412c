package e2e

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node without a network does not block systemd, and prints its ready line once g2g init has
// created one.
func TestServeWaitsForANetwork(t *testing.T) {
	parallel(t)
	socket, path := clitest.ListenNotify(t)
	k := &killer{t: t}
	dir := filepath.Join(testenv.ShortTempDir(t), "n")
	node := exec.Command("g2g", "serve", "--dir", dir, "--name", "n", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	node.Env = append(os.Environ(), "NOTIFY_SOCKET="+path)
	out, err := node.StdoutPipe()
	if err == nil {
		err = node.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer k.kill(node)
	if notification := clitest.ReadNotification(t, socket); notification != "STATUS=waiting for g2g join or g2g init in "+dir {
		t.Errorf("first notification: got %q, want a STATUS that says it waits for a network", notification)
	}
	if notification := clitest.ReadNotification(t, socket); notification != "READY=1" {
		t.Errorf("second notification: got %q, want READY=1", notification)
	}
	if status := k.must("status", "--dir", dir, "-o", "json"); !strings.Contains(status, `"network": ""`) {
		t.Errorf("status before init: got %s, want an empty network", status)
	}
	var founded api.FoundedView
	k.decode(k.must("init", "--dir", dir, "--network", "home", "-o", "json"), &founded)
	if founded.Name != "n" || founded.NetworkName != "home" || founded.ServerToken == "" {
		t.Errorf("init: got %+v, want the node n, the network home and a server token", founded)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "ready name=n id="+founded.ID+" gossip=127.0.0.1:") {
		t.Errorf("got %q (%v), want a ready line with the new ID", line, err)
	}
	// Skip notifications until the expected one arrives. ReadNotification fails the test if none does.
	for notification := ""; notification != "STATUS=running as a network member"; notification = clitest.ReadNotification(t, socket) {
	}
	if _, stderr, code := runG2G("init", "--dir", dir); code != cli.ExitFailed || !strings.Contains(stderr, "this node already belongs to a network") {
		t.Errorf("a second init: exit %d (want %d): %s", code, cli.ExitFailed, stderr)
	}
	joiner := filepath.Join(testenv.ShortTempDir(t), "j") // the first token works, although the configured port was 0
	k.must("join", founded.ServerToken, "--dir", joiner, "--name", "j", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
}

// A node that cannot reach the network of its token reports to systemd that it is ready. It must therefore also satisfy the
// watchdog and respond to reloads.
func TestServeIsReadyWhileJoining(t *testing.T) {
	parallel(t)
	socket, path := clitest.ListenNotify(t)
	k := &killer{t: t}
	// The founder never runs. Its addresses, which its token names, belong to listeners that never answer.
	silent := func() string {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		return l.Addr().String()
	}
	var founded api.FoundedView
	k.decode(k.must("init", "--dir", filepath.Join(testenv.ShortTempDir(t), "a"), "-o", "json",
		"--listen", silent(), "--register", silent()), &founded)
	dir := filepath.Join(testenv.ShortTempDir(t), "b")
	node := exec.Command("g2g", "serve", "--dir", dir, "--join", founded.ServerToken,
		"--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	node.Env = append(os.Environ(), "NOTIFY_SOCKET="+path, "WATCHDOG_USEC=400000")
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	defer k.kill(node)
	for _, want := range []string{"STATUS=joining a network", "READY=1", "WATCHDOG=1"} {
		if notification := clitest.ReadNotification(t, socket); notification != want {
			t.Fatalf("got %q, want %q", notification, want)
		}
	}
	k.must("reload", "--dir", dir)
	if err := node.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	// Skip notifications until the expected one arrives. ReadNotification fails the test if none does.
	for notification := ""; !strings.HasPrefix(notification, "RELOADING=1"); notification = clitest.ReadNotification(t, socket) {
	}
}
