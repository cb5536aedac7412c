package engine

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// work is the state of one query on one node. Only the goroutine that calls run changes it, except
// where noted.
type work struct {
	engine *Engine
	from   pki.ID // the sender, or the local node if it started the query
	local  bool   // whether the local node started the query
	req    Request
	task
	rank   func(fanout.Answer) (uint64, bool) // set for lookups only
	began  time.Time
	until  time.Time
	ctx    context.Context //nolint:containedctx // ends with this query
	cancel context.CancelFunc
	served *base.Task   // nil unless the query is in Engine.Served
	parts  atomic.Int32 // run and the handler; the query is running until both have ended
	held   int          // bytes reserved for answers; guarded by the engine's lock

	answers  answerSet
	roster   roster
	sampling bool
	spare    []Peer // peers that may still be asked, in order
	outcomes chan outcome
	slow     chan struct{}   // a peer of a sampling query is slow to acknowledge it
	running  int             // calls in flight
	calling  map[pki.ID]bool // the peers of those calls

	unreachable []fanout.Member // this node's peers that it could not call, and has not excused

	report   func([]fanout.Answer) // receives answers before the query ends, and must not block; may be nil
	reported map[pki.ID]bool

	asked, seen, failed, instead int
}

// run collects answers until every call and the handler have ended, or the budget expires.
func (w *work) run() {
	w.outcomes, w.slow = make(chan outcome), make(chan struct{})
	w.calling, w.reported = map[pki.ID]bool{}, map[pki.ID]bool{}
	reportDue, stopReports := w.reportTicks()
	defer stopReports()

	var answered <-chan handled
	if !isLookup(w.req.Name) || w.engine.cfg.Directory == nil {
		answered = w.answer()
		w.route()
	} else if w.lookUp() {
		w.route()
	}

	for w.ctx.Err() == nil && !w.found() {
		// Once the flood has ended, query the peers that it missed.
		if w.running == 0 && !w.sampling {
			w.askMissed()
		}
		if w.running == 0 && answered == nil { // neither a call nor the handler is pending
			break
		}

		select {
		case a := <-answered:
			answered = nil
			w.takeOwn(a)
		case out := <-w.outcomes:
			w.take(out)
		case <-w.slow:
			w.fallBack()
		case <-reportDue:
			w.reportAnswers()
		case <-w.ctx.Done():
		}
	}

	w.excuseLeavers()
	w.finish(answered)
}

// finish cancels the calls in flight and takes what arrived at the last moment. The answered channel is
// nil unless the local handler's result is still pending.
func (w *work) finish(answered <-chan handled) {
	w.cancel()
	for w.running > 0 {
		w.take(<-w.outcomes)
	}
	select {
	case a := <-answered:
		w.takeOwn(a)
	default:
		if answered != nil {
			w.note(w.self(fanout.Timeout))
		}
	}
}

// self returns the local node as a member that was missed for the given reason, or reached if it is 0.
func (w *work) self(why fanout.Reason) fanout.Member {
	return fanout.Member{ID: w.engine.cfg.ID, Name: w.engine.cfg.Carrier.Name(), Reason: why}
}

// note adds m to the roster, and reports whether m is new. A search keeps no list, and only records
// that it missed a node. A Lost node does not count there, because it did receive the search.
func (w *work) note(m fanout.Member) (added bool) {
	if w.req.Name == findQuery {
		if m.Reason != 0 && m.Reason != fanout.Lost {
			w.roster.partial = true
		}
		return false
	}
	return w.roster.note(m)
}

// takeOwn records the result of the local handler.
func (w *work) takeOwn(a handled) {
	switch {
	case a.expired: // as if the result had come a moment later, so that a timeout never counts as an answer
		w.note(w.self(fanout.Timeout))
	case a.busy && w.req.All: // in a sample, only an answer can carry the error
		w.note(w.self(fanout.Busy))
	case a.Unknown && !w.req.Links: // there is no answer to keep
		w.note(w.self(0))
	default:
		if kept := w.keep(a.Answer, firsthand); kept {
			w.note(w.self(0))
		} else {
			w.note(w.self(fanout.TooLarge))
		}
	}
}

