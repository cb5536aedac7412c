package nodetest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A remembered record is only an address to try. Each member here is found by a proxy port, leaves that node's view, and
// then changes. Its name must lead to the member that has it now, or to none.
func TestRememberedMemberHasChanged(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	withCrowd(t, func(c *crowd) {
		// Each change returns the member that has the name afterward, or nil.
		changes := map[string]func(n *node.Node, ip, dir string) *node.Node{
			"evicted": func(n *node.Node, _, _ string) *node.Node {
				testutil.NoError(c.T, c.nodes[0].Evict(c.Context(), n.ID(), "test"))
				return nil
			},
			"revoked": func(n *node.Node, _, _ string) *node.Node {
				testutil.Must(n.Rotate(c.Context(), true))
				return n
			},
			"renamed": func(n *node.Node, ip, dir string) *node.Node {
				c.stop(n)
				c.provide(c.joinAt(ip, "other", dir))
				return nil
			},
			"moved": func(n *node.Node, _, dir string) *node.Node {
				c.stop(n)
				return c.provide(c.join("moved", dir))
			},
			"stopped": func(n *node.Node, _, _ string) *node.Node {
				c.stop(n)
				return nil
			},
			"replaced": func(n *node.Node, ip, _ string) *node.Node {
				c.stop(n)
				return c.provide(c.joinAt(ip, "replaced", c.TempDir()))
			},
		}

		members, dirs := map[string]*node.Node{}, map[string]string{}
		for name := range changes {
			dirs[name] = c.TempDir()
			members[name] = c.provide(c.join(name, dirs[name]))
		}
		c.pass(3 * time.Second)

		callers, ports := map[string]*node.Node{}, map[string]string{}
		unused := slices.Clone(c.nodes[1 : len(c.nodes)-len(changes)])
		for name, n := range members {
			i := max(0, slices.IndexFunc(unused, func(caller *node.Node) bool { return !c.lists(caller, n) }))
			callers[name] = unused[i]
			unused = slices.Delete(unused, i, i+1)
			ports[name] = c.openPort(callers[name], "*", config.ProtocolHTTPProxy)
			c.expectHolder(ports[name], name, n)
			c.pushOut(callers[name], n)
		}

		for name, n := range members {
			members[name] = changes[name](n, strings.TrimSuffix(c.configs[n].Gossip.Listen, ":7401"), dirs[name])
		}
		c.pass(3 * time.Second)
		for name, n := range members {
			c.expectHolder(ports[name], name, n)
		}
	})
}

// pushOut makes a caller look up other members until n has left its view. It gives up if n stays, as an active peer can.
func (c *crowd) pushOut(caller, n *node.Node) {
	for _, other := range slices.Concat(c.nodes, c.nodes) {
		if !c.lists(caller, n) {
			return
		}
		if other != n {
			_, _ = caller.Dial(c.Context(), other.ID().String())
		}
	}
	c.Logf("%s has stayed in the caller's view", c.configs[n].Name)
}

// expectHolder checks which member answers to a name at a proxy port. If holder is nil, none may.
func (c *crowd) expectHolder(port, name string, holder *node.Node) {
	c.Helper()
	want := ""
	if holder != nil {
		want = holder.ID().String()
	}
	if got, err := c.get(port, "web."+name+".g2g"); got != want {
		c.Errorf("%s: got an answer from %q (%v), want one from %q", name, got, err, want)
	}
}
