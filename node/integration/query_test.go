package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// answers formats the names and bodies of a result's answers, sorted.
func answers(r fanout.Result) string {
	var out []string
	for _, a := range r.Answers {
		out = append(out, strings.TrimSpace(a.Name+" "+string(a.Body)))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

// A query reaches every node within its budget, through nodes that pass it on. This includes nodes that were never
// called before, and holds when a node has just died.
func TestQuery(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder(withEcho)}
		for i := 1; i < 7; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 6)
		began := time.Now()
		// With a fan-out of 3, each node tries up to six peers, so chance leaves no node out.
		r, err := nodes[1].Query(context.Background(), fanout.Query{Fanout: 3})
		if got, want := answers(r), "n0, n1, n2, n3, n4, n5, n6"; err != nil || got != want || time.Since(began) > fanout.DefaultBudget {
			t.Errorf("Query returned %v and the answers %q, want %q; it took %s: %+v", err, got, want, time.Since(began), r)
		}
		for i, a := range r.Answers {
			// Only the first answer is the local one, and any other took at least the one-way latency.
			if (a.Hops == 0) != (i == 0) || a.Elapsed > time.Since(began) || a.Hops > 0 && a.Elapsed < 5*time.Millisecond {
				t.Errorf("answer %d has an implausible hop count or elapsed time: %+v", i, a)
			}
		}

		// Only n2 and n4 have this handler. The others pass the query on without an answer.
		for _, i := range []int{2, 4} {
			if err := nodes[i].HandleQuery("double", node.Allow("*"), func(_ context.Context, q []byte) ([]byte, error) { return append(q, q...), nil }); err != nil {
				t.Error(err)
			}
		}
		client := nw.joinClient(9, nodes[0])
		nw.waitFor(30*time.Second, "the client has its query order", func() bool { return len(client.Order()) == 7 })
		r, err = client.Query(context.Background(), fanout.Query{Name: "double", Question: []byte("ab")})
		if got := answers(r); err != nil || got != "n2 abab, n4 abab" {
			t.Errorf("query from the client: got %v and the answers %q, want abab from n2 and n4: %+v", err, got, r)
		}

		// A node that has just died does not delay the query beyond its budget.
		dead := nodes[3].ID()
		nodes[3].kill()
		began = time.Now()
		r, err = nodes[1].Query(context.Background(), fanout.Query{})
		if got, want := answers(r), "n0, n1, n2, n4, n5, n6"; !errors.Is(err, node.ErrIncomplete) || got != want ||
			time.Since(began) > fanout.DefaultBudget {
			t.Errorf("with n3 dead, Query returned %v and the answers %q, want %q; it took %s: %+v",
				err, got, want, time.Since(began), r)
		}

		// With Links, nodes answer even without a handler. First, wait until every peer's latency is measured.
		nw.advance(time.Minute)
		nodes[1].forget(dead)
		r, err = nodes[1].Query(context.Background(), fanout.Query{Name: "map", Links: true})
		if err != nil || len(r.Answers) != 6 || !r.Answers[0].Unknown || len(r.Answers[0].Links) < 2 || r.Answers[0].Links[0].Latency != 10*time.Millisecond {
			t.Errorf("query for links: got %v and %+v, want 6 answers with links of 10ms", err, r)
		}
		unjoined := nw.newNode(10)
		unjoined.start()
		if _, err := unjoined.Query(context.Background(), fanout.Query{}); !errors.Is(err, node.ErrNoNetwork) {
			t.Errorf("Query before joining: got %v, want ErrNoNetwork", err)
		}
		if _, err := nodes[1].Query(context.Background(), fanout.Query{Budget: -time.Second}); !errors.Is(err, fanout.ErrQuery) {
			t.Errorf("Query with a negative budget: got %v, want ErrQuery", err)
		}
		stopAll(append(slices.Delete(nodes, 3, 4), client, unjoined))
	})
}

// Large payloads (an embedding of 1,536 numbers, and the maximum) and answers of 200 KiB pass over two hops, even
// through nodes without application services.
func TestLongQueries(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 7; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 6)
		const size = 200 << 10
		for _, a := range nodes {
			if err := a.HandleQuery("nearest", node.Allow("*"), func(_ context.Context, q []byte) ([]byte, error) {
				return bytes.Repeat(q[:1024], size/1024), nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		question := bytes.Repeat([]byte{1, 2, 3, byte(len(nodes))}, 1536)
		for _, q := range [][]byte{question, make([]byte, fanout.MaxQuestion)} {
			r, err := nodes[1].Query(context.Background(), fanout.Query{Name: "nearest", Question: q, Fanout: 3})
			if err != nil || len(r.Answers) != 7 || r.LeftOut != 0 || r.Answers[6].Hops < 2 {
				t.Fatalf("got %v and %d answers, %d left out; want 7 whole answers over at least two hops",
					err, len(r.Answers), r.LeftOut)
			}
			for _, a := range r.Answers {
				if want := bytes.Repeat(q[:1024], size/1024); !bytes.Equal(a.Body, want) {
					t.Errorf("answer of %s: got %d bytes and error %q, want %d bytes", a.Name, len(a.Body), a.Error, size)
				}
			}
		}
		stopAll(nodes)
	})
}

