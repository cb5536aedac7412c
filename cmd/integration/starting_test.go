package integration

import (
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// A command that arrives while a member is starting waits for it, and is not told that the node has no network.
func TestCommandsWaitForAStartingNode(t *testing.T) {
	dir := memberDir(t, pki.Server, 1)
	cfg := config.Default()
	cfg.Name, cfg.Gossip.Listen, cfg.Register.Listen = "starting", "127.0.0.1:0", "127.0.0.1:0"

	lines := [][]string{{"status", "--on", cfg.Name}, {"peers", "--all"}, {"tags", "set", "a=b"}, {"nominate", "-q"}}
	results := make([]call, len(lines))
	ended := make(chan struct{})
	runCommands := sync.OnceFunc(func() {
		var commands sync.WaitGroup
		for i, line := range lines {
			commands.Go(func() { results[i] = runUntil(t.Context(), "", nil, append(line, "--dir", dir)...) })
		}
		go func() {
			commands.Wait()
			close(ended)
		}()

		select {
		case <-ended:
			t.Error("the commands ended before the node had started")
		case <-time.After(200 * time.Millisecond):
		}
	})

	// The node opens its ports after the admin socket, and before it becomes a member.
	listen := func(network, address string) (net.Listener, error) {
		runCommands()
		return net.Listen(network, address)
	}
	n := must(node.Start(t.Context(), dir, cfg, node.Options{Listen: listen}))
	defer n.Close()

	<-ended
	for i, got := range results {
		if got.code != cli.ExitDone || strings.Contains(got.err, "not joined") {
			t.Errorf("%v: %+v", lines[i], got)
		}
	}
}
