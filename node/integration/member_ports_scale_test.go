package integration

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// However a member gets the role, every forward soon leads to it, although most views do not hold it.
func TestAddressesBeyondTheView(t *testing.T) {
	testenv.Long(t)
	const viewSize, size = 18, 28
	runCluster(t, func(c *cluster) {
		older := c.joinHolder(withSeed(olderSeed))
		shared := older.ID()
		older.stop()
		for len(c.nodes) < size {
			c.join()
		}
		callers := []*testNode{c.join(calling), c.join(calling), c.joinHolder(calling)}
		client := c.joinWith(c.founder.newToken(node.NominateRequest{Mode: pki.Client}), calling)
		standing := c.founder.roleToken(clusterRole, time.Hour)
		c.advance(10 * time.Second)

		unseen := 0
		expectReachable := func(member *testNode, callers ...*testNode) {
			c.t.Helper()
			deadline := time.Now().Add(reachableWithin)
			for _, from := range callers {
				if from.peer(member.ID()) == nil {
					unseen++
				}
				c.awaitReach(time.Until(deadline), from, member)
			}
		}

		expectReachable(c.joinHolder(), append(callers, client)...)

		promoted := c.nodes[size/2]
		c.serving(promoted)
		promoted.reload(promoted.cfg)
		c.founder.assignRoles(promoted.ID(), clusterRole)
		expectReachable(promoted, append(callers, client)...)

		// No grant changes, so this one must announce itself, which a client cannot hear.
		pod := c.joinWith(standing, c.serving, calling)
		expectReachable(pod, callers...)
		if waitsForClient := testenv.ByTier(false, false, true); waitsForClient {
			session := c.openSession(client, promoted)
			c.advance(time.Minute)
			before := c.queries.Load()
			c.advance(11 * time.Minute)
			if c.queries.Load() == before {
				c.t.Error("the client has not asked the network again")
			}
			c.awaitReach(time.Second, client, pod)
			_ = session.Close()
		}
		if unseen == 0 {
			c.t.Error("every caller had every new member in its view")
		}

		c.joinHolder(withSeed(twinSeed), calling)
		c.advance(time.Second)
		c.expectNobody("with a collision beyond the view", callers[0], shared)
		c.expectNobody("on a new node", c.join(calling), shared)

		// Once nothing changes, nobody asks the network, even with an open session.
		c.openSession(callers[0], promoted)
		c.advance(20 * time.Second)
		c.expectNoQueries(70 * time.Second)
	}, func(tn *testNode) { tn.cfg.View.Size = viewSize })
}

// A forward that has been used, and one of whose members is dead, sends no more than a plain one once it is idle.
func TestIdleCostOfAForwardToMembers(t *testing.T) {
	testenv.Long(t)
	runCluster(t, func(c *cluster) {
		holder, dead := c.joinHolder(), c.joinHolder()
		caller := c.join(calling)
		c.awaitReach(reachableWithin, caller, holder)
		id := dead.ID()
		dead.kill()
		c.nameAt(caller, id)
		c.advance(time.Minute)
		c.expectNoQueries(15 * time.Minute)
		forMembers := c.idleRates(20*time.Minute, []*testNode{caller})

		caller.cfg.Forwards = slices.Clone(caller.cfg.Forwards)
		caller.cfg.Forwards[0].Address = "127.0.0.1:9000"
		caller.reload(caller.cfg)
		plain := c.idleRates(20*time.Minute, []*testNode{caller})

		t.Logf("%.0f bytes per second, and %.0f with a plain forward", forMembers["bytes"], plain["bytes"])
		if forMembers["bytes"] > 1.1*plain["bytes"] {
			c.t.Errorf("got the rates %v, want no more bytes than with a plain forward: %v", forMembers, plain)
		}
	})
}

// One server that has seen the older member is enough, although each reports only a share of the absent members otherwise.
func TestOneWitnessRevealsACollision(t *testing.T) {
	testenv.Long(t)
	runCluster(t, func(c *cluster) {
		older := c.joinHolder(withSeed(olderSeed))
		shared, chain := older.ID(), older.parts.Self.Member().Chain().Hash()
		older.stop()
		c.advance(10 * time.Minute)

		const servers = 16
		for range servers {
			c.join()
		}
		record := records.Admission{Chain: c.founder.admissionOf(shared).Chain, Seen: 1}
		c.joinHolder(withSeed(twinSeed))
		caller := c.join()
		c.settle()
		c.founder.kill()
		c.advance(rejoinTimeout)

		// Give the record to a server whose share does not include it. That holds for more than half of them.
		running := uint64(len(c.nodes) - 2)
		i := slices.IndexFunc(c.nodes[2:], func(tn *testNode) bool {
			return tn != caller && (tn.ID().Prefix()^binary.BigEndian.Uint64(chain[:]))%running >= 8
		})
		witness := c.nodes[2+max(i, 0)]
		testutil.NoError(c.t, witness.parts.Loop.Do(c.t.Context(), func(now time.Time, m *gossip.Machine) {
			m.RecordAdmissions(now, []records.Admission{record})
		}))

		calling(caller)
		caller.reload(caller.cfg)
		c.expectNobody("with one witness", caller, shared)
	})
}

// admissionOf returns a node's record of a member's admission.
func (tn *testNode) admissionOf(id pki.ID) (record records.Admission) {
	testutil.NoError(tn.nw.t, tn.parts.Loop.Do(tn.nw.t.Context(), func(now time.Time, m *gossip.Machine) {
		record = m.Namesakes(now, id.String())[0]
	}))
	return record
}
