// Package nodetest starts g2g networks for tests. The nodes run in the test process and communicate
// over real loopback sockets.
package nodetest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

// startTime bounds the start of one network, on a machine that is busy with other tests, too.
const startTime = time.Minute

// publishSpacing is the minimum time between two calls to [node.Node.Publish].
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
// [node.Node.Publish] regularly, or the node's peers will consider it failed.
//
// The nodes are closed when the test ends. It is safe to close a node earlier.
func Start(t testing.TB, count int, changes ...func(i int, cfg *node.Config, opt *node.Options)) []*node.Node {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startTime)
	dirs, nodes := make([]string, count), make([]*node.Node, 0, count)
	for i := range dirs {
		dirs[i] = t.TempDir()
	}
	t.Cleanup(func() { closeAll(t, nodes) }) // before the folders go, which were made first
	var token string
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer cancel() // before the wait
	for i, dir := range dirs {
		cfg := node.DefaultConfig()
		cfg.Name, cfg.Gossip.Listen, cfg.Register.Listen = fmt.Sprintf("node-%d", i), "127.0.0.1:0", "127.0.0.1:0"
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
			token = mint(ctx, t, n, count)
		}
	}
	for _, n := range nodes {
		if err := complete(ctx, n, count-1); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// publishPlaceholder publishes an empty data signature every period, until ctx is done or the test
// publishes one itself. It starts late to give a test that has its own publisher the first turn.
func publishPlaceholder(ctx context.Context, n *node.Node, period time.Duration) {
	var sequence uint64
	for wait := period * 3 / 2; ; wait = period - publishSpacing {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		own, err := n.ShowSignature(ctx, node.ID{})
		if err != nil {
			continue
		}
		if own.Published && own.Sequence != sequence {
			return
		}
		if next, err := n.Publish(ctx, nil, nil, 0); err == nil {
			sequence = next
			time.Sleep(publishSpacing) // so that the test's first Publish is not refused as too soon
		}
	}
}

func mint(ctx context.Context, t testing.TB, n *node.Node, count int) string {
	t.Helper()
	token, _, err := n.Nominate(ctx, node.NominateRequest{Uses: uint32(count)}) //nolint:gosec // a handful
	if err != nil {
		t.Fatal(err)
	}
	return token.Reveal()
}

// closeAll ends all nodes at once.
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

// complete waits until a node lists so many peers as alive.
func complete(ctx context.Context, n *node.Node, want int) error {
	events := n.Events(ctx)
	if ok, err := lists(ctx, n, want); ok || err != nil {
		return err
	}
	for range events {
		if ok, err := lists(ctx, n, want); ok || err != nil {
			return err
		}
	}
	return fmt.Errorf("%s did not see %d peers as alive within %s", n.Info().Name, want, startTime)
}

func lists(ctx context.Context, n *node.Node, want int) (bool, error) {
	peers, err := n.Peers(ctx)
	alive := 0
	for _, p := range peers {
		if p.State == node.StateAlive {
			alive++
		}
	}
	return alive == want, err
}
