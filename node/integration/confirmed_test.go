package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// admit joins a node with a new token of this one.
func (tn *testNode) admit(i int, req node.NominateRequest, configure ...func(*testNode)) *testNode {
	return testutil.Must(tn.nw.joinWithToken(i, tn.newToken(req).Reveal(), tn, configure...))
}

// admitLaptop admits a client with the role "web", stops it and returns its chain.
func (tn *testNode) admitLaptop(i int) pki.Chain {
	laptop := tn.admit(i, node.NominateRequest{Mode: pki.Client, Roles: roleSet("web")})
	tn.nw.advance(time.Second)
	defer laptop.stop()
	return laptop.parts.Self.Member().Chain()
}

// grantsWeb reports whether this node treats the owner of a chain as a member with the role "web".
func (tn *testNode) grantsWeb(c pki.Chain) (granted bool) {
	testutil.NoError(tn.nw.t, tn.parts.Loop.Do(tn.nw.t.Context(), func(_ time.Time, m *gossip.Machine) {
		_, evicted := m.Trust().Revocations.Judge(c)
		granted = evicted == nil && m.Roles().Of(c).Roles == roleSet("web")
	}))
	return granted
}

// retire evicts a member and keeps its descendants.
func (o operatorAt) retire(id pki.ID) error {
	_, err := o.rule(o.nw.t.Context(), members.RevocationRequest{RevocationRequest: gossip.RevocationRequest{Peer: id, KeepOthers: true}})
	return err
}

// isUnconfirmed reports whether err is that of a removal that applies, but that no other server has confirmed.
func isUnconfirmed(err error) bool {
	return errors.Is(err, node.ErrUnreachable) && strings.Contains(err.Error(), "no other server has confirmed it")
}

func expectUnconfirmed(t *testing.T, err error) {
	t.Helper()
	if !isUnconfirmed(err) {
		t.Fatalf("got %v, want ErrUnreachable for lack of a confirmation", err)
	}
}

// unlessApplied returns err, or nil if the removal applies and only lacks a confirmation.
func unlessApplied(err error) error {
	if isUnconfirmed(err) {
		return nil
	}
	return err
}

// Every kind of removal fails while the only other server is stopped, also if it is repeated, and succeeds once that
// server is back. The server then has it on disk.
func TestRemovalNeedsAnotherServer(t *testing.T) {
	for _, withKey := range []bool{false, true} {
		t.Run(fmt.Sprint("founder key ", withKey), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				root := nw.startFounder()
				db := nw.joinServer(1, root)
				evicted, demoted := root.admitLaptop(2), root.admitLaptop(3)
				standing := root.newToken(node.NominateRequest{Standing: true, Life: time.Hour, Roles: roleSet("web")})
				ordinary := root.newToken(node.NominateRequest{})
				operator := operatorAt{testNode: root}
				if withKey {
					operator.founder = root.founderKey()
				}
				rule := func(req gossip.RevocationRequest) error {
					_, err := operator.rule(nw.t.Context(), members.RevocationRequest{RevocationRequest: req})
					return err
				}
				setRoles := func(req access.RoleRequest) error {
					_, err := operator.changeRoles(req)
					return err
				}
				remove := func() []error {
					return []error{
						rule(gossip.RevocationRequest{Peer: evicted.Subject().ID()}),
						rule(gossip.RevocationRequest{Token: standing.ID().String(), KeepOthers: true}),
						setRoles(access.RoleRequest{Peer: demoted.Subject().ID()}),
					}
				}
				dbID := db.ID()
				db.stop()

				// These take nothing away that another server would have to know.
				testutil.NoError(t, setRoles(access.RoleRequest{Peer: dbID, Roles: roleSet("db"), KeepMayGrant: true}))
				testutil.NoError(t, rule(gossip.RevocationRequest{Token: ordinary.ID().String(), KeepOthers: true}))

				for range 2 {
					for _, err := range remove() {
						expectUnconfirmed(t, err)
						expectErrorContains(t, err, db.name)
					}
				}
				if root.grantsWeb(evicted) || root.grantsWeb(demoted) {
					t.Error("an unconfirmed removal does not apply on its signer")
				}

				db.start()
				db.slowDisk(200 * time.Millisecond)
				testutil.NoError(t, errors.Join(remove()...))
				db.crash()
				root.stop()
				db.start()
				if db.grantsWeb(evicted) || db.grantsWeb(demoted) {
					t.Error("the server that confirmed the removals lost one in a crash")
				}
			})
		})
	}
}

