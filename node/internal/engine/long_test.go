package engine

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// chain makes each node know only the next one, and returns the nodes in that order.
func (w *world) chain() (nodes []*node) {
	for i, id := range w.ids {
		a := w.nodes[id]
		a.peers = nil
		if i+1 < len(w.ids) {
			a.peers = []Peer{{ID: w.ids[i+1], RTT: 2 * time.Millisecond, P99: 2 * time.Millisecond}}
		}
		nodes = append(nodes, a)
	}
	return nodes
}

// answerFindWith registers a handler for "find" that answers with size copies of the node's number.
func (a *node) answerFindWith(t *testing.T, size int) {
	t.Helper()
	if err := a.engine.Handle("find", func(context.Context, []byte) ([]byte, error) {
		return bytes.Repeat([]byte{a.id[2]}, size), nil
	}); err != nil {
		t.Fatal(err)
	}
}

// A query carries an embedding of 1,536 numbers over two hops, and each node returns about 200 KiB.
func TestLongQueries(t *testing.T) {
	inWorld(t, layout{nodes: 3, viewSize: 2, oneWay: time.Millisecond}, func(w *world) {
		nodes := w.chain()
		for i, a := range nodes {
			if err := a.engine.Handle("nearest", func(_ context.Context, question []byte) ([]byte, error) {
				return bytes.Repeat(question[:1024], 200+i), nil
			}); err != nil {
				t.Fatal(err)
			}
		}
		question := bytes.Repeat([]byte("1234"), 1536)
		r, err := nodes[0].engine.Query(context.Background(), fanout.Query{Name: "nearest", Question: question})
		if err != nil || len(r.Answers) != 3 || r.LeftOut != 0 {
			t.Fatalf("error %v: got %d answers and %d left out, want 3 and 0", err, len(r.Answers), r.LeftOut)
		}
		for i, a := range r.Answers {
			if a.Hops != i || !bytes.Equal(a.Body, bytes.Repeat(question[:1024], 200+i)) {
				t.Errorf("answer %d is wrong: %d hops, %d bytes, error %q", i, a.Hops, len(a.Body), a.Error)
			}
		}
		synctest.Wait()
		for _, a := range nodes {
			if n := a.engine.heldBytes(); n != 0 {
				t.Errorf("%s holds %d bytes at the end, want 0", a.Name(), n)
			}
		}
	})
}

// The queries of one member can use only a share of the memory for answers. Answers that do not fit are dropped and
// counted, those for other members still fit, and the memory is released once the answers have been sent.
func TestMemoryForAnswers(t *testing.T) {
	inWorld(t, layout{nodes: 1}, func(w *world) {
		a := w.nodes[w.ids[0]]
		a.answerFindWith(t, fanout.MaxAnswer)
		id := byte(0)
		serve := func(ctx context.Context, from pki.ID) (answers, leftOut int) {
			id++
			r := Request{Query: fanout.Query{Name: "find", Fanout: 3, Budget: time.Second}, ID: ID{id}, Hops: 1, Room: MaxRoom}
			out, err := a.engine.Serve(ctx, from, r, func(bool) error { return nil })
			if err != nil {
				t.Fatal(err)
			}
			return len(out.Answers), out.LeftOut
		}
		// The answers stay in memory until this context ends.
		sending, finishSending := context.WithCancel(context.Background())
		// One member asks for twice its share.
		fit := 0
		for range 2 * MaxHeldPeer / fanout.MaxAnswer {
			answers, leftOut := serve(sending, pki.ID{7})
			fit += answers
			if answers+leftOut != 1 {
				t.Errorf("got %d answers and %d left out, want 1 in all", answers, leftOut)
			}
		}
		if held := a.engine.heldBytes(); fit == 0 || held > MaxHeldPeer || held < MaxHeldPeer-2*fanout.MaxAnswer {
			t.Errorf("%d answers fit and %d bytes are held, want just under %d", fit, held, MaxHeldPeer)
		}
		if answers, _ := serve(sending, pki.ID{8}); answers != 1 {
			t.Error("another member's answer was left out")
		}
		// Many members together ask for twice the node's limit.
		for peer := range byte(2 * MaxHeld / MaxHeldPeer) {
			for range MaxHeldPeer / fanout.MaxAnswer {
				serve(sending, pki.ID{9, peer})
			}
		}
		if held := a.engine.heldBytes(); held > MaxHeld || held < MaxHeld-2*fanout.MaxAnswer {
			t.Errorf("%d bytes are held for all members, want just under %d", held, MaxHeld)
		}
		finishSending()
		synctest.Wait()
		if held := a.engine.heldBytes(); held != 0 {
			t.Errorf("%d bytes are held after all answers were sent, want 0", held)
		}
		if answers, _ := serve(context.Background(), pki.ID{7}); answers != 1 || a.engine.heldBytes() != 0 {
			t.Errorf("afterward: got %d answers and %d bytes held, want 1 and 0", answers, a.engine.heldBytes())
		}
	})
}

// A response must fit the request's size limit, however it is split. Answers for which no memory is free are only
// counted.
func TestGathering(t *testing.T) {
	free := 0
	request := Request{Hops: 1, Room: 100_000, hold: func(n int) bool {
		if n > free {
			return false
		}
		free -= n
		return true
	}}
	answer := func(n byte, body int) fanout.Answer {
		return fanout.Answer{ID: pki.ID{n}, Name: "a", Hops: 1, Body: make([]byte, body)}
	}
	free = 10_000
	g := request.Gather()
	err := errors.Join(
		g.Add(answer(1, 1000)), g.Extend(make([]byte, 2000)), // fits
		g.Add(answer(2, 1000)), g.Extend(make([]byte, 7000)), g.Extend(make([]byte, 10)), // its second chunk does not fit
		g.Add(answer(3, 9000)), g.Extend(make([]byte, 10)), // its first chunk does not fit
		g.Add(answer(4, 3000))) // fits
	g.LeaveOut(5) // dropped by the peer, which makes 7 with answers 2 and 3
	r, responseErr := g.Response()
	if err != nil || responseErr != nil || len(r.Answers) != 2 || len(r.Answers[0].Body) != 3000 || r.Answers[1].ID != (pki.ID{4}) || r.LeftOut != 7 {
		t.Errorf("errors %v, %v: got %d answers and %d left out, want 2 and 7", err, responseErr, len(r.Answers), r.LeftOut)
	}
	// The limits of the request apply even if no memory is free and every answer is dropped.
	free = 0
	for want, feed := range map[string]func(g *Gathering) error{
		"received a continuation of 10 bytes before any answer": func(g *Gathering) error { return g.Extend(make([]byte, 10)) },
		"response is too large: 100062 bytes (limit 100000)": func(g *Gathering) error {
			return errors.Join(g.Add(answer(1, 1)), g.Extend(make([]byte, 100_000)))
		},
		"too many answers: 1025 (limit 1024)": func(g *Gathering) error {
			for range MaxAnswers {
				if err := g.Add(answer(1, 0)); err != nil {
					return err
				}
			}
			return g.Add(answer(1, 0))
		},
	} {
		if err := feed(request.Gather()); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
