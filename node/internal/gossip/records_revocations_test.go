package gossip

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// planAndSign plans, signs and applies an eviction or a vouch, as an operator would. It returns the last of the
// resulting revocation records.
func (tn *testNode) planAndSign(req RevocationRequest) records.SignedRevocation {
	tn.nw.t.Helper()
	signer := tn.identity
	if req.Founder {
		signer = tn.nw.founder
	}
	var out records.SignedRevocation
	tn.step(func() {
		planned, err := tn.Plan(tn.nw.now, req, nil)
		if err != nil || len(planned.Revocations) == 0 {
			tn.nw.t.Fatalf("%s: Plan(%+v): got %+v, %v, want at least one revocation record", tn.name, req, planned, err)
		}
		for _, r := range planned.Revocations {
			testutil.NoError(tn.nw.t, tn.ApplyRevocation(tn.nw.now, testutil.Must(r.Sign(signer, tn.nw.genesis.Network()))))
			out, _ = tn.heldRevocation(r)
		}
	})
	return out
}

// heldRevocation returns the node's revocation record with the same signer and subject as r.
func (tn *testNode) heldRevocation(r pki.Revocation) (records.SignedRevocation, bool) {
	all := tn.records.revocations.All()
	i := slices.IndexFunc(all, func(s records.SignedRevocation) bool {
		return s.Signer == r.Signer && s.Node == r.Node && s.Token == r.Token
	})
	if i < 0 {
		return records.SignedRevocation{}, false
	}
	return all[i], true
}

// signRevocation signs a revocation record without the checks of Plan, as a malicious member could.
func (tn *testNode) signRevocation(r pki.Revocation) records.SignedRevocation {
	r.Signer = tn.identity.Key()
	return records.SignedRevocation{Revocation: r, Statement: testutil.Must(r.Sign(tn.identity, tn.nw.genesis.Network())), Chain: tn.chain}
}

// receiveRevocations delivers a push of revocation records to the node.
func (tn *testNode) receiveRevocations(from *testNode, list ...records.SignedRevocation) {
	tn.step(func() { tn.Receive(tn.nw.now, from.ID(), PushRequest{Records: Records{Revocations: list}}) })
}

// stateOf returns a peer's state in the node's view, or view.Unheard if it is not listed.
func (tn *testNode) stateOf(id pki.ID) view.State {
	if e := tn.view.Get(id); e != nil {
		return e.State
	}
	return view.Unheard
}

// allListAs returns a condition for waitFor: all the nodes list subject in the given state.
func allListAs(subject *testNode, state view.State, nodes ...*testNode) func() string {
	return func() string {
		for _, a := range nodes {
			if got := a.stateOf(subject.ID()); got != state {
				return fmt.Sprintf("%s lists %s as %s, want %s", a.name, subject.name, got, state)
			}
		}
		return ""
	}
}

// unknownID returns the nth ID that belongs to no member.
func unknownID(n int) pki.ID { return sha256.Sum256(fmt.Appendf(nil, "nobody %d", n)) }

// A member was evicted by mistake and vouched for. A replay of the old eviction changes nothing, even after a restart.
func TestReplayedEvictionIsIgnored(t *testing.T) {
	nw := convergedNetwork(t, 5, 4, 5*time.Second)
	a, b, c, d := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
	old := a.planAndSign(RevocationRequest{Peer: b.ID()})
	nw.waitFor(2*time.Second, allListAs(b, view.Evicted, a, c, d))
	a.planAndSign(RevocationRequest{Peer: b.ID(), Vouch: true})
	nw.waitFor(10*time.Second, allListAs(b, view.Alive, a, c, d))
	replayEviction := func(when string) {
		t.Helper()
		for _, x := range []*testNode{a, c, d} {
			x.receiveRevocations(d, old)
			nw.advance(3 * time.Second)
			if held, _ := x.heldRevocation(old.Revocation); held.Out || x.stateOf(b.ID()) != view.Alive {
				t.Errorf("%s: %s lists the member as %s and holds an eviction: %t, want alive and false",
					when, x.name, x.stateOf(b.ID()), held.Out)
			}
		}
	}
	replayEviction("at once")
	c.kill()
	c.start()
	nw.waitFor(10*time.Second, allListAs(b, view.Alive, c))
	replayEviction("after a restart")
}

