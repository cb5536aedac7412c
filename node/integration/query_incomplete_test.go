package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

var webQuery = node.Query{Tags: map[string]string{"tier": "web"}}

func webTier(tn *testNode) { tn.cfg.Tags = []string{"tier=web"} }

// describeMembers returns the members in the form "name (reason), ...".
func describeMembers(members []fanout.Member) string {
	return strings.Join(lists.Map(members, func(m fanout.Member) string { return fmt.Sprintf("%s (%s)", m.Name, m.Reason) }), ", ")
}

// wantOverdue checks which members fail q by default, and that g2g query would blame the same ones. If there are none, the
// query must succeed.
func (tn *testNode) wantOverdue(q node.Query, want string) {
	t := tn.nw.t
	t.Helper()
	r, err := tn.Query(t.Context(), q)
	if got := describeMembers(r.Unanswered); got != want || errors.Is(err, node.ErrIncomplete) != (want != "") || want == "" && err != nil {
		t.Errorf("query %q from %s: unanswered %q, want %q: %v", q.Name, tn.name, got, want, err)
	}
	tn.wantUnexcused(q, want)
}

// wantUnexcused runs q as g2g query does, and checks which members would fail that command.
func (tn *testNode) wantUnexcused(q node.Query, want string) {
	t := tn.nw.t
	t.Helper()
	q.RequireAnswers = true
	r, err := tn.Query(t.Context(), q)
	got := describeMembers(lists.Filter(r.Unanswered, func(m fanout.Member) bool { return !m.Excused }))
	if got != want {
		t.Errorf("query %q from %s with a listing: unexcused %q, want %q: %v", q.Name, tn.name, got, want, err)
	}
}

// A handler that fails, refuses or is too slow fails the query, even on a pod. A missing handler does not, and a sample is
// exempt.
func TestQueryReportsFailedHandlers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ops := nw.startFounder()
		web := nw.joinServer(1, ops, webTier)
		pod := nw.joinManyWithToken(2, 1, ops.newStandingToken(time.Hour), ops)[0]
		nw.waitForAlivePeers(30*time.Second, []*testNode{ops, web, pod}, 2)
		everyone := node.Allow("*")
		testutil.NoError(t, errors.Join(
			web.HandleQuery("good", everyone, emptyAnswer),
			web.HandleQuery("failing", everyone, emptyAnswer),
			pod.HandleQuery("failing", everyone, func(context.Context, []byte) ([]byte, error) { return nil, errors.New("full") }),
			web.HandleQuery("refused", node.Allow("role:other"), emptyAnswer),
			pod.HandleQuery("slow", everyone, func(ctx context.Context, _ []byte) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }),
		))

		ops.wantOverdue(node.Query{Name: "good"}, "")
		ops.wantOverdue(node.Query{Name: "failing"}, "n2 (handler failed)")
		ops.wantOverdue(node.Query{Name: "refused"}, "n1 (refused)")
		ops.wantOverdue(node.Query{Name: "slow"}, "n2 (timeout)")
		if r, _ := ops.Query(nw.t.Context(), node.Query{Name: "failing"}); len(r.Answers) != 2 {
			t.Errorf("an incomplete result has %d answers, want 2", len(r.Answers))
		}
		if _, err := ops.Query(nw.t.Context(), node.Query{Name: "failing", Fanout: 2}); err != nil {
			t.Errorf("a sample with a failed handler: got %v, want no error", err)
		}

		// The new tag has not spread when the query starts, but the member's own report shows that it matches.
		testutil.NoError(t, pod.SetTags(nw.t.Context(), webQuery.Tags))
		ops.wantOverdue(node.Query{Name: "slow", Tags: webQuery.Tags}, "n2 (timeout)")
	})
}

