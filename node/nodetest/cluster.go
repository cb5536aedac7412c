package nodetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

const pollEvery = 10 * time.Millisecond

// members maps each *node.Node of a running test to its *member. A Network is a plain slice, so that tests can index and
// slice it, and has no other place for that.
var members sync.Map

// A cluster is what one call of Start has created.
type cluster struct {
	t       testing.TB
	changes []func(i int, cfg *node.Config, opt *node.Options)
	members []*member
}

// A member is one data directory of a cluster.
type member struct {
	cluster *cluster
	index   int
	dir     string
	node    *node.Node // the latest; nil before the first start
	crashed bool       // whether node has crashed

	placeholder uint64 // the sequence of the latest heartbeat from publishPlaceholder
}

func memberOf(n *node.Node) *member {
	m, ok := members.Load(n)
	if !ok {
		panic("nodetest: the node is not from Start, or its test has ended")
	}
	return m.(*member)
}

// An operation is a call that starts nodes. Its end stops the placeholders that it has published for them.
type operation struct {
	ctx        context.Context //nolint:containedctx // it lasts for one call
	cancel     context.CancelFunc
	publishers sync.WaitGroup
}

func begin() *operation {
	op := new(operation)
	op.ctx, op.cancel = context.WithTimeout(context.Background(), timeout)
	return op
}

func (op *operation) end() {
	op.cancel()
	op.publishers.Wait()
}

func (m *member) name() string { return m.node.Info().Name }

func (m *member) instance() *instance.Instance { return (*instance.Handle)(m.node).Instance() }

func (m *member) running() bool { return m.node != nil && !base.IsClosed(m.node.Stopping()) }

// participates reports whether the node is running, and does not know of an eviction of its own.
func (m *member) participates() bool {
	return m.running() && m.instance().Self.Published().Membership() == nil
}

// start starts the member's node. Only its first start needs a token.
func (m *member) start(op *operation, token string) {
	t := m.cluster.t
	t.Helper()
	cfg := node.DefaultConfig()
	cfg.Name = fmt.Sprintf("node-%d", m.index)
	cfg.Gossip.Listen = "127.0.0.1:0" // a restart prefers the previous ports
	cfg.Register.Listen = "127.0.0.1:0"
	opt := node.Options{NoAdmin: true, Token: token}
	if m.index == 0 {
		opt.Found = "test"
	}
	for _, change := range m.cluster.changes {
		change(m.index, &cfg, &opt)
	}

	n, err := node.Start(op.ctx, m.dir, cfg, opt)
	if err != nil {
		t.Fatalf("start %s: %v", cfg.Name, err)
	}
	m.node = n
	m.crashed = false
	m.placeholder = 0
	members.Store(n, m)
	m.keepAlive(op)
}

// keepAlive publishes placeholders until the end of op, if the node's heartbeats depend on the test.
func (m *member) keepAlive(op *operation) {
	in := m.instance()
	if settings := in.Settings().Signature; settings.Source == config.SourceApplication {
		op.publishers.Go(func() { publishPlaceholder(op.ctx, in, settings.Period, &m.placeholder) })
	}
}

// publishPlaceholder publishes an empty data signature every period, until ctx is done or the test
// publishes one itself. It starts late to give a test that has its own publisher the first turn. It keeps the sequence
// of its latest heartbeat in last.
func publishPlaceholder(ctx context.Context, in *instance.Instance, period time.Duration, last *uint64) {
	testPublishes := false
	for wait := period * 3 / 2; !testPublishes && base.Sleep(ctx, wait); wait = period {
		// One job both checks and publishes, so that a placeholder never replaces the test's own data signature.
		_ = in.Loop.DoWhenFree(context.Background(), func(now time.Time, m *gossip.Machine) { // fails once the node has stopped
			s := m.Snapshot(now)
			testPublishes = s.Published && s.Sequence != *last
			if !testPublishes {
				*last, _ = m.Publish(now, signature.Signature{}) // likewise
			}
		})
	}
}

// issueToken returns a token with which the other members can join.
func (m *member) issueToken(ctx context.Context) string {
	m.cluster.t.Helper()
	token, _, err := m.node.Nominate(ctx, node.NominateRequest{Uses: uint32(len(m.cluster.members))}) //nolint:gosec // a handful
	if err != nil {
		m.cluster.t.Fatal(err)
	}
	return token.Reveal()
}

// setRoles has the first member replace the roles of m, and waits until every running node knows them.
func (m *member) setRoles(names []string) {
	c, founder := m.cluster, m.cluster.members[0]
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	roles, err := pki.NewRoles(names...)
	grant := node.Grant{Peer: m.node.ID(), Roles: roles}
	if m == founder {
		grant.MayGrant, _ = pki.NewRoles(pki.AnyRole) // or it would give up the right to grant
	}
	if err == nil {
		err = founder.node.SetRoles(ctx, grant)
	}
	if err != nil {
		c.t.Fatalf("have %s set the roles of %s: %v", founder.name(), m.name(), err)
	}

	chain := m.instance().Self.Member().Chain()
	c.await(ctx, "know the roles of "+m.name(), func(observer *member) bool {
		return observer.instance().Self.CurrentRoles(chain) == roles
	})
}

// awaitAlive waits until every running node lists all the others as alive, with their present Run, and knows that
// its list is complete.
func (c *cluster) awaitAlive(ctx context.Context) {
	c.t.Helper()
	c.await(ctx, "see all running nodes as alive", func(observer *member) bool {
		peers, _ := observer.node.Peers(ctx)
		isMissing := func(m *member) bool {
			p := lists.Find(peers, func(p node.Peer) bool { return p.ID == m.node.ID() })
			listed := p.State == node.StateAlive && p.Run == m.instance().Self.MemberRecord().Run()
			return m != observer && m.participates() && !listed
		}
		return !slices.ContainsFunc(c.members, isMissing)
	})

	// A list that is still not complete when the node has settled will not become so, for example because the node is alone.
	c.await(ctx, "compare its list with those of its peers", func(observer *member) bool {
		_, complete, _ := observer.node.Members(ctx)
		return complete || observer.instance().Life.Settled.Reached()
	})
}

// await waits until done reports true for each running member.
func (c *cluster) await(ctx context.Context, what string, done func(observer *member) bool) {
	c.t.Helper()
	for _, m := range c.members {
		for m.participates() && !done(m) {
			if !base.Sleep(ctx, pollEvery) {
				c.t.Fatalf("%s did not %s within %s", m.name(), what, timeout)
			}
		}
	}
}

// close closes the member's node, if it has one.
func (m *member) close() error {
	if m.node == nil || m.crashed {
		return nil
	}
	if err := m.node.Close(); err != nil {
		return fmt.Errorf("close %s: %w", m.name(), err)
	}
	return nil
}

// close closes all nodes concurrently.
func (c *cluster) close() {
	var all sync.WaitGroup
	for _, m := range c.members {
		all.Go(func() {
			if err := m.close(); err != nil {
				c.t.Error(err)
			}
		})
	}
	all.Wait()

	for n, m := range members.Range {
		if m.(*member).cluster == c {
			members.Delete(n)
		}
	}
}
