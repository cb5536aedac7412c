package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// admitWithOwnToken is like admitMember, but uses a separate token. admitMember uses one for all of a nominator's members.
func (tn *testNode) admitWithOwnToken(name string) *testNode {
	nw := tn.nw
	member := &testNode{nw: nw, name: name, identity: testutil.Identity(name)}
	nomination := pki.Nomination{
		Network: nw.genesis.Network(), Nominator: tn.identity.Key(), Mode: pki.Server, MayNominate: true,
		TokenKey: testutil.Identity(name + "'s token").Key(),
	}
	member.chain = testutil.Must(tn.chain.Admit(tn.identity, member.identity.Key(), nomination, startTime))
	nw.nodes = append(nw.nodes, member)
	nw.byID[member.identity.ID()] = member
	member.start()
	member.step(func() { member.Introduce(nw.now, tn.ID(), []*view.MemberRecord{tn.MemberRecord()}) })
	nw.advance(10 * time.Second)
	return member
}

// reinstatedNetwork returns a member that its nominator has evicted and the founder key has reinstated.
// The nominator was killed before the reinstatement.
func reinstatedNetwork(t *testing.T, evictorIsRoot bool) (nw *testNetwork, member *testNode, evictor pki.ID) {
	nw, nominator, other := convergedPair(t)
	nominator.admitMember("bystander", pki.Server)
	if !evictorIsRoot {
		nominator, other = other, nominator
	}
	member = nominator.admitWithOwnToken("member")
	evictor = nominator.ID()
	nominator.planAndSign(RevocationRequest{Peer: member.ID()})
	nw.advance(time.Second)
	nominator.kill()
	other.planAndSign(RevocationRequest{Peer: member.ID(), Vouch: true, Founder: true})
	nw.advance(15 * time.Second)
	if why := member.Evicted(nw.now); why != "" {
		t.Fatalf("the member was not reinstated: %s", why)
	}
	return nw, member, evictor
}

// An evictor that does not know of the reinstatement rejects the member once more, and then stays down. The rejection
// counts only until other peers accept the member's calls.
func TestUninformedRejectionEndsWhenOthersAccept(t *testing.T) {
	for _, evictorIsRoot := range []bool{false, true} {
		nw, member, evictor := reinstatedNetwork(t, evictorIsRoot)
		member.step(func() { member.Rejected(nw.now, evictor, "evicted") })
		if member.Evicted(nw.now) == "" {
			t.Errorf("evictor is root (%t): the rejection does not count, although no peer has contradicted it", evictorIsRoot)
		}
		nw.advance(3 * time.Second)
		if why := member.Evicted(nw.now); why != "" {
			t.Errorf("evictor is root (%t): the member still calls itself evicted: %s", evictorIsRoot, why)
		}
	}
}

// A member that is evicted again reports that, although its descendants keep accepting its calls.
func TestDescendantsContradictNoRejection(t *testing.T) {
	nw, member, evictor := reinstatedNetwork(t, false)
	below := map[*testNode]bool{member: true}
	for _, name := range []string{"a", "b", "c", "d"} { // most of its peers
		below[member.admitMember(name, pki.Server)] = true
	}
	nw.partitioned = func(a, b *testNode) bool { return below[a] != below[b] }
	nw.advance(time.Second)
	member.step(func() { member.Rejected(nw.now, evictor, "evicted") })
	nw.advance(10 * time.Second)
	if member.Evicted(nw.now) == "" {
		t.Error("its descendants have lifted the rejection")
	}
}

// A member that was never reinstated keeps believing its ancestor's rejection while other peers accept its calls,
// because those peers may not know of the eviction yet.
func TestFirstRejectionOutlastsAcceptance(t *testing.T) {
	nw := convergedNetwork(t, 3, 4, 5*time.Second)
	root, member := nw.nodes[0].ID(), nw.nodes[1]
	nw.nodes[0].kill()
	member.step(func() { member.Rejected(nw.now, root, "evicted") })
	nw.advance(10 * time.Second)
	if member.Evicted(nw.now) == "" {
		t.Error("uninformed peers have lifted the rejection")
	}
}