// If the caller does not read its answers, they are dropped at most a second after the query's budget has ended.
func TestUnreadAnswers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 4; i++ { // the answers must not fit in the asker's window
			nodes = append(nodes, nw.joinServer(i, nodes[0], func(tn *testNode) { tn.cfg.Proxy.Window = 1 << 20 }))
		}
		nw.waitForAlivePeers(30*time.Second, nodes, 3)
		for _, a := range nodes {
			if err := a.HandleQuery("all", node.Allow("*"), func(context.Context, []byte) ([]byte, error) { return make([]byte, fanout.MaxAnswer-100), nil }); err != nil {
				t.Fatal(err)
			}
		}
		q := &gossippb.QueryRequest{Id: make([]byte, 16), Name: "all", Fanout: 3, BudgetUs: 1_000_000, Hops: 1, Room: math.MaxUint32}
		stream, err := gossippb.NewGossipClient(nodes[1].dialPeer("n0")).Query(context.Background(), q)
		if err != nil {
			t.Fatal(err)
		}
		nw.advance(3 * time.Second) // past the budget of 1 s and the extra second
		messages := 0
		for err == nil {
			_, err = stream.Recv()
			messages++
		}
		// The messages that fit in the flow-control window arrive, and then the stream ends without the rest.
		if status.Code(err) != codes.DeadlineExceeded || messages < 10 {
			t.Errorf("got %d messages, then %v; want at least 10, then DeadlineExceeded", messages, err)
		}
		stopAll(nodes)
	})
}

// A malformed query is refused with the reason, and does not affect later queries.
func TestHostileQueries(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		good := func() *gossippb.QueryRequest {
			return &gossippb.QueryRequest{Id: make([]byte, 16), Name: "who", Fanout: 3, BudgetUs: 1_000_000, Hops: 1, Room: engine.MaxRoom}
		}
		for want, change := range map[string]func(*gossippb.QueryRequest){
			"InvalidArgument read query: hop count 4294967295 is out of range (1 to 16)":                func(q *gossippb.QueryRequest) { q.Hops = math.MaxUint32 },
			"InvalidArgument read query: fan-out 4294967295 is out of range (1 to 16)":                  func(q *gossippb.QueryRequest) { q.Fanout = math.MaxUint32 },
			"InvalidArgument read query: timeout 0s is out of range (must be positive and at most 30s)": func(q *gossippb.QueryRequest) { q.BudgetUs = 0 },
			"InvalidArgument read query: timeout 2562047h47m16.854775s is out of range (must be positive and at most 30s)": func(q *gossippb.QueryRequest) {
				q.BudgetUs = math.MaxUint64
			},
			"InvalidArgument read query: payload is too large: 65537 bytes (limit 65536)":                                 func(q *gossippb.QueryRequest) { q.Question = make([]byte, 65537) },
			"InvalidArgument read query: query ID is 15 bytes long, expected 16":                                          func(q *gossippb.QueryRequest) { q.Id = q.Id[1:] },
			`InvalidArgument read query: query name "a b": must contain only lowercase letters, digits, hyphens and dots`: func(q *gossippb.QueryRequest) { q.Name = "a b" },
			"ResourceExhausted grpc: received message larger than max (1000040 vs. 73728)":                                func(q *gossippb.QueryRequest) { q.Question = make([]byte, 1_000_000) },
			"InvalidArgument read query: response size limit 0 is out of range (1 to 4194304 bytes)":                      func(q *gossippb.QueryRequest) { q.Room = 0 },
			"OK ": func(*gossippb.QueryRequest) {},
		} {
			q := good()
			change(q)
			stream, err := gossippb.NewGossipClient(n1.dialPeer("n0")).Query(context.Background(), q)
			if err != nil {
				t.Fatal(err)
			}
			_, err = stream.Recv()
			if s := status.Convert(err); s.Code().String()+" "+s.Message() != want {
				t.Errorf("got  %v\nwant %s", err, want)
			}
		}
		r, err := n1.Query(context.Background(), fanout.Query{})
		if err != nil || len(r.Answers) != 2 {
			t.Errorf("query after the refusals: got %v and %+v, want 2 answers", err, r)
		}
		stopAll([]*testNode{f, n1})
	})
}

// A peer's concurrent queries beyond MaxRunningPeer are refused with ResourceExhausted. A flood also displaces only
// that peer's own query IDs, so it cannot make the queries of others loop.
func TestFloodOfQueries(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		if err := f.HandleQuery("hang", node.Allow("*"), func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}); err != nil {
			t.Fatal(err)
		}
		countByCode := map[codes.Code]int{}
		results := make(chan error)
		const sent = 2 * engine.MaxRunningPeer
		for i := range sent {
			go func() {
				q := &gossippb.QueryRequest{Id: []byte(fmt.Sprintf("%016d", i)), Name: "hang", Fanout: 3, BudgetUs: 1_000_000, Hops: 1, Room: engine.MaxRoom}
				stream, err := gossippb.NewGossipClient(n1.dialPeer("n0")).Query(context.Background(), q)
				for err == nil {
					_, err = stream.Recv()
				}
				results <- err
			}()
		}
		for range sent {
			countByCode[status.Code(<-results)]++
		}
		if countByCode[codes.ResourceExhausted] != sent-engine.MaxRunningPeer {
			t.Errorf("got status counts %v, want %d ResourceExhausted", countByCode, sent-engine.MaxRunningPeer)
		}
		var none pki.ID
		if r, err := f.Query(context.Background(), fanout.Query{}); err != nil || len(r.Answers) != 2 || r.Answers[1].ID == none {
			t.Errorf("query after the flood: got %v and %+v, want 2 answers", err, r)
		}
		stopAll([]*testNode{f, n1})
	})
}
