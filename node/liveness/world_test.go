package liveness

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

const (
	roundTrip = 20 * time.Millisecond
	timeout   = time.Second // of a call; half of it where the peer has been silent already
)

// A world is one judge with peers that a test plays. Nothing sleeps: time is a variable, and what is to happen later waits in a list.
type world struct {
	t        *testing.T
	now      time.Time
	view     *view.View
	judge    *Detector
	peers    []*peer
	later    []event
	gossip   time.Duration // how much older one beat is than the next when it comes
	cut      bool          // nothing comes to the node or leaves it
	quiet    bool          // the node makes no exchanges
	noWay    bool          // and every call fails at once, as without a network
	reported []string      // what the judge wanted done, in order: "suspect p0 to p3", "refute p0 to p3", "dead p0", ...
	probes   int
	turn     int // whose it is to be called
	look     time.Time
}

type event struct {
	at time.Time
	do func()
}

// A peer is what it does. One that is well does all three.
type peer struct {
	name             string
	id               pki.ID
	ladder           *view.Ladder
	sequence         uint64
	works            bool // it makes beats, of which the judge hears by others
	calls            bool // it calls the judge's node once a second
	answers, refuses bool
	closed           time.Time // when its host closed its connections
}

// newWorld is a node that knows so many peers, all well, and has seen them for a minute.
func newWorld(t *testing.T, peers int) *world {
	t.Helper()
	w := startWorld(t, peers)
	w.run(time.Minute)
	w.reported, w.probes = nil, 0
	return w
}

// startWorld is one that starts now.
func startWorld(t *testing.T, peers int) *world {
	t.Helper()
	w := &world{t: t, now: start, look: start, gossip: 150 * time.Millisecond, view: view.New(pki.ID{0xff})}
	w.judge = New(Config{Self: pki.ID{0xff}, View: w.view, Node: w, Random: rand.New(rand.NewPCG(1, 1)), Period: time.Second}, start)
	for i := range peers {
		w.add(fmt.Sprint("p", i), pki.Server).Active = true
	}
	w.after(0, w.exchange)
	return w
}

// exchange has the node call one peer a second, as exchanges do.
func (w *world) exchange() {
	if p := w.peers[w.turn%len(w.peers)]; !w.judge.Suspects(p.id) && p.answers && !w.quiet {
		w.call(p)
	}
	w.turn++
	w.after(500*time.Millisecond, w.exchange)
}

// ring probes a peer once a second while it is not suspected, as the ring probe does.
func (w *world) ring(p *peer) {
	if !w.judge.Suspects(p.id) {
		w.begin(p, true, timeout)
	}
	w.after(time.Second, func() { w.ring(p) })
}

func (w *world) add(name string, mode pki.Mode) *view.Entry {
	p := &peer{name: name, id: pki.ID{1}, works: true, calls: true, answers: true}
	binary.BigEndian.PutUint32(p.id[1:], uint32(len(w.peers)))
	random := rand.NewChaCha8(p.id)
	ladder, err := view.NewLadder(random, p.id, 1)
	if err != nil {
		w.t.Fatal(err)
	}
	p.ladder, w.peers = ladder, append(w.peers, p)
	e, _ := w.view.Put(w.now, &view.Contact{
		ID: p.id, Name: name, Mode: mode, Sequence: 1, Incarnation: 1, Anchor: ladder.Anchor(), Period: time.Second,
		NotAfter: start.Add(24 * time.Hour).Unix(),
	})
	w.after(time.Duration(len(w.peers)%10)*100*time.Millisecond, func() { w.lives(p) })
	return e
}

func (w *world) after(d time.Duration, do func()) { w.later = append(w.later, event{w.now.Add(d), do}) }

// lives is a second in a peer's life.
func (w *world) lives(p *peer) {
	if p.works {
		w.beat(p, time.Duration(p.sequence*7%10)*w.gossip)
	}
	if p.calls && !w.cut {
		w.judge.Heard(w.now, p.id)
	}
	w.after(time.Second, func() { w.lives(p) })
}

// beat has a peer make its next beat, and the judge hear it when it is so old.
func (w *world) beat(p *peer, age time.Duration) {
	p.sequence++
	b := view.Beat{Sequence: p.sequence, Link: p.ladder.Link(p.sequence)}
	w.after(age, func() { w.hear(p, b, age) })
}

// hear is what a node does with a beat.
func (w *world) hear(p *peer, b view.Beat, age time.Duration) {
	e := w.view.Get(p.id)
	if e == nil || w.cut {
		return
	}
	b.Age = age
	before, seen := e.Completed(w.now), e.Seen
	switch e.Advance(w.now, 1, b) {
	case view.Advanced:
		w.judge.Progressed(w.now, e, before, seen)
	case view.Revived:
		if w.judge.Returns(w.now, e) {
			w.view.Revive(w.now, p.id)
		}
	case view.FalseLink:
		w.t.Fatalf("beat %d of %s is none of its own", b.Sequence, p.name)
	case view.Known, view.Unheld:
	}
}

