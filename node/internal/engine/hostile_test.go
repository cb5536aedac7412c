package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// Check refuses a request with any one field out of range. The keys are the expected errors, and the empty key is the
// unchanged, valid request.
func TestRequestRefusals(t *testing.T) {
	good := Request{Query: fanout.Query{Name: "who", Fanout: 3, Budget: time.Second}, Hops: 1, Room: MaxRoom}
	for want, change := range map[string]func(*Request){
		"": func(*Request) {},
		"hop count 2147483647 is out of range (1 to 16)":                      func(r *Request) { r.Hops = math.MaxInt32 },
		"hop count 0 is out of range (1 to 16)":                               func(r *Request) { r.Hops = 0 },
		"timeout -5s is out of range (must be positive and at most 30s)":      func(r *Request) { r.Budget = -5 * time.Second },
		"timeout 0s is out of range (must be positive and at most 30s)":       func(r *Request) { r.Budget = 0 },
		"timeout 720h0m0s is out of range (must be positive and at most 30s)": func(r *Request) { r.Budget = 720 * time.Hour },
		"fan-out 0 is out of range (1 to 16)":                                 func(r *Request) { r.Fanout = 0 },
		"fan-out 2147483647 is out of range (1 to 16)":                        func(r *Request) { r.Fanout = math.MaxInt32 },
		"response size limit 4194305 is out of range (1 to 4194304 bytes)":    func(r *Request) { r.Room = MaxRoom + 1 },
		"response size limit 0 is out of range (1 to 4194304 bytes)":          func(r *Request) { r.Room = 0 },
		`query name "": must be 1 to 63 characters long`:                      func(r *Request) { r.Name = "" },
	} {
		r := good
		change(&r)
		if err := r.Check(); (err == nil) != (want == "") || (err != nil && err.Error() != want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// An invalid response is discarded as a whole, and its sender counts as failed. In a valid one, a duplicate answer and
// an answer in the asker's name are ignored, and an elapsed time is capped.
func TestForgedAnswers(t *testing.T) {
	many := func(n, size int) (out []fanout.Answer) {
		for i := range n {
			out = append(out, fanout.Answer{ID: pki.ID{9, byte(i >> 8), byte(i)}, Name: "x", Hops: 2, Body: make([]byte, size)})
		}
		return out
	}
	for name, c := range map[string]struct {
		forge  func(asker *node, r Response) Response
		others int // accepted answers, besides the asker's own
		failed int // 1 if the response is discarded
	}{
		"honest":    {func(_ *node, r Response) Response { return r }, 1, 0},
		"hop count": {func(_ *node, r Response) Response { r.Answers[0].Hops = math.MaxInt32; return r }, 0, 1},
		"no hops":   {func(_ *node, r Response) Response { r.Answers[0].Hops = 0; return r }, 0, 1},
		"negative":  {func(_ *node, r Response) Response { r.Answers[0].Elapsed = -time.Hour; return r }, 0, 1},
		"long ago":  {func(_ *node, r Response) Response { r.Answers[0].Elapsed = fanout.MaxBudget; return r }, 1, 0},
		"nobody":    {func(_ *node, r Response) Response { r.Answers[0].ID = pki.ID{}; return r }, 0, 1},
		"name":      {func(_ *node, r Response) Response { r.Answers[0].Name = "a\x1b[2J"; return r }, 0, 1},
		"huge":      {func(_ *node, r Response) Response { r.Answers[0].Body = make([]byte, fanout.MaxAnswer+1); return r }, 0, 1},
		"error": {func(_ *node, r Response) Response {
			r.Answers[0].Error = strings.Repeat("a", fanout.MaxError+1)
			return r
		}, 0, 1},
		"links":    {func(_ *node, r Response) Response { r.Answers[0].Links = make([]fanout.Link, MaxLinks+1); return r }, 0, 1},
		"many":     {func(*node, Response) Response { return Response{Answers: many(MaxAnswers+1, 0)} }, 0, 1},
		"bytes":    {func(*node, Response) Response { return Response{Answers: many(5, fanout.MaxAnswer)} }, 0, 1},
		"left out": {func(_ *node, r Response) Response { r.LeftOut = -1; return r }, 0, 1},
		"twice":    {func(_ *node, r Response) Response { r.Answers = append(r.Answers, r.Answers...); return r }, 1, 0},
		"for the asker": {func(a *node, r Response) Response {
			r.Answers = append(r.Answers, fanout.Answer{ID: a.id, Name: "forged", Hops: 2})
			return r
		}, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, layout{nodes: 2, viewSize: 1, oneWay: time.Millisecond}, func(w *world) {
				asker, forger := w.nodes[w.ids[0]], w.nodes[w.ids[1]]
				forger.forges = func(_ Request, r Response) Response { return c.forge(asker, r) }
				r, err := asker.engine.Query(context.Background(), fanout.Query{Fanout: 1, Budget: 100 * time.Millisecond})
				if err != nil || len(r.Answers) != 1+c.others || r.Failed != c.failed {
					t.Fatalf("got %v with %d answers in %+v, want %d answers and %d failed",
						err, len(r.Answers), r, 1+c.others, c.failed)
				}
				for _, answer := range r.Answers {
					if answer.Elapsed > 100*time.Millisecond || answer.Name == "forged" {
						t.Errorf("accepted a forged answer or an elapsed time beyond the timeout: %+v", answer)
					}
				}
			})
		})
	}
}

// A peer's own first answer takes precedence over what others relay in its name.
func TestFirsthandAnswerOverridesRelayedOnes(t *testing.T) {
	set := answerSet{maxCount: 10, maxBytes: 1000}
	set.add(fanout.Answer{ID: pki.ID{2}, Name: "forged"}, relayed)
	set.add(fanout.Answer{ID: pki.ID{2}, Name: "true"}, firsthand)
	set.add(fanout.Answer{ID: pki.ID{2}, Name: "forged"}, relayed)
	set.add(fanout.Answer{ID: pki.ID{2}, Name: "forged"}, firsthand)
	if len(set.answers) != 1 || set.answers[0].Name != "true" || set.size != answerSize(set.answers[0]) {
		t.Errorf("got %+v, want only the first firsthand answer", set)
	}
}

// Whatever answers arrive in whatever order, a response stays within its size limit, and dropped answers are counted.
func TestResponsesAreBounded(t *testing.T) {
	set := answerSet{maxCount: MaxAnswers, maxBytes: MaxBytes}
	for i := range 3000 {
		a := fanout.Answer{ID: pki.ID{2, byte(i >> 8), byte(i)}, Name: "x", Hops: 1, Body: make([]byte, (i*37)%200)}
		set.add(a, relayed)
		if i%3 == 0 {
			// Replace every third answer with a larger one of higher rank.
			a.Body = make([]byte, 4<<10)
			set.add(a, firsthand)
		}
		total := 0
		for _, a := range set.answers {
			total += answerSize(a)
		}
		if total != set.size || total > MaxBytes || len(set.at) != len(set.answers) {
			t.Fatalf("the answers have %d bytes and %d are counted, want both equal and within MaxBytes", total, set.size)
		}
	}
	r := Response{Answers: set.answers, LeftOut: set.leftOut}
	if err := r.Check(Request{Hops: 1, Room: MaxBytes}); err != nil || r.LeftOut == 0 || len(r.Answers) == 0 {
		t.Errorf("got %v with %d answers and %d left out, want a valid response with some of each", err, len(r.Answers), r.LeftOut)
	}
}

// A peer that floods a node with queries cannot take the slots of other peers, or push their query IDs out of the cache
// that prevents loops.
func TestFlood(t *testing.T) {
	inWorld(t, layout{nodes: 1}, func(w *world) {
		e := w.nodes[w.ids[0]].engine
		flooder, other := pki.ID{7}, pki.ID{8}
		if err := e.Handle("hang", func(ctx context.Context, _ []byte) ([]byte, error) { <-ctx.Done(); return nil, nil }); err != nil {
			t.Fatal(err)
		}
		id := func(i int) ID { return ID{byte(i >> 8), byte(i)} }
		serve := func(from pki.ID, i int, name string) (seen bool, err error) {
			r := Request{Query: fanout.Query{Name: name, Fanout: 3, Budget: 10 * time.Second}, ID: id(i), Hops: 1, Room: MaxRoom}
			_, err = e.Serve(context.Background(), from, r, func(s bool) error { seen = s; return nil })
			return seen, err
		}
		// The other peer's query numbers lie beyond those of the flood.
		const otherFirst = 59999
		if _, err := serve(other, otherFirst, fanout.Who); err != nil {
			t.Fatal(err)
		}
		// The flood overflows the cache of query IDs.
		for i := range 3 * MaxSeen {
			if _, err := serve(flooder, i, fanout.Who); err != nil {
				t.Fatalf("finished queries blocked query %d: %v", i, err)
			}
		}
		if e.remembered() != MaxSeen {
			t.Errorf("%d IDs remembered, want %d", e.remembered(), MaxSeen)
		}
		if seen, err := serve(flooder, otherFirst, fanout.Who); !seen || err != nil {
			t.Errorf("repeat of another peer's query: got seen=%v, %v; want it remembered", seen, err)
		}
		if seen, err := serve(other, otherFirst+1, fanout.Who); seen || err != nil {
			t.Errorf("new query from another peer: got seen=%v, %v; want it served", seen, err)
		}
		time.Sleep(12 * time.Second) // the IDs expire, so the flooder can use them again
		// Queries that hang fill only the flooder's share of the slots.
		for i := range 2 * MaxRunningPeer {
			go func() { _, _ = serve(flooder, i, "hang") }()
		}
		synctest.Wait()
		if n, _ := e.runningQueries(); n != MaxRunningPeer {
			t.Errorf("%d queries of the flooder are running, want %d", n, MaxRunningPeer)
		}
		if _, err := serve(other, otherFirst+2, fanout.Who); err != nil {
			t.Errorf("query from another peer during the flood: %v", err)
		}
		// Many peers together can fill all slots.
		for peer := range 2 * MaxRunning / MaxRunningPeer {
			for i := range MaxRunningPeer {
				go func() { _, _ = serve(pki.ID{9, byte(peer)}, 1000+peer*MaxRunningPeer+i, "hang") }()
			}
		}
		synctest.Wait()
		n, _ := e.runningQueries()
		if _, err := serve(other, otherFirst+3, fanout.Who); !errors.Is(err, fanout.ErrBusy) || n != MaxRunning {
			t.Errorf("got %d running queries and error %v, want %d and ErrBusy", n, err, MaxRunning)
		}
		time.Sleep(12 * time.Second) // the hanging queries reach their 10 s budget
		if n, peers := e.runningQueries(); n != 0 || peers != 0 {
			t.Errorf("at the end, %d queries are running for %d peers, want 0", n, peers)
		}
	})
}

// A query that loops is processed only once by each node. One whose ID changes on the way still stops at MaxHops.
func TestLoop(t *testing.T) {
	inWorld(t, layout{nodes: 2, viewSize: 1, oneWay: time.Millisecond}, func(w *world) {
		a, b := w.nodes[w.ids[0]], w.nodes[w.ids[1]]
		// The two nodes know only each other, and b must not send the query back to a.
		r, err := a.engine.Query(context.Background(), fanout.Query{})
		if err != nil || len(r.Answers) != 2 || a.calls.Load() != 0 || b.calls.Load() != 1 {
			t.Errorf("got %v, %+v, processed %d and %d times; want 2 answers, processed 0 and 1 times",
				err, r, a.calls.Load(), b.calls.Load())
		}
		// A new query that reaches b at its last hop must not go on to a.
		last := Request{Query: fanout.Query{Name: fanout.Who, Fanout: 3, Budget: time.Second}, ID: ID{1}, Hops: MaxHops, Room: MaxRoom}
		out, err := b.engine.Serve(context.Background(), pki.ID{5}, last, func(bool) error { return nil })
		if err != nil || len(out.Answers) != 1 || a.calls.Load() != 0 {
			t.Errorf("at the last hop: got %v, %+v; want one answer and no forwarding", err, out)
		}
	})
}

// With Query.Links, every node answers with its connections and their RTTs, even if it has no handler for the query.
func TestAnswersIncludeLinks(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		r, err := w.nodes[w.ids[0]].engine.Query(context.Background(), fanout.Query{Name: "none", Links: true})
		if err != nil || len(r.Answers) != 3 {
			t.Fatalf("got %v, %+v; want 3 answers", err, r)
		}
		for _, a := range r.Answers {
			if !a.Unknown || len(a.Links) != 2 || !strings.HasPrefix(a.Name, "n") {
				t.Errorf("got %+v, want an Unknown answer with a name and 2 links", a)
			}
		}
		if got := fmt.Sprint(r.Answers[0].Links[0].Latency); got != "2ms" {
			t.Errorf("got link latency %s, want 2ms", got)
		}
	})
}