// keep reserves memory for a local answer and stores it. It reports whether the answer fit.
func (w *work) keep(a fanout.Answer, rank uint64) bool {
	if !w.hold(answerSize(a)) {
		w.answers.leaveOut(1)
		return false
	}
	return w.answers.add(a, rank)
}

// take records the outcome of a call, or the answers that arrive before it ends.
func (w *work) take(out outcome) {
	if out.interim {
		w.takeAnswers(out)
		return
	}
	w.running--
	delete(w.calling, out.peer.ID)
	if out.busy {
		w.miss(out.peer, fanout.Busy) // also if it accepted later and then ran out of time
	}
	switch out.missed {
	case 0: // the peer responded
		w.merge(out)
		return
	case fanout.Lost:
		w.seen++
	default:
		w.failed++
	}
	// The peer may count as reached, but the list of the members that it missed is lost.
	w.roster.partial = w.roster.partial || out.taken > 0
	w.miss(out.peer, out.missed)
	w.fallBack()
}

// takeAnswers adds the new answers of a call. It converts the peer's elapsed times to local ones by adding the
// time at which the request was sent and half of the wait for the acknowledgment.
func (w *work) takeAnswers(out outcome) {
	now := time.Since(w.began)
	answers := out.response.Answers
	for _, a := range answers[min(out.taken, len(answers)):] {
		a.Elapsed = min(now, out.sent+out.took/2+a.Elapsed)
		w.takeRelayed(a, out.peer.ID)
	}
}

// merge adds a peer's response.
func (w *work) merge(out outcome) {
	w.takeAnswers(out)
	r := out.response
	w.answers.leaveOut(r.LeftOut)
	w.roster.absorb(r.Coverage)
	// A member that adds no entry to the roster does not need the memory that was reserved for it.
	duplicateBytes := 0
	for _, m := range r.Members {
		if m.ID == w.engine.cfg.ID || !w.note(m) {
			duplicateBytes += memberSize(m)
		}
	}
	w.release(min(duplicateBytes, r.membersHeld))
	switch {
	case !w.req.All: // the peer lists no members, so its response alone shows that it was reached
		w.note(out.peer.member(0))
	case r.LeftOut > 0:
		w.note(out.peer.member(fanout.TooLarge)) // no effect if its own answer was kept
	default:
		w.miss(out.peer, fanout.Lost) // no effect if the response accounts for the peer, as it should
	}
}

// takeRelayed records one answer from the response of the peer from. The answer may be that peer's own.
func (w *work) takeRelayed(a fanout.Answer, from pki.ID) {
	if w.rank != nil { // a lookup, whose answers describe members instead of coming from them
		if rank, valid := w.rank(a); valid {
			w.answers.add(a, rank)
		}
		return
	}
	if a.ID == w.engine.cfg.ID {
		return // only this node answers for itself
	}
	rank := relayed
	m := fanout.Member{ID: a.ID, Name: a.Name}
	switch _, isRefusal := reason.Match(reason.RefusedFormat, a.Error); {
	case a.ID == from:
		rank = firsthand
	case isRefusal:
		rank = refused
	}
	if !w.answers.add(a, rank) {
		m.Reason = fanout.TooLarge
	}
	w.note(m)
}

// response returns what this node sends back to the peer that asked it, after its reports.
func (w *work) response() Response {
	r := Response{Answers: w.unreported(), LeftOut: w.answers.leftOut}
	if w.req.All || w.req.Name == findQuery {
		r.Coverage = w.roster.coverage()
	}
	if !w.req.All {
		return r
	}
	for _, m := range w.roster.members {
		// An answer implies that its node was reached, except in a lookup, where it only describes the node.
		if m.Reason != 0 || w.rank != nil || !w.answers.has(m.ID) {
			r.Members = append(r.Members, m)
		}
	}
	return r
}

// result returns the outcome of a query that this node started.
func (w *work) result() fanout.Result {
	r := fanout.Result{
		Answers: w.answers.sorted(), LeftOut: w.answers.leftOut, Coverage: w.roster.coverage(),
		Asked: w.asked, Seen: w.seen, Failed: w.failed, Instead: w.instead,
		Truncated: w.roster.partial || w.answers.leftOut > 0,
	}
	r.Reached, r.Missed = w.roster.split()
	if len(r.Missed) > 0 || r.LeftOut > 0 {
		r.Coverage = fanout.Partial
	}
	return r
}