// A server that cannot save a removal does not confirm it.
func TestUnsavedRemovalIsNotConfirmed(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		laptop := nodes[0].admitLaptop(2).Subject().ID()
		nodes[1].slowDisk(hung)
		expectUnconfirmed(t, nodes[0].Evict(nw.t.Context(), laptop, ""))
		nodes[1].slowDisk(0)
		testutil.NoError(t, nodes[0].Evict(nw.t.Context(), laptop, ""))
	})
}

// No confirmation is due from a client, from the evicted members, from a forgotten server or from a pod that is gone.
func TestRemovalWithoutAnotherServerSucceeds(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		root := nw.startFounder()
		stolen, gone := nw.joinServer(1, root), nw.joinServer(2, root)
		pod := root.admit(3, node.NominateRequest{Standing: true, Life: time.Hour})
		nw.joinClient(4, root)
		nw.joinServer(5, stolen)
		nw.settle()
		goneID := gone.ID()
		gone.stop()
		nw.untilListedAs(view.Left, goneID, root)
		root.forget(goneID)

		pod.kill() // it is not yet declared dead
		testutil.NoError(t, root.Evict(nw.t.Context(), stolen.ID(), ""))
	})
}

// A node that evicts itself with the founder key takes the refusal of a server as its confirmation.
func TestOwnEvictionIsConfirmedByARefusal(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		testutil.NoError(t, operatorAt{nodes[0], nodes[0].founderKey()}.retire(nodes[0].ID()))
		if !nodes[1].hasRevocation(nodes[0].ID()) {
			t.Error("the other server lacks the eviction")
		}
	})
}

// A signer is lost, and only a stopped server holds its eviction. The retirement changes nothing until that server has
// returned or is forgotten. That also holds on a new root, which has never seen the server run.
func TestRetirementWaitsForAbsentServers(t *testing.T) {
	for _, returns := range []bool{true, false} {
		t.Run(fmt.Sprint("returns ", returns), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				first := nw.startFounder(forgetsSoon)
				db, web := nw.joinServer(1, first, forgetsSoon), nw.joinServer(2, first, forgetsSoon)
				laptop := first.admitLaptop(3)
				key, firstID, dbID := first.founderKey(), first.ID(), db.ID()
				nw.settle()
				web.stop()
				testutil.NoError(t, first.Evict(nw.t.Context(), laptop.Subject().ID(), "stolen"))
				stopAll([]*testNode{first, db})
				web.start()
				root := operatorAt{nw.joinRoot(4, key, web, forgetsSoon), key}
				nw.advance(2 * time.Minute)

				err := root.retire(firstID)
				if !errors.Is(err, node.ErrUnreachable) || root.hasRevocation(firstID) {
					t.Fatalf("got %v, want ErrUnreachable and no change", err)
				}
				expectErrorContains(t, err, "hold: "+db.name+"; nothing was changed; start them, or run g2g forget")

				if returns {
					db.start()
					nw.waitFor(time.Minute, "the server is back", func() bool { return seesAlive(root.testNode, db) })
				} else {
					root.forget(dbID)
					nw.advance(2 * time.Second)
				}
				testutil.NoError(t, root.retire(firstID))
				if returns && root.grantsWeb(laptop) {
					t.Error("the retirement has undone the eviction")
				}
			})
		})
	}
}

