package gossip

import (
	"fmt"
	"go/ast"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// evictionsOfUnknown returns n signed evictions of IDs that no member has.
func (tn *testNode) evictionsOfUnknown(n int) (list []records.SignedRevocation) {
	for i := range n {
		list = append(list, tn.signRevocation(pki.Revocation{Node: unknownID(i), Version: 1, Out: true}))
	}
	return list
}

// A retirement evicts a member but keeps its descendants. It voids that member's evictions, so it comes with
// replacements for them. A member that is evicted before and after a retirement is never admitted in between, on any node.
func TestRetirementReadmitsNobody(t *testing.T) {
	for _, c := range []struct {
		name    string
		carried int // evictions that the retirement has to replace
		used    int // records in the table
		limit   int // capacity of the table
		seeds   int
	}{
		{name: "one push", carried: 8, used: 16, limit: 16, seeds: 2},
		{name: "more than a burst of pushes", carried: records.PushBurst + 6, used: 80, limit: 80, seeds: 3},
		{name: "several pulls", carried: 200, used: 210, limit: 210, seeds: 3},
		{name: "several pulls with free space", carried: 200, used: 210, limit: records.MaxRevocations, seeds: 3},
		{name: "more hashes than a pull can list", carried: 250, used: records.MaxRevocations, limit: records.MaxRevocations, seeds: 1},
	} {
		for seed := range uint64(c.seeds) {
			t.Run(fmt.Sprint(c.name, "/", seed), func(t *testing.T) {
				if c.carried >= 200 {
					testenv.Long(t)
				}
				nw := newNetwork(t, seed)
				nw.tableLimit = c.limit
				nw.latency = func(r *rand.Rand) time.Duration { return time.Duration(1+r.IntN(30)) * time.Millisecond }
				nw.startServers(3)
				root, retired, away := nw.nodes[0], nw.nodes[1], nw.nodes[2]
				kept, deep := retired.admitMember("kept", pki.Server), away.admitMember("deep", pki.Server)
				members := []*testNode{root, away, kept, deep, root.admitMember("client", pki.Client)}

				// Give every node the same table. Each call of evict admits a new member below parent, and has signer
				// evict it.
				var evicted []pki.Chain
				var table []records.SignedRevocation
				evict := func(signer, parent *testNode) {
					key := testutil.Identity(fmt.Sprint("evicted", len(evicted))).Key()
					n := pki.Nomination{Network: nw.genesis.Network(), Nominator: parent.identity.Key(), Mode: pki.Client}
					evicted = append(evicted, testutil.Must(parent.chain.Admit(parent.identity, key, n, startTime)))
					table = append(table, signer.signRevocation(pki.Revocation{Node: key.ID(), Version: 1, Out: true}))
				}
				evict(deep, deep) // a full table drops this record first
				for range c.carried {
					evict(retired, kept) // the retirement voids these
				}
				for range 2 {
					table = append(table, retired.signRevocation(pki.Revocation{Node: unknownID(len(table)), Version: 1})) // the retirement frees these
				}
				table = append(table, root.evictionsOfUnknown(c.used-len(table)-1)...)
				for _, tn := range nw.nodes {
					tn.step(func() { tn.records.takeRevocations(nw.now, retired.ID(), table) })
				}
				nw.advance(records.PushBurst * time.Second) // lets the rate limits for pushes recover
				retirement := RevocationRequest{Peer: retired.ID(), KeepOthers: true, Force: true}
				retired.kill()
				away.kill()

				// After every step of any node, check the size of its pulls, and that it admits no evicted member.
				checked := map[*pki.Revocations]bool{}
				nw.afterStep = func(tn *testNode) {
					for _, call := range tn.calls {
						if req, ok := call.req.(PullRequest); ok && len(req.Held) > records.MaxRevocations {
							t.Fatalf("%s lists %d hashes, which peers reject", tn.name, len(req.Held))
						}
					}
					if checked[tn.records.revocations.Set()] {
						return
					}
					checked[tn.records.revocations.Set()] = true
					for i, chain := range evicted {
						if tn.records.checkChain(nw.now, chain) == nil {
							t.Fatalf("%s admits evicted member %d", tn.name, i)
						}
					}
				}

				// The root signs the retirement while away is stopped, so away has to pull it.
				signed := lists.Map(testutil.Must(root.Plan(nw.now, retirement, nil)).Revocations, func(r pki.Revocation) pki.Envelope { return root.signRevocation(r).Statement })
				root.step(func() { testutil.NoError(t, root.ApplyRevocation(nw.now, signed...)) })
				nw.advance(time.Second)
				away.start()
				// These records can use the freed space, and reach a node before the retirement does.
				later := root.evictionsOfUnknown(c.used + 2)[c.used:]
				root.step(func() { root.records.takeRevocations(nw.now, root.ID(), later) })
				away.receiveRevocations(root, later...)
				nw.waitFor(15*time.Second, func() string {
					for _, tn := range members {
						if tn.records.revocations.Hash() != root.records.revocations.Hash() {
							return tn.name + " holds different revocation records"
						}
					}
					return ""
				})
			})
		}
	}
}

// A partialRetirement is a network in which only peer and member are running, and neither has the retirement yet.
// all holds its records, and part only the last, which lacks the replacement for the eviction of stolen.
type partialRetirement struct {
	nw                            *testNetwork
	peer, member, retired, stolen *testNode
	all, part                     []records.SignedRevocation
}

// newPartialRetirement signs the retirement of a member that has evicted stolen, on a clock that is off by skew. If
// reinstate is set, the retirement is meant to readmit stolen.
// Otherwise, the test fails after any step in which member admits stolen.
func newPartialRetirement(t *testing.T, skew time.Duration, reinstate bool) partialRetirement {
	nw := convergedNetwork(t, 1, 4, 5*time.Second)
	root := nw.nodes[0]
	r := partialRetirement{nw: nw, retired: nw.nodes[1], peer: nw.nodes[2], member: nw.nodes[3]}
	kept := r.retired.admitMember("kept", pki.Server)
	r.stolen = kept.admitMember("stolen", pki.Server)
	nw.advance(time.Minute)
	r.retired.planAndSign(RevocationRequest{Peer: r.stolen.ID()})
	nw.advance(time.Second)
	plan := testutil.Must(root.Plan(nw.now.Add(skew), RevocationRequest{Peer: r.retired.ID(), KeepOthers: true, Reinstate: reinstate}, nil))
	r.all = lists.Map(plan.Revocations, root.signRevocation)
	r.part = r.all[len(r.all)-1:]
	for _, tn := range []*testNode{root, r.retired, kept, r.stolen} {
		tn.kill()
	}
	nw.afterStep = func(*testNode) {
		if !reinstate && r.member.records.checkChain(nw.now, r.stolen.chain) == nil {
			t.Fatal("the evicted member is admitted")
		}
	}
	return r
}

// mustApplyWithin advances time by d, and checks that member has then applied the retirement.
func (r partialRetirement) mustApplyWithin(t *testing.T, d time.Duration) {
	t.Helper()
	r.nw.advance(d)
	if r.member.records.checkChain(r.nw.now, r.retired.chain) == nil {
		t.Error("the retired member is still admitted")
	}
}

// Pushes can be lost or overtake each other, and the node cannot ask a sender behind a firewall for the rest. The node
// holds the part that it has, and applies it as soon as the rest is pushed, or after retirementSpread if there is no
// rest.
func TestPartOfRetirementFromUnreachablePeer(t *testing.T) {
	for _, skew := range []time.Duration{0, -30 * time.Second, 30 * time.Second} { // of the signer's clock
		for _, reinstate := range []bool{false, true} {
			t.Run(fmt.Sprint(skew, "/", reinstate), func(t *testing.T) {
				r := newPartialRetirement(t, skew, reinstate)
				r.partition(t)
				r.member.receiveRevocations(r.peer, r.part...)
				r.nw.advance(retirementSpread - time.Second)
				if reinstate {
					r.mustApplyWithin(t, 3*time.Second)
					return
				}
				r.member.receiveRevocations(r.peer, r.all[:len(r.all)-1]...) // the rest
				r.mustApplyWithin(t, 0)
			})
		}
	}
}

// partition cuts all connections, and waits until the member knows that it cannot call the peer.
func (r partialRetirement) partition(t *testing.T) {
	t.Helper()
	r.nw.partitioned = func(*testNode, *testNode) bool { return true }
	r.nw.advance(2 * CallTimeout)
	if !r.member.records.needsOffers(r.peer.ID()) {
		t.Fatal("the member believes that it can call the peer")
	}
}

// unlistedSender returns a sender that is in no view, so that no node can pull from it.
func unlistedSender() *testNode { return &testNode{Machine: &Machine{id: unknownID(0)}} }

// A node that resumed so long ago that a retirement has no time left to wait applies it at once.
func TestRetirementDoesNotWaitLateInCatchUp(t *testing.T) {
	r := newPartialRetirement(t, 0, true)
	r.partition(t)
	r.member.records.catchUp.resumed = r.nw.now.Add(-catchUpLimit / 2)
	r.member.receiveRevocations(r.peer, r.part...)
	r.mustApplyWithin(t, 0)
}

// A node does not apply a partial retirement at a restart, because it will get the whole retirement afterward.
// newPartialRetirement fails the test if the node ever readmits the evicted member.
func TestRestartAppliesNoPartOfRetirement(t *testing.T) {
	for name, listed := range map[string]bool{"the sender is unreachable": true, "the sender is not in the view": false} {
		t.Run(name, func(t *testing.T) {
			r := newPartialRetirement(t, 0, false)
			if listed {
				r.partition(t)
			} else {
				r.peer = unlistedSender()
			}
			r.member.receiveRevocations(r.peer, r.part...)
			r.nw.advance(time.Second)
			if len(r.member.records.staged.in(awaitingReplacements)) == 0 {
				t.Fatal("the retirement does not wait")
			}
			r.member.restart()
			r.nw.advance(time.Second)
		})
	}
}

// restart stops the node gracefully and starts it again. It must not push revocation records while it stops.
func (tn *testNode) restart() {
	tn.step(func() { tn.Leave(tn.nw.now) })
	for _, c := range tn.calls {
		if req, ok := c.req.(PushRequest); ok && len(req.Revocations) > 0 {
			tn.nw.t.Errorf("%s pushes revocation records while it stops", tn.name)
		}
	}
	tn.kill()
	tn.start()
}

// A waiting retirement is not applied at its deadline while a pull that brings the rest is in progress.
// newPartialRetirement fails the test if the node ever readmits the evicted member.
func TestWaitingRetirementYieldsToPull(t *testing.T) {
	r := newPartialRetirement(t, 0, false)
	r.member.receiveRevocations(unlistedSender(), r.part...)
	r.nw.advance(retirementSpread - 100*time.Millisecond)
	// Just before the deadline, another push starts a slow pull, which ends after the deadline.
	r.nw.latency = func(*rand.Rand) time.Duration { return 700 * time.Millisecond }
	r.peer.records.revocations.Take(r.nw.now, r.all)
	r.member.receiveRevocations(r.peer, r.part...)
	r.mustApplyWithin(t, 2*time.Second)
}

// A node that has joined later, or is in a large network, does not know the chain of the evicted member, and so cannot
// see that part of a retirement would readmit it. It must still wait for the rest, and then apply the retirement.
// newPartialRetirement fails the test if the node ever readmits the evicted member.
func TestPartOfRetirementAboutUnknownMember(t *testing.T) {
	for name, prepare := range map[string]func(partialRetirement){
		"the retired member has evicted it": func(partialRetirement) {},
		"so has a member without authority": func(r partialRetirement) {
			r.member.receiveRevocations(r.peer, r.peer.signRevocation(pki.Revocation{Node: r.stolen.identity.ID(), Version: 1, Out: true}))
		},
		"the retired member was evicted before": func(r partialRetirement) {
			r.member.receiveRevocations(r.peer, r.nw.nodes[0].signRevocation(pki.Revocation{Node: r.retired.identity.ID(), Version: 1, Out: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newPartialRetirement(t, 0, false)
			prepare(r)
			r.member.forgetAdmission(r.stolen)
			r.peer.records.revocations.Take(r.nw.now, r.all)
			r.member.receiveRevocations(r.peer, r.part...)
			r.nw.advance(time.Second)
			if r.member.records.isNewRetirement(r.part[0]) {
				t.Error("the retirement has not been applied")
			}
		})
	}
}

// forgetAdmission removes a member from the node's record of admissions.
func (tn *testNode) forgetAdmission(member *testNode) {
	others := lists.Filter(tn.absent.table.All().Records, func(r records.Admission) bool { return r.Chain.Hash() != member.chain.Hash() })
	tn.absent.table = records.NewAdmissionTable(records.AdmissionLog{Records: others})
}

// A returning node applies a waiting retirement before it releases calls.
func TestWaitingRetirementAppliesDuringCatchUp(t *testing.T) {
	r := newPartialRetirement(t, 0, true)
	r.member.kill()
	r.member.start()
	r.nw.advance(time.Second)
	r.member.receiveRevocations(unlistedSender(), r.part...)
	if len(r.member.records.staged.in(awaitingReplacements)) == 0 {
		t.Fatal("the retirement does not wait")
	}
	r.nw.afterStep = func(*testNode) {
		if r.member.RolesSynchronized() && r.member.records.isNewRetirement(r.part[0]) {
			t.Fatal("calls are released before the retirement applies")
		}
	}
	r.mustApplyWithin(t, catchUpLimit-2*time.Second)
}

// An eviction that a node receives together with the retirement that voids it has never been in force there. The node
// therefore applies the retirement at once, without waiting for a replacement.
func TestNewNodeDelaysNoRetirement(t *testing.T) {
	r := newPartialRetirement(t, 0, true)
	r.peer.records.revocations.Take(r.nw.now, r.all)
	r.member.loseTables()
	r.member.forgetAdmission(r.stolen)
	r.member.receiveRevocations(unlistedSender(), r.peer.records.revocations.All()...)
	r.mustApplyWithin(t, 0)
}

// A peer that fills the queue of waiting retirements blocks no eviction, and other retirements never wait.
func TestWaitingRetirementsAreLimited(t *testing.T) {
	r := newPartialRetirement(t, 0, true)
	root := r.nw.nodes[0]
	unknown := unlistedSender()
	retirement := r.part[0].Revocation

	// The first retirement waits. That of r.peer voids no eviction, so it applies at once.
	r.member.receiveRevocations(unknown, r.part...)
	r.member.receiveRevocations(unknown, root.signRevocation(pki.Revocation{Node: r.peer.ID(), Version: 1, Out: true, Kept: retirement.Kept}))
	if r.member.records.checkChain(r.nw.now, r.peer.chain) == nil {
		t.Error("a retirement that readmits nobody waits")
	}

	// Newer versions of the first retirement fill the queue. The last does not fit, and applies at once.
	for i := range maxWaitingRetirements {
		if r.member.records.checkChain(r.nw.now, r.retired.chain) != nil {
			t.Fatalf("one of %d waiting retirements was applied", i+1)
		}
		retirement.Version++
		r.member.receiveRevocations(unknown, root.signRevocation(retirement))
	}
	r.mustApplyWithin(t, 0)
	r.nw.advance(2 * retirementSpread)
	if len(r.member.records.staged.in(awaitingReplacements)) > 0 {
		t.Errorf("%d retirements still wait", len(r.member.records.staged.in(awaitingReplacements)))
	}
}

// A peer that never ends a series of pulls delays no other eviction, and its records apply at the limit.
func TestEndlessPullOfRevocationRecords(t *testing.T) {
	for name, c := range map[string]struct {
		delay    time.Duration // of each response
		held     bool          // the node already has the records that the peer sends
		maxPulls int           // within which a limit on records or time must end the series
	}{
		"new records":  {maxPulls: 120},
		"held records": {held: true, maxPulls: 200},
		"slow":         {delay: 2 * time.Second, maxPulls: 31},
	} {
		t.Run(name, func(t *testing.T) {
			nw := convergedNetwork(t, 1, 4, 5*time.Second)
			root, a, peer, other := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
			batch := records.Batch(peer.evictionsOfUnknown(200))
			if c.held {
				a.receiveRevocations(peer, batch...)
			}

			// Answer each pull with the same full batch, until the node makes no further one.
			pull := &call{to: peer.ID(), req: PullRequest{Kind: Revocations}}
			for pulls := 0; pull != nil; pulls++ {
				if pulls == c.maxPulls {
					t.Fatalf("the series continues after %d pulls", pulls)
				}
				nw.now = nw.now.Add(c.delay)
				clear(a.calls)
				a.records.pulled(nw.now, pull, PullResponse{Kind: Revocations, Records: Records{Revocations: batch}})
				pull = nil
				for _, next := range a.records.staged.pulling() {
					pull = next.call
				}
				a.receiveRevocations(root, root.signRevocation(pki.Revocation{Node: other.ID(), Version: 1, Out: true}))
				if a.stateOf(other.ID()) != view.Evicted {
					t.Fatal("a pushed eviction waits for the series")
				}
			}
			if got := len(a.records.revocations.All()); got != len(batch)+1 {
				t.Errorf("%d records were applied, want %d", got, len(batch)+1)
			}
		})
	}
}

// newRetirementWithRole returns a network in which a stopped member has given a role to kept, and the plan
// with which the first node retires that member.
func newRetirementWithRole(t *testing.T) (nw *testNetwork, retired, kept *testNode, plan access.Plan) {
	nw = convergedNetwork(t, 1, 5, 5*time.Second)
	root, retired := nw.nodes[0], nw.nodes[1]
	kept = retired.admitMember("kept", pki.Server)
	root.admitMember("client", pki.Client)
	root.step(func() {
		testutil.NoError(t, root.SignGrants(nw.now, pki.Grant{Chain: retired.chain.Hash(), Version: 1, MayGrant: web}))
	})
	retired.grantRoles(kept, web)
	nw.advance(10 * time.Second)
	retired.kill()
	return nw, retired, kept, testutil.Must(root.Plan(nw.now, RevocationRequest{Peer: retired.identity.ID(), KeepOthers: true}, nil))
}

// A member that holds a role before and after a retirement never loses it in between, on any node.
func TestRetirementInterruptsNoRole(t *testing.T) {
	for name, extraGrants := range map[string]int{"the grants are pushed": 0, "the grants need several pulls": 250} {
		t.Run(name, func(t *testing.T) {
			nw, retired, kept, plan := newRetirementWithRole(t)
			nw.latency = func(r *rand.Rand) time.Duration { return time.Duration(1+r.IntN(30)) * time.Millisecond }
			root, away := nw.nodes[0], nw.nodes[2]
			away.kill()
			nw.afterStep = func(tn *testNode) {
				if tn.rolesOf(kept) != web {
					t.Fatalf("%s denies the kept member its role", tn.name)
				}
			}
			grants := plan.Unsigned()
			for i := range extraGrants {
				grants = append(grants, pki.Grant{Chain: unknownID(i), Version: 1})
			}
			root.step(func() {
				testutil.NoError(t, root.SignGrants(nw.now, grants...))
				testutil.NoError(t, root.ApplyRevocation(nw.now, root.signRevocation(plan.Revocations[0]).Statement))
			})
			nw.advance(time.Second)
			away.start()
			nw.waitFor(5*time.Second, func() string {
				for _, tn := range nw.nodes {
					if tn != retired && (tn.records.checkChain(nw.now, retired.chain) == nil || !tn.CaughtUp(nw.now)) {
						return tn.name + " has not caught up"
					}
				}
				return ""
			})
		})
	}
}

// A retirement that would change roles waits for the sender's grants. If the pull of those fails, it applies anyway.
func TestRetirementAppliesIfPullOfGrantsFails(t *testing.T) {
	nw, retired, _, plan := newRetirementWithRole(t)
	root, member := nw.nodes[0], nw.nodes[2]
	nw.partitioned = func(*testNode, *testNode) bool { return true }
	member.receiveRevocations(root, root.signRevocation(plan.Revocations[0]))
	nw.advance(2 * CallTimeout)
	if member.records.checkChain(nw.now, retired.chain) == nil {
		t.Error("the retired member is still admitted")
	}
}

// A retirementCase is the signed records of a node without a machine, and a retirement that they lack.
// The member retired has admitted kept, and has evicted stolen, which kept admitted.
type retirementCase struct {
	*signedRecords
	fake                        *fakeHost
	peer, retired, kept, stolen *view.MemberRecord

	retirement  records.SignedRevocation // evicts retired but not kept, and so voids the eviction of stolen
	replacement records.SignedRevocation // evicts stolen again
}

func newRetirementCase() retirementCase {
	h := newFakeHost()
	c := retirementCase{fake: h, peer: h.admit("peer", h.record), retired: h.admit("retired", h.record)}
	c.kept = h.admit("kept", c.retired)
	c.stolen = h.admit("stolen", c.kept)
	h.connect(c.peer)

	sign := func(signer *view.MemberRecord, r pki.Revocation) records.SignedRevocation {
		identity := testutil.Identity(signer.Name)
		r.Signer = identity.Key()
		return records.SignedRevocation{Revocation: r, Statement: testutil.Must(r.Sign(identity, h.cfg.Genesis.Network())), Chain: signer.Chain}
	}
	eviction := pki.Revocation{Node: c.stolen.ID, Version: 1, Out: true}
	table := records.NewRevocationTable(h.cfg.Identity.Key(), []records.SignedRevocation{sign(c.retired, eviction)})
	absent := newAbsentMembers(fakePart[absentHost](h), table, startTime, Saved{})
	for _, member := range []*view.MemberRecord{c.retired, c.kept, c.stolen} {
		absent.recordMember(startTime, member, true)
	}
	c.signedRecords = newSignedRecords(fakePart[recordsHost](h), table, absent, startTime, Saved{})
	c.retirement = sign(h.record, pki.Revocation{Node: c.retired.ID, Version: 1, Out: true, Kept: []pki.ChainPin{c.kept.Chain.Pin()}})
	c.replacement = sign(h.record, eviction)
	return c
}

// push delivers revocation records as a push from the peer.
func (c retirementCase) push(list ...records.SignedRevocation) {
	c.takeRecords(startTime, c.peer.ID, Records{Revocations: list}, Hashes{})
}

// pullInFlight returns the call for which the only staged batch waits.
func (c retirementCase) pullInFlight() *call { return c.staged.pulling()[0].call }

// expect checks which members the table admits, and the stages of the batches that still wait.
func (c retirementCase) expect(t *testing.T, admitted []*view.MemberRecord, stages ...stage) {
	t.Helper()
	for _, member := range []*view.MemberRecord{c.retired, c.kept, c.stolen} {
		got, want := c.checkChain(startTime, member.Chain) == nil, slices.Contains(admitted, member)
		if got != want {
			t.Fatalf("%s is admitted: got %t, want %t", member.Name, got, want)
		}
	}
	if got := lists.Map(c.staged.batches, func(b *stagedBatch) stage { return b.stage }); !slices.Equal(got, stages) {
		t.Fatalf("stages of the waiting batches: got %v, want %v", got, stages)
	}
}

// The members that the table admits before the retirement, after it, and after it without its replacement.
func (c retirementCase) before() []*view.MemberRecord { return []*view.MemberRecord{c.retired, c.kept} }
func (c retirementCase) after() []*view.MemberRecord  { return []*view.MemberRecord{c.kept} }
func (c retirementCase) readmitted() []*view.MemberRecord {
	return []*view.MemberRecord{c.kept, c.stolen}
}

// Each subtest takes a retirement into one stage and out of it, as the comment on stage describes.
func TestStagesOfARetirement(t *testing.T) {
	t.Run("a complete push applies at once", func(t *testing.T) {
		c := newRetirementCase()
		c.push(c.replacement, c.retirement)
		c.expect(t, c.after())
		if c.fake.enforced != 1 || !c.effects.Save.Changed[Revocations] {
			t.Errorf("enforced %d times and saved: %t, want once and true", c.fake.enforced, c.effects.Save.Changed[Revocations])
		}
	})
	t.Run("a partial push waits for a pull", func(t *testing.T) {
		c := newRetirementCase()
		c.push(c.retirement)
		c.expect(t, c.before(), awaitingPull)
		c.pulled(startTime, c.pullInFlight(), PullResponse{Kind: Revocations, Records: Records{Revocations: []records.SignedRevocation{c.replacement}}})
		c.expect(t, c.after())
	})
	t.Run("a partial pull from a peer outside the view waits for replacements", func(t *testing.T) {
		c := newRetirementCase()
		c.settleRevocations(startTime, unknownID(0), []records.SignedRevocation{c.retirement}, onPullEnd)
		c.expect(t, c.before(), awaitingReplacements)
	})
	t.Run("a failed pull discards the push", func(t *testing.T) {
		c := newRetirementCase()
		c.push(c.retirement)
		c.pullFailed(startTime, c.pullInFlight())
		c.expect(t, c.before())
	})
	t.Run("an offer waits for its last batch", func(t *testing.T) {
		c := newRetirementCase()
		c.receivePull(startTime, c.peer.ID, PullRequest{Kind: Revocations, Total: 2, Offered: Records{Revocations: []records.SignedRevocation{c.retirement}}})
		c.expect(t, c.before(), awaitingOffer)
		c.receivePull(startTime, c.peer.ID, PullRequest{Kind: Revocations, Total: 2, Offset: 1, Offered: Records{Revocations: []records.SignedRevocation{c.replacement}}})
		c.expect(t, c.after())
	})
	t.Run("an abandoned offer is discarded", func(t *testing.T) {
		c := newRetirementCase()
		c.receivePull(startTime, c.peer.ID, PullRequest{Kind: Revocations, Total: 2, Offered: Records{Revocations: []records.SignedRevocation{c.retirement}}})
		c.settleOverdue(startTime.Add(collectLimit + time.Second))
		c.expect(t, c.before())
	})
	t.Run("a change of roles waits for grants, even if their pull fails", func(t *testing.T) {
		c := newRetirementCase()
		testutil.NoError(t, c.signGrants(startTime, pki.Grant{Chain: c.retired.Chain.Hash(), Version: 1, MayGrant: web}))
		c.takeGrants(startTime, c.peer.ID, c.grantByRetired(), false)
		c.push(c.replacement, c.retirement)
		c.expect(t, c.before(), awaitingGrants)
		c.pullFailed(startTime, c.pullInFlight())
		c.expect(t, c.after())
	})

	// queued returns a case in which the retirement waits on its own, because the node cannot pull from the peer.
	queued := func(t *testing.T) retirementCase {
		c := newRetirementCase()
		c.view.Get(c.peer.ID).Unreachable = true
		c.push(c.retirement)
		c.expect(t, c.before(), awaitingReplacements)
		return c
	}
	t.Run("a replacement releases a waiting retirement", func(t *testing.T) {
		c := queued(t)
		c.push(c.replacement)
		c.expect(t, c.after(), awaitingReplacements) // the batch is now a duplicate
		c.settleOverdue(startTime.Add(retirementSpread))
		c.expect(t, c.after())
	})
	t.Run("a retirement without a replacement applies at its deadline", func(t *testing.T) {
		c := queued(t)
		c.settleOverdue(startTime.Add(retirementSpread - time.Second))
		c.expect(t, c.before(), awaitingReplacements)
		c.settleOverdue(startTime.Add(retirementSpread))
		c.expect(t, c.readmitted())
	})
}

// grantByRetired returns a grant in which retired gives a role to kept.
func (c retirementCase) grantByRetired() []records.SignedGrant {
	network := c.cfg.Genesis.Network()
	grant := pki.Grant{Chain: c.kept.Chain.Hash(), Version: 1, Roles: web}
	signed := testutil.Must(grant.Sign(testutil.Identity(c.retired.Name), network))
	return []records.SignedGrant{testutil.Must(records.OpenGrant(signed, c.retired.Chain, network))}
}

// Only the listed functions may call those that add revocation records to the table. A second way into the table would
// bypass the staging that keeps part of a retirement from readmitting a member.
func TestOneFunctionAppliesTheRevocationRecordsOfPeers(t *testing.T) {
	want := map[string][]string{
		"sr.revocations.Take": {"storeRevocations"},
		"sr.storeRevocations": {"takeRevocations"},
		"sr.takeRevocations":  {"applyRevocation", "settleRevocations"}, // applyRevocation applies the records that this node signs
	}
	got := map[string][]string{}
	inspectSources(t, "*.go", func(_, function string, n ast.Node) {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			return
		}
		name := strings.Replace(dottedName(selector), "m.records.", "sr.", 1)
		if want[name] != nil {
			got[name] = slices.Sorted(slices.Values(append(got[name], function)))
		}
	})
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("callers: got %v, want %v", got, want)
	}
}

// dottedName returns the text of a chain of selectors such as a.b.c, with "?" for an operand that is not a name.
func dottedName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return dottedName(e.X) + "." + e.Sel.Name
	}
	return "?"
}