// A peer that lacks the revocation records keeps sending the member records of evicted members among others.
// The node skips those, whether or not it knew them, and accepts the rest of the message.
func TestEvictedMemberRecordDoesNotSpoilMessage(t *testing.T) {
	nw := convergedNetwork(t, 6, 4, 5*time.Second)
	root, evicted, receiver, olderPeer := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
	root.planAndSign(RevocationRequest{Peer: evicted.ID()})
	nw.waitFor(2*time.Second, allListAs(evicted, view.Evicted, root, receiver))
	descendant := evicted.fakeMember(1) // admitted by the evicted member, and unknown so far
	newer := *evicted.MemberRecord()
	newer.Sequence++
	for i, deliver := range []func(list ...*view.MemberRecord){
		func(list ...*view.MemberRecord) {
			receiver.Receive(nw.now, olderPeer.ID(), PushRequest{MemberRecords: list})
		},
		func(list ...*view.MemberRecord) { receiver.Introduce(nw.now, olderPeer.ID(), list) },
	} {
		good := root.fakeMember(10 + i)
		receiver.step(func() { deliver(&newer, descendant, good) })
		if receiver.view.Get(good.ID) == nil {
			t.Errorf("message %d: the valid member record after the evicted ones was lost", i)
		}
		if receiver.view.Get(descendant.ID) != nil || receiver.stateOf(evicted.ID()) != view.Evicted {
			t.Errorf("message %d: the evicted member is %s and its descendant has the entry %v, want evicted and none",
				i, receiver.stateOf(evicted.ID()), receiver.view.Get(descendant.ID))
		}
	}
}

// One revocation record evicts more members than view.MaxFallen, as when hundreds joined with an evicted token.
func TestHundredsAreEvictedAtOnce(t *testing.T) {
	nw, a, b := convergedPair(t)
	// The fake members carry b's chain, so the eviction of b covers them all.
	for i := range view.MaxFallen + 50 {
		a.putMember(b.fakeMember(i), view.Alive)
	}
	a.planAndSign(RevocationRequest{Peer: b.ID()})
	for _, e := range a.view.Entries() {
		if e.State != view.Evicted {
			t.Fatalf("%s is %s, want evicted", e.Name, e.State)
		}
	}
	nw.advance(time.Minute) // the harness checks its invariants meanwhile
}

// During a partition, each half evicts on its own: different members, the same member, and one that the other half
// evicts and reinstates with the founder key. Afterward, all hold the same records and list the same members as evicted.
func TestRevocationRecordsConvergeAfterPartition(t *testing.T) {
	nw := newNetwork(t, 7)
	nw.startServers(6)
	left := nw.nodes[:3]
	root, rightSigner := nw.nodes[0], nw.nodes[3]
	child := nw.addNode("low", rightSigner, pki.Server) // on the right side, like its nominator
	child.step(func() { child.Introduce(nw.now, rightSigner.ID(), []*view.MemberRecord{rightSigner.MemberRecord()}) })
	nw.waitFor(20*time.Second, nw.allAlive)
	nw.strict = false
	nw.partitioned = func(x, y *testNode) bool { return slices.Contains(left, x) != slices.Contains(left, y) }
	nw.advance(time.Minute)
	root.planAndSign(RevocationRequest{Peer: nw.nodes[1].ID()})
	root.planAndSign(RevocationRequest{Peer: child.ID()})
	root.planAndSign(RevocationRequest{Peer: nw.nodes[5].ID()})
	rightSigner.planAndSign(RevocationRequest{Peer: child.ID(), Reason: "by who let it in"})
	rightSigner.planAndSign(RevocationRequest{Peer: nw.nodes[5].ID(), Founder: true, Reason: "by mistake"})
	nw.advance(time.Minute)
	rightSigner.planAndSign(RevocationRequest{Peer: nw.nodes[5].ID(), Founder: true, Vouch: true})
	nw.advance(time.Minute)
	nw.partitioned = func(_, _ *testNode) bool { return false }
	nw.waitFor(2*time.Minute, func() string {
		for _, x := range nw.nodes {
			if x.records.revocations.Hash() != root.records.revocations.Hash() {
				return x.name + " holds different revocation records"
			}
		}
		return ""
	})
	members := []*testNode{root, nw.nodes[2], rightSigner, nw.nodes[4]}
	for _, evicted := range []*testNode{nw.nodes[1], child, nw.nodes[5]} {
		if missing := allListAs(evicted, view.Evicted, members...)(); missing != "" {
			t.Error(missing)
		}
	}
}

