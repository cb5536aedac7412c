// Package nodetest starts g2g networks for tests. The nodes run in the test process and communicate
// over real loopback sockets. Only tests should import it.
package nodetest

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
)

// timeout limits each operation, and allows for a machine busy with other tests.
const timeout = time.Minute

// A Network holds the nodes that [Start] has started, or a slice of them. Its methods fail the test that called Start if
// there is an error, or if they take more than a minute. Call them from that test's goroutine.
type Network []*node.Node

// Start creates a network of count nodes, named node-0, node-1 and so on, and blocks until every
// node sees all the others as alive, and its lists are complete. It fails the test if that takes more than a minute.
//
// Before each node starts, every function in changes is called with the node's index i, and may
// modify the node's configuration and options.
//
// A node whose signature.source is "application" produces a heartbeat only when it publishes. If
// such a node has published nothing after one and a half signature.period, Start publishes an empty
// data signature for it until the network is complete, and so does [Network.Restart]. Afterward, the test must call
// [node.Node.PublishSummary] regularly, or the node's peers will consider it failed.
//
// The nodes are closed when the test ends. It is safe to close a node earlier.
func Start(t testing.TB, count int, changes ...func(i int, cfg *node.Config, opt *node.Options)) Network {
	t.Helper()
	c := &cluster{t: t, changes: changes}
	for i := range count {
		c.members = append(c.members, &member{cluster: c, index: i, dir: t.TempDir()})
	}
	t.Cleanup(c.close) // runs before the directories are removed, because they were created first

	op := begin()
	defer op.end()
	var nodes Network
	token := ""
	for _, m := range c.members {
		m.start(op, token)
		nodes = append(nodes, m.node)
		if m.index == 0 {
			token = m.issueToken(op.ctx)
		}
	}
	c.awaitAlive(op.ctx)
	return nodes
}

// SetRoles replaces the roles of these nodes, as in nodes[:5].SetRoles("store"), and waits until every running node knows
// them. The node node-0 grants the roles, so it must be running.
func (nodes Network) SetRoles(roles ...string) {
	for _, n := range nodes {
		m := memberOf(n)
		m.cluster.t.Helper()
		m.setRoles(roles)
	}
}

// Crash stops nodes[i] as if its process had been killed: it closes the node's connections and ports without telling its
// peers. It does not wait for them to notice. Your own goroutines keep running, and see [node.ErrStopped].
func (nodes Network) Crash(i int) {
	m := memberOf(nodes[i])
	m.cluster.t.Helper()
	if !m.running() {
		m.cluster.t.Fatalf("crash %s: the node is not running", m.name())
	}
	m.crashed = true
	m.instance().Crash()
}

// Restart closes nodes[i] if it is running, and starts it again with the same data directory and ports. It calls the functions
// that were passed to [Start] again, so that they build fresh state, and replaces nodes[i]. A copy of the slice keeps
// the stopped node.
//
// It waits as Start does, and also until the others list the node's new Run and it has caught up on roles.
// That takes about 20 seconds if the node has been declared dead three times within a minute.
func (nodes Network) Restart(i int) {
	m := memberOf(nodes[i])
	m.cluster.t.Helper()
	if err := m.close(); err != nil {
		m.cluster.t.Fatal(err)
	}

	op := begin()
	defer op.end()
	for _, other := range m.cluster.members {
		if other.running() {
			other.keepAlive(op)
		}
	}
	m.start(op, "")
	nodes[i] = m.node
	m.cluster.awaitAlive(op.ctx)
	if err := m.instance().Self.AwaitRoles(op.ctx); err != nil {
		m.cluster.t.Fatalf("restart %s: %v", m.name(), err)
	}
}
