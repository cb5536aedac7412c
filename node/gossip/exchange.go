package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// partner selects an active peer with no exchange in flight. It alternates between a random peer
// and the one that has waited longest, so that no peer depends on chance alone.
func (m *Machine) partner(now time.Time) (id pki.ID, ok bool) {
	free, warm := m.scratch.free[:0], m.scratch.warm[:0]
	for i := range m.active.links {
		if a := m.active.links[i].state; !a.exchanging && m.wantsExchange(now, m.linked(i)) {
			free = append(free, i)
			if a.warm {
				warm = append(warm, i)
			}
		}
	}
	m.scratch.free, m.scratch.warm = free, warm
	if m.busy(now) && len(warm) > 0 {
		free = warm
	}
	if len(free) == 0 {
		return pki.ID{}, false
	}
	m.active.inTurn = !m.active.inTurn
	if m.active.inTurn {
		var longest time.Time
		for k, i := range free {
			if last := m.lastExchange(i); k == 0 || last.Before(longest) {
				id, longest = m.active.ids[i], last
			}
		}
		return id, true
	}
	return m.active.ids[free[m.cfg.Random.IntN(len(free))]], true
}

// wantsExchange reports whether an active peer takes its turn. A quiet one calls this node itself, so it
// is called only if it seems to have dropped the link.
func (m *Machine) wantsExchange(now time.Time, e *view.Entry) bool {
	if e != nil && m.mode() == pki.Client { // nobody calls a client
		return now.Sub(e.HashAt) >= e.QuietPace()
	}
	return e == nil || m.quiet() || now.Sub(e.HashAt) >= 2*quietActive*e.QuietPace()
}

// lastExchange returns the midpoint between this node's last exchange with an active peer and that
// peer's last report of its state, or zero if the link is not known to be mutual. The first time
// alone would be slow to reveal a link that the peer has dropped, and the second a link that loses
// only this node's messages.
func (m *Machine) lastExchange(i int) time.Time {
	if e, a := m.linked(i), m.active.links[i].state; e != nil && a.mutual {
		return e.HashAt.Add(a.exchanged.Sub(e.HashAt) / 2)
	}
	return time.Time{}
}

// exchange sends a peer the digest, and the heartbeats that are new since the last exchange.
func (m *Machine) exchange(now time.Time, to pki.ID) {
	a := m.peerState(to)
	if a.exchanging {
		return
	}
	a.exchanging = true
	a.exchanged = now
	salt := m.cfg.Random.Uint64()
	most := view.MaxDigest
	if e := m.view.Get(to); e != nil && e.Features&view.FeatureDigests != 0 {
		most = view.MaxLongDigest
	}
	digest, held, whole := m.view.Digest(salt, m.ownRecord, m.heartbeat.Sequence, most, last(&m.spare.digests), last(&m.spare.held))
	c := m.send(now, to, ExchangeRequest{
		Salt: salt, Digest: digest, Beats: m.freshHeartbeats(now, held, a.lastPulled),
		AliveHash: m.alive(), Hashes: m.records.recordHashes(), Hints: m.detector.Named(now), Full: m.view.Full() || !whole,
		Active: m.mode() == pki.Server && m.Active(to), Summary: m.summaryFor(now, to), SummaryHeld: m.heldSummary(to),
		Gives: m.cfg.Gives, DataHash: m.dataHash,
	})
	c.held = held
	if a.warm { // a new connection needs longer, and an abandoned dial must be repeated
		m.effects.lastSend().Timeout = m.responseTimeout(to)
	}
}

// freshHeartbeats returns this node's heartbeat and those received after since, up to MaxBeats.
func (m *Machine) freshHeartbeats(now time.Time, held []*view.Entry, since time.Time) []IndexedBeat {
	heartbeats := m.scratch.fresh[:0]
	if own := m.ownIndexedHeartbeat(now); own.Sequence > 0 {
		heartbeats = append(heartbeats, own)
	}
	if m.mode() == pki.Client {
		held = nil // a client gossips only about itself
	}
	// Index 0 is this node. A random start gives every peer the same chance if not all heartbeats fit.
	start := 1
	if len(held) > 1 {
		start += m.cfg.Random.IntN(len(held) - 1)
	}
	for k := range len(held) - 1 {
		i := 1 + (start-1+k)%(len(held)-1)
		e := held[i]
		fresh := e.Seen.After(since) && e.Age(now) < m.cfg.Period
		if fresh && running(e) && e.BeatSequence > 0 {
			heartbeats = append(heartbeats, indexed(i, e.Contact, e.Beat(now)))
			if len(heartbeats) == MaxBeats {
				break
			}
		}
	}
	m.scratch.fresh = heartbeats
	return append(m.cfg.Spare.heartbeats(len(heartbeats)), heartbeats...)
}