// A malicious member signs conflicting records of one version, and sends them to each node in a different order.
// The tables end up equal in any order, and an eviction wins over a vouch of the same version.
func TestRevocationRecordsConvergeInAnyOrder(t *testing.T) {
	nw, a, b := convergedPair(t)
	var all []records.SignedRevocation
	for i := range 48 { // two for each signer, subject, version and verdict
		signer := []*testNode{a, b}[i%2]
		all = append(all, signer.signRevocation(pki.Revocation{
			Node:    unknownID(i / 2 % 3), // three subjects
			Version: uint64(1 + i/6%2),    // 1 or 2
			Out:     i/12%2 == 0,          // an eviction or a vouch
			Reason:  fmt.Sprint(i / 24),   // makes the two copies differ
		}))
	}
	reference := records.NewRevocationTable(pki.Key{}, nil)
	reference.Take(nw.now, all)
	for _, s := range reference.All() {
		if !s.Out || s.Version != 2 {
			t.Errorf("the table holds %+v, want the eviction of version 2", s.Revocation)
		}
	}
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 3))
		r.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
		other := records.NewRevocationTable(pki.Key{}, nil)
		for part := range slices.Chunk(all, 1+r.IntN(len(all))) {
			other.Take(nw.now, part)
		}
		if other.Hash() != reference.Hash() {
			t.Fatalf("the order from seed %d gave the hash %x, want %x", seed, other.Hash(), reference.Hash())
		}
	}
}

// A member that may nominate signs thousands of evictions of nonexistent nodes, and pushes them to one victim. The
// victim's table and traffic stay bounded. An eviction by the rogue's ancestor still spreads, even that of the rogue.
// The flood cannot displace the records of signers with shorter admission chains.
func TestFloodOfRevocationRecords(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, keptPerRecord := range map[string]int{"by number": 0, "by size": pki.MaxKept} {
		t.Run(name, func(t *testing.T) {
			nw := convergedNetwork(t, 8, 6, 5*time.Second)
			root, rogue, victim, other := nw.nodes[0], nw.nodes[1], nw.nodes[2], nw.nodes[3]
			honest := append([]*testNode{root}, nw.nodes[2:]...)
			for _, x := range honest {
				x.sent = map[string]int{}
			}

			// Send a quarter more than a table holds, by number or by size, in batches that nearly fill a message.
			var count, sentBytes, batches int
			for ; count < records.MaxRevocations*5/4 && sentBytes < records.MaxRevocationBytes*5/4; batches++ {
				var batch []records.SignedRevocation
				for size := 0; size < records.MaxBatchBytes*9/10; count++ {
					s := rogue.signRevocation(pki.Revocation{Node: unknownID(count), Version: 1 << 60, Out: true, Kept: make([]pki.ChainPin, keptPerRecord)})
					batch = append(batch, s)
					size += s.Size()
					sentBytes += s.Size()
				}
				victim.receiveRevocations(rogue, batch...)
				nw.advance(100 * time.Millisecond)
			}
			if n := victim.sent["PushRequest"]; n > batches {
				t.Errorf("the victim sent %d pushes, want at most the %d that it received", n, batches)
			}
			heldBytes := 0
			for _, s := range victim.records.revocations.All() {
				heldBytes += s.Size()
			}
			if n := len(victim.records.revocations.All()); n > records.MaxRevocations || heldBytes > records.MaxRevocationBytes || n < records.MaxRevocations && heldBytes < records.MaxRevocationBytes*9/10 {
				t.Errorf("of %d records, the victim holds %d with %d bytes, want a full table within %d records and %d bytes",
					count, n, heldBytes, records.MaxRevocations, records.MaxRevocationBytes)
			}

			// The root's eviction of another member spreads despite the full tables, and the pulls die down.
			root.receiveRevocations(victim, root.signRevocation(pki.Revocation{Node: other.ID(), Version: 1, Out: true})) // as if signed before the flood arrived
			nw.waitFor(2*time.Second, allListAs(other, view.Evicted, root, victim, nw.nodes[4], nw.nodes[5]))
			nw.advance(time.Minute)
			for _, x := range honest {
				x.sent = map[string]int{}
			}
			nw.advance(5 * time.Minute)
			for _, x := range honest {
				// A pull that brings nothing is repeated once a minute for each peer.
				if n := x.sent["RulingsRequest"]; n > 6*len(honest) {
					t.Errorf("%s pulled revocation records %d times in 5 minutes, want at most %d", x.name, n, 6*len(honest))
				}
			}

			// A further eviction is refused with the advice to evict the rogue, which frees the space.
			if _, err := root.Plan(nw.now, RevocationRequest{Peer: victim.ID()}, nil); !strings.Contains(fmt.Sprint(err), "g2g evict "+rogue.ID().Short()) {
				t.Errorf("Plan with a full table: got %v, want the advice to evict the rogue", err)
			}
			root.planAndSign(RevocationRequest{Peer: rogue.ID()})
			nw.waitFor(2*time.Second, allListAs(rogue, view.Evicted, root, victim, nw.nodes[4], nw.nodes[5]))
			record := nw.nodes[4].signRevocation(pki.Revocation{Node: unknownID(-1), Version: 1, Out: true})
			victim.receiveRevocations(nw.nodes[4], record)
			if _, held := victim.heldRevocation(record.Revocation); !held {
				t.Error("the records of the evicted rogue keep out a member's record")
			}
		})
	}
}

