package gossip

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// The absent members run here without a machine. Of four peers that the view has dropped, one has left and three
// went silent together. The three stay missing across a restart, until they return or are forgotten.
func TestSilentMembersAreMissingUntilTheyReturn(t *testing.T) {
	h := newFakeHost()
	table := records.NewRevocationTable(h.cfg.Identity.Key(), nil)
	am := newAbsentMembers(fakePart[absentHost](h), table, startTime, Saved{})
	now := startTime.Add(time.Minute)
	expectMissingNames := func(when string, want ...string) {
		t.Helper()
		got := lists.Map(am.missing(now), func(m Missing) string { return m.Name })
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("missing %s: got %q, want %q", when, got, want)
		}
	}
	members := map[string]*view.MemberRecord{}
	for _, name := range []string{"a", "b", "c", "left"} {
		members[name] = h.admit(name, h.record)
		am.recordMember(startTime, members[name], true)
	}
	expectMissingNames("at the start")

	am.noteLeave(startTime, members["left"].ID)
	for _, name := range []string{"a", "b", "c"} {
		am.noteSilence(members[name].ID, startTime)
	}
	expectMissingNames("after the silence", "a", "b", "c")

	var save Save
	am.saveAdmissions(now, true)
	am.completeSave(&save)
	am = newAbsentMembers(fakePart[absentHost](h), table, now, Saved{Admissions: save.Admissions})
	expectMissingNames("after a restart", "a", "b", "c")

	if forgotten, err := am.forget(now, members["a"].ID, am.id, pki.Server); !forgotten || err != nil {
		t.Fatalf("forget a missing member: got %t, %v, want true, nil", forgotten, err)
	}
	expectMissingNames("after forgetting a", "b", "c")

	am.noteReturn(now, h.connect(members["b"]))
	am.noteReturn(now, h.connect(members["c"]))
	expectMissingNames("after the others returned")
}

// pastListing is long enough for a view to drop a dead or left peer.
const pastListing = view.Forget + time.Minute

// split partitions the network between side and all other nodes. A nil side heals the partition.
func (nw *testNetwork) split(side []*testNode) {
	nw.partitioned = func(a, b *testNode) bool { return slices.Contains(side, a) != slices.Contains(side, b) }
}

// stop makes the node leave gracefully, and kills it a second later.
func (tn *testNode) stop() {
	tn.step(func() { tn.Leave(tn.nw.now) })
	tn.nw.advance(time.Second)
	tn.kill()
}

// expectMissing checks that each observer reports exactly the given members as missing.
func expectMissing(t *testing.T, when string, observers, missing []*testNode) {
	t.Helper()
	var want []string
	for _, a := range missing {
		want = append(want, a.name)
	}
	slices.Sort(want)
	for _, a := range observers {
		var got []string
		for _, m := range a.Snapshot(a.nw.now).Missing {
			got = append(got, m.Name)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: %s reports %q as missing, want %q", when, a.name, got, want)
		}
	}
}

// Each side of a random partition reports the other as missing for as long as the partition lasts, even if
// a node is stopped, crashes or is restored from a backup meanwhile. The seed selects the case.
func TestPartitionStaysVisible(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(4) {
		nw := convergedNetwork(t, seed, 6+int(seed%2), 10*time.Second)
		nodes := slices.Clone(nw.nodes)
		nw.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		near, far := nodes[:3], nodes[3:]
		disturbed, backup := near[0], cloneSaved(near[0].disk)
		missingForFar := near
		if seed%4 == 0 {
			disturbed.stop() // it is not running when the partition begins
			missingForFar = near[1:]
		}
		nw.split(near)
		nw.advance(pastListing)
		switch seed % 4 {
		case 1: // a graceful restart
			disturbed.stop()
		case 2: // a crash
			disturbed.kill()
		case 3: // a restore of the admissions from before the partition
			disturbed.kill()
			disturbed.disk.Admissions = backup.Admissions
		}
		disturbed.start()
		if seed%4 == 1 || seed%4 == 2 { // only in these cases does the node have the silences on disk
			expectMissing(t, "at the start", near[:1], far)
		}
		nw.advance(pastListing)
		expectMissing(t, "during the split", near, far)
		expectMissing(t, "during the split", far, missingForFar)

		far[0].stop() // the near side cannot see these leave
		far[1].stop()
		nw.advance(pastListing)
		nw.split(nil)
		nw.advance(2 * time.Minute)
		expectMissing(t, "after the split", slices.Concat(near, far[2:]), nil)
	}
}

// Nodes that crash before they can declare their peers dead still report those that do not return as missing.
func TestCrashDoesNotHideAnOutage(t *testing.T) {
	for _, downtime := range []time.Duration{0, pastListing} {
		nw := convergedNetwork(t, 1, 5, 10*time.Second)
		for _, a := range nw.nodes {
			a.kill()
		}
		nw.advance(downtime)
		back, gone := nw.nodes[:2], nw.nodes[2:]
		for _, a := range back {
			a.start()
		}
		nw.advance(time.Minute)
		expectMissing(t, "after the restart", back, gone)
		for _, a := range gone {
			a.start()
		}
		nw.advance(time.Minute)
		expectMissing(t, "after all have returned", nw.nodes, nil)
	}
}

