package liveness

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

const (
	roundTrip = 20 * time.Millisecond
	timeout   = time.Second // of a call; halved for a probe after a failed call
)

// A world is one Detector with simulated peers. Nothing sleeps: time is a variable, and future events wait in a list.
type world struct {
	t           *testing.T
	now         time.Time
	view        *view.View
	detector    *Detector
	peers       []*peer
	later       []event
	gossipDelay time.Duration // gossiped heartbeats are delayed by 0 to 9 times this
	cutOff      bool          // the node can neither send nor receive
	quiet       bool          // the node makes no exchanges
	noNetwork   bool          // every call fails instantly, as on a host without a network
	actions     []string      // the detector's actions, in order: "suspect p0 to p3", "refute p0 to p3", "dead p0", ...
	probes      int
	backlogged  pki.ID // the peer whose handshakes are unfinished, if any
	turn        int    // selects the next peer to exchange with
	nextCheck   time.Time
}

type event struct {
	at time.Time
	do func()
}

// A peer is a simulated member. A healthy one produces heartbeats, calls the node and answers its calls.
type peer struct {
	name             string
	id               pki.ID
	hashChain        *view.HashChain
	sequence         uint64
	heartbeats       bool // it produces heartbeats, which reach the node by gossip
	calls            bool // it calls the node once a second
	answers, refuses bool
	closed           time.Time // when its host closed its connections
}

// newWorld returns a node that has watched the given number of healthy peers for a minute.
func newWorld(t *testing.T, peers int) *world {
	t.Helper()
	w := startWorld(t, peers)
	w.run(time.Minute)
	w.actions, w.probes = nil, 0
	return w
}

// startWorld returns a node that has just started, with the given number of healthy active peers, named p0, p1 and so on.
func startWorld(t *testing.T, peers int) *world {
	t.Helper()
	w := &world{t: t, now: start, nextCheck: start, gossipDelay: 150 * time.Millisecond, view: view.New(pki.ID{0xff})}
	w.detector = New(Config{Self: pki.ID{0xff}, View: w.view, Node: w, Random: rand.New(rand.NewPCG(1, 1)), Period: time.Second}, start)
	for i := range peers {
		w.add(fmt.Sprint("p", i), pki.Server).Active = true
	}
	w.after(0, w.exchange)
	return w
}

// exchange calls the next peer every half second, as gossip exchanges do.
func (w *world) exchange() {
	if p := w.peers[w.turn%len(w.peers)]; !w.detector.Suspects(p.id) && p.answers && !w.quiet {
		w.call(p)
	}
	w.turn++
	w.after(500*time.Millisecond, w.exchange)
}

// ring probes a peer once a second while it is not suspected, as the ring probe does.
func (w *world) ring(p *peer) {
	if !w.detector.Suspects(p.id) {
		w.begin(p, true, timeout)
	}
	w.after(time.Second, func() { w.ring(p) })
}

// add adds a healthy peer to the world and to the view, where it is unheard until its first heartbeat.
func (w *world) add(name string, mode pki.Mode) *view.Entry {
	p := &peer{name: name, id: pki.ID{1}, heartbeats: true, calls: true, answers: true}
	binary.BigEndian.PutUint32(p.id[1:], uint32(len(w.peers)))
	random := rand.NewChaCha8(p.id)
	hashChain, err := view.NewHashChain(random, p.id, 1)
	if err != nil {
		w.t.Fatal(err)
	}
	p.hashChain = hashChain
	w.peers = append(w.peers, p)
	e, _ := w.view.Put(w.now, &view.MemberRecord{
		ID: p.id, Name: name, Mode: mode, Sequence: 1, Incarnation: 1, Anchor: hashChain.Anchor(), Period: time.Second,
		NotAfter: start.Add(24 * time.Hour).Unix(),
	})
	// The peers tick at different tenths of a second.
	w.after(time.Duration(len(w.peers)%10)*100*time.Millisecond, func() { w.tick(p) })
	return e
}

