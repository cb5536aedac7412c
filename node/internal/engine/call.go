package engine

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/base"
)

const (
	// baseMargin and a quarter of the RTT are deducted at each hop for local processing.
	baseMargin = 5 * time.Millisecond
	// marginShare sets the fraction of the remaining time that each hop also keeps. On a busy
	// machine, a response sent at the last moment is late and loses all the answers in it.
	marginShare = 32
	// unknownRTT is the RTT assumed for a peer that has not been measured.
	unknownRTT = 100 * time.Millisecond
	// slowMargin is added to a peer's p99 RTT to get the time allowed for its acknowledgment.
	slowMargin = 20 * time.Millisecond
	// coldFactor scales that time for a call that needs a handshake.
	coldFactor = 4
	// leastBudget is the smallest budget with which a query is sent.
	leastBudget = time.Millisecond

	// The pause before retrying a busy node doubles from firstPause to lastPause.
	firstPause = 2 * time.Millisecond
	lastPause  = 100 * time.Millisecond
)

// An outcome is the result of sending the query to one peer.
type outcome struct {
	peer     Peer
	missed   fanout.Reason // zero if the peer returned a response; Lost if it had seen the query
	busy     bool          // the peer refused at least once because of overload
	sent     time.Duration // when the request was sent, since the work began
	took     time.Duration // from then until the acknowledgment
	response Response

	interim bool // the call continues, and response holds only its answers so far
	taken   int  // how many of the answers were in earlier interim outcomes
}

// send starts a call to p in the background, and reports whether it did. It does not if p is too far
// away to answer in time. The call's outcome arrives on w.outcomes.
func (w *work) send(p Peer) bool {
	r, ok := w.requestFor(p)
	if ok {
		w.asked++
		w.running++
		w.calling[p.ID] = true
		go func() { w.outcomes <- w.call(p, r) }()
	}
	return ok
}

// requestFor returns the request to send to p now, and whether enough time is left.
func (w *work) requestFor(p Peer) (Request, bool) {
	r := w.req
	r.issued = time.Now()
	left := w.until.Sub(r.issued)
	r.Hops++
	r.Budget = left - left/marginShare - p.costs()
	return r, r.Budget >= leastBudget
}

// call sends r to p and waits for the response. Unless the query is a sample or a search, which can
// do without p, it retries for as long as p is busy.
func (w *work) call(p Peer, r Request) outcome {
	pause := firstPause
	wasBusy := false
	for {
		out := w.callOnce(p, r)
		out.busy = wasBusy || out.missed == fanout.Busy
		if out.missed != fanout.Busy || !w.req.All || !backOff(w.ctx, &pause) {
			return out
		}
		var inTime bool
		if r, inTime = w.requestFor(p); !inTime {
			return out
		}
		wasBusy = true
	}
}

// callOnce sends r to p once, and blocks until the call ends. For a sampling query, it signals w.slow
// if p does not acknowledge the request in time, so that another peer is tried as well. A peer that has
// acknowledged is not replaced for answering slowly, because it waits for the answers of others.
func (w *work) callOnce(p Peer, r Request) outcome {
	sent := time.Now()
	carrier := w.engine.cfg.Carrier
	out := outcome{peer: p, sent: sent.Sub(w.began)}

	var hedge *time.Timer
	if w.sampling {
		hedge = time.AfterFunc(p.ackTimeout(carrier.Warm(p.ID)), func() {
			select {
			case w.slow <- struct{}{}:
			case <-w.ctx.Done():
			}
		})
		defer hedge.Stop()
	}

	seen := false
	ctx := w.ctx
	if !isLookup(r.Name) {
		ctx = base.WithInterim(ctx, func(soFar Response) {
			early := out
			early.interim = true
			early.response.Answers = slices.Clone(soFar.Answers) // the carrier goes on changing its list
			w.outcomes <- early
			out.taken = len(soFar.Answers)
		})
	}

	response, err := carrier.Ask(ctx, p.ID, r, func(duplicate bool) {
		if hedge != nil {
			hedge.Stop()
		}
		out.took = time.Since(sent)
		seen = duplicate
	})

	switch {
	case errors.Is(err, fanout.ErrBusy):
		out.missed = fanout.Busy
	case err != nil && !time.Now().Before(w.until):
		out.missed = fanout.Timeout
	case err == nil && seen:
		// The peer sends its answer to the node that queried it first. It counts as lost until that
		// answer arrives.
		out.missed = fanout.Lost
	case err != nil || response.Check(r) != nil:
		out.missed = fanout.Unreachable
	default:
		out.response = response
	}
	return out
}

// backOff sleeps for about *pause and then doubles it. It reports false if ctx is done first.
func backOff(ctx context.Context, pause *time.Duration) bool {
	elapsed := time.After(*pause/2 + rand.N(*pause))
	*pause = min(2**pause, lastPause)
	select {
	case <-elapsed:
		return true
	case <-ctx.Done():
		return false
	}
}

// costs returns how much of the budget a call to p uses up.
func (p Peer) costs() time.Duration {
	d := cmp.Or(max(p.RTT, 0), unknownRTT)
	return d + d/4 + baseMargin
}

// ackTimeout returns how long p may take to acknowledge a query before another peer is tried too. The
// warm argument says whether a connection to p is already open.
func (p Peer) ackTimeout(warm bool) time.Duration {
	d := cmp.Or(max(p.P99, p.RTT, 0), unknownRTT)
	if !warm {
		d *= coldFactor
	}
	return d + slowMargin
}