// putPods adds n fake members that joined with a standing token to the node's view. The first has the number from.
func (tn *testNode) putPods(token pki.Token, from, n int) (list []*view.MemberRecord) {
	for i := range n {
		pod := tn.fakeMember(from + i)
		pod.Chain = testutil.Must(token.Admit(tn.nw.genesis, testutil.Identity(pod.Name).Key(), tn.nw.now))
		pod.ID = pod.Chain.Subject().ID()
		tn.putMember(pod, view.Alive)
		list = append(list, pod)
	}
	return list
}

// With a full view, a node may not know every member that joined with a token. It refuses to revoke the token while
// keeping its members, because the unknown ones would be evicted. It can still evict the token with all of them.
func TestTokenRevocationIsRefusedInFullView(t *testing.T) {
	nw, a, _ := convergedPair(t)
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Standing: true}))
	})
	revoke := RevocationRequest{Token: token.ID().String(), KeepOthers: true, Standing: true}
	const few = 100
	a.putPods(token, 0, few)
	if planned, err := a.Plan(nw.now, revoke, nil); err != nil || len(planned.Members) != few {
		t.Errorf("Plan keeps %d members with the error %v, want %d and nil", len(planned.Members), err, few)
	}
	a.putPods(token, few, view.MaxServers-few)
	if _, err := a.Plan(nw.now, revoke, nil); err == nil {
		t.Error("Plan succeeded with a full view, although it would evict the token's unknown members")
	}
	a.planAndSign(RevocationRequest{Token: token.ID().String()})
}

// A standing token is revoked again while one of its members is no longer in the view. That member stays admitted,
// because the first revocation kept it.
func TestRepeatedTokenRevocationKeepsAbsentMembers(t *testing.T) {
	nw, a, b := convergedPair(t)
	var token pki.Token
	a.step(func() {
		token = mustFirst(a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Standing: true}))
	})
	pods := a.putPods(token, 0, 2)
	revoke := RevocationRequest{Token: token.ID().String(), KeepOthers: true, Standing: true}
	a.planAndSign(revoke)
	a.view.Drop(pods[0].ID)
	nw.advance(time.Second)
	a.planAndSign(revoke)
	for _, x := range []*testNode{a, b} {
		nw.advance(time.Second)
		for _, pod := range pods {
			if why := x.records.checkChain(nw.now, pod.Chain); why != nil {
				t.Errorf("%s rejects %s: %v", x.name, pod.Name, why)
			}
		}
	}
}

// admitMember adds a member that this node nominated, and gives the others time to learn of it.
func (tn *testNode) admitMember(name string, mode pki.Mode) *testNode {
	member := tn.nw.addNode(name, tn, mode)
	member.step(func() { member.Introduce(tn.nw.now, tn.ID(), []*view.MemberRecord{tn.MemberRecord()}) })
	tn.nw.advance(10 * time.Second)
	return member
}

