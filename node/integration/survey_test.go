package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// survey returns the result of the node's survey in one line.
func (tn *testNode) survey() string {
	s := testutil.Must(tn.parts.Queries.Survey(context.Background()))
	var parts []string
	for _, m := range s.Members {
		switch {
		case m.Dead:
			parts = append(parts, m.Name+" dead")
		case m.Diagnosis == nil:
			parts = append(parts, m.Name+" "+m.Unchecked)
		default:
			parts = append(parts, fmt.Sprint(m.Name, m.Diagnosis.Findings))
		}
	}
	return fmt.Sprintf("%s; %d clients, %d left, exhaustive %t", strings.Join(parts, ", "), s.Clients, s.Left, s.Exhaustive)
}

func (tn *testNode) expectSurvey(want string) {
	tn.nw.t.Helper()
	if got := tn.survey(); got != want {
		tn.nw.t.Errorf("survey by %s:\n got %s\nwant %s", tn.name, got, want)
	}
}

// expectAbsent checks the number of absent servers that the node's metrics report.
func (tn *testNode) expectAbsent(want int) {
	tn.nw.t.Helper()
	if got := tn.gossipSnapshot().Absent; got != want {
		tn.nw.t.Errorf("%s counts %d absent servers, want %d", tn.name, got, want)
	}
}

// Every way of listing peers has their release.
func TestPeersHaveARelease(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		nw.joinServer(1, founder, func(tn *testNode) { tn.editOptions = func(o *instance.Options) { o.Version = "v3.1.4" } })
		nw.settle()

		ctx := context.Background()
		members, _, _ := founder.Members(ctx)
		for _, peers := range [][]node.Peer{testutil.Must(founder.Peers(ctx)), testutil.Must(founder.AllPeers(ctx, nil)).Peers, members} {
			if len(peers) == 0 || peers[0].Release != node.Version || peers[len(peers)-1].Release != node.Version {
				nw.t.Errorf("got %+v, want the release %s", peers, node.Version)
			}
		}
	})
}

// A survey finds a full disk before the node has tried to save anything. A member that has stopped does not count while it
// is listed as having left. Once the views have dropped it or a dead one, it is not checked, and counts as absent,
// until it is forgotten.
func TestSurveyFollowsTheMembers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(5)
		client := nw.joinClient(5, nodes[0])
		nw.settle()
		nodes[0].expectSurvey("n0[], n1[], n2[], n3[], n4[]; 1 clients, 0 left, exhaustive true")
		client.expectSurvey("n0[], n1[], n2[], n3[], n4[], n5[]; 0 clients, 0 left, exhaustive true")

		var full atomic.Bool
		for _, tn := range nodes[:2] {
			nw.t.Cleanup(store.InjectFaults(tn.dir, func(_, step string) error {
				if full.Load() && step == "make probe" {
					return syscall.ENOSPC
				}
				return nil
			}))
		}
		full.Store(true)
		nw.settle()
		nodes[0].expectSurvey("n0[disk_failing], n1[disk_failing], n2[], n3[], n4[]; 1 clients, 0 left, exhaustive true")

		full.Store(false)
		stopped, killed := nodes[3].ID(), nodes[4].ID()
		nodes[3].stop()
		nodes[4].kill()
		nw.advance(30 * time.Second)
		nodes[0].expectSurvey("n0[], n1[], n2[], n4 dead; 1 clients, 1 left, exhaustive true")
		nodes[0].expectAbsent(0)

		client.stop()
		nw.advance(view.Forget + time.Minute)
		nodes[0].expectSurvey("n0[], n1[], n2[], n3 absent, n4 absent; 0 clients, 0 left, exhaustive true")
		nodes[0].expectAbsent(2)
		nodes[1].stop()
		nodes[1].start()
		nw.settle()
		nodes[1].expectAbsent(2)

		testutil.Must(nodes[0].parts.Queries.Forget(context.Background(), []pki.ID{stopped, killed}))
		nodes[0].expectSurvey("n0[], n1[], n2[]; 0 clients, 0 left, exhaustive true")
		nodes[0].expectAbsent(0)
		nodes[1].expectAbsent(0)
	})
}

