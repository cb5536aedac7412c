package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// In random networks, each node answers at most once, no node sends a query to the same peer twice, hop counts are
// plausible, and the query ends within its timeout. Without packet loss, nearly all nodes answer.
func TestQueriesReachTheNetwork(t *testing.T) {
	for seed := range uint64(6) {
		testutil.Bubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 7))
			n := 20 + random.IntN(60)
			w := newWorld(n, 12, random, func(a, b pki.ID) time.Duration { return time.Duration(1+(a[2]^b[2])%40) * time.Millisecond })
			lossy := seed%2 == 1
			// With loss, every fifth node cannot reach a third of the nodes.
			for i, id := range w.ids {
				if lossy && i > 0 && i%5 == 0 {
					w.nodes[id].lost = func(to pki.ID) bool { return to[2]%3 == 0 }
				}
			}
			const budget = 800 * time.Millisecond
			began := time.Now()
			r, err := w.nodes[w.ids[0]].engine.Query(context.Background(), fanout.Query{Fanout: 4, Budget: budget})
			if took := time.Since(began); err != nil || took > budget {
				t.Errorf("Query returned %v after %s, want success within %s", err, took, budget)
			}
			seen := map[pki.ID]bool{}
			for _, a := range r.Answers {
				if seen[a.ID] || a.Elapsed > budget || a.Hops > w.maxHops || (a.Hops == 0) != (a.ID == w.ids[0]) {
					t.Errorf("answer is a duplicate, is late or has a wrong hop count: %+v", a)
				}
				seen[a.ID] = true
			}
			least := n * 95 / 100
			if lossy {
				least = n / 2
			}
			if len(r.Answers) < least {
				t.Errorf("seed %d: %d of %d nodes answered, want at least %d: %+v", seed, len(r.Answers), n, least, r)
			}
			for who, times := range w.asked {
				if times > 1 {
					t.Errorf("sender, receiver and query %s: sent %d times, want once", who, times)
				}
			}
			for _, a := range w.nodes {
				if a.calls.Load() > 1 {
					t.Errorf("%s processed the query %d times, want once", a.Name(), a.calls.Load())
				}
			}
			t.Logf("%d of %d answered, at most %d hops, %d of %d peers asked had already seen the query",
				len(r.Answers), n, w.maxHops, r.Seen, r.Asked)
		})
	}
}

// If a peer does not acknowledge a query in the expected time, the next peer is asked instead.
func TestSlowPeersAreHedged(t *testing.T) {
	inWorld(t, layout{nodes: 6, viewSize: 5, oneWay: 5 * time.Millisecond}, func(w *world) {
		asker := w.nodes[w.ids[0]]
		// The first two of the asker's five peers never respond, and no peer forwards the query.
		silent := map[pki.ID]bool{}
		for i, p := range asker.peers {
			silent[p.ID] = i < 2
		}
		for _, a := range w.nodes {
			a.lost = func(to pki.ID) bool { return silent[to] }
			if a != asker {
				a.peers = nil
			}
		}
		asker.engine.cfg.Random = rand.New(rand.NewPCG(4, 4))
		for i := range asker.peers {
			asker.peers[i].Rank = 0 // one group: the order is not rotated
		}
		r, err := asker.engine.Query(context.Background(), fanout.Query{Fanout: 3, Budget: time.Second})
		// The answers come from the asker, from the third peer and from the two substitutes.
		if err != nil || len(r.Answers) != 4 || r.Asked != 5 || r.Instead != 2 || r.Failed != 2 {
			t.Fatalf("got %v, %+v; want 4 answers, 5 asked, 2 substituted and 2 failed", err, r)
		}
		// The third peer answers after the one-way delay. The substitutes are asked one acknowledgment timeout later.
		ackTimeout := asker.peers[0].ackTimeout(true)
		for _, a := range r.Answers[1:] {
			if want := []time.Duration{5 * time.Millisecond, ackTimeout + 5*time.Millisecond}; a.Elapsed != want[0] && a.Elapsed != want[1] {
				t.Errorf("an answer was given after %s, want one of %s", a.Elapsed, want)
			}
		}
	})
}