// A compromised node rejects every call as "evicted", so that its nominator would consider itself evicted. The
// nominator can still evict it. Only a rejection by an ancestor prevents that.
func TestRejectionByDescendantBlocksNoEviction(t *testing.T) {
	nw, root, nominator := convergedPair(t)
	thief := nominator.admitMember("thief", pki.Server)
	evict := RevocationRequest{Peer: thief.ID()}
	nominator.Rejected(nw.now, thief.ID(), "evicted by the founder key")
	if _, err := nominator.Plan(nw.now, evict, nil); err != nil {
		t.Errorf("Plan after a rejection by a descendant: got %v, want nil", err)
	}
	// The descendant's later rejection must not replace the ancestor's.
	nominator.Rejected(nw.now, root.ID(), "evicted by the founder key")
	nominator.Rejected(nw.now, thief.ID(), "evicted by the founder key")
	if _, err := nominator.Plan(nw.now, evict, nil); !errors.Is(err, ErrNotAbove) {
		t.Errorf("Plan after a rejection by an ancestor: got %v, want ErrNotAbove", err)
	}
}

// A node that an ancestor rejects cannot issue usable tokens or deliver broadcasts, and says so.
// A rejection by any other peer must not disable those operations.
func TestEvictedNodeReportsNoSuccess(t *testing.T) {
	nw, ancestor, b := convergedPair(t)
	child := b.admitMember("child", pki.Server)
	for _, c := range []struct {
		rejectedBy *testNode
		evicted    bool
	}{{rejectedBy: child, evicted: false}, {rejectedBy: ancestor, evicted: true}} {
		b.Rejected(nw.now, c.rejectedBy.ID(), "evicted by the founder key")
		for _, standing := range []bool{false, true} {
			_, _, err := b.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1, Standing: standing})
			if (err != nil) != c.evicted {
				t.Errorf("evicted %t, standing %t: Nominate returned %v, want an error only if evicted", c.evicted, standing, err)
			}
		}
		if err := b.Broadcast(nw.now, "deploy", nil); (err != nil) != c.evicted {
			t.Errorf("evicted %t: Broadcast returned %v, want an error only if evicted", c.evicted, err)
		}
	}
}

// A reinstated node works at once, although the ancestor that has rejected it never accepts another call.
func TestReinstatementOutdatesRejection(t *testing.T) {
	for name, requests := range map[string]func(signer, evicted pki.ID) []RevocationRequest{
		"the signer is retired": func(signer, _ pki.ID) []RevocationRequest {
			return []RevocationRequest{{Peer: signer, KeepOthers: true, Reinstate: true}}
		},
		"a vouch follows the retirement": func(signer, evicted pki.ID) []RevocationRequest {
			return []RevocationRequest{{Peer: signer, KeepOthers: true}, {Peer: evicted, Vouch: true}}
		},
		"a vouch overrides the stopped signer": func(_, evicted pki.ID) []RevocationRequest {
			return []RevocationRequest{{Peer: evicted, Vouch: true}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			nw, root, signer := convergedPair(t)
			evicted := signer.admitMember("evicted", pki.Server)
			child := evicted.admitMember("child", pki.Client)
			signerID := signer.ID()
			nw.advance(5 * time.Second)
			signer.planAndSign(RevocationRequest{Peer: evicted.ID()})
			nw.advance(time.Second)
			signer.kill()
			for _, tn := range []*testNode{evicted, child} {
				tn.step(func() { tn.Rejected(nw.now, signerID, "evicted") })
			}
			for _, req := range requests(signerID, evicted.ID()) {
				root.planAndSign(req)
			}
			nw.advance(rejectionLife / 3) // too short for the rejection to expire by itself
			for _, tn := range []*testNode{evicted, child} {
				if why := tn.Evicted(nw.now); why != "" {
					t.Errorf("%s is still locked out: %s", tn.name, why)
				}
			}
		})
	}
}

