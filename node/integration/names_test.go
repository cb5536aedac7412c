package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// namedDB names a node db, and gives it the echo service.
func namedDB(tn *testNode) {
	tn.cfg.Name = "db"
	withEcho(tn)
}

// expectAmbiguous checks that both ways to dial refuse the name db, with an error that contains text.
func (tn *testNode) expectAmbiguous(when, text string) {
	tn.nw.t.Helper()
	if _, err := tn.Dial(tn.nw.t.Context(), "db"); !errors.Is(err, node.ErrAmbiguous) {
		tn.nw.t.Errorf("Dial %s: got %v, want ErrAmbiguous", when, err)
	}
	tn.expectDial("db:postgres", node.ErrAmbiguous, text)
}

// expectDB checks that a call to the name db succeeds.
func (tn *testNode) expectDB(when string) {
	tn.nw.t.Helper()
	conn, err := tn.Dial(tn.nw.t.Context(), "db")
	if err == nil {
		err = callEcho(conn, 0)
	}
	if err != nil {
		tn.nw.t.Errorf("call to db %s: %v", when, err)
	}
}

// restartAs restarts a node under another name.
func (tn *testNode) restartAs(name string) {
	tn.stop()
	tn.cfg.Name = name
	tn.start()
	tn.nw.settle()
}

// A member that takes the name of a stopped one gets none of its calls, until that one is evicted.
func TestStoppedMemberKeepsItsName(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		caller := nw.startFounder(func(tn *testNode) { tn.cfg.Dead.Keep = 30 * time.Second })
		db := nw.joinServer(1, caller, namedDB)
		impostor := nw.joinServer(2, caller, withEcho)
		nw.settle()
		caller.expectDB("while it runs")

		id := db.ID()
		absent := id.String() + " (db, absent)"
		db.kill()
		nw.waitFor(time.Minute, "db is dead", func() bool { return caller.peer(id).State.Fallen() })
		impostor.restartAs("db")
		caller.expectAmbiguous("while db is dead", absent)
		impostor.expectAmbiguous("on the namesake itself", absent)

		nw.waitFor(time.Hour, "db is forgotten and has left the view", func() (gone bool) {
			testutil.NoError(nw.t, core.Try(nw.t.Context(), caller.parts.Loop.Do, func(now time.Time, m *gossip.Machine) error {
				gone = m.Held(id) == nil
				_, err := m.Forget(now, id, caller.ID(), pki.Server)
				return err
			}))
			nw.settle() // polling more often would make the test slow
			return gone
		})
		caller.expectAmbiguous("after db was forgotten", absent)

		caller.stop()
		caller.start()
		caller.expectAmbiguous("after a restart", absent)

		nw.settle()
		testutil.NoError(nw.t, caller.Evict(nw.t.Context(), id, ""))
		caller.expectDB("after the eviction")
	})
}

// A former name selects nobody, and is not free for another member.
func TestRenamedMemberKeepsItsFormerName(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		caller := nw.startFounder()
		db := nw.joinServer(1, caller, namedDB)
		nw.settle()

		db.restartAs("archive")
		caller.expectDial("db:postgres", node.ErrNoPeer, "")
		testutil.NoError(nw.t, callEcho(caller.dialPeer("archive"), 0))

		nw.joinServer(2, caller, namedDB)
		nw.settle()
		caller.expectAmbiguous("after db was renamed", "(archive, formerly db)")
	})
}

// A pod takes over the name of its predecessors, also with a renewed token. A pod with other roles does not.
func TestReplacedPodKeepsItsName(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		issuer := nw.startFounder()
		caller := nw.joinServer(1, issuer)
		next := 1
		startPod := func(token pki.Token) *testNode {
			next++
			pod := nw.joinManyWithToken(next, 1, token.Reveal(), issuer, namedDB)[0]
			nw.settle()
			return pod
		}

		token := issuer.roleToken("db", time.Hour)
		startPod(token).stop()
		pod := startPod(token)
		caller.expectDB("after a replacement")

		id := pod.ID()
		pod.kill()
		nw.waitFor(time.Minute, "the pod is dead", func() bool { return caller.peer(id).State.Fallen() })
		if _, err := caller.Dial(nw.t.Context(), "db"); err != nil {
			t.Errorf("Dial between two pods: %v", err)
		}

		caller.stop()
		renewed := issuer.roleToken("db", time.Hour)
		pod = startPod(renewed)
		caller.start()
		caller.expectDB("right after the start, with a renewed token")

		twin := startPod(renewed)
		caller.expectAmbiguous("while two pods run", twin.ID().String())
		twin.stop()
		pod.stop()

		outsider := startPod(issuer.roleToken("web", time.Hour))
		caller.expectAmbiguous("of a pod with another role", outsider.ID().String())
	})
}

// The replacement of a pod whose machine has vanished starts before the verdict on that pod. A dial waits for the verdict.
func TestDialWaitsForTheVerdictOnAReplacedPod(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		links := newLossyLinks(0)
		issuer := nw.startFounder(links.attach)
		token := issuer.roleToken("db", time.Hour).Reveal()
		old := nw.joinManyWithToken(1, 1, token, issuer, namedDB, links.attach)[0]
		nw.settle()

		links.cut(time.Minute, old)
		replacement := nw.joinManyWithToken(2, 1, token, issuer, namedDB, links.attach)[0]
		nw.untilListedAs(view.Alive, replacement.ID(), issuer)
		if state := issuer.peer(old.ID()).State; state.Fallen() {
			t.Fatalf("the old pod is already %s, want it to seem running", state)
		}
		issuer.expectDB("before the verdict")
		nw.advance(time.Minute + maxTimeout) // lets the links deliver what they hold
	})
}