// Only a stopped server holds a removal, whose signer is stopped too, or has lost its records. The retirement of a running
// node then changes nothing until that server has returned. It need not wait for the removals of that node's descendants,
// which it cannot override.
func TestRetirementOfARunningNodeNeedsEverySigner(t *testing.T) {
	testenv.Long(t)
	const root, middle, target, below = 0, 1, 2, 3 // each has admitted the next
	const unrelated = 4
	const stopped, restored, rejoined = "stopped", "restored", "rejoined"
	for name, c := range map[string]struct {
		signer  int
		fate    string
		withKey bool
	}{
		"ancestor":          {signer: middle, fate: stopped},
		"descendant":        {signer: below, fate: stopped},
		"founder key":       {signer: unrelated, fate: stopped, withKey: true},
		"restored target":   {signer: target, fate: restored},
		"restored operator": {signer: root, fate: restored},
		"rejoined target":   {signer: target, fate: rejoined},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				nodes := []*testNode{nw.startFounder()}
				for parent := range below {
					nodes = append(nodes, nodes[parent].admit(parent+1, node.NominateRequest{MayGrant: roleSet("web")}))
					nw.settle()
				}
				nodes = append(nodes, nw.joinServer(unrelated, nodes[root]))
				issuer := nodes[target]
				if c.signer == below {
					issuer = nodes[below]
				}
				db, laptop := nw.joinServer(5, nodes[root]), issuer.admitLaptop(6)
				nw.settle()
				signer, operator := operatorAt{testNode: nodes[c.signer]}, operatorAt{testNode: nodes[root]}
				if c.withKey {
					signer.founder = operator.founderKey()
					operator.founder = signer.founder
				}
				targetID, archive := nodes[target].ID(), signer.onlineBackup()

				unaware := lists.Filter(nodes, func(tn *testNode) bool { return tn != signer.testNode })
				stopAll(unaware)
				testutil.Must(signer.changeRoles(access.RoleRequest{Peer: laptop.Subject().ID()}))
				stopAll([]*testNode{signer.testNode, db})
				for _, tn := range unaware {
					tn.start()
				}
				switch c.fate {
				case restored:
					signer.restore(archive)
					signer.start()
				case rejoined:
					signer.loseState()
					signer.start()
					testutil.NoError(t, signer.joinVia(nodes[middle].newToken(node.NominateRequest{}).Reveal(), nodes[middle]))
				}
				nw.advance(20 * time.Second)

				err := operator.retire(targetID)
				mustWait := c.signer != below
				if errors.Is(err, node.ErrUnreachable) != mustWait || operator.hasRevocation(targetID) == mustWait {
					t.Fatalf("got %v, want ErrUnreachable and no change: %t", err, mustWait)
				}

				db.start()
				if c.fate == stopped {
					signer.start()
				}
				nw.advance(20 * time.Second)
				if mustWait {
					expectErrorContains(t, err, db.name)
					err = operator.retire(targetID)
				}
				testutil.NoError(t, err)
				nw.settle()
				if operator.grantsWeb(laptop) || db.grantsWeb(laptop) {
					t.Error("the retirement has undone the removal")
				}
			})
		})
	}
}

// quietly runs f on the node's machine and discards the effects, so that no peer hears of its changes at once.
func (tn *testNode) quietly(f func(now time.Time, m *gossip.Machine)) {
	testutil.NoError(tn.nw.t, tn.parts.Loop.Do(tn.nw.t.Context(), func(now time.Time, m *gossip.Machine) {
		f(now, m)
		m.Effects()
	}))
}

