package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// wantUnanswered runs q with RequireAnswers, and checks the list of unanswered members, in the form "name (reason), ...".
// The error must be ErrIncomplete and contain errText, which defaults to that list. If both are empty, the query must
// succeed.
func (tn *testNode) wantUnanswered(q node.Query, members, errText string) {
	tn.nw.t.Helper()
	q.RequireAnswers = true
	r, err := tn.Query(context.Background(), q)
	var got []string
	for _, m := range r.Unanswered {
		got = append(got, fmt.Sprintf("%s (%s)", m.Name, m.Reason))
	}
	if r.Exhaustive == strings.HasPrefix(errText, "cannot tell") {
		tn.nw.t.Errorf("query %q for %v: Exhaustive is %t: %v", q.Name, q.Tags, r.Exhaustive, err)
	}
	errText = cmp.Or(errText, members)
	if strings.Join(got, ", ") != members || errText == "" && err != nil ||
		errText != "" && (!errors.Is(err, node.ErrIncomplete) || !strings.Contains(err.Error(), errText)) {
		tn.nw.t.Errorf("query %q for %v: unanswered %q, want %q: %v", q.Name, q.Tags, got, members, err)
	}
}

func emptyAnswer(context.Context, []byte) ([]byte, error) { return nil, nil }

// A view drops dead members and their tags, but that must not turn a failure into a success. A dead member counts as
// unanswered, at a server and at a client, across restarts and beyond dead.keep, until an operator forgets it.
func TestRequireAnswersFromLostMembers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder(forgetsSoon)}
		web := map[string]string{"role": "web"}
		for i := 1; i < 5; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0], forgetsSoon))
		}
		a := nodes[0]
		client := nw.newNode(5)
		disk := node.Query{Name: "disk", Tags: web}
		forgetsSoon(client)
		client.start()
		testutil.Must(client.Join(context.Background(), a.newToken(node.NominateRequest{Mode: pki.Client}), ""))
		serve := func(n *testNode) {
			testutil.NoError(t, errors.Join(n.SetTags(context.Background(), web), n.HandleQuery("disk", node.Allow("*"), emptyAnswer)))
		}
		// restart restarts the nodes in turn. A restart loses tags and handlers, so it then sets up n1 again.
		restart := func(running ...*testNode) {
			for _, n := range running {
				n.stop()
				n.start()
				nw.advance(3 * time.Second)
			}
			serve(nodes[1])
		}
		want := func(members, text string) {
			t.Helper()
			a.wantUnanswered(disk, members, text)
			client.wantUnanswered(disk, members, text)
		}
		for _, n := range nodes[1:] {
			serve(n)
		}
		ids := []pki.ID{nodes[2].ID(), nodes[3].ID(), nodes[4].ID()}
		nw.advance(20 * time.Second)
		want("", "")

		nodes[4].kill()
		nw.advance(20 * time.Second)
		want("n4 (dead)", "")
		restart(a, nodes[1], nodes[2], nodes[3], client)
		serve(nodes[2])
		serve(nodes[3])
		want("n4 (dead)", "")
		nw.advance(a.cfg.Dead.Keep)
		want("n4 (dead)", "")
		a.forget(ids[2]) // n4
		want("", "")

		nodes[2].kill()
		nodes[3].kill()
		nw.advance(30 * time.Second)
		want("n2 (dead), n3 (dead)", "")
		nw.advance(a.cfg.Dead.Keep)
		want("n2 (dead), n3 (dead)", "")
		restart(a, nodes[1], client)
		want("n2 (dead), n3 (dead)", "")
		a.wantUnanswered(node.Query{Tags: map[string]string{"role": "db"}}, "", "cannot tell which members match: n2, n3 went silent")
		for _, id := range ids[:2] {
			a.forget(id)
		}
		want("", "")
		stopAll([]*testNode{a, nodes[1], client})
	})
}

