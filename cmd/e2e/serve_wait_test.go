package e2e

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// A node without a network is not ready, and systemd knows what it waits for. To found one in its folder is enough; scripts find the
// admin socket open before.
func TestServeWaitsForANetwork(t *testing.T) {
	t.Parallel()
	socket, path := clitest.ListenNotify(t)
	k := &killer{t: t}
	dir := filepath.Join(clitest.ShortTempDir(t), "n")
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
	if said := clitest.ReadNotification(t, socket); said != "STATUS=waiting for g2g join or g2g init in "+dir+"\nEXTEND_TIMEOUT_USEC=30000000" {
		t.Errorf("first it told %q", said)
	}
	if seen := k.must("status", "--dir", dir, "-o", "json"); !strings.Contains(seen, `"network": ""`) {
		t.Errorf("before there is a network: %s", seen)
	}
	var founded api.FoundedView
	k.decode(k.must("init", "--dir", dir, "--network", "home", "-o", "json"), &founded)
	if founded.Name != "n" || founded.NetworkName != "home" || founded.ServerToken == "" {
		t.Errorf("%+v", founded)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "ready name=n id="+founded.ID+" gossip=127.0.0.1:") {
		t.Errorf("%q, %v", line, err)
	}
	for said := ""; said != "READY=1"; said = clitest.ReadNotification(t, socket) {
	}
	if _, stderr, code := runG2G("init", "--dir", dir); code != cli.ExitFailed || !strings.Contains(stderr, "this node already belongs to a network") {
		t.Errorf("a second init: exit %d: %s", code, stderr)
	}
	joiner := filepath.Join(clitest.ShortTempDir(t), "j") // the first token holds, though no port was settled
	k.must("join", founded.ServerToken, "--dir", joiner, "--name", "j", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
}