// A server that has crashed fails the queries that match it until it is forgotten, however long ago that was. One that has
// left does not.
func TestQueryReportsDeadServers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ops := nw.startFounder(webTier)
		witness, crashes, leaves := nw.joinServer(1, ops), nw.joinServer(2, ops, webTier), nw.joinServer(3, ops, webTier)
		nw.waitForAlivePeers(30*time.Second, []*testNode{ops, witness, crashes, leaves}, 3)
		crashed := crashes.ID()
		dbQuery := node.Query{Tags: map[string]string{"tier": "db"}}

		leaves.stop()
		crashes.kill()
		if _, err := ops.Query(nw.t.Context(), webQuery); !errors.Is(err, node.ErrIncomplete) {
			t.Errorf("right after a crash: got %v, want ErrIncomplete", err)
		}
		restart := func() { ops.stop(); ops.start(); nw.settle() }
		expire := func() { nw.advance(view.Forget + time.Minute) }
		for _, step := range []func(){func() { nw.advance(20 * time.Second) }, expire, restart} {
			step()
			ops.wantOverdue(webQuery, "n2 (dead)")
			ops.wantOverdue(dbQuery, "")
		}

		// A new client has no record of the death, so g2g query learns of it from the servers.
		client := nw.joinClient(4, ops)
		nw.settle()
		client.wantUnexcused(webQuery, "n2 (dead)")

		ops.forget(crashed)
		ops.wantOverdue(webQuery, "")
		client.wantOverdue(webQuery, "")
	})
}

// A server that vanishes while the asker is stopped counts as dead, unless a peer has seen it leave.
func TestQueryAfterDowntime(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(4)
		nw.settle()
		stopAll([]*testNode{nodes[0], nodes[2]})
		nodes[3].kill()
		nw.advance(view.Forget + time.Minute)
		nodes[0].start()
		nw.settle()
		nodes[0].wantOverdue(node.Query{}, "n3 (dead)")
	})
}

// After a power cut, no server has seen the missing one die. A new client still learns that its answer is due.
func TestQueryAfterPowerCut(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		nw.settle()
		nodes[0].stop()
		nodes[1].kill()
		nodes[0].start()

		client := nw.joinClient(2, nodes[0])
		nw.settle()
		client.wantUnexcused(node.Query{}, "n1 (dead)")
	})
}

// A pod that cannot be called fails the query for as long as its heartbeats show that it runs.
func TestQueryReportsUnreachablePod(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var blocked atomic.Bool
		ops := nw.startFounder(func(tn *testNode) {
			dial := tn.dial
			tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
				if blocked.Load() {
					return nil, net.ErrClosed
				}
				return dial(ctx, address)
			}
		})
		// With a relay, the pod would make itself reachable again, sometimes within two seconds.
		noRelay := func(tn *testNode) { tn.cfg.Relay.Use = []string{config.RelayNone} }
		pod := nw.joinManyWithToken(1, 1, ops.newStandingToken(time.Hour), ops, noRelay)[0]
		nw.settle()
		ops.wantOverdue(node.Query{}, "")

		blocked.Store(true)
		ops.parts.Self.Member().Registry.CloseAll()
		for range 5 {
			if _, err := ops.Query(nw.t.Context(), node.Query{}); !errors.Is(err, node.ErrIncomplete) {
				t.Errorf("without the answer of a running pod: got %v, want ErrIncomplete", err)
			}
			nw.advance(time.Second)
		}

		pod.kill()
		blocked.Store(false)
		nw.advance(30 * time.Second)
		ops.wantOverdue(node.Query{}, "")
	})
}

// A client cannot tell the death of all its servers from its own isolation, so it never succeeds without reaching one.
func TestQueryFromCutOffClient(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		server := nw.startFounder()
		client := nw.joinClient(1, server)
		nw.settle()
		server.kill()
		nw.advance(20 * time.Second)
		if _, err := client.Query(nw.t.Context(), webQuery); !errors.Is(err, node.ErrIncomplete) {
			t.Errorf("got %v, want ErrIncomplete", err)
		}
	})
}

