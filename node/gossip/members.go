package gossip

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/liveness"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// evaluate runs the failure detector, and a maintenance round if one is due.
func (m *Machine) evaluate(now time.Time) {
	recheckIn := m.detector.Check(now, m.published)
	if !now.Before(m.nextRound) {
		m.nextRound = now.Add(m.checkSpacing(now) + roundSlack) // or earlier with a heartbeat, so that rounds rarely need their own turn
		m.maintain(now)
	}
	m.nextCheck = m.nextRound
	if recheckIn > 0 {
		m.nextCheck = earliest(m.nextCheck, now.Add(recheckIn))
	}
}

// maintain does the periodic work that is not urgent. Several steps draw random numbers, so their order
// determines the outcome of a seeded run.
func (m *Machine) maintain(now time.Time) {
	for _, id := range m.view.Expire(now) {
		m.forget(now, id)
	}
	if m.view.Full() {
		m.crowded = now
	}
	m.reportForgotten(now)
	m.pinRelays(now)
	m.tendPins(now)
	m.pruneLinks()
	m.sweep()
	if m.mayDial(now) {
		m.seekActive(now)
		m.keepCarrier(now)
		m.askUnreachable(now)
		m.reach.verifyObserved(now)
		m.reach.testReach(now)
		if m.optionalDialsDue(now) {
			m.dialCache(now)
			m.dialNewcomers(now)
			m.dialServices(now)
			m.keepDirectPeers(now)
			m.measure(now)
		}
	}
	m.records.crossCheck(now)
	m.checkPace(now)
	m.reach.tendRelays(now)
	m.reportOrder()
	if !now.Before(m.nextPrune) {
		m.nextPrune = now.Add(time.Minute)
		m.cache.refresh(now, m.view)
		m.detector.Prune()
		m.records.prune(now)
		m.absent.refreshAdmissions(now)
	}
	m.records.settleOverdue(now)
	m.absent.reportMissing(now)
	m.absent.saveAdmissions(now, false)
	m.records.saveBroadcasts(now, false)
	if m.cache.dirty && !now.Before(m.cache.nextSave) {
		m.saveCache(now)
	}
}

// saveCache has the address cache saved at the end of this turn.
func (m *Machine) saveCache(now time.Time) {
	m.cache.nextSave = now.Add(saveSpacing)
	m.effects.Save.ReserveChanged = true
}

// An aliveSet identifies the set of live members, including this node.
type aliveSet struct {
	hash    uint64
	at      time.Time // when it last changed
	changed time.Time // when it may have changed since the hash was computed; zero if not
}

// aliveChanged records that the set may have changed. Its hash is recomputed on demand.
func (m *Machine) aliveChanged(now time.Time) {
	m.aliveSet.changed = now
	m.distances.PeersChanged()
}

// aliveHash returns the hash of the set of live members.
func (m *Machine) aliveHash() uint64 {
	if m.aliveSet.changed.IsZero() {
		return m.aliveSet.hash
	}
	if hash := m.hashAlive(); hash != m.aliveSet.hash {
		m.aliveSet.hash = hash
		m.aliveSet.at = m.aliveSet.changed
	}
	m.aliveSet.changed = time.Time{}
	return m.aliveSet.hash
}

// hashAlive hashes the IDs of the live servers in sorted order, with this node's own in its place.
func (m *Machine) hashAlive() uint64 {
	buf := m.scratch.ids[:0]
	ids := m.view.IDs()
	selfPending := m.mode() == pki.Server
	for i, e := range m.view.Entries() {
		if selfPending && m.id.Compare(ids[i]) < 0 {
			buf = append(buf, m.id[:]...)
			selfPending = false
		}
		if e.State == view.Alive && e.Server() {
			buf = append(buf, ids[i][:]...)
		}
	}
	if selfPending {
		buf = append(buf, m.id[:]...)
	}
	m.scratch.ids = buf
	sum := sha256.Sum256(buf)
	return binary.BigEndian.Uint64(sum[:])
}

// drop removes a peer from the view, together with its state.
func (m *Machine) drop(now time.Time, id pki.ID) {
	m.view.Drop(id)
	m.forget(now, id)
}

// forget drops the state of a peer that was removed from the view.
func (m *Machine) forget(now time.Time, id pki.ID) {
	m.deactivate(id)
	m.detector.Forget(id)
	delete(m.peerStates, id)
	m.records.forgetPeer(id)
	m.reach.forgetPeer(id)
	m.aliveChanged(now)
}

