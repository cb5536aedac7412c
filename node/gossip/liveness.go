package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/liveness"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	askSpacing     = time.Second // between two questions to a peer that may be there again
	defenceSpacing = time.Second // between two times that this node shows it lives because others suspect it

	// ProbeTimeout is how long an answer is waited for beyond twice the slowest round trip of late.
	ProbeTimeout     = 500 * time.Millisecond
	unknownRoundTrip = 250 * time.Millisecond // of a peer that has not answered yet
	slowDecay        = 0.7                    // of the slowest round trip, with every answer
)

// Failure is how a call to a peer failed.
type Failure uint8

// The kinds of failures.
const (
	Unanswered Failure = iota // nothing came back in time, or the connection broke
	Declined                  // the peer is there, and answered that it will not
	Absent                    // the connection was refused, because the port is closed or a firewall rejects it
)

// Hint names a peer that seems to have failed.
type Hint = liveness.Hint

// judged is the machine as its judge sees it.
type judged struct{ *Machine }

func (m judged) Active() []pki.ID { return m.active.ids }

func (m judged) Probe(now time.Time, e *view.Entry, failed bool) {
	m.sendProbe(now, e)
	if failed && len(e.Relays) == 0 { // it has been silent for the whole of it already
		last := &m.effects.Sends[len(m.effects.Sends)-1]
		last.Timeout = max(ProbeTimeout, last.Timeout/2)
	}
}

func (m judged) Suspect(now time.Time, to pki.ID, hints []Hint) {
	m.send(now, to, HintRequest{Hints: hints})
	m.effects.Sends[len(m.effects.Sends)-1].Timeout = m.patience(to)
}

func (m judged) Refute(now time.Time, to pki.ID, live []pki.ID) {
	req := PushRequest{Reached: true}
	for _, id := range live {
		req.testify(now, m.view.Get(id))
	}
	if len(req.Contacts) > 0 {
		m.send(now, to, req)
	}
}

func (m judged) Drop(now time.Time, e *view.Entry) {
	m.view.Drop(e.ID)
	m.forget(now, e.ID)
}

func (m judged) Judged(now time.Time, e *view.Entry, why string) {
	m.aliveChanged(now)
	switch e.State {
	case view.Dead:
		m.stir(now)
		m.lose(e)
		m.notice(KindDead, Error, e.ID, "%s", why)
	case view.Late:
		m.notice(KindLate, Warning, e.ID, "%s", why)
	case view.Alive, view.Unheard, view.Left:
		m.notice(KindAlive, Info, e.ID, "heartbeat received (was late)")
	}
}

// testify adds a peer's newest beat, with the contact that it belongs to, as far as a message carries them.
func (r *PushRequest) testify(now time.Time, e *view.Entry) {
	if e == nil || e.State.Fallen() || e.BeatSequence == 0 || !e.Current(now) || len(r.Contacts) == MaxPushed || full(r.Contacts) {
		return
	}
	r.Beats = append(r.Beats, IndexedBeat{Index: len(r.Contacts), Contact: uint16(e.Sequence), Beat: e.Beat(now)}) //nolint:gosec // low bits are meant
	r.Contacts = append(r.Contacts, e.Contact)
}

// tick notices a driver that slept: what seemed to fail meanwhile may be this node's own fault, and its peers may have found
// it dead. It publishes at once, before it answers anybody who asks.
func (m *Machine) tick(now time.Time) {
	if !m.Overslept(now) {
		return
	}
	halted := m.judge.Slept(m.Deadline(), now)
	if halted && !m.halted {
		m.notice(KindHalted, Error, m.ID(), "this process is repeatedly paused or starved of CPU; "+
			"heartbeats are suspended until it runs steadily again")
	}
	m.halted = halted
	if !m.nextBeat.IsZero() && !now.Before(m.nextBeat) {
		m.idleBeat(now)
	}
	m.queue(now, m.ID())
}