// Each hop subtracts the round-trip time and a margin from the timeout. A peer that could not answer in time is not
// asked.
func TestTimeoutShrinksWithEachHop(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: 40 * time.Millisecond}, func(w *world) {
		a, b, c := w.nodes[w.ids[0]], w.nodes[w.ids[1]], w.nodes[w.ids[2]]
		to := func(n *node) []Peer {
			return []Peer{{ID: n.id, RTT: 80 * time.Millisecond, P99: 80 * time.Millisecond}}
		}
		// The query can travel only from a to b to c.
		a.peers, b.peers, c.peers = to(b), to(c), nil
		left := map[string]time.Duration{}
		for _, n := range []*node{a, b, c} {
			if err := n.engine.Handle("left", func(ctx context.Context, _ []byte) ([]byte, error) {
				deadline, _ := ctx.Deadline()
				w.mu.Lock()
				defer w.mu.Unlock()
				left[n.Name()] = time.Until(deadline).Round(time.Millisecond)
				return nil, nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		// Each value is the time left on each node that ran the handler, followed by the number of answers. A hop costs
		// 105 ms (the RTT, a quarter of it and baseMargin), plus 1/marginShare of the time left.
		for budget, want := range map[time.Duration]string{
			250 * time.Millisecond: "map[n0:250ms n1:137ms n2:28ms] 3",
			150 * time.Millisecond: "map[n0:150ms n1:40ms] 2",
			100 * time.Millisecond: "map[n0:100ms] 1",
		} {
			w.mu.Lock()
			clear(left)
			w.mu.Unlock()
			began := time.Now()
			r, err := a.engine.Query(context.Background(), fanout.Query{Name: "left", Budget: budget})
			w.mu.Lock()
			got := fmt.Sprint(left, " ", len(r.Answers))
			w.mu.Unlock()
			if err != nil || got != want || time.Since(began) > budget {
				t.Errorf("timeout %s: got %s, want %s (error %v, took %s)", budget, got, want, err, time.Since(began))
			}
		}
	})
}

// A handler that misses its deadline occupies a slot until it returns, but does not delay the query.
func TestSlowHandlers(t *testing.T) {
	inWorld(t, layout{nodes: 1}, func(w *world) {
		e := w.nodes[w.ids[0]].engine
		if err := e.Handle("slow", func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			time.Sleep(time.Second)
			return []byte("late"), nil
		}); err != nil {
			t.Fatal(err)
		}
		r, err := e.Query(context.Background(), fanout.Query{Name: "slow", Budget: 50 * time.Millisecond})
		if n, _ := e.runningQueries(); err != nil || len(r.Answers) != 0 || n != 1 {
			t.Errorf("got %v, %+v with %d queries running; want no answers and 1 running", err, r, n)
		}
		time.Sleep(2 * time.Second)
		if n, peers := e.runningQueries(); n != 0 || peers != 0 {
			t.Errorf("after the handler returned: %d queries are running for %d peers, want 0", n, peers)
		}
	})
}

// A handler's error is cut to MaxError bytes of valid UTF-8, and an oversized answer becomes an error. Handle refuses
// an invalid or used name, a nil handler, and more than MaxHandlers handlers.
func TestHandlerErrorsAndRegistration(t *testing.T) {
	inWorld(t, layout{nodes: 1}, func(w *world) {
		e := w.nodes[w.ids[0]].engine
		for name, answer := range map[string]string{"error": "", "long": strings.Repeat("a", fanout.MaxAnswer+1), "good": "yes"} {
			if err := e.Handle(name, func(context.Context, []byte) ([]byte, error) {
				if answer == "" {
					return nil, errors.New("no\xff" + strings.Repeat("o", 2*fanout.MaxError))
				}
				return []byte(answer), nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		// The error is cut to MaxError bytes, and then loses its one invalid byte.
		for name, want := range map[string]string{"error": "no" + strings.Repeat("o", fanout.MaxError-3), "long": "answer exceeds the size limit", "good": "yes"} {
			r, err := e.Query(context.Background(), fanout.Query{Name: name})
			if err != nil || len(r.Answers) != 1 || r.Answers[0].Error+string(r.Answers[0].Body) != want {
				t.Errorf("%s: got %v, %+v; want one answer with %q", name, err, r, want)
			}
		}
		if r, err := e.Query(context.Background(), fanout.Query{Name: "none"}); err != nil || len(r.Answers) != 0 {
			t.Errorf("query without a handler: got %v, %+v; want no error and no answers", err, r)
		}
		for want, err := range map[string]error{
			`handle query: name "a b": must contain only letters, digits, hyphens, dots, underscores and colons`: e.Handle("a b", e.handlers[fanout.Who]),
			`handle query "who": a handler is already registered`:                                                e.Handle(fanout.Who, e.handlers[fanout.Who]),
			`handle query "x": handler is nil`:                                                                   e.Handle("x", nil),
		} {
			if err == nil || err.Error() != want {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		// Three handlers are already registered above. Fill the remaining slots.
		for i := range fanout.MaxHandlers - 3 {
			if err := e.Handle(fmt.Sprint("h", i), e.handlers[fanout.Who]); err != nil {
				t.Fatal(err)
			}
		}
		if err := e.Handle("more", e.handlers[fanout.Who]); err == nil || !strings.Contains(err.Error(), "too many handlers (limit 64)") {
			t.Errorf("got %v, want \"too many handlers\"", err)
		}
	})
}

// An invalid query is refused before it is sent to any peer.
func TestInvalidQueriesAreRefused(t *testing.T) {
	inWorld(t, layout{nodes: 1}, func(w *world) {
		e := w.nodes[w.ids[0]].engine
		for want, q := range map[string]fanout.Query{
			`invalid query: query name "A/b": must contain only letters, digits, hyphens, dots, underscores and colons`: {Name: "A/b"},
			"invalid query: fan-out -1 is out of range (1 to 16)":                                                       {Fanout: -1},
			"invalid query: fan-out 17 is out of range (1 to 16)":                                                       {Fanout: 17},
			"invalid query: timeout -1ns is out of range (must be positive and at most 30s)":                            {Budget: -1},
			"invalid query: timeout 31s is out of range (must be positive and at most 30s)":                             {Budget: 31 * time.Second},
			"invalid query: payload is too large: 65537 bytes (limit 65536)":                                            {Question: make([]byte, fanout.MaxQuestion+1)},
		} {
			if _, err := e.Query(context.Background(), q); !errors.Is(err, fanout.ErrQuery) || err.Error() != want {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		expired, cancel := context.WithTimeout(context.Background(), -time.Second)
		defer cancel()
		if _, err := e.Query(expired, fanout.Query{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with an expired context: got %v, want context.DeadlineExceeded", err)
		}
	})
}