// reportForgotten emits an event for each dead peer that is no longer listed, so that an alert on
// their number does not clear without explanation.
func (m *Machine) reportForgotten(now time.Time) {
	for _, e := range m.view.Lost() {
		m.emit(KindForgotten, Warning, e.ID, "no longer tracked after being dead for %s",
			now.Sub(e.Since).Round(time.Second))
		m.effects.Notices[len(m.effects.Notices)-1].Name = e.Name
	}
}

// seekActive asks peers in the view to become active until there are enough.
func (m *Machine) seekActive(now time.Time) {
	m.shuffleActive(now)
	want := m.wantActive(now)
	if len(m.active.ids) >= want {
		return
	}
	if len(m.active.ids) < fewActive {
		m.active.candidates = nil // they may come from the few that one member introduced
	}
	joining := m.joining()
	for len(m.active.ids)+joining < want && joining < firstDials {
		id, ok := m.nextCandidate(now)
		if !ok {
			return
		}
		joining++
		m.join(now, id)
	}
}

// joining returns the number of joins in flight to peers in the view.
func (m *Machine) joining() (n int) {
	for _, c := range m.calls {
		if _, join := c.req.(JoinRequest); join && m.view.Get(c.to) != nil {
			n++
		}
	}
	return n
}

// nextCandidate returns a peer to join. One scan of the view draws several, because most decline
// when all have enough active peers.
func (m *Machine) nextCandidate(now time.Time) (pki.ID, bool) {
	if now.Sub(m.active.drawnAt) > candidateLife {
		m.active.candidates = nil
	}
	if id, ok := m.takeCandidate(now); ok {
		return id, true
	}
	m.drawCandidates(now)
	return m.takeCandidate(now)
}

// takeCandidate removes and returns the first candidate that may still be joined, and discards those
// before it.
func (m *Machine) takeCandidate(now time.Time) (pki.ID, bool) {
	for len(m.active.candidates) > 0 {
		id := m.active.candidates[0]
		m.active.candidates = m.active.candidates[1:]
		if e := m.view.Get(id); e != nil && !m.Active(id) && m.joinable(now, e, m.peerStates[id]) {
			return id, true
		}
	}
	return pki.ID{}, false
}

// joinable reports whether this node may ask a peer to become active. The state may be nil.
func (m *Machine) joinable(now time.Time, e *view.Entry, state *peerState) bool {
	if !e.Server() || e.State.Fallen() {
		return false
	}
	if e.QuietPace() != 0 && len(m.active.ids) >= fewActive {
		return false // a quiet peer is a last resort
	}
	if state == nil {
		return true
	}
	return !state.joining && m.dialDue(now, state)
}

// drawCandidates draws up to candidatesAtOnce peers that may be joined.
func (m *Machine) drawCandidates(now time.Time) {
	candidates := m.scratch.indexes[:0] // indexes into the view
	ids := m.view.IDs()
	for i, e := range m.view.Entries() {
		if !m.Active(ids[i]) && m.joinable(now, e, m.peerStates[ids[i]]) {
			candidates = append(candidates, i)
		}
	}
	m.scratch.indexes = candidates
	m.cfg.Random.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })
	if len(m.active.ids) >= fewActive { // prefer those connected for RTT probes, which are random too and need no handshake
		connected := 0
		for k, i := range candidates {
			if m.distances.Connected(now, ids[i]) {
				candidates[connected], candidates[k] = i, candidates[connected]
				connected++
			}
		}
	}
	entries := m.view.Entries()
	slices.SortStableFunc(candidates, func(a, b int) int { return cmp.Compare(entries[a].QuietPace(), entries[b].QuietPace()) })
	m.active.candidates = lists.Map(candidates[:min(len(candidates), candidatesAtOnce)], func(i int) pki.ID { return ids[i] })
	m.active.drawnAt = now
}

// shuffleActive periodically drops an active peer if all slots are taken and the view is full.
// Otherwise, two sides of a long partition would have no free slot for a link between them.
func (m *Machine) shuffleActive(now time.Time) {
	switch {
	case len(m.active.ids) > m.maxActive(): // it has become quiet
		m.dropLink(now, m.active.ids[m.cfg.Random.IntN(len(m.active.ids))])
	case len(m.active.ids) < MaxActive || !m.view.Full():
	case m.active.nextShuffle.IsZero():
		m.active.nextShuffle = now.Add(jittered(m.cfg.Random, shuffleEvery))
	case !now.Before(m.active.nextShuffle):
		m.active.nextShuffle = now.Add(jittered(m.cfg.Random, shuffleEvery))
		m.dropLink(now, m.active.ids[m.cfg.Random.IntN(len(m.active.ids))])
	}
}