// In each case, some members are gone for a reason other than a partition, so the first three nodes must
// report nobody as missing.
func TestOrdinaryAbsencesAreNotReportedAsMissing(t *testing.T) {
	testenv.Long(t)
	for name, scenario := range map[string]func(nw *testNetwork, a *testNode, gone []*testNode){
		"scaled down": func(_ *testNetwork, _ *testNode, gone []*testNode) {
			for _, b := range gone {
				b.stop()
			}
		},
		"scaled down while the node was stopped": func(nw *testNetwork, a *testNode, gone []*testNode) {
			a.stop()
			for _, b := range gone {
				b.stop()
			}
			nw.advance(pastListing)
			a.start()
		},
		"scaled down after the node crashed": func(nw *testNetwork, a *testNode, gone []*testNode) {
			nw.advance(time.Minute)
			a.kill()
			for _, b := range gone {
				b.stop()
			}
			nw.advance(pastListing)
			a.start()
		},
		"stopped entirely, and restarted in part": func(nw *testNetwork, _ *testNode, _ []*testNode) {
			nw.advance(time.Minute)
			for _, b := range nw.nodes {
				b.stop()
			}
			for _, b := range nw.nodes[:3] {
				b.start()
			}
		},
		"failed one by one while the node was cut off": func(nw *testNetwork, a *testNode, gone []*testNode) {
			nw.split([]*testNode{a})
			for _, b := range gone {
				nw.advance(time.Minute)
				b.kill()
			}
			nw.advance(pastListing)
			nw.split(nil)
		},
		"clients failed together": func(nw *testNetwork, a *testNode, _ []*testNode) {
			for _, name := range []string{"c1", "c2", "c3"} {
				c := nw.addNode(name, a, pki.Client)
				c.step(func() { c.Introduce(nw.now, a.ID(), []*view.MemberRecord{a.MemberRecord()}) })
			}
			nw.advance(10 * time.Second)
			for _, c := range nw.nodes[6:] { // the three clients
				c.kill()
			}
		},
		"forgotten after a restart, while another node was stopped": func(nw *testNetwork, a *testNode, gone []*testNode) {
			for _, b := range gone {
				b.kill()
			}
			nw.advance(pastListing)
			a.stop()
			for _, b := range nw.nodes[1:3] {
				b.stop()
				b.start()
				for _, g := range gone {
					b.step(func() {
						if !testutil.Must(b.Forget(nw.now, g.identity.ID(), b.ID(), pki.Server)) {
							t.Errorf("%s did not forget %s", b.name, g.name)
						}
					})
				}
			}
			a.start()
		},
		"evicted": func(nw *testNetwork, a *testNode, gone []*testNode) {
			for _, b := range gone {
				b.kill()
			}
			nw.advance(time.Minute)
			for _, b := range gone {
				a.planAndSign(RevocationRequest{Peer: b.identity.ID()})
			}
		},
	} {
		nw := convergedNetwork(t, 1, 6, 10*time.Second)
		// In every scenario, a is the root and gone holds the last three servers.
		scenario(nw, nw.nodes[0], nw.nodes[3:6])
		nw.advance(time.Minute)
		expectMissing(t, name, nw.nodes[:3], nil)
	}
}

// A client cannot make a node forget a missing member, and a peer's report can neither mark a running member
// as missing nor date an absence in the future. A node with a full view reports nobody as missing. Reports about a
// member that the node has never seen are ignored too.
func TestAbsenceReportsAreValidated(t *testing.T) {
	nw := convergedNetwork(t, 1, 6, 10*time.Second)
	a, liar, gone := nw.nodes[0], nw.nodes[1], nw.nodes[4:]
	for _, b := range gone {
		b.kill()
	}
	nw.advance(pastListing)
	if _, err := a.Forget(nw.now, gone[0].identity.ID(), unknownID(1), pki.Client); err == nil {
		t.Error("a client made the node forget a missing member")
	}

	// The liar reports every member as silent since a year from now.
	var lies []records.AbsenceReport
	for _, b := range nw.nodes {
		absence := records.Absence{Silent: true, Since: nw.now.AddDate(1, 0, 0).UnixMilli()}
		lies = append(lies, records.AbsenceReport{ID: b.identity.ID(), Absence: absence})
	}
	a.step(func() { a.Receive(nw.now, liar.ID(), PushRequest{Absences: lies}) })
	expectMissing(t, "after a report of running members", nw.nodes[:1], gone)
	if since := a.absent.missing(nw.now)[0].Since; since.After(nw.now) {
		t.Errorf("a member is missing since %s, which is in the future", since)
	}
	for i := range view.MaxServers {
		a.putMember(a.fakeMember(i), view.Alive)
	}
	expectMissing(t, "with a full view", nw.nodes[:1], nil)
}
