package engine

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
)

// Names of the built-in queries that look up members.
const (
	findQuery = "g2g.find"
	listQuery = "g2g.list"
)

// A Directory supplies a node's part of the built-in queries that look up members. Package node
// provides the implementation.
type Directory interface {
	// Find handles a query from [Engine.Find]. The hops argument is how much farther this node is
	// asked to relay the query for a peer.
	Find(ctx context.Context, question []byte, hops int) (Records, error)

	// List handles a query from [Engine.List].
	List(ctx context.Context, question []byte) (Records, error)
}

// Records is what one node contributes to a lookup. The ID and Name of each answer identify the
// member that it describes, so relays can merge what several nodes know about the same member.
type Records struct {
	Answers []fanout.Answer

	// Rank validates an answer. Of two valid answers about one member, the higher rank is kept.
	Rank func(fanout.Answer) (rank uint64, valid bool)

	// Throttled prevents this node from forwarding the query.
	Throttled bool
}

// Find searches the nodes within radius hops and returns as soon as one of them has an answer. If
// there is none, the result's Coverage says whether all of those nodes were searched.
func (e *Engine) Find(ctx context.Context, question []byte, radius int, budget time.Duration) (fanout.Result, error) {
	q := fanout.Query{Name: findQuery, Question: question, Fanout: DefaultFanout, Budget: budget}
	return e.start(ctx, Request{Query: q, Hops: MaxHops - radius, Room: MaxBytes})
}

// List collects the records of every member.
func (e *Engine) List(ctx context.Context, question []byte, budget time.Duration) (fanout.Result, error) {
	q := fanout.Query{Name: listQuery, Question: question, Fanout: DefaultFanout, Budget: budget}
	return e.start(ctx, Request{Query: q, Room: MaxRoom, All: true})
}

// IsFind reports whether r comes from [Engine.Find] and has a response of at most [MaxBytes].
func (r Request) IsFind() bool { return r.Name == findQuery && r.Room <= MaxBytes }

func isLookup(name string) bool { return name == findQuery || name == listQuery }

// lookUp adds the local records to the answers, and reports whether to forward the query.
func (w *work) lookUp() (forward bool) {
	var records Records
	var err error
	switch directory := w.engine.cfg.Directory; {
	case w.req.Name == listQuery:
		records, err = directory.List(w.ctx, w.req.Question)
	case w.local: // the node relays nothing for a peer, so it passes 0 hops
		records, err = directory.Find(w.ctx, w.req.Question, 0)
	default:
		records, err = directory.Find(w.ctx, w.req.Question, MaxHops-w.req.Hops)
	}
	if err != nil {
		w.roster.partial = true
		return false
	}

	w.rank = records.Rank
	w.note(w.self(0)) // reached
	for _, a := range records.Answers {
		a.Hops, a.Elapsed = w.req.Hops, time.Since(w.began)
		if rank, valid := w.rank(a); valid {
			w.keep(a, rank)
		}
	}

	w.roster.partial = w.roster.partial || records.Throttled
	return !records.Throttled && !w.found()
}

// found reports whether this is a search that has a result and can end.
func (w *work) found() bool { return w.req.Name == findQuery && len(w.answers.answers) > 0 }