// askUnreachable probes one unreachable peer whose heartbeats still arrive through others, if its
// backoff has ended. Otherwise, only the heartbeat age could reveal its failure.
func (m *Machine) askUnreachable(now time.Time) {
	if !m.unreachable {
		return
	}
	m.unreachable = false // the loop sets it again if some peer is still unreachable
	for _, e := range m.view.Entries() {
		m.unreachable = m.unreachable || e.Unreachable
		if !e.Unreachable || !liveness.Monitored(e) || m.detector.Suspects(e.ID) {
			continue
		}
		if state := m.peerState(e.ID); !state.joining && m.dialDue(now, state) {
			m.sendProbe(now, e)
			return
		}
	}
}

// wantActive returns how many active peers to aim for now: a few at once, then one at a time, since
// each costs a handshake in both directions. The last slots are filled rarely, because most peers
// have enough and would decline.
func (m *Machine) wantActive(now time.Time) int {
	switch {
	case m.mode() == pki.Client:
		return ClientServers + min(ClientServers, lists.Count(m.active.ids, m.quietPeer))
	case m.busy(now):
		return startActive
	case m.quiet():
		return fewActive
	case len(m.active.ids) < soonActive:
		return soonActive
	case now.Before(m.active.nextTopUp):
		return 0
	}
	m.active.nextTopUp = now.Add(jittered(m.cfg.Random, lastRetry))
	if len(m.active.ids) < enoughActive {
		m.active.nextTopUp = now.Add(jittered(m.cfg.Random, topUpEvery))
	}
	return min(len(m.active.ids)+1, MaxActive)
}

// join introduces this node to a peer.
func (m *Machine) join(now time.Time, id pki.ID) {
	state := m.peerState(id)
	state.joining = true
	state.tried = now
	m.send(now, id, m.Greeting(now))
	if m.busy(now) {
		m.effects.lastSend().Timeout = busyTimeout
	}
}

// dialCache dials cached addresses of missing members, which heals partitions. It dials
// isolatedDials per check while there is no active peer. Otherwise, it dials one per
// cacheDialInterval, or less often if all were lost long ago.
func (m *Machine) dialCache(now time.Time) {
	if len(m.active.ids) == 0 {
		dials := isolatedDials
		if m.published.IsZero() || m.heartbeat.Sequence <= 1 {
			dials = firstDials // the first check after startup
		}
		m.dialLost(now, dials)
		m.cache.nextDial = now.Add(cacheDialInterval)
		return
	}
	if now.Before(m.cache.nextDial) {
		return
	}
	candidates, recent, anyDead := m.lostMembers(now, 1)
	m.cache.nextDial = now.Add(cacheDialInterval)
	if len(candidates) == 0 {
		return
	}
	switch {
	case recent:
	case m.calm(now) && !anyDead:
		m.cache.nextDial = now.Add(cacheDialCalm)
	default:
		m.cache.nextDial = now.Add(cacheDialLater)
	}
	for _, id := range candidates {
		m.join(now, id)
	}
}

// A candidate is a member in the address cache that this node may dial.
type candidate struct {
	id          pki.ID
	outsideView bool // the view is full and does not include it
	tried       time.Time
	draw        uint64 // breaks ties
}

// compare orders the candidates for dialing: those outside a full view last, and otherwise the least recently tried
// first.
func (a candidate) compare(b candidate) int {
	switch {
	case a.outsideView == b.outsideView:
		return cmp.Or(a.tried.Compare(b.tried), cmp.Compare(a.draw, b.draw))
	case a.outsideView:
		return 1
	}
	return -1 // a dead peer may be back, and no active peer may have it in its view
}

// lostMembers returns up to limit cached members that this node neither reaches nor has just tried, least recently
// tried first. Recent reports whether any such member was alive recently, and anyDead whether any cached member is
// listed as dead. If the view is full, most cached members are merely outside it, so only those in the view count for
// recent.
func (m *Machine) lostMembers(now time.Time, limit int) (ids []pki.ID, recent, anyDead bool) {
	best := make([]candidate, 0, limit+1)
	viewFull := m.view.Full()
	entries, viewIDs := m.view.Entries(), m.view.IDs()
	k := 0
	for i := range m.cache.entries { // both are sorted, so one pass suffices
		a := &m.cache.entries[i]
		for k < len(viewIDs) && viewIDs[k].Compare(a.ID) < 0 {
			k++
		}
		inView := k < len(viewIDs) && viewIDs[k] == a.ID
		if inView {
			switch e := entries[k]; {
			case e.State == view.Dead:
				anyDead = true
			case e.State != view.Unheard && !m.reach.awaitsRelay(now, e):
				continue // the member is running, has left or is evicted
			}
		}
		c := candidate{id: a.ID, outsideView: viewFull && !inView, draw: m.cfg.Random.Uint64()}
		if state := m.peerStates[a.ID]; state != nil {
			c.tried = state.tried
			triedRecently := now.Sub(state.tried) < isolatedRetry
			if len(m.active.ids) == 0 { // the peer may have been about to start
				triedRecently = !m.dialDue(now, state)
			}
			if state.joining || triedRecently {
				continue
			}
		}
		if !c.outsideView && now.Unix()-a.Heard < int64(recentlyLost/time.Second) {
			recent = true
		}
		// Keep only the best candidates, in order.
		at, _ := slices.BinarySearchFunc(best, c, candidate.compare)
		if at < limit {
			best = slices.Insert(best, at, c)
			best = best[:min(limit, len(best))]
		}
	}
	return lists.Map(best, func(c candidate) pki.ID { return c.id }), recent, anyDead
}