// Overslept tells that the driver slept, so that whoever does the node's work should publish before the next input: a peer that
// asked meanwhile would else be answered with a beat of before.
func (m *Machine) Overslept(now time.Time) bool {
	return !m.left && liveness.Overslept(now.Sub(m.Deadline()))
}

// Broken records that the peer's host closed a connection that the peer had not shut down, as
// happens when a process exits. A peer that this node calls regularly is probed at once.
func (m *Machine) Broken(now time.Time, id pki.ID) {
	m.tick(now)
	if !liveness.Judgeable(m.view.Get(id)) || m.left {
		return
	}
	a := m.attempt(id)
	if !m.relayed(now, id) {
		a.closed = now
		m.judge.Closed(now, id)
	}
	if e := m.view.Get(id); liveness.Judgeable(e) && m.Connected(id) && now.Sub(a.broken) >= askSpacing {
		a.broken = now
		m.sendProbe(now, e)
		m.effects.Sends[len(m.effects.Sends)-1].Fresh = true
	}
}

func (m *Machine) sendProbe(now time.Time, e *view.Entry) {
	m.send(now, e.ID, ProbeRequest{Contact: uint16(e.Sequence), Beat: m.ownWord(now)}) //nolint:gosec // low bits are meant
	m.effects.Sends[len(m.effects.Sends)-1].Timeout = m.patience(e.ID)
}

// timed takes the round trip of a warm connection: handshakes say nothing of how long an answer takes.
func (m *Machine) timed(now time.Time, c *call) {
	connected := m.Connected(c.to)
	m.ring.answered = m.ring.answered || c.to == m.ring.successor
	if _, join := c.req.(JoinRequest); join || !connected {
		return
	}
	a := m.attempt(c.to)
	if a.failures == 0 {
		a.slow = max(now.Sub(c.begun), time.Duration(slowDecay*float64(a.slow)))
	}
}

// patience is how long an answer of a peer is waited for.
func (m *Machine) patience(id pki.ID) time.Duration {
	slow := m.attempt(id).slow
	if slow == 0 {
		slow = unknownRoundTrip
	}
	patience := ProbeTimeout + 2*slow
	if len(m.Relays(id)) > 0 {
		patience += relayPatience
	}
	return min(patience, CallTimeout)
}

// failed tells the judge of a call without an answer. A refusal counts as one only if the peer has answered
// before, or if other members suspect it too.
func (m *Machine) failed(now time.Time, c *call, how Failure) {
	_, probe := c.req.(ProbeRequest)
	_, join := c.req.(JoinRequest)
	if _, tellers := m.judge.Against(c.to); how != Declined && !m.left {
		a := m.attempt(c.to)
		m.judge.Failed(now, liveness.Call{
			To: c.to, Begun: c.begun, Probe: probe, Slow: join,
			Refused: how == Absent && (a.known || tellers > 0), Closed: a.closed,
			Hidden: m.relayed(now, c.to) && len(m.Relays(c.to)) == 0,
		})
	}
}

// probed takes the answer of the peer itself.
func (m *Machine) probed(now time.Time, c *call, resp ProbeResponse) {
	if resp.Contact != nil && resp.Contact.ID == c.to {
		m.learn(now, c.to, resp.Contact)
	}
	if resp.Beat.Sequence > 0 {
		m.hear(now, c.to, true, c.to, resp.Beat)
	}
	switch e := m.view.Get(c.to); {
	case e == nil:
	case m.judge.Suspects(c.to):
		m.judge.Answered(now, e, c.begun, resp.Beat.Beat)
	default:
		m.judge.Met(now, e, resp.Beat.Beat)
	}
}

// receiveProbe takes the caller's newest beat and answers with this node's, and with the contact that it belongs to if the caller holds another.
func (m *Machine) receiveProbe(now time.Time, from pki.ID, req ProbeRequest) Message {
	if req.Beat.Sequence > 0 {
		switch m.hear(now, from, false, from, req.Beat) {
		case view.Advanced, view.Revived, view.Known:
			m.met(now, from, req.Beat.Beat)
		case view.Unheld, view.FalseLink: // of another contact, or not its own: it says nothing of the peer that is held
		}
	}
	resp, low := ProbeResponse{Beat: m.ownWord(now)}, uint16(m.contact.Sequence) //nolint:gosec // low bits are meant
	if req.Contact != low {
		resp.Contact = m.contact
	}
	return resp
}