// A descendant cannot lift a rejection, and an evicted ancestor cannot cause one.
func TestRejectionNeedsAuthority(t *testing.T) {
	nw, root, parent := convergedPair(t)
	member := parent.admitMember("member", pki.Server)
	child := member.admitMember("child", pki.Server)
	nw.advance(5 * time.Second)
	root.planAndSign(RevocationRequest{Peer: parent.ID(), KeepOthers: true})
	nw.advance(time.Second)
	member.Rejected(nw.now, parent.ID(), "evicted")
	if member.Evicted(nw.now) != "" {
		t.Error("the rejection by an evicted ancestor counts")
	}
	// The root's rejection counts, and the child's vouch for the member does not lift it.
	member.Rejected(nw.now, root.ID(), "evicted")
	member.receiveRevocations(child, child.signRevocation(pki.Revocation{Node: member.ID(), Version: 1}))
	if member.Evicted(nw.now) == "" {
		t.Error("a descendant's record has lifted the rejection")
	}
}

// A node that its nominator has rejected no longer considers itself evicted once it has renewed its membership.
func TestRenewalOutdatesRejection(t *testing.T) {
	nw, a, b := convergedPair(t)
	b.Rejected(nw.now, a.ID(), "the membership has expired")
	b.RenewMembership(nw.now, b.chain)
	if b.Evicted(nw.now) != "" {
		t.Error("the rejection still counts")
	}
}

// standingToken makes the node issue a standing token, and advances time by a second.
func (tn *testNode) standingToken(life time.Duration) (token pki.Token) {
	tn.step(func() {
		token = mustFirst(tn.Nominate(tn.nw.now, NominateRequest{Mode: pki.Server, Life: life, Standing: true}))
	})
	tn.nw.advance(time.Second)
	return token
}

// A malicious member signs a record that gives a token an expiry long past. An eviction of that token must still
// last until its real expiry.
// The false expiry can only make g2g token list show incorrect details.
func TestEvictionOfTokenLastsAsLongAsToken(t *testing.T) {
	const day = 24 * time.Hour
	for _, founder := range []bool{false, true} {
		nw, a, rogue := convergedPair(t)
		token := a.standingToken(90 * day)
		pod := a.putPods(token, 0, 1)[0]
		a.receiveRevocations(rogue, rogue.signRevocation(pki.Revocation{Token: token.ID(), Version: 1 << 60, Until: nw.now.Add(-29 * day).Unix()}))
		a.planAndSign(RevocationRequest{Token: token.ID().String(), Founder: founder})
		later := nw.now.Add(2 * day)
		a.records.pruneRevocations(later)
		if a.records.checkChain(later, pod.Chain) == nil {
			t.Errorf("founder key %t: the token's member is admitted again two days later", founder)
		}
	}
}

// The founder key revokes an ordinary token. Its members stay admitted, one that was evicted stays evicted, and
// no new member can use it.
func TestRevokedPlainTokenKeepsItsMembers(t *testing.T) {
	nw, a, _ := convergedPair(t)
	_, n, err := a.Nominate(nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 3})
	if err != nil {
		t.Fatal(err)
	}
	admit := func(name string) pki.Chain {
		return testutil.Must(a.chain.Admit(a.identity, testutil.Identity(name).Key(), n, nw.now))
	}
	// All three have chains from the token, but late is not in the view, and stands for a later use of it. Kept is a
	// descendant of stolen that survives its eviction.
	good, stolen, late := admit("good"), admit("stolen"), admit("late")
	kept := testutil.Must(stolen.Admit(testutil.Identity("stolen"), testutil.Identity("kept").Key(), pki.Nomination{Mode: pki.Server}, nw.now))
	for i, chain := range []pki.Chain{good, stolen, kept} {
		c := a.fakeMember(i)
		c.Chain, c.ID = chain, chain.Subject().ID()
		a.putMember(c, view.Alive)
	}
	a.planAndSign(RevocationRequest{Peer: stolen.Subject().ID(), KeepOthers: true})
	a.planAndSign(RevocationRequest{Token: n.TokenID().String(), KeepOthers: true, Founder: true})
	if err := errors.Join(a.records.checkChain(nw.now, good), a.records.checkChain(nw.now, kept)); err != nil {
		t.Errorf("a kept member is rejected: %v", err)
	}
	if a.records.checkChain(nw.now, stolen) == nil || a.records.checkChain(nw.now, late) == nil {
		t.Errorf("checkChain: got %v for the evicted member and %v for a new one, want errors for both",
			a.records.checkChain(nw.now, stolen), a.records.checkChain(nw.now, late))
	}
}

