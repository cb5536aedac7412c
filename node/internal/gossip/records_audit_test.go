package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// An auditedNetwork records the audit trail of each node. The root n00 admitted the issuer n01, the observer n02 and
// away, n03. The issuer admitted parent, which admitted child, and issued the token with which pod and other joined.
type auditedNetwork struct {
	*testNetwork
	root, issuer, observer, away *testNode
	parent, child, pod           *testNode
	token                        pki.Token
	trails                       map[*testNode][]string
}

func newAuditedNetwork(t *testing.T) *auditedNetwork {
	nw := convergedNetwork(t, 1, 4, 5*time.Second)
	n := &auditedNetwork{testNetwork: nw, root: nw.nodes[0], issuer: nw.nodes[1], observer: nw.nodes[2], away: nw.nodes[3]}
	n.parent = n.issuer.admitMember("parent", pki.Server)
	n.child = n.parent.admitMember("child", pki.Server)
	n.token = n.issuer.standingToken(time.Hour)
	n.pod = n.startPod("pod")
	n.startPod("other")
	n.trails = map[*testNode][]string{}
	nw.onEffects = func(tn *testNode, e Effects) {
		for _, notice := range e.Events {
			if notice.Record == nil || notice.Detail == "token approval signed" {
				continue
			}
			attrs := map[any]any{}
			for pair := range slices.Chunk(notice.Record.Attrs, 2) {
				attrs[pair[0]] = pair[1]
			}
			subject := "the token"
			if attrs["peer"] != nil {
				subject = n.nameOf(attrs["peer"])
			}
			n.trails[tn] = append(n.trails[tn], fmt.Sprintf("%s for %s by %s", notice.Detail, subject, n.nameOf(attrs["signer"])))
		}
	}
	return n
}

// startPod starts a member that joined with the standing token.
func (n *auditedNetwork) startPod(name string) *testNode {
	pod := &testNode{nw: n.testNetwork, name: name, identity: testutil.Identity(name)}
	pod.chain = testutil.Must(n.token.Admit(n.genesis, pod.identity.Key(), n.now))
	n.nodes = append(n.nodes, pod)
	n.byID[pod.identity.ID()] = pod
	pod.start()
	pod.step(func() { pod.Introduce(n.now, n.issuer.ID(), []*view.MemberRecord{n.issuer.MemberRecord()}) })
	n.advance(10 * time.Second)
	return pod
}

// nameOf returns the name of the node with an ID that an audit entry shows.
func (n *auditedNetwork) nameOf(id any) string {
	for _, tn := range n.nodes {
		if tn.identity.ID().String() == id {
			return tn.name
		}
	}
	return "unknown"
}

// wantTrail checks the entries that the nodes have logged since the last check, in any order.
func (n *auditedNetwork) wantTrail(want []string, nodes ...*testNode) {
	n.t.Helper()
	n.advance(3 * time.Second)
	want = slices.Sorted(slices.Values(want))
	for _, tn := range nodes {
		if got := slices.Sorted(slices.Values(n.trails[tn])); !slices.Equal(got, want) {
			n.t.Errorf("%s: got the audit entries %q, want %q", tn.name, got, want)
		}
		delete(n.trails, tn)
	}
}

// wantVouchedEvents checks the observer's events of the kind vouched about a member.
func (n *auditedNetwork) wantVouchedEvents(member *testNode, want ...string) {
	n.t.Helper()
	events := lists.Filter(n.observer.events, func(e Event) bool { return e.Kind == KindVouched && e.Peer == member.ID() })
	if got := lists.Map(events, func(e Event) string { return e.Detail }); !slices.Equal(got, want) {
		n.t.Errorf("got the events %q about %s, want %q", got, member.name, want)
	}
}

func (n *auditedNetwork) signedByRoot() string {
	return "; signed by n00 (" + n.root.ID().Short() + ")"
}

// vouch has the root vouch for a member. With older, its records lack the marker, like those of version 0.5.
func (n *auditedNetwork) vouch(member *testNode, older bool) {
	for _, r := range testutil.Must(n.root.Plan(n.now, RevocationRequest{Peer: member.ID(), Vouch: true}, nil)).Revocations {
		if older {
			r.Confined = false
			r.Vouched = 0
		}
		n.applyRevocation(r)
	}
}

// applyRevocation has the root sign and distribute a record.
func (n *auditedNetwork) applyRevocation(r pki.Revocation) {
	n.root.step(func() { testutil.NoError(n.t, n.root.ApplyRevocation(n.now, n.root.signRevocation(r).Statement)) })
}