// ownWord is this node's newest beat as a probe and its answer tell it: Sequence 0 for none.
func (m *Machine) ownWord(now time.Time) (b IndexedBeat) {
	if m.beat.Sequence > 0 {
		b = IndexedBeat{Contact: uint16(m.contact.Sequence), Beat: m.ownBeat(now)} //nolint:gosec // low bits are meant
	}
	return b
}

// met takes what a peer says itself of its newest beat.
func (m *Machine) met(now time.Time, id pki.ID, word view.Beat) {
	if e := m.view.Get(id); e != nil {
		m.judge.Met(now, e, word)
	}
}

// metIn takes the own word of a partner out of the beats of an exchange.
func (m *Machine) metIn(now time.Time, partner pki.ID, beats []IndexedBeat, held []*view.Entry) {
	for _, b := range beats {
		if b.Index < len(held) && held[b.Index] != nil && held[b.Index].ID == partner {
			m.met(now, partner, b.Beat)
			return
		}
	}
}

// receiveHint answers hints with what refutes them, and has the judge look after the peers that they name.
func (m *Machine) receiveHint(now time.Time, from pki.ID, hints []Hint, named bool) (resp HintResponse) {
	for i, h := range hints {
		e := m.view.Get(h.ID)
		if h.ID == m.ID() {
			if e = m.ownEntry(); !h.Stalled {
				m.doubtReach(from)
			}
		}
		if e == nil || !e.Server() || e.BeatSequence == 0 || e.State.Fallen() || e.State == view.Unheard {
			continue
		}
		newer := e.Incarnation > h.Incarnation || e.Incarnation == h.Incarnation && e.BeatSequence > h.Sequence
		if newer {
			resp.refute(now, i, len(hints), h, e)
		}
		if h.ID != m.ID() && !m.left && (!newer || e.Age(now) > m.cfg.Period/2) { // it may have fallen after this beat
			m.judge.Told(now, from, e, h, named)
		}
	}
	return resp
}

// refute adds the beat that a hint did not know, with its contact if that is new to the hinter.
func (r *HintResponse) refute(now time.Time, i, hints int, h Hint, e *view.Entry) {
	if len(r.Beats) >= MaxBeats {
		return
	}
	b := IndexedBeat{Index: i, Contact: uint16(e.Sequence), Beat: e.Beat(now)} //nolint:gosec // low bits are meant
	if e.Incarnation != h.Incarnation && !full(r.Contacts) && e.Current(now) {
		b.Index = hints + len(r.Contacts)
		r.Contacts = append(r.Contacts, e.Contact)
	}
	r.Beats = append(r.Beats, b)
}

// answeredHints takes hints that came with an answer to a call of this node's own. Where they name this node it may be that nobody can call it: it
// shows that it lives.
func (m *Machine) answeredHints(now time.Time, from pki.ID, hints []Hint, named bool) {
	m.receiveHint(now, from, hints, named)
	for _, h := range hints {
		if h.ID == m.ID() && !h.Stalled && !now.Before(m.nextDefence) {
			m.nextDefence = now.Add(defenceSpacing)
			m.tellActive(now)
		}
	}
}

// hinted takes what refutes the hints of this node.
func (m *Machine) hinted(now time.Time, c *call, req HintRequest, resp HintResponse) {
	m.learnAll(now, c.to, resp.Contacts)
	held := make([]*view.Entry, len(req.Hints))
	for i, h := range req.Hints {
		held[i] = m.view.Get(h.ID)
	}
	m.hearAll(now, c.to, true, resp.Beats, held, resp.Contacts)
	m.answeredHints(now, c.to, resp.Hints, false)
}
