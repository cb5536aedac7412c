package fanout

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/order"
	"github.com/g2g-net/g2g/pki"
)

const (
	// baseMargin is what each hop keeps of the time that it has, beside a quarter of the round trip: for its own work, and for what the
	// measured round trip does not have in it.
	baseMargin = 5 * time.Millisecond
	// marginShare is the part of the time left that a hop keeps, too: on a busy machine whatever waits until the last moment is late, and takes the
	// answers of all below it with it.
	marginShare = 32
	// unknownDistance is what a peer that was not measured is taken for.
	unknownDistance = 100 * time.Millisecond
	// slowMargin is added to a peer's p99 to say within what time it takes a question.
	slowMargin = 20 * time.Millisecond
	// coldFactor is how many times as long as a call a call with a handshake may take.
	coldFactor = 4
	// leastBudget is what a peer must have left to be asked at all.
	leastBudget = time.Millisecond
)

// work is one query at one node.
type work struct {
	engine   *Engine
	from     pki.ID // who brought it; the node itself, if it began it
	req      Request
	name     string // of what the own handler is asked
	question []byte
	handler  Handler // nil for none
	began    time.Time
	until    time.Time
	ctx      context.Context //nolint:containedctx // of this query alone
	cancel   context.CancelFunc
	parts    atomic.Int32 // the handler and the rest: its place is taken until both have ended
	held     int          // bytes of answers; guarded by the engine

	heap   heap
	peers  []Peer // who may still be asked, in order
	events chan event
	asks   sync.WaitGroup
	result
}

type result struct{ asked, seen, failed, instead, short, running int }

// event is what became of asking one peer, or of the handler.
type event struct {
	kind     kind
	peer     Peer
	sent     time.Duration // since the work began
	took     time.Duration // until the peer accepted
	response Response
	own      Answer
}

type kind uint8

const (
	answered kind = iota // by the own handler
	slow                 // the peer has not said in time that it takes the question
	knew                 // it had it already
	failed
	done
)

// end gives the place back, once both parts have ended.
func (w *work) end() {
	if w.parts.Add(-1) > 0 {
		return
	}
	w.engine.mu.Lock()
	defer w.engine.mu.Unlock()
	w.engine.add(w.from, load{running: -1})
}

// hold takes memory for answers, if there is some left.
func (w *work) hold(bytes int) bool {
	e := w.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	most := MaxHeldPeer
	if w.from == e.cfg.ID {
		most = MaxHeld
	}
	if e.all.held+bytes > MaxHeld || e.by[w.from].held+bytes > most {
		return false
	}
	w.held += bytes
	e.add(w.from, load{held: bytes})
	return true
}

// free gives back all that was held.
func (w *work) free() {
	w.engine.mu.Lock()
	defer w.engine.mu.Unlock()
	w.engine.add(w.from, load{held: -w.held})
	w.held = 0
}

// run gathers until everybody has answered or the time is over.
func (w *work) run() {
	defer w.drain()
	w.events = make(chan event, 1+4*2*MaxFanout) // each ask tells of three things at most, and never waits
	w.answer()
	pending := 1
	if w.req.Hops < MaxHops {
		w.peers = w.engine.rotated(w.others())
		for range w.req.Fanout {
			w.ask(false)
		}
	}
	for pending+w.running > 0 {
		select {
		case ev := <-w.events:
			if ev.kind == answered {
				pending--
			}
			w.take(ev)
		case <-w.ctx.Done():
			return
		}
	}
}

// drain ends all that is under way, and takes what came at the last moment.
func (w *work) drain() {
	w.cancel()
	w.asks.Wait()
	for {
		select {
		case ev := <-w.events:
			w.take(ev)
		default:
			return
		}
	}
}

// others are all peers of the order that can be asked, but for who brought the question.
func (w *work) others() (out []Peer) {
	for _, p := range w.engine.cfg.Carrier.Peers() {
		switch {
		case p.ID == w.from || p.ID == w.engine.cfg.ID:
		case len(w.req.Question) > ShortQuestion && !p.Long:
			w.short++
		default:
			out = append(out, p)
		}
	}
	return out
}

// answer has the own handler work. Its place is taken until it ends, also where that is too late.
func (w *work) answer() {
	e := w.engine
	a := Answer{ID: e.cfg.ID, Name: e.cfg.Carrier.Name(), Hops: w.req.Hops, Unknown: w.handler == nil}
	if w.req.Links {
		a.Links = e.cfg.Carrier.Links()
		a.Links = a.Links[:min(len(a.Links), MaxLinks)]
	}
	if w.handler == nil {
		w.end()
		w.events <- event{kind: answered, own: a}
		return
	}
	a.Error = noAnswer // stays, if the handler ends its goroutine
	go func() {
		defer w.end()
		defer func() {
			a.Elapsed = min(time.Since(w.began), MaxBudget)
			w.events <- event{kind: answered, own: a}
		}()
		a.Body, a.Error = w.handle()
	}()
}

