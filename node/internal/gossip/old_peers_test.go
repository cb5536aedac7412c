package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// restartAs restarts the node with a member record that lacks the given flags.
func (tn *testNode) restartAs(lacks uint32) {
	tn.kill()
	tn.lacks = lacks
	tn.start()
}

// forward has the node receive member records from a peer that does not own them.
func (tn *testNode) forward(records ...*view.MemberRecord) {
	tn.step(func() { tn.Receive(tn.nw.now, unknownID(1), PushRequest{MemberRecords: records}) })
}

func (tn *testNode) expectOldPeers(when string, want ...string) {
	tn.nw.t.Helper()
	got := lists.Map(tn.Snapshot(tn.nw.now).OldPeers, func(c *view.MemberRecord) string { return c.Name })
	if !slices.Equal(got, want) {
		tn.nw.t.Errorf("%s: %s reports the old peers %v, want %v", when, tn.name, got, want)
	}
}

// withOldMember returns a root and a member that runs an old release. Neither knows the other's address.
func withOldMember(t *testing.T, mode pki.Mode) (nw *testNetwork, root, old *testNode) {
	nw = newNetwork(t, 1)
	root = nw.addNode("root", nil, pki.Server)
	old = nw.addNode("old", root, mode)
	old.restartAs(view.FeatureInspection)
	return nw, root, old
}

func TestOldRecordNeverEntersTheView(t *testing.T) {
	for name, deliver := range map[string]func(now time.Time, root, old *testNode){
		"push": func(now time.Time, root, old *testNode) {
			root.Receive(now, old.ID(), PushRequest{MemberRecords: []*view.MemberRecord{old.MemberRecord()}})
		},
		"join":   func(now time.Time, root, old *testNode) { root.Receive(now, old.ID(), old.Greeting(now)) },
		"lookup": func(now time.Time, root, old *testNode) { root.Pin(now, old.MemberRecord()) },
		"relay":  func(now time.Time, root, old *testNode) { root.EdgeAttached(now, old.MemberRecord()) },
		"seed address": func(now time.Time, root, old *testNode) {
			root.Visited(now, "old:7401", old.ID(), JoinResponse{MemberRecord: old.MemberRecord(), Active: true})
		},
		"introduction": func(now time.Time, root, old *testNode) {
			root.Introduce(now, unknownID(1), []*view.MemberRecord{old.MemberRecord()})
		},
	} {
		t.Run(name, func(t *testing.T) {
			nw, root, old := withOldMember(t, pki.Server)
			root.step(func() { deliver(nw.now, root, old) })
			nw.advance(5 * time.Second)
			if root.Held(old.ID()) != nil || root.Active(old.ID()) {
				t.Error("the old member is in the view or active")
			}
			root.expectOldPeers("after its record arrived", "old")
		})
	}
}

func TestOldRecordStillRevokesCertificates(t *testing.T) {
	_, root, old := withOldMember(t, pki.Server)
	record := *old.MemberRecord()
	record.MinEpoch = record.Epoch
	root.forward(&record)
	if got := root.Trust().MinEpoch[old.ID()]; got != record.Epoch {
		t.Errorf("got the minimum epoch %d, want %d", got, record.Epoch)
	}
}

func TestNodeOutbidsItsOwnOldRecord(t *testing.T) {
	_, root, _ := withOldMember(t, pki.Server)
	earlier := *root.MemberRecord()
	earlier.Features &^= view.FeatureInspection
	earlier.Sequence += 1000
	earlier.Envelope.Payload = []byte("earlier")
	root.nw.strict = false // the node reports a clone
	root.forward(&earlier)
	if got := root.MemberRecord().Sequence; got <= earlier.Sequence {
		t.Errorf("got the sequence %d, want more than %d", got, earlier.Sequence)
	}
	root.expectOldPeers("after its own record arrived")
}

func TestReportOfOldPeerClears(t *testing.T) {
	for name, end := range map[string]func(nw *testNetwork, root, old *testNode){
		"upgraded": func(nw *testNetwork, _, old *testNode) {
			old.restartAs(0)
			nw.advance(oldPeerProbe + 2*time.Second)
		},
		"left": func(nw *testNetwork, root, old *testNode) {
			old.step(func() { old.Leave(nw.now) })
			root.forward(old.MemberRecord())
		},
		"evicted": func(_ *testNetwork, root, old *testNode) { root.planAndSign(RevocationRequest{Peer: old.ID()}) },
		"long gone": func(nw *testNetwork, _, old *testNode) {
			old.kill()
			nw.advance(oldPeerLife + 5*time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			nw, root, old := withOldMember(t, pki.Server)
			root.forward(old.MemberRecord())
			nw.advance(oldPeerLife + time.Minute)
			root.expectOldPeers("while it runs", "old")
			if events := lists.Count(root.events, func(n Event) bool { return n.Kind == KindRefused }); events != 1 {
				t.Errorf("got %d events about the old member, want 1", events)
			}

			end(nw, root, old)
			root.expectOldPeers("afterward")
		})
	}
}