// receiveExchange applies what an exchange request carries, and returns what its digest lacks.
func (m *Machine) receiveExchange(now time.Time, from pki.ID, req ExchangeRequest) Message {
	m.compareState(now, now.Add(-CallTimeout), from, req.AliveHash, req.Hashes) // the request may have waited in a socket
	a := m.peerState(from)
	a.gives, a.dataHash = req.Gives, req.DataHash
	if len(req.Hints) > 0 && m.mode() == pki.Server {
		m.receiveHint(now, from, req.Hints, true) // the response refutes them, since the digest lacks newer heartbeats
	}
	reader := m.view.Read(req.Salt, req.Digest)
	held := reader.Entries()
	pending := len(m.outbox.pending)
	m.applyHeartbeats(now, from, false, req.Beats, held, nil)
	m.cancelForwarding(now, pending)
	m.metIn(now, from, req.Beats, held)
	if reader.Lacks() {
		m.scheduleExchange(now, from)
	}
	if req.Full {
		m.crowded = now
		reader.LimitUnknown(max(0, 1-m.cfg.Random.IntN(unknownPeerEvery)))
	}
	m.takeSummary(from, req.Summary, req.SummaryHeld)
	resp := m.answer(now, reader)
	m.records.inviteOffers(from, &resp.Hashes, req.Hashes)
	if resp.Hashes[Grants] == req.Hashes[Grants] {
		resp.Hashes[Grants] = 0 // which also means that there is nothing to pull, and is not sent
	}
	resp.Passive = req.Active && m.linkClaimed(now, from)
	resp.Summary, resp.SummaryHeld = m.summaryFor(now, from), m.heldSummary(from)
	if e := m.view.Get(from); e != nil && e.Server() {
		resp.Hints = m.detector.HintsFor(now, from, req.Hints)
	}
	return resp
}

// answer returns the response to a digest. It starts at a random peer, because not all may fit.
func (m *Machine) answer(now time.Time, reader *view.Reader) ExchangeResponse {
	start := 0
	if n := len(m.view.Entries()); n > 0 {
		start = m.cfg.Random.IntN(n)
	}
	d := reader.Delta(now, m.ownEntry(), MaxBeats, MaxContacts, MaxContactBytes, start)
	resp := ExchangeResponse{
		Contacts: d.Contacts, AliveHash: m.alive(), Hashes: m.records.recordHashes(), Gives: m.cfg.Gives, DataHash: m.dataHash, Idle: m.idle(now),
	}
	resp.Beats = m.cfg.Spare.heartbeats(len(d.Beats))
	for i, b := range d.Beats {
		resp.Beats = append(resp.Beats, IndexedBeat{Index: d.Places[i], Contact: d.Low[i], Beat: b})
	}
	return resp
}

// exchanged handles the response to an exchange.
func (m *Machine) exchanged(now time.Time, c *call, resp ExchangeResponse) {
	if m.left {
		return
	}
	a := m.peerState(c.to)
	a.lastPulled = now
	if resp.Idle {
		m.detector.Relax(now, max(m.cfg.Interval, calmAtMost))
	}
	m.linkConfirmed(now, c.to, resp)
	m.compareState(now, c.begun, c.to, resp.AliveHash, resp.Hashes)
	a.gives, a.dataHash = resp.Gives, resp.DataHash
	m.takeSummary(c.to, resp.Summary, resp.SummaryHeld)
	pending := len(m.outbox.pending)
	newer := m.learnAll(now, c.to, resp.Contacts)
	m.applyHeartbeats(now, c.to, true, resp.Beats, c.held, resp.Contacts)
	m.cancelForwarding(now, pending)
	if !m.detector.Outdated(now, c.begun) {
		m.metIn(now, c.to, resp.Beats, c.held)
	}
	if m.mode() == pki.Server {
		m.answeredHints(now, c.to, resp.Hints, true)
	}
	if newer == 0 {
		a.broughtNothing()
		return
	}
	a.soonWait = 0
	if full(resp.Contacts) {
		m.scheduleExchange(now, c.to) // there may be more
	}
}

// full reports whether a message may have had no space for another member record.
func full(contacts []*view.Contact) bool {
	bytes := 0
	for _, c := range contacts {
		bytes += c.Size()
	}
	return len(contacts) == MaxContacts || bytes > MaxContactBytes-pki.MaxPayload-pki.SealSize
}

// compareState handles the hashes with which an exchange partner summarizes its state.
func (m *Machine) compareState(now, asOf time.Time, from pki.ID, alive uint64, hashes Hashes) {
	if e := m.view.Get(from); e != nil {
		e.LastExchange = now
		e.AliveHash = alive
		e.HashAt = now
		m.records.compareRecords(now, asOf, e, hashes)
	}
}

// earlyExchanges holds the peers to exchange with before the next interval.
type earlyExchanges struct {
	peers []pki.ID
	next  time.Time // zero for never
}

// scheduleExchange schedules an early exchange with a peer, at most once per soonSpacing, and less
// often if the peer's exchanges bring nothing.
func (m *Machine) scheduleExchange(now time.Time, id pki.ID) {
	a := m.peerState(id)
	if now.Sub(a.lastSoon) < max(soonSpacing, a.soonWait) || m.left {
		return
	}
	a.lastSoon = now
	m.early.peers = append(m.early.peers, id)
	if m.early.next.IsZero() {
		m.early.next = now.Add(soonDelay)
	}
}

func (m *Machine) runEarlyExchanges(now time.Time) {
	m.early.next = time.Time{}
	soon := m.early.peers
	m.early.peers = nil
	for _, id := range soon {
		handshakeCanWait := m.busy(now) && !m.peerState(id).warm
		tooCostly := m.Overloaded() || handshakeCanWait
		if tooCostly && len(m.active.ids) >= fewActive {
			continue // the regular exchanges will do
		}
		if e := m.view.Get(id); e != nil && e.Mode == pki.Server && !e.State.Fallen() {
			m.exchange(now, id)
		}
	}
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