// noAnswer is all that others learn of a handler that panicked.
const noAnswer = "internal error"

// handle has the handler work, and gives its answer or the text of its error. The question is a copy, since peers are sent the same bytes;
// so is the answer, since the handler may use its own again.
func (w *work) handle() (body []byte, fault string) {
	var panicked error
	defer func() {
		if panicked != nil {
			body, fault = nil, noAnswer
		}
	}()
	defer w.engine.panics.Catch("query "+w.name, &panicked)
	answer, err := w.handler(w.ctx, bytes.Clone(w.question))
	most, _ := w.req.bounds()
	switch {
	case err != nil:
		text := err.Error()
		return nil, cmp.Or(strings.ToValidUTF8(text[:min(len(text), MaxError)], ""), "handler returned an empty error")
	case len(answer) > MaxAnswer:
		return nil, "answer exceeds the size limit"
	case len(answer) > most:
		return nil, "answer is too large to return through a node that runs an older g2g version"
	}
	return bytes.Clone(answer), ""
}

// take takes what was told, and asks somebody else instead of who brings nothing.
func (w *work) take(ev event) {
	switch ev.kind {
	case answered:
		switch {
		case ev.own.Unknown && !w.req.Links:
		case w.hold(ev.own.size()):
			w.heap.add(ev.own, true)
		default:
			w.heap.leftOut++
		}
		return
	case slow:
		w.ask(true)
		return
	case knew:
		w.seen++
		w.ask(true)
	case failed:
		w.failed++
		w.ask(true)
	case done:
		w.merge(ev)
	}
	w.running--
}

// merge takes the answers of a peer and of those below it. Times count from the begin here: when the peer was asked, half of the time until it
// said that it took the question, and what it counted itself.
func (w *work) merge(ev event) {
	now := time.Since(w.began)
	for _, a := range ev.response.Answers {
		a.Elapsed = min(now, ev.sent+ev.took/2+a.Elapsed)
		w.heap.add(a, a.ID == ev.peer.ID)
	}
	w.heap.leftOut = min(w.heap.leftOut+ev.response.LeftOut, MaxLeftOut)
}

// ask asks the next peer that can answer in time, if there is one and not too many were asked.
func (w *work) ask(instead bool) {
	for len(w.peers) > 0 && w.asked < 2*w.req.Fanout {
		p := w.peers[0]
		w.peers = w.peers[1:]
		left := time.Until(w.until)
		budget := left - left/marginShare - p.costs()
		if budget < leastBudget {
			continue
		}
		r := w.req
		r.Hops, r.Budget = r.Hops+1, budget
		w.asked++
		w.running++
		if instead {
			w.instead++
		}
		w.asks.Go(func() { w.branch(p, r) })
		return
	}
}

// costs is what asking a peer takes off the time that is left.
func (p Peer) costs() time.Duration {
	d := p.Distance
	if d <= 0 {
		d = unknownDistance
	}
	return d + d/4 + baseMargin
}

// patience is within what time a peer is expected to say that it takes a question.
func (p Peer) patience(warm bool) time.Duration {
	d := max(p.P99, p.Distance)
	if d <= 0 {
		d = unknownDistance
	}
	if !warm {
		d *= coldFactor
	}
	return d + slowMargin
}

// branch asks one peer and tells what became of it.
func (w *work) branch(p Peer, r Request) {
	sent := time.Now()
	ev := event{kind: failed, peer: p, sent: sent.Sub(w.began)}
	late := time.AfterFunc(p.patience(w.engine.cfg.Carrier.Warm(p.ID)), func() { w.events <- event{kind: slow} })
	defer late.Stop()
	response, err := w.engine.cfg.Carrier.Ask(w.ctx, p.ID, r, func(seen bool) {
		late.Stop()
		ev.took = time.Since(sent)
		if seen {
			ev.kind = knew
		}
	})
	if err == nil && ev.kind != knew {
		err = response.Check(r)
	}
	switch {
	case err != nil:
		ev.kind = failed
	case ev.kind != knew:
		ev.kind, ev.response = done, response
	}
	w.events <- ev
}

func (w *work) resultOf() Result {
	return Result{
		Answers: w.heap.sorted(), LeftOut: w.heap.leftOut, Asked: w.asked, Seen: w.seen, Failed: w.failed, Instead: w.instead, Short: w.short,
	}
}

// rotate is the order begun at a pair of groups that is drawn, so that nodes that ask few peers get to all groups.
func rotate(peers []Peer, random *rand.Rand) []Peer {
	places := make([]order.Place[Peer], len(peers))
	for i, p := range peers {
		places[i] = order.Place[Peer]{Peer: p, Group: p.Rank}
	}
	out := make([]Peer, 0, len(peers))
	for _, p := range order.Rotate(places, random) {
		out = append(out, p.Peer)
	}
	return out
}