// run plays so much time.
func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(10 * time.Millisecond)
		for {
			i := slices.IndexFunc(w.later, func(e event) bool { return !e.at.After(w.now) })
			if i < 0 {
				break
			}
			e := w.later[i]
			w.later = slices.Delete(w.later, i, i+1)
			e.do()
		}
		if at := w.judge.Deadline(); !at.IsZero() && !w.now.Before(at) {
			w.judge.Strains(w.now, 0)
			w.judge.Advance(w.now)
		}
		if !w.now.Before(w.look) {
			w.judge.Strains(w.now, 0)
			w.look = w.now.Add(time.Second)
			if soon := w.judge.Check(w.now, w.now); soon > 0 {
				w.look = w.now.Add(soon)
			}
		}
	}
}

// call is a call of the node's that is no probe.
func (w *world) call(p *peer) { w.begin(p, false, timeout) }

func (w *world) begin(p *peer, probe bool, wait time.Duration) {
	begun := w.now
	fails := func() {
		w.judge.Failed(w.now, Call{To: p.id, Begun: begun, Probe: probe, Refused: p.refuses && !w.cut, Closed: p.closed})
	}
	switch {
	case w.noWay:
		w.after(time.Millisecond, fails)
	case w.cut || !p.answers && !p.refuses:
		w.after(wait, fails)
	case p.refuses:
		w.after(roundTrip, fails)
	default:
		w.after(roundTrip, func() {
			if w.cut {
				w.after(wait-roundTrip, fails)
			} else {
				w.answer(p, begun)
			}
		})
	}
}

// sleeps has the node stand still, and find what waited when it wakes up.
func (w *world) sleeps(d time.Duration) {
	since := w.now
	w.now = w.now.Add(d)
	w.judge.Slept(since, w.now)
}

// answer is what a node does with one.
func (w *world) answer(p *peer, begun time.Time) {
	e := w.view.Get(p.id)
	if e == nil {
		return
	}
	w.judge.HeardAnswer(w.now, p.id, begun)
	word := view.Beat{Sequence: p.sequence, Age: e.Age(w.now)}
	if w.judge.Suspects(p.id) {
		w.judge.Answered(w.now, e, begun, word)
	} else {
		w.judge.Met(w.now, e, word)
	}
	w.judge.Decide(w.now)
}

// kill ends a peer's process. Its host closes its connections and refuses new ones.
func (w *world) kill(p *peer) {
	p.stops()
	p.refuses, p.closed = true, w.now
}

// tellsExit has a member report that a peer's process has exited.
func (w *world) tellsExit(from, of *peer) {
	e := w.view.Get(of.id)
	h := HintOf(e, false)
	h.Exited = true
	w.judge.Reported(w.now, from.id, e, h, false)
}

// tells has a member suspect a peer.
func (w *world) tells(from, of *peer, stalled bool) {
	w.judge.Reported(w.now, from.id, w.view.Get(of.id), HintOf(w.view.Get(of.id), stalled), false)
}

func (w *world) name(id pki.ID) string {
	if i := slices.IndexFunc(w.peers, func(p *peer) bool { return p.id == id }); i >= 0 {
		return w.peers[i].name
	}
	return "another"
}

// state is what the node holds of a peer: alive, suspect, late, dead silent or dead stalled.
func (w *world) state(p *peer) string {
	switch e := w.view.Get(p.id); {
	case e == nil:
		return "forgotten"
	case e.State == view.Dead:
		return "dead " + e.Reason
	case w.judge.Suspects(p.id):
		return "suspect"
	default:
		return e.State.String()
	}
}

func (w *world) wants(p *peer, state string) {
	w.t.Helper()
	if got := w.state(p); got != state {
		w.t.Errorf("%s after the start %s is %s, want %s", w.now.Sub(start), p.name, got, state)
	}
}

// did tells whether the judge had something done since the last time.
func (w *world) did(what string) bool { return slices.Contains(w.reported, what) }

// nobody fails if there was a verdict.
func (w *world) nobody() {
	w.t.Helper()
	for _, e := range w.view.Entries() {
		if e.State == view.Dead || e.State == view.Late {
			w.t.Errorf("%s is %s %s", e.Name, e.State, e.Reason)
		}
	}
}

// What follows makes the world a Node.

func (w *world) Active() (ids []pki.ID) {
	for _, e := range w.view.Entries() {
		if e.Active {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

func (w *world) Probe(_ time.Time, e *view.Entry, failed bool) {
	w.probes++
	w.reported = append(w.reported, "probe "+e.Name)
	wait := timeout
	if failed {
		wait /= 2
	}
	for _, p := range w.peers {
		if p.id == e.ID {
			w.begin(p, true, wait)
		}
	}
}

func (w *world) Suspect(_ time.Time, to pki.ID, hints []Hint) {
	if len(hints) > MaxHints {
		w.t.Errorf("%d hints in a message", len(hints))
	}
	for _, h := range hints {
		w.reported = append(w.reported, "suspect "+w.name(h.ID), fmt.Sprintf("suspect %s to %s", w.name(h.ID), w.name(to)))
	}
	for _, p := range w.peers {
		if p.id == to {
			w.call(p)
		}
	}
}

func (w *world) Refute(_ time.Time, to pki.ID, live []pki.ID) {
	for _, id := range live {
		w.reported = append(w.reported, "refute "+w.name(id), fmt.Sprintf("refute %s to %s", w.name(id), w.name(to)))
	}
}

func (w *world) Drop(_ time.Time, e *view.Entry) {
	w.view.Drop(e.ID)
	w.judge.Forget(e.ID)
}

func (w *world) Judged(_ time.Time, e *view.Entry, _ string) {
	w.reported = append(w.reported, e.State.String()+" "+e.Name)
}