func TestOldClientIsReportedUntilItsUpgrade(t *testing.T) {
	nw, root, old := withOldMember(t, pki.Client)
	old.step(func() { old.Introduce(nw.now, root.ID(), []*view.MemberRecord{root.MemberRecord()}) })
	nw.advance(5 * time.Second)
	root.expectOldPeers("after its join", "old")
	if got := root.OldEpochs()[old.ID()]; got != old.Epoch() {
		t.Errorf("got the old epoch %d, want %d", got, old.Epoch())
	}

	old.restartAs(0)
	nw.advance(5 * time.Second)
	root.expectOldPeers("after its upgrade")
	if root.Held(old.ID()) == nil || len(root.OldEpochs()) > 0 {
		t.Errorf("the upgraded client is not listed, or its calls are still refused: %v", root.OldEpochs())
	}
}

// A peer forwards a record from before its owner's upgrade, which this node has or has not heard of.
func TestStaleOldRecordIsNotReported(t *testing.T) {
	for _, knowsUpgrade := range []bool{false, true} {
		nw, root, member := withOldMember(t, pki.Server)
		stale := member.MemberRecord()
		member.restartAs(0)
		if knowsUpgrade {
			root.forward(member.MemberRecord())
		}

		nw.afterStep = func(*testNode) { root.expectOldPeers("at some point") }
		for range 5 {
			root.forward(stale)
			nw.advance(time.Second)
		}
		if e := root.Held(member.ID()); e == nil || e.OldRelease() {
			t.Errorf("knows of the upgrade: %t; the view lacks the member's current record", knowsUpgrade)
		}
	}
}

func TestDowngradedPeerLeavesTheView(t *testing.T) {
	nw, root, member := convergedPair(t)
	before := member.MemberRecord()
	member.restartAs(view.FeatureInspection)
	nw.advance(5 * time.Second)
	root.forward(before)
	if root.Held(member.ID()) != nil {
		t.Error("the downgraded member is still in the view")
	}
	root.expectOldPeers("after the downgrade", member.name)
}

// The nodes have saved each other's addresses and old records. They are upgraded one after the other, so each first
// finds some of its peers still old.
func TestUpgradedNetworkReunites(t *testing.T) {
	nw := convergedNetwork(t, 1, 4, 10*time.Second)
	for _, tn := range nw.nodes {
		tn.restartAs(view.FeatureInspection)
	}
	for _, tn := range nw.nodes {
		nw.advance(10 * time.Second)
		tn.restartAs(0)
	}

	nw.waitFor(10*time.Second, nw.allAlive)
	for _, tn := range nw.nodes {
		tn.expectOldPeers("after all upgrades")
	}
}

func TestOldPeersAreBounded(t *testing.T) {
	nw, root, old := withOldMember(t, pki.Server)
	oldRecord := func(n int) *view.MemberRecord {
		c := root.fakeMember(n)
		c.Features = 0
		return c
	}

	for n := range 2 * maxOldPeers {
		root.forward(oldRecord(n))
	}
	root.Receive(nw.now, old.ID(), old.Greeting(nw.now))
	root.expectOldPeers("after a flood of forwarded records", "old")

	for n := range 2 * maxOldPeers {
		c := oldRecord(n)
		root.Receive(nw.now, c.ID, JoinRequest{MemberRecord: c})
	}
	if got := len(root.oldPeers); got != maxOldPeers {
		t.Errorf("got %d entries, want %d", got, maxOldPeers)
	}
}

// A node of 0.8 may hand over a relay that runs an older release.
func TestRestartInheritsNoOldRelay(t *testing.T) {
	b := newRelayedBench(t)
	b.Reach().Relays[0].Features &^= view.FeatureInspection
	m := b.restarted(func(*Settings) {})
	if len(m.WantedRelays()) > 0 || len(m.MemberRecord().Relays) > 0 {
		t.Error("the node has kept the old relay")
	}
}

// A client may inherit a server's record from before that server's upgrade.
func TestInheritedOldRecordIsNotReported(t *testing.T) {
	nw, root, server := withOldMember(t, pki.Server)
	heir := nw.addNode("heir", root, pki.Client)
	heir.disk.Reach = heir.Reach()
	heir.disk.Reach.Servers = []*view.MemberRecord{server.MemberRecord()}
	server.restartAs(0)
	heir.restartAs(0)

	nw.afterStep = func(*testNode) { heir.expectOldPeers("at some point") }
	nw.advance(5 * time.Second)
	if heir.Held(server.ID()) == nil {
		t.Error("the client has not found its upgraded server")
	}
}

func TestWalkAvoidsOldPeers(t *testing.T) {
	_, root, old := withOldMember(t, pki.Server)
	if !acceptsSteps(root.MemberRecord()) || acceptsSteps(old.MemberRecord()) {
		t.Error("a walk must lead to the current member, and not to the old one")
	}
}