// Members join, leave and restart, and pods crash, while a server and a client send queries. None may fail, and each must
// have the answers of the members that ran throughout.
func TestQueriesDuringTurnover(t *testing.T) {
	testenv.Medium(t)
	for _, c := range []struct {
		name           string
		pods, viewSize int
	}{
		{name: "whole view", pods: 3, viewSize: view.MaxServers},
		{name: "larger than the view", pods: 24, viewSize: 20},
	} {
		for seed := range testenv.ByTier[uint64](1, 1, 3) {
			t.Run(fmt.Sprint(c.name, " seed ", seed), func(t *testing.T) {
				if c.pods > c.viewSize {
					testenv.Long(t)
				}
				runNetwork(t, 2*time.Millisecond, func(nw *testNetwork) {
					m := newTurnover(nw, seed, c.pods, c.viewSize)
					for range 8 {
						m.step()
					}
				})
			})
		}
	}
}

// turnover is a network whose members come and go.
type turnover struct {
	nw        *testNetwork
	random    *rand.Rand
	configure func(*testNode)
	token     string // standing
	joined    int

	askers        []*testNode // the founder and a client
	pods, servers []*testNode // running
}

func newTurnover(nw *testNetwork, seed uint64, pods, viewSize int) *turnover {
	m := &turnover{nw: nw, random: rand.New(rand.NewPCG(seed, 1)), joined: 1}
	m.configure = func(tn *testNode) { webTier(tn); tn.cfg.View.Size = viewSize }
	founder := nw.startFounder(m.configure)
	m.askers = []*testNode{founder, nw.joinClient(1, founder, m.configure)}
	m.token = founder.newStandingToken(24 * time.Hour)
	for range pods {
		m.addPod()
	}
	m.addServer()
	nw.advance(10 * time.Second)
	return m
}

func (m *turnover) addPod() {
	m.joined++
	m.pods = append(m.pods, m.nw.joinManyWithToken(m.joined, 1, m.token, m.askers[0], m.configure)...)
}

func (m *turnover) addServer() {
	m.joined++
	m.servers = append(m.servers, m.nw.joinServer(m.joined, m.askers[0], m.configure))
}

// take removes a random member from the list.
func (m *turnover) take(members *[]*testNode) *testNode {
	i := m.random.IntN(len(*members))
	tn := (*members)[i]
	*members = slices.Delete(*members, i, i+1)
	return tn
}

// step replaces or restarts a random member.
func (m *turnover) step() {
	switch m.random.IntN(4) {
	case 0:
		// The crash comes first, because a relay that crashes during a query does lose the answers of others.
		m.take(&m.pods).kill()
		m.queryDuring("a pod's crash", m.addPod)
	case 1:
		pod := m.take(&m.pods)
		m.queryDuring("a pod's replacement", func() { pod.stop(); m.addPod() })
	case 2:
		server := m.take(&m.servers)
		m.queryDuring("a server's replacement", func() { server.stop(); m.addServer() })
	case 3:
		server := m.take(&m.servers)
		m.queryDuring("a server's restart", func() { server.stop(); m.nw.advance(2 * time.Second); server.start() })
		m.servers = append(m.servers, server)
	}
}

// queryDuring makes a change while each asker sends queries, at first in quick succession.
func (m *turnover) queryDuring(what string, change func()) {
	t := m.nw.t
	steady := lists.Map(slices.Concat(m.pods, m.servers), func(tn *testNode) string { return tn.name })
	var asking sync.WaitGroup
	for _, asker := range m.askers {
		firstPause := time.Duration(1+m.random.IntN(4000)) * time.Microsecond
		asking.Go(func() {
			for pause := firstPause; pause < 4*time.Second; pause *= 4 {
				m.nw.advance(pause)
				r, err := asker.Query(t.Context(), webQuery)
				silent := lists.Filter(steady, func(name string) bool {
					return !slices.ContainsFunc(r.Answers, func(a fanout.Answer) bool { return a.Name == name })
				})
				if err != nil || len(silent) > 0 {
					t.Errorf("query from %s during %s: no answer from %v, missed %v: %v", asker.name, what, silent, r.Missed, err)
				}
			}
		})
	}
	m.nw.advance(time.Duration(m.random.IntN(8000)) * time.Microsecond)
	change()
	m.nw.advance(time.Second) // a new member needs a link before it can announce its leave
	asking.Wait()
}
