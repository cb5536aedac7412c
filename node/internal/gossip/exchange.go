package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// partner selects an active peer with no exchange in flight. It alternates between a random peer
// and the one that has waited longest, so that no peer depends on chance alone.
func (m *Machine) partner(now time.Time) (id pki.ID, ok bool) {
	free, warm := m.scratch.free[:0], m.scratch.warm[:0]
	for i := range m.active.links {
		if state := m.active.links[i].state; !state.exchanging && m.wantsExchange(now, m.linked(i)) {
			free = append(free, i)
			if state.warm {
				warm = append(warm, i)
			}
		}
	}
	m.scratch.free, m.scratch.warm = free, warm

	// A busy node prefers the peers that need no new handshake.
	if m.busy(now) && len(warm) > 0 {
		free = warm
	}
	if len(free) == 0 {
		return pki.ID{}, false
	}

	// A client takes its servers strictly in turn, because each assesses it by the time since its last call.
	m.active.inTurn = !m.active.inTurn || m.mode() == pki.Client
	if m.active.inTurn {
		var oldest time.Time
		for k, i := range free {
			if exchangedAt := m.lastExchange(i); k == 0 || exchangedAt.Before(oldest) {
				id, oldest = m.active.ids[i], exchangedAt
			}
		}
		return id, true
	}
	return m.active.ids[free[m.cfg.Random.IntN(len(free))]], true
}

// wantsExchange reports whether an active peer takes its turn. A quieter one calls this node itself, so it
// is called only if it seems to have dropped the link.
func (m *Machine) wantsExchange(now time.Time, e *view.Entry) bool {
	if e != nil && m.mode() == pki.Client { // nobody calls a client
		return now.Sub(e.HashAt) >= e.QuietPace()
	}
	return e == nil || !m.quieter(e) || now.Sub(e.HashAt) >= 2*quietActive*e.QuietPace()
}

// lastExchange returns the midpoint between two times for the active peer at index i: this node's last exchange with
// the peer, and the peer's last report of its state. It returns zero if the link is not known to be mutual. The time
// of the exchange alone would be slow to reveal a link that the peer has dropped. The time of the report alone would
// be slow to reveal a link that loses only this node's messages.
func (m *Machine) lastExchange(i int) time.Time {
	if e, state := m.linked(i), m.active.links[i].state; e != nil && state.mutual {
		return e.HashAt.Add(state.exchanged.Sub(e.HashAt) / 2)
	}
	return time.Time{}
}

// exchange sends a peer the digest, and the heartbeats that are new since the last exchange.
func (m *Machine) exchange(now time.Time, to pki.ID) {
	state := m.peerState(to)
	if state.exchanging {
		return
	}

	state.exchanging = true
	state.exchanged = now
	state.givingChanged = false

	salt := m.cfg.Random.Uint64()
	digest, held, whole := m.view.Digest(salt, m.ownRecord, m.heartbeat.Sequence, view.MaxDigest,
		takeBuffer(&m.spare.digests), takeBuffer(&m.spare.held))

	// A suspended node may already have missed records, so it is no witness either.
	returning := m.records.catchUp.returning(now) || m.suspended
	c := m.send(now, to, ExchangeRequest{
		Salt: salt, Digest: digest, Heartbeats: m.freshHeartbeats(now, held, state.lastPulled),
		AliveHash: m.aliveHash(), Hashes: m.records.recordHashes(), Hints: m.detector.Named(now), Full: m.view.Full() || !whole,
		Active: m.Active(to), Summary: m.summaryFor(now, to), SummaryHeld: m.heldSummary(to),
		Gives: m.cfg.Gives, DataHash: m.dataHash, Returning: returning, Refill: m.refill(now),
	})
	c.held = held
	if state.warm { // a new connection needs longer, and an abandoned dial must be repeated
		m.effects.lastSend().Timeout = m.responseTimeout(to)
	}
}

// refill returns ExchangeRequest.Refill. Two partial views differ in many members, so without that limit, one free slot
// would fetch a whole message of member records.
func (m *Machine) refill(now time.Time) int {
	if m.view.Full() || m.Whole(now) {
		return 0
	}
	return min(max(m.view.FreeSlots(), minRefill), MaxMemberRecords)
}

// freshHeartbeats returns this node's heartbeat and those received after since, up to MaxHeartbeats. Held has the view
// entry for each index of the digest.
func (m *Machine) freshHeartbeats(now time.Time, held []*view.Entry, since time.Time) []IndexedHeartbeat {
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
		if fresh && running(e) && e.HeartbeatSequence > 0 {
			heartbeats = append(heartbeats, indexed(i, e.MemberRecord, e.Heartbeat(now)))
			if len(heartbeats) == MaxHeartbeats {
				break
			}
		}
	}

	m.scratch.fresh = heartbeats
	return append(m.cfg.Spare.heartbeats(len(heartbeats)), heartbeats...)
}