// removeQuietly evicts one member and takes the roles of another, without informing any peer. It returns the records.
func (tn *testNode) removeQuietly(evicted, demoted pki.Chain) (removals gossip.Records) {
	key, network := tn.parts.Self.Identity, tn.genesis().Network()
	tn.quietly(func(now time.Time, m *gossip.Machine) {
		eviction := pki.Revocation{Signer: key.Key(), Node: evicted.Subject().ID(), Out: true, Version: pki.Revocation{}.Next(now)}
		grant := pki.Grant{Signer: key.Key(), Chain: demoted.Hash(), Version: eviction.Version}
		testutil.NoError(tn.nw.t, m.ApplyRevocation(now, testutil.Must(eviction.Sign(key, network))))
		testutil.NoError(tn.nw.t, m.SignGrants(now, grant))
		removals = m.Stored([]pki.Revocation{eviction}, []pki.Grant{grant})
	})
	return removals
}

// A retirement keeps the removals that gossip has not brought yet, whether their signer holds them or another server.
func TestRetirementFetchesRemovals(t *testing.T) {
	for _, signerRuns := range []bool{true, false} {
		t.Run(fmt.Sprint("signer runs ", signerRuns), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				root := nw.startFounder()
				db := nw.joinServer(1, root)
				signer := root.admit(2, node.NominateRequest{MayGrant: roleSet("web")})
				nw.settle()
				evicted, demoted, signerID := signer.admitLaptop(3), signer.admitLaptop(4), signer.ID()
				nw.settle()

				removals := signer.removeQuietly(evicted, demoted)
				if !signerRuns {
					signer.crash()
					db.quietly(func(now time.Time, m *gossip.Machine) {
						m.Receive(now, signerID, gossip.PushRequest{Records: removals})
					})
				}

				plan := testutil.Must(root.parts.Evictor.ApplyRevocation(nw.t.Context(), members.RevocationRequest{
					RevocationRequest: gossip.RevocationRequest{Peer: signerID, KeepOthers: true},
				}))
				nw.settle()
				if root.grantsWeb(evicted) || root.grantsWeb(demoted) {
					t.Errorf("the retirement has undone a removal; its plan: %+v", plan.Members)
				}
			})
		})
	}
}

// In a network that is larger than the view, a retirement also needs the servers that its node has never seen run. It
// fetches their removals, and waits for those that are absent and not forgotten.
func TestRetirementBeyondTheView(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		const viewSize = 8
		smallView := func(tn *testNode) { tn.cfg.View.Size = viewSize }
		root := nw.startFounder(smallView)
		var servers []*testNode
		for i := range viewSize + 3 {
			servers = append(servers, nw.joinServer(1+i, root, smallView))
		}
		nw.advance(20 * time.Second)
		outside := lists.Filter(servers, func(tn *testNode) bool { return root.peer(tn.ID()) == nil })
		running, lost, absent := outside[0], outside[1], outside[2]
		evicted := nw.joinClient(100, running).parts.Self.Member().Chain()
		demoted := nw.joinClient(101, running).parts.Self.Member().Chain()
		kept := nw.joinClient(102, lost).parts.Self.Member().Chain()
		testutil.NoError(t, root.parts.Loop.Do(nw.t.Context(), func(now time.Time, m *gossip.Machine) {
			m.RecordAdmissions(now, []records.Admission{{Chain: kept}}) // a retirement that keeps nothing needs no server
		}))
		nw.settle()

		// With views this small, a lookup sometimes misses the target. The retirement must then fail.
		running.removeQuietly(evicted, demoted)
		err := operatorAt{testNode: root}.retire(running.ID())
		if _, denied := root.parts.Self.Trust().Revocations.Judge(evicted); denied == nil && !errors.Is(err, node.ErrUnreachable) {
			t.Errorf("the retirement has undone an eviction, and returned %v", err)
		}

		lostID, absentID := lost.ID(), absent.ID()
		stopAll([]*testNode{lost, absent})
		nw.advance(30 * time.Second)
		if err := (operatorAt{testNode: root}).retire(lostID); !errors.Is(err, node.ErrUnreachable) {
			t.Errorf("got %v while a server is absent, want ErrUnreachable", err)
		}
		if got := root.forget(absentID); got.Forgot == 0 {
			t.Errorf("no node has forgotten the absent server: %+v", got)
		}
	})
}