// Introduce stores the member records that an acceptor gave this joining node. They are saved at
// once, because a node that crashed without any address would stay isolated.
func (m *Machine) Introduce(now time.Time, from pki.ID, contacts []*view.Contact) {
	m.learnAll(now, from, contacts)
	m.saveCache(now)
	if m.left { // the acceptor has no other record of a node that joins with a standing token
		m.send(now, from, JoinRequest{Contact: m.ownRecord, Urgent: true})
		return
	}
	m.seekActive(now)
}

// Withdraw keeps a new machine out of gossip: it answers requests, but makes no heartbeats, calls
// only its acceptor and does not announce a leave. Peers record its admission but never list it.
func (m *Machine) Withdraw() { m.left = true }

// Meet adds a joining node that this acceptor has dialed back, given its member record and its
// response. Its addresses are not gossiped before this.
func (m *Machine) Meet(now time.Time, record *view.Contact, resp JoinResponse) {
	m.absent.recordMember(now, record, true)
	if resp.Beat.Sequence == 0 && !resp.Active {
		m.awaitNewcomer(now, record) // it is withdrawn and about to exit
		return
	}
	m.learn(now, record.ID, record)
	m.joined(now, &call{to: record.ID}, resp)
}

// Greeting returns the request with which this node introduces itself.
func (m *Machine) Greeting(now time.Time) JoinRequest {
	return JoinRequest{Contact: m.ownRecord, Beat: m.Beat(now), Active: m.mode() == pki.Server, Urgent: len(m.active.ids) < fewActive}
}

// Introduction returns the member records for a joining node: this node's and some random peers'.
func (m *Machine) Introduction(joiner pki.ID) []*view.Contact {
	others := m.introduce(joiner)
	return append([]*view.Contact{m.ownRecord}, others[:min(len(others), MaxIntroduced-1)]...)
}

// Addresses returns the ways to connect to a peer, from its member record or the address cache. See
// [view.Paths].
func (m *Machine) Addresses(id pki.ID) []string {
	if e := m.view.Get(id); e != nil {
		return e.Paths()
	}
	if m.cache.has(id) {
		return m.cache.addresses(id)
	}
	return m.newcomerAddresses(id)
}

// Find returns the member record of the peer that a token's pin identifies.
func (m *Machine) Find(pin pki.Pin) (*view.Contact, bool) {
	for _, e := range m.view.Entries() {
		if e.ID.Pin() == pin && e.State != view.Evicted {
			return e.Contact, true
		}
	}
	return nil, false
}

// Hosts returns the IP addresses of the members in the view and in the address cache.
func (m *Machine) Hosts() map[netip.Addr]struct{} {
	hosts := map[netip.Addr]struct{}{}
	add := func(addresses []string) {
		for _, a := range addresses {
			if ip, ok := ipOf(a); ok {
				hosts[ip] = struct{}{}
			}
		}
	}
	for _, e := range m.view.Entries() {
		add(e.Addresses)
	}
	for _, a := range m.cache.entries {
		add(a.Addresses)
	}
	return hosts
}

// rebuildTrust replaces the data for verifying certificates. A member's minimum epoch is the highest of those in the
// view, the address cache and the certificate revocations.
func (m *Machine) rebuildTrust() {
	epochs := m.view.MinEpochs()
	for _, a := range m.cache.entries {
		if a.MinEpoch > epochs[a.ID] {
			epochs[a.ID] = a.MinEpoch
		}
	}
	m.records.revoked.Raise(epochs)
	m.trust = &pki.Trust{Genesis: m.cfg.Genesis, MinEpoch: epochs, Rulings: m.records.rulings.Set()}
	m.effects.Trust = true
}

// running reports whether a peer is alive or late. e may be nil.
func running(e *view.Entry) bool { return e != nil && (e.State == view.Alive || e.State == view.Late) }