// RequireAnswers names each matching member that gave no successful answer, with the reason.
func TestRequireAnswers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		ctx := context.Background()
		nodes := nw.startServers(5)
		web := map[string]string{"role": "web"}
		a := nodes[0]
		disk := node.Query{Name: "disk", Tags: web}
		a.wantUnanswered(node.Query{}, "", "")
		a.wantUnanswered(disk, "", "no member matches")
		if _, err := a.Query(ctx, node.Query{RequireAnswers: true, Fanout: 2}); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("RequireAnswers with a fan-out: got %v, want ErrInvalid", err)
		}

		// n1 and n2 match the tags, but only n1 has the handler.
		testutil.NoError(t, errors.Join(nodes[1].SetTags(ctx, web), nodes[2].SetTags(ctx, web), nodes[1].HandleQuery("disk", node.Allow("*"), emptyAnswer)))
		a.wantUnanswered(disk, "n2 (no handler)", "") // before gossip has spread the tags
		a.wantUnanswered(node.Query{Name: "disk", Tags: web, Links: true}, "n2 (no handler)", "")
		nodes[2].wantUnanswered(disk, "n2 (no handler)", "")
		a.wantUnanswered(node.Query{Name: "disk"}, "n0 (no handler), n2 (no handler), n3 (no handler), n4 (no handler)", "")
		testutil.NoError(t, errors.Join(
			nodes[2].HandleQuery("disk", node.Allow("*"), emptyAnswer),
			nodes[1].HandleQuery("bad", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { return nil, errors.New("full") }),
			nodes[2].HandleQuery("bad", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { nw.advance(3 * time.Second); return nil, nil }),
		))
		a.wantUnanswered(node.Query{Name: "bad", Tags: web}, "n1 (handler failed), n2 (timeout)",
			"no answer from n2 (timeout); an error from n1 (handler failed)")
		testutil.NoError(t, errors.Join(nodes[1].HandleSignedQuery("own", emptyAnswer, nodes[1].ID()), nodes[2].HandleQuery("own", node.Allow("*"), emptyAnswer)))
		a.wantUnanswered(node.Query{Name: "own", Tags: web}, "n1 (refused)", "")
		nw.advance(5 * time.Second)

		// Members that are down count only if they match.
		nodes[4].kill()
		a.wantUnanswered(disk, "", "") // it does not match
		nodes[2].kill()
		a.wantUnanswered(disk, "n2 (unreachable)", "")
		nw.advance(time.Minute)
		a.wantUnanswered(disk, "n2 (dead)", "")
		nodes[2].start()
		nw.waitForAlivePeers(30*time.Second, nodes[:4], 3)
		testutil.NoError(t, nodes[2].SetTags(ctx, web))
		nw.settle()
		nodes[2].stop()
		nw.advance(5 * time.Second)
		a.wantUnanswered(disk, "n2 (dead)", "") // it has left

		// A node that restarts alone cannot know which members match.
		stopAll([]*testNode{a, nodes[1], nodes[3]})
		a.start()
		if r, err := a.Query(ctx, node.Query{RequireAnswers: true}); !errors.Is(err, node.ErrIncomplete) || r.Exhaustive || len(r.Unanswered) != 4 {
			t.Errorf("on an isolated node: got %+v, %v; want ErrIncomplete with 4 unanswered members", r, err)
		}
		a.stop()
	})
}

// A permanent member that has stopped counts as unanswered until it returns, or is forgotten or evicted. A pod, which
// joined with a standing token, does not count once it has stopped, and counts only for a while if it is killed.
func TestRequireAnswersFromStoppedMembers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		q := node.Query{Tags: map[string]string{"tier": "web"}}
		web := func(tn *testNode) { forgetsSoon(tn); tn.cfg.Tags = pki.TagList(q.Tags) }
		a := nw.startFounder(web)
		b := nw.joinServer(1, a, web)
		pods := nw.joinManyWithToken(7, 2, a.newStandingToken(24*time.Hour), a, web)
		var hosts []*testNode // n2 to n6; the pods are n7 and n8
		for i := 2; i < 7; i++ {
			hosts = append(hosts, nw.joinServer(i, a, web))
		}
		nw.settle()
		// n6 no longer matches the query.
		testutil.NoError(t, hosts[4].SetTags(context.Background(), map[string]string{"tier": "db"}))
		nw.settle()
		forgotten, evicted := hosts[0].ID(), hosts[1].ID()
		restart := func() {
			for _, n := range []*testNode{a, b} {
				n.stop()
				n.start()
				nw.settle()
			}
		}
		stopAll(append(hosts, pods[0]))
		for _, step := range []func(){nw.settle, func() { nw.advance(2 * a.cfg.Dead.Keep) }, restart} {
			step()
			a.wantUnanswered(q, "n2 (dead), n3 (dead), n4 (dead), n5 (dead)", "")
		}

		// Each of the four missing hosts is evicted, returns or is forgotten.
		testutil.NoError(t, a.Evict(context.Background(), evicted, "retired"))
		hosts[2].start()
		hosts[3].start()
		nw.settle()
		a.forget(forgotten)
		for _, step := range []func(){nw.settle, restart} {
			step()
			a.wantUnanswered(q, "", "")
		}
		hosts[2].stop()
		pods[1].kill()
		nw.advance(20 * time.Second)
		a.wantUnanswered(q, "n4 (dead), n8 (dead)", "")
		nw.advance(2 * a.cfg.Dead.Keep)
		a.wantUnanswered(q, "n4 (dead)", "")
	})
}