// A vouch that is encoded as an eviction is logged as a vouch, and its event names the root, which signed it.
func TestAuditLogsVouchAsVouch(t *testing.T) {
	for _, c := range []struct {
		evictor, evicted, vouched string
	}{
		{"n01", "child", "child"},
		{"n01", "parent", "child"},
		{"n01", "the token", "pod"},
		{"n00", "parent", "child"},
		{"n00", "the token", "pod"},
	} {
		for _, older := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s evicts %s/older=%t", c.evictor, c.evicted, older), func(t *testing.T) {
				n := newAuditedNetwork(t)
				named := func(name string) *testNode { return n.byID[testutil.Identity(name).ID()] }
				request := RevocationRequest{Token: n.token.ID().String()}
				if tn := named(c.evicted); tn != nil {
					request = RevocationRequest{Peer: tn.ID()}
				}
				eviction := "eviction signed for " + c.evicted + " by " + c.evictor
				vouch := "vouch signed for " + c.vouched + " by n00"
				n.away.kill()

				named(c.evictor).planAndSign(request)
				n.wantTrail([]string{eviction}, n.root, n.observer)
				n.vouch(named(c.vouched), older)
				n.wantTrail([]string{vouch}, n.root, n.observer)
				n.wantVouchedEvents(named(c.vouched), "membership restored"+n.signedByRoot())

				// A node that was away gets the eviction together with the vouch, or one record if the root signed both.
				// Without the marker, that one record looks like a keep.
				want := []string{eviction, vouch}
				if older && c.evictor == "n00" {
					want = []string{eviction}
				}
				n.away.start()
				n.wantTrail(want, n.away)
			})
		}
	}
}

// A node that does not know the member's chain, such as one that joins later, cannot name it but still logs a vouch.
func TestAuditLogsVouchForUnknownChain(t *testing.T) {
	n := newAuditedNetwork(t)
	n.issuer.planAndSign(RevocationRequest{Peer: n.child.ID()})
	n.wantTrail([]string{"eviction signed for child by n01"}, n.observer)
	n.observer.forgetAdmission(n.child)
	n.vouch(n.child, false)
	n.child.kill()
	n.wantTrail([]string{"vouch signed for unknown by n00"}, n.observer)
	late := n.observer.admitMember("late", pki.Server)
	n.wantTrail([]string{"eviction signed for child by n01", "vouch signed for unknown by n00"}, late)
}

// An older record that keeps its own subject is a vouch, even if the eviction that it overrides has not arrived.
func TestAuditLogsOlderVouchWithoutEviction(t *testing.T) {
	n := newAuditedNetwork(t)
	n.applyRevocation(pki.Revocation{Node: n.child.ID(), Out: true, Version: 1, Kept: []pki.ChainPin{n.child.chain.Pin()}})
	n.wantTrail([]string{"vouch signed for child by n00"}, n.observer)
}

// A vouch in a record does not hide that the record also takes access away, and is logged only once.
func TestAuditLogsEvictionThatCarriesVouch(t *testing.T) {
	n := newAuditedNetwork(t)
	revocation := n.root.planAndSign(RevocationRequest{Token: n.token.ID().String(), KeepOthers: true}).Revocation
	const eviction = "eviction signed for the token by n00"
	n.wantTrail([]string{eviction}, n.observer)

	revocation.Version++
	revocation.Kept = []pki.ChainPin{n.pod.chain.Pin()} // without other
	revocation.Vouched = 1
	n.applyRevocation(revocation)
	n.wantTrail([]string{eviction, "vouch signed for pod by n00"}, n.observer)

	revocation.Version++
	n.applyRevocation(revocation)
	n.wantTrail([]string{eviction}, n.observer)
}

// One record of another member adds a limited number of entries. Its signer logs them all.
func TestAuditLimitsVouchesOfOneRecord(t *testing.T) {
	n := newAuditedNetwork(t)
	r := pki.Revocation{Node: unknownID(0), Out: true, Version: 1, Confined: true, Vouched: 20}
	for i := range byte(20) {
		r.Kept = append(r.Kept, pki.ChainPin{i})
	}
	n.applyRevocation(r)
	for tn, vouches := range map[*testNode]int{n.root: 20, n.observer: 16} {
		n.wantTrail(append(slices.Repeat([]string{"vouch signed for unknown by n00"}, vouches), "eviction signed for unknown by n00"), tn)
	}
}

// The root signs a revocation that it planned before it evicted the token, as if it had been restored from a backup.
func TestKeepThatReplacesOwnEvictionWarns(t *testing.T) {
	n := newAuditedNetwork(t)
	token := n.token.ID().String()
	revocation := testutil.Must(n.root.Plan(n.now, RevocationRequest{Token: token, KeepOthers: true}, nil)).Revocations[0]
	revocation.Version = n.root.planAndSign(RevocationRequest{Token: token}).Version + 1
	n.advance(time.Second)
	n.applyRevocation(revocation)
	n.wantTrail(slices.Repeat([]string{"eviction signed for the token by n00"}, 2), n.observer)
	warning := "a newer record that keeps pod has replaced its eviction" + n.signedByRoot() + "; evict it again, unless it was vouched for"
	n.wantVouchedEvents(n.pod, warning, "membership restored")
}