// A member that keeps crashing is dead in a survey for as long as it is in the view, although it answers in between.
func TestSurveyReportsAMemberThatIsHeldDead(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(3)
		nw.settle()
		observer, crashing := nodes[0], nodes[2]
		id := crashing.ID()
		for range 3 {
			nw.untilListedAs(view.Alive, id, observer)
			nw.advance(3 * time.Second) // a failure counts only if a heartbeat is clearly later than the previous failure
			crashing.kill()
			nw.untilListedAs(view.Dead, id, observer)
			crashing.start()
		}

		nw.waitFor(time.Minute, "the member runs again", func() bool { return observer.peer(id).Recovery.Resumed })
		for observer.peer(id).Recovery.Hold > time.Second {
			observer.expectSurvey("n0[], n1[], n2 dead; 0 clients, 0 left, exhaustive true")
			nw.advance(time.Second)
		}

		nw.untilListedAs(view.Alive, id, observer)
		nw.settle()
		observer.expectSurvey("n0[], n1[], n2[]; 0 clients, 0 left, exhaustive true")
	})
}

// A job that is killed is no problem, also after the node that surveys has restarted and no longer lists it.
func TestSurveyIgnoresFinishedJobs(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		job := nw.joinManyWithToken(2, 1, nodes[0].newStandingToken(time.Hour), nodes[0])[0]
		nw.settle()
		nodes[0].expectSurvey("n0[], n1[], n2[]; 0 clients, 0 left, exhaustive true")

		job.kill()
		nw.advance(30 * time.Second)
		nodes[0].expectSurvey("n0[], n1[]; 0 clients, 0 left, exhaustive true")

		for _, tn := range nodes {
			tn.stop()
			tn.start()
			nw.advance(20 * time.Second)
		}
		nodes[0].expectSurvey("n0[], n1[]; 0 clients, 0 left, exhaustive true")
	})
}

// A server that has joined but never started is not checked, also after a restart of its acceptor, until it starts or is
// forgotten.
func TestSurveyHasServersThatNeverStarted(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		var joined []*testNode
		for i := 2; i < 4; i++ {
			tn := nw.joinServer(i, nodes[0], func(tn *testNode) { tn.editOptions = func(o *instance.Options) { o.JoinOnly = true } })
			joined = append(joined, tn)
		}
		forgotten := joined[1].ID()
		stopAll(joined)

		nodes[0].stop()
		nodes[0].start()
		nw.advance(time.Minute)
		nodes[1].expectSurvey("n0[], n1[], n2 absent, n3 absent; 0 clients, 0 left, exhaustive true")

		testutil.Must(nodes[1].parts.Queries.Forget(context.Background(), []pki.ID{forgotten}))
		joined[0].editOptions = nil
		joined[0].start()
		nw.advance(time.Minute)
		nodes[1].expectSurvey("n0[], n1[], n2[]; 0 clients, 0 left, exhaustive true")
	})
}

// A clone is a problem for g2g doctor during an hour, although it is an event and no finding.
func TestSurveyReportsAClone(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		sawClone := func() bool {
			return testutil.Must(nodes[0].parts.Queries.Survey(context.Background())).Members[1].Diagnosis.SawClone
		}
		for _, step := range []struct {
			severity gossip.Severity
			wait     time.Duration
			want     bool
		}{{gossip.Warning, time.Minute, false}, {gossip.Error, time.Minute, true}, {gossip.Warning, time.Hour, false}} {
			nodes[1].parts.Events.Emit(gossip.Event{Kind: gossip.KindClone, Severity: step.severity})
			nw.advance(step.wait)
			if got := sawClone(); got != step.want {
				nw.t.Errorf("%s after an event of severity %s: got %t", step.wait, step.severity, got)
			}
		}
	})
}

// Any member may start a survey, so a node must not examine itself for each.
func TestSurveysShareAnExamination(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		var probes atomic.Int64
		defer store.InjectFaults(nodes[1].dir, func(_, step string) error {
			if step == "make probe" {
				probes.Add(1)
			}
			return nil
		})()

		for range 50 {
			nodes[0].survey()
		}
		if got := probes.Load(); got != 1 {
			nw.t.Errorf("50 surveys tested the disk %d times, want once", got)
		}
	})
}

// A restart is no problem for a survey, but a node that stays without peers is.
func TestSurveyAllowsForAStart(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.settle()
		n1.stop()
		founder.stop()
		n1.start()

		for _, want := range []health.Kind{health.Connecting, health.Isolated} {
			exam := testutil.Must(n1.parts.Inspection.Examine(context.Background()))
			if !slices.Equal(exam.Findings, []string{string(want)}) {
				nw.t.Errorf("got %v, want %s", exam.Findings, want)
			}
			nw.advance(10 * time.Second)
		}
	})
}