// after schedules do to run when d has passed.
func (w *world) after(d time.Duration, do func()) { w.later = append(w.later, event{w.now.Add(d), do}) }

// tick runs a peer's heartbeat and its call to the node, once a second.
func (w *world) tick(p *peer) {
	if p.heartbeats {
		w.heartbeat(p, time.Duration(p.sequence*7%10)*w.gossipDelay)
	}
	if p.calls && !w.cutOff {
		w.detector.Heard(w.now, p.id)
	}
	w.after(time.Second, func() { w.tick(p) })
}

// heartbeat produces a peer's next heartbeat, which reaches the node after age.
func (w *world) heartbeat(p *peer, age time.Duration) {
	p.sequence++
	b := view.Heartbeat{Sequence: p.sequence, Link: p.hashChain.Link(p.sequence)}
	w.after(age, func() { w.hear(p, b, age) })
}

// hear handles a heartbeat as a node does.
func (w *world) hear(p *peer, b view.Heartbeat, age time.Duration) {
	e := w.view.Get(p.id)
	if e == nil || w.cutOff {
		return
	}
	b.Age = age
	previousAge := e.Completed(w.now)
	previousSeen := e.Seen
	switch e.Advance(w.now, 1, b) {
	case view.Advanced:
		w.detector.Progressed(w.now, e, previousAge, previousSeen)
	case view.Revived:
		if w.detector.Returns(w.now, e) {
			w.view.Revive(w.now, p.id)
		}
	case view.FalseLink:
		w.t.Fatalf("heartbeat %d of %s has an invalid hash chain link", b.Sequence, p.name)
	case view.Known, view.Unheld:
	}
}

// run advances the simulation by d, in steps of 10 ms.
func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(10 * time.Millisecond)
		for { // run the events that are due, including those that they schedule
			i := slices.IndexFunc(w.later, func(e event) bool { return !e.at.After(w.now) })
			if i < 0 {
				break
			}
			e := w.later[i]
			w.later = slices.Delete(w.later, i, i+1)
			e.do()
		}
		if at := w.detector.Deadline(); !at.IsZero() && !w.now.Before(at) {
			w.detector.Strains(w.now, 0)
			w.detector.Advance(w.now)
		}
		if !w.now.Before(w.nextCheck) {
			w.detector.Strains(w.now, 0)
			w.nextCheck = w.now.Add(time.Second)
			if soon := w.detector.Check(w.now, w.now); soon > 0 {
				w.nextCheck = w.now.Add(soon)
			}
		}
	}
}

// call makes the node call p for a reason other than a probe.
func (w *world) call(p *peer) { w.begin(p, false, timeout) }

// begin starts a call to p, which times out after wait if p does not answer.
func (w *world) begin(p *peer, probe bool, wait time.Duration) {
	begun := w.now
	fails := func() {
		w.detector.Failed(w.now, Call{To: p.id, Begun: begun, Probe: probe, Refused: p.refuses && !w.cutOff, Closed: p.closed})
	}
	switch {
	case w.noNetwork:
		w.after(time.Millisecond, fails)
	case w.cutOff || (!p.answers && !p.refuses):
		w.after(wait, fails)
	case p.refuses:
		w.after(roundTrip, fails)
	default:
		w.after(roundTrip, func() {
			if w.cutOff {
				w.after(wait-roundTrip, fails)
			} else {
				w.answer(p, begun)
			}
		})
	}
}

// suspend pauses the node for d. Events that become due wait until it resumes.
func (w *world) suspend(d time.Duration) {
	since := w.now
	w.now = w.now.Add(d)
	w.detector.Slept(since, w.now)
}