// receiveExchange applies what an exchange request carries, and returns what its digest lacks.
func (m *Machine) receiveExchange(now time.Time, from pki.ID, req ExchangeRequest) Message {
	asOf := now.Add(-CallTimeout) // the request may have waited in a socket
	m.records.noteReturning(asOf, from, req.Returning)
	m.compareState(now, asOf, from, req.AliveHash, req.Hashes)
	if len(req.Hints) > 0 && m.mode() == pki.Server {
		m.receiveHint(now, from, req.Hints, true) // the response refutes them, since the digest lacks newer heartbeats
	}

	reader := m.view.Read(req.Salt, req.Digest)
	held := reader.Entries()
	queuedBefore := len(m.outbox.pending)
	m.applyHeartbeats(now, from, false, req.Heartbeats, held, nil)
	m.cancelForwarding(now, queuedBefore)
	m.metIn(now, from, req.Heartbeats, held)
	if reader.Lacks() {
		m.scheduleExchange(now, from)
	}

	if req.Full {
		m.crowded = now
		// The caller has little space, so one in unknownPeerEvery responses brings one member that it does not know.
		reader.LimitUnknown(max(0, 1-m.cfg.Random.IntN(unknownPeerEvery)))
	} else if req.Refill > 0 {
		reader.LimitUnknown(req.Refill)
	}

	m.takeSummary(from, req.Summary, req.SummaryHeld)
	resp := m.answer(now, reader)
	m.leaves.addMissed(now, &resp.MemberRecords, &resp.LeaveNotices, reader.Misses)
	resp.FullLeaves = m.leaves.fullLeaves(now)
	m.records.inviteOffers(from, &resp.Hashes, req.Hashes)
	if resp.Hashes[Grants] == req.Hashes[Grants] {
		resp.Hashes[Grants] = 0 // like an equal hash, 0 means that there is nothing to pull, but it is not sent
	}

	resp.Passive = req.Active && m.linkClaimed(now, from)
	// The report is stored after the claim, because activating a peer outdates its earlier report.
	m.takeDataReport(from, req.Gives, req.DataHash)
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
	d := reader.Delta(now, m.ownEntry(), MaxHeartbeats, MaxMemberRecords, MaxMemberRecordBytes, start)
	resp := ExchangeResponse{
		MemberRecords: d.MemberRecords, AliveHash: m.aliveHash(), Hashes: m.records.recordHashes(),
		Gives: m.cfg.Gives, DataHash: m.dataHash, Idle: m.idle(now), Returning: m.records.catchUp.returning(now),
	}
	resp.Heartbeats = m.cfg.Spare.heartbeats(len(d.Heartbeats))
	for i, b := range d.Heartbeats {
		resp.Heartbeats = append(resp.Heartbeats, IndexedHeartbeat{Index: d.Places[i], RecordSequence: d.Low[i], Heartbeat: b})
	}
	return resp
}

// exchanged handles the response to an exchange.
func (m *Machine) exchanged(now time.Time, c *call, resp ExchangeResponse) {
	if m.left {
		return
	}

	state := m.peerState(c.to)
	state.lastPulled = now
	if resp.Idle {
		m.pace.idleSeen = now
		m.relaxForIdlePeers(now)
	}

	m.linkConfirmed(now, c.to, resp)
	m.records.noteReturning(c.begun, c.to, resp.Returning)
	m.compareState(now, c.begun, c.to, resp.AliveHash, resp.Hashes)
	m.takeDataReport(c.to, resp.Gives, resp.DataHash)
	if state.givingChanged { // this exchange was in flight then, so it prevented the one with the news
		m.queueExchange(now, c.to)
	}
	m.takeSummary(c.to, resp.Summary, resp.SummaryHeld)
	m.leaves.fallBack(now, resp.FullLeaves)
	m.leaves.takeNotices(now, c.to, resp.LeaveNotices)

	queuedBefore := len(m.outbox.pending)
	newer := m.learnAll(now, c.to, resp.MemberRecords)
	m.applyHeartbeats(now, c.to, true, resp.Heartbeats, c.held, resp.MemberRecords)
	m.cancelForwarding(now, queuedBefore)

	if !m.detector.Outdated(now, c.begun) {
		m.metIn(now, c.to, resp.Heartbeats, c.held)
	}
	if m.mode() == pki.Server {
		m.answeredHints(now, c.to, resp.Hints, true)
	}

	if newer == 0 {
		state.broughtNothing()
		return
	}
	state.soonWait = 0
	if fillsMessage(resp.MemberRecords) {
		m.scheduleExchange(now, c.to) // there may be more
	}
}

// fillsMessage reports whether a message with these member records may have no space for another.
func fillsMessage(records []*view.MemberRecord) bool {
	bytes := 0
	for _, c := range records {
		bytes += c.Size()
	}
	return len(records) == MaxMemberRecords || bytes > MaxMemberRecordBytes-pki.MaxPayload-pki.SignatureSize
}

// compareState handles the hashes with which an exchange partner summarizes its state. They are no older than asOf.
func (m *Machine) compareState(now, asOf time.Time, from pki.ID, aliveHash uint64, hashes Hashes) {
	if e := m.view.Get(from); e != nil {
		e.LastExchange = now
		e.AliveHash = aliveHash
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
	state := m.peerState(id)
	if now.Sub(state.lastSoon) < max(soonSpacing, state.soonWait) || m.left {
		return
	}
	state.lastSoon = now
	m.queueExchange(now, id)
}

// queueExchange schedules an early exchange with a peer, however recent the last one is.
func (m *Machine) queueExchange(now time.Time, id pki.ID) {
	m.early.peers = append(m.early.peers, id)
	if m.early.next.IsZero() {
		m.early.next = now.Add(soonDelay)
	}
}

// runEarlyExchanges begins the exchanges that queueExchange has scheduled.
func (m *Machine) runEarlyExchanges(now time.Time) {
	m.early.next = time.Time{}
	peers := m.early.peers
	m.early.peers = nil
	for _, id := range peers {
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
