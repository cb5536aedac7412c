// Package nodetest starts g2g networks for tests. The nodes run in the test process and communicate
// over real loopback sockets. Only tests should import it.
package nodetest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/instance"
)

// startTimeout limits the start of one network, and allows for a machine busy with other tests.
const startTimeout = time.Minute

// publishSpacing is the minimum time between two calls to [node.Node.PublishSummary].
const publishSpacing = 50 * time.Millisecond

// Start creates a network of count nodes, named node-0, node-1 and so on, and blocks until every
// node sees all the others as alive. It fails the test if that takes more than a minute.
//
// Before each node starts, every function in changes is called with the node's index i, and may
// modify the node's configuration and options.
//
// A node whose signature.source is "application" produces a heartbeat only when it publishes. If
// such a node has published nothing after one and a half signature.period, Start publishes an empty
// data signature for it until the network is complete. After Start returns, the test must call
// [node.Node.PublishSummary] regularly, or the node's peers will consider it failed.
//
// The nodes are closed when the test ends. It is safe to close a node earlier.
func Start(t testing.TB, count int, changes ...func(i int, cfg *node.Config, opt *node.Options)) []*node.Node {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	dirs := make([]string, count)
	nodes := make([]*node.Node, 0, count)
	for i := range dirs {
		dirs[i] = t.TempDir()
	}
	t.Cleanup(func() { closeAll(t, nodes) }) // runs before the directories are removed, because they were created first

	var token string
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer cancel() // before the wait

	for i, dir := range dirs {
		cfg := node.DefaultConfig()
		cfg.Name = fmt.Sprintf("node-%d", i)
		cfg.Gossip.Listen = "127.0.0.1:0"
		cfg.Register.Listen = "127.0.0.1:0"
		opt := node.Options{NoAdmin: true, Token: token}
		if i == 0 {
			opt.Found = "test"
		}
		for _, change := range changes {
			change(i, &cfg, &opt)
		}

		n, err := node.Start(ctx, dir, cfg, opt)
		if err != nil {
			t.Fatalf("start %s: %v", cfg.Name, err)
		}
		nodes = append(nodes, n)

		if cfg.Signature.Source == config.SourceApplication {
			publishers.Go(func() { publishPlaceholder(ctx, n, cfg.Signature.Period) })
		}
		if i == 0 {
			token = issueToken(ctx, t, n, count)
		}
	}

	for _, n := range nodes {
		if err := awaitPeers(ctx, n, count-1); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// publishPlaceholder publishes an empty data signature every period, until ctx is done or the test
// publishes one itself. It starts late to give a test that has its own publisher the first turn.
func publishPlaceholder(ctx context.Context, n *node.Node, period time.Duration) {
	var lastPublished uint64
	for wait := period * 3 / 2; ; wait = period - publishSpacing {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		own, err := (*instance.Handle)(n).Instance().Heartbeat.Show(ctx, node.ID{})
		if err != nil {
			continue
		}
		// A data signature that this function did not publish must be the test's own.
		if own.Published && own.Sequence != lastPublished {
			return
		}
		if next, err := n.PublishSummary(ctx, node.Summary{}); err == nil {
			lastPublished = next
			time.Sleep(publishSpacing) // so that the test's first call is not refused as too soon
		}
	}
}

// issueToken returns a token from n with which count nodes can join.
func issueToken(ctx context.Context, t testing.TB, n *node.Node, count int) string {
	t.Helper()
	token, _, err := n.Nominate(ctx, node.NominateRequest{Uses: uint32(count)}) //nolint:gosec // a handful
	if err != nil {
		t.Fatal(err)
	}
	return token.Reveal()
}

// closeAll closes all nodes concurrently.
func closeAll(t testing.TB, nodes []*node.Node) {
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() {
			if err := n.Close(); err != nil {
				t.Errorf("close %s: %v", n.Info().Name, err)
			}
		})
	}
	all.Wait()
}

// awaitPeers waits until a node lists want peers as alive.
func awaitPeers(ctx context.Context, n *node.Node, want int) error {
	events := n.Events(ctx)
	if ok, err := hasAlivePeers(ctx, n, want); ok || err != nil {
		return err
	}
	for range events {
		if ok, err := hasAlivePeers(ctx, n, want); ok || err != nil {
			return err
		}
	}
	return fmt.Errorf("%s did not see %d peers as alive within %s", n.Info().Name, want, startTimeout)
}

// hasAlivePeers reports whether n lists exactly want peers as alive.
func hasAlivePeers(ctx context.Context, n *node.Node, want int) (bool, error) {
	peers, err := n.Peers(ctx)
	alive := lists.Count(peers, func(p node.Peer) bool { return p.State == node.StateAlive })
	return alive == want, err
}