// answer handles a peer's answer as a node does.
func (w *world) answer(p *peer, begun time.Time) {
	e := w.view.Get(p.id)
	if e == nil {
		return
	}
	w.detector.HeardAnswer(w.now, p.id, begun)
	selfReport := view.Heartbeat{Sequence: p.sequence, Age: e.Age(w.now)}
	if w.detector.Suspects(p.id) {
		w.detector.Answered(w.now, e, begun, selfReport)
	} else {
		w.detector.Met(w.now, e, selfReport)
	}
	w.detector.Decide(w.now)
}

// kill ends a peer's process. Its host closes its connections and refuses new ones.
func (w *world) kill(p *peer) {
	p.stops()
	p.refuses, p.closed = true, w.now
}

// reportExit makes the member from report that the process of suspect has exited.
func (w *world) reportExit(from, suspect *peer) {
	e := w.view.Get(suspect.id)
	h := HintOf(e, false)
	h.Exited = true
	w.detector.Reported(w.now, from.id, e, h, false)
}

// reportSuspect makes the member from report that suspect is stalled or, if stalled is false, silent.
func (w *world) reportSuspect(from, suspect *peer, stalled bool) {
	w.detector.Reported(w.now, from.id, w.view.Get(suspect.id), HintOf(w.view.Get(suspect.id), stalled), false)
}

// name returns the name of the peer with the given ID, or "another" if there is none.
func (w *world) name(id pki.ID) string {
	if i := slices.IndexFunc(w.peers, func(p *peer) bool { return p.id == id }); i >= 0 {
		return w.peers[i].name
	}
	return "another"
}

// state returns the node's assessment of a peer, such as alive, suspect, late, dead silent or dead stalled.
func (w *world) state(p *peer) string {
	switch e := w.view.Get(p.id); {
	case e == nil:
		return "forgotten"
	case e.State == view.Dead:
		return "dead " + e.Reason
	case w.detector.Suspects(p.id):
		return "suspect"
	default:
		return e.State.String()
	}
}

// expectState fails the test unless p is in the given state.
func (w *world) expectState(p *peer, state string) {
	w.t.Helper()
	if got := w.state(p); got != state {
		w.t.Errorf("%s after the start %s is %s, want %s", w.now.Sub(start), p.name, got, state)
	}
}

// did reports whether the detector has taken the given action.
func (w *world) did(what string) bool { return slices.Contains(w.actions, what) }

// expectNoVerdict fails the test if any peer is late or dead.
func (w *world) expectNoVerdict() {
	w.t.Helper()
	for _, e := range w.view.Entries() {
		if e.State == view.Dead || e.State == view.Late {
			w.t.Errorf("%s is %s %s, want no verdict", e.Name, e.State, e.Reason)
		}
	}
}

// The remaining methods implement Node.

func (w *world) Active() (ids []pki.ID) {
	for _, e := range w.view.Entries() {
		if e.Active {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

func (w *world) Backlogged(_ time.Time, id pki.ID) bool { return id == w.backlogged }

func (w *world) Probe(_ time.Time, e *view.Entry, failed bool) {
	w.probes++
	w.actions = append(w.actions, "probe "+e.Name)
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
		w.t.Errorf("got %d hints in one message, want at most %d", len(hints), MaxHints)
	}
	for _, h := range hints {
		w.actions = append(w.actions, "suspect "+w.name(h.ID), fmt.Sprintf("suspect %s to %s", w.name(h.ID), w.name(to)))
	}
	for _, p := range w.peers {
		if p.id == to {
			w.call(p)
		}
	}
}

func (w *world) Refute(_ time.Time, to pki.ID, live []pki.ID) {
	for _, id := range live {
		w.actions = append(w.actions, "refute "+w.name(id), fmt.Sprintf("refute %s to %s", w.name(id), w.name(to)))
	}
}

func (w *world) Drop(_ time.Time, e *view.Entry) {
	w.view.Drop(e.ID)
	w.detector.Forget(e.ID)
}

func (w *world) Judged(_ time.Time, e *view.Entry, _ string) {
	w.actions = append(w.actions, e.State.String()+" "+e.Name)
}