// A request that cannot take effect is refused, not reported as done.
func TestIneffectiveRevocationRequestsAreRefused(t *testing.T) {
	t.Run("a token whose members the founder key has vouched for", func(t *testing.T) {
		nw, a, _ := convergedPair(t)
		token := a.standingToken(time.Hour)
		pod := a.putPods(token, 0, 1)[0]
		a.planAndSign(RevocationRequest{Token: token.ID().String(), Founder: true})
		a.planAndSign(RevocationRequest{Peer: pod.ID, Vouch: true, Founder: true})
		a.putMember(pod, view.Alive) // the vouch drops it from the view until its next call
		if planned, err := a.Plan(nw.now, RevocationRequest{Token: token.ID().String()}, nil); !errors.Is(err, ErrNotAbove) {
			t.Errorf("Plan: got the members %v and the error %v, want ErrNotAbove", planned.Members, err)
		}
	})
	t.Run("the founder key at a client", func(t *testing.T) {
		nw, a, b := convergedPair(t)
		client := a.admitMember("client", pki.Client)
		r := pki.Revocation{Node: b.ID(), Out: true, Version: 1}
		var err error
		client.step(func() { err = client.ApplyRevocation(nw.now, testutil.Must(r.Sign(nw.founder, nw.genesis.Network()))) })
		nw.advance(time.Minute)
		if err == nil && a.stateOf(b.ID()) != view.Evicted {
			t.Error("Rule succeeded at the client, but the eviction did not reach the server")
		}
	})
	t.Run("an expired membership", func(t *testing.T) {
		nw, a, _ := convergedPair(t)
		pod := a.putPods(a.standingToken(time.Hour), 0, 1)[0]
		if _, err := a.Plan(nw.now.Add(2*time.Hour), RevocationRequest{Peer: pod.ID, Vouch: true}, nil); err == nil {
			t.Error("Plan accepted a vouch for an expired membership")
		}
	})
}

// A pod's token is revoked, with a record that keeps the pod and so lifts the expiry of its membership. The pod may
// still renew with a newer token, unlike a member whose membership has always been permanent.
func TestKeptPodTakesANewerToken(t *testing.T) {
	nw, a, _ := convergedPair(t)
	old, newer := a.standingToken(time.Hour), a.standingToken(2*time.Hour)
	pod := a.admitMember("pod", pki.Server)
	admit := func(token pki.Token) pki.Chain {
		return testutil.Must(token.Admit(nw.genesis, pod.identity.Key(), nw.now))
	}
	if pod.CheckRenewal(nw.now, admit(newer)) == nil {
		t.Error("CheckRenewal let a permanent member take an expiring membership")
	}

	// Make it a member by the old token, and revoke that token while keeping the pod.
	pod.RenewMembership(nw.now, admit(old))
	pod.receiveRevocations(a, a.signRevocation(pki.Revocation{Token: old.ID(), Out: true, Version: 1 << 60, Kept: []pki.ChainPin{pod.cfg.Chain.Pin()}}))
	if err := pod.CheckRenewal(nw.now, admit(newer)); err != nil {
		t.Errorf("CheckRenewal with the newer token: got %v, want nil", err)
	}
}

// A malicious member evicts its own nodes, fills their slots, and admits them again through other chains. The view
// must stay within its limit.
func TestReadmittedMembersCannotOverfillView(t *testing.T) {
	nw, a, b := convergedPair(t)
	token := a.standingToken(time.Hour)
	pods := a.putPods(token, 0, 10)
	a.planAndSign(RevocationRequest{Token: token.ID().String()})
	for i := 0; !a.view.Full(); i++ {
		a.putMember(b.fakeMember(i), view.Alive)
	}
	for _, pod := range pods {
		readmitted := *pod
		readmitted.Sequence++
		readmitted.Chain = testutil.Must(b.chain.Admit(b.identity, pod.Chain.Subject(), pki.Nomination{Mode: pki.Server}, nw.now))
		a.learn(nw.now, b.ID(), &readmitted)
		if a.stateOf(pod.ID) == view.Evicted {
			t.Errorf("%s is still listed as evicted", pod.Name)
		}
	}
	if free := a.view.FreeSlots(); free < 0 {
		t.Errorf("the view exceeds its limit by %d", -free)
	}
}

// A compromised node evicts its descendants. An ancestor evicts it with KeepOthers and Reinstate, which brings them
// back, except one that the ancestor itself has evicted.
func TestReinstateUndoesEvictionsOfCompromisedNode(t *testing.T) {
	nw, a, rogue := convergedPair(t)
	victim, stolen := rogue.admitMember("victim", pki.Server), rogue.admitMember("stolen", pki.Server)
	a.planAndSign(RevocationRequest{Peer: stolen.ID()})
	rogue.planAndSign(RevocationRequest{Peer: victim.ID()})
	nw.waitFor(2*time.Second, allListAs(victim, view.Evicted, a))
	repair := RevocationRequest{Peer: rogue.ID(), KeepOthers: true, Reinstate: true}
	if below := testutil.Must(a.Plan(nw.now, repair, nil)).Below(repair); !slices.Equal(below, []string{"victim"}) {
		t.Errorf("the plan keeps %v, want only the victim", below)
	}
	a.planAndSign(repair)
	if a.records.checkChain(nw.now, victim.chain) != nil || a.records.checkChain(nw.now, stolen.chain) == nil {
		t.Errorf("checkChain: got %v for the victim and %v for the member that the root evicted, want nil and an error",
			a.records.checkChain(nw.now, victim.chain), a.records.checkChain(nw.now, stolen.chain))
	}
}

// An operator forgot KeepOthers in an eviction. Repeating the eviction with it readmits the descendants only if
// Reinstate is set too.
func TestKeepOthersAfterEvictionNeedsReinstate(t *testing.T) {
	nw, a, b := convergedPair(t)
	child := b.admitMember("low", pki.Server)
	a.planAndSign(RevocationRequest{Peer: b.ID()})
	a.planAndSign(RevocationRequest{Peer: b.ID(), KeepOthers: true})
	if a.records.checkChain(nw.now, child.chain) == nil {
		t.Error("KeepOthers without Reinstate readmitted the descendant")
	}
	a.planAndSign(RevocationRequest{Peer: b.ID(), KeepOthers: true, Reinstate: true})
	if err := a.records.checkChain(nw.now, child.chain); err != nil {
		t.Errorf("the descendant is still rejected after Reinstate: %v", err)
	}
}

// An evicted pod keeps running, and takes the next token from its Kubernetes Secret. It stays evicted after its first
// token has expired.
func TestEvictedPodCannotRenewWithNewToken(t *testing.T) {
	const day = 24 * time.Hour
	nw, a, _ := convergedPair(t)
	pod := a.putPods(a.standingToken(day), 0, 1)[0]
	a.planAndSign(RevocationRequest{Peer: pod.ID})
	renewed := testutil.Must(a.standingToken(90*day).Admit(nw.genesis, pod.Chain.Subject(), nw.now))
	later := nw.now.Add(40 * day)
	a.records.pruneRevocations(later)
	if a.records.checkChain(later, renewed) == nil {
		t.Error("the evicted pod is admitted with the new token")
	}
}

// A malicious member rejects all others as evicted, so that they would report themselves as not ready. A node reports
// itself as evicted only if most of its peers reject it.
func TestOneRejectionDoesNotMakeNodeEvicted(t *testing.T) {
	nw := convergedNetwork(t, 3, 4, 5*time.Second)
	a := nw.nodes[0]
	for i, want := range []bool{false, true} { // two of its three peers are a majority
		peer := nw.nodes[1+i].ID()
		a.unreached(nw.now, peer)
		a.Rejected(nw.now, peer, "evicted by the founder key")
		if got := a.Snapshot(nw.now).Evicted; (got != "") != want {
			t.Errorf("rejected by %d peers: Snapshot.Evicted is %q, want it set: %t", i+1, got, want)
		}
	}
}

// Evicting a member again keeps the earlier reason, unless the operator gives a new one.
func TestRepeatedEvictionKeepsReason(t *testing.T) {
	nw, a, _ := convergedPair(t)
	peer := pki.ID{1}
	a.planAndSign(RevocationRequest{Peer: peer, Reason: "stolen", Force: true})
	for given, want := range map[string]string{"": "stolen", "retired": "retired"} {
		planned := testutil.Must(a.Plan(nw.now, RevocationRequest{Peer: peer, Reason: given, Force: true}, nil))
		if got := planned.Revocations[0].Reason; got != want {
			t.Errorf("evicting again with reason %q: got %q, want %q", given, got, want)
		}
	}
}
