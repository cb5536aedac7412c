package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Every kind of signed record spreads in the same way. A node pushes new records to its active
// peers. Each exchange carries the hash of each table, and a node pulls from a peer whose hash
// differs, which repairs lost pushes.

// pullState records the latest pull of one table from one peer.
type pullState struct {
	at    time.Time
	hash  uint64    // the peer's hash at that time
	empty [2]uint64 // the peer's hash and this node's after a pull that brought nothing

	lacking uint64 // the latest hash of the peer's access records, until this node has pulled them
}

// begin reports whether the next pull is due, and if so records it.
func (p *pullState) begin(now time.Time, theirs, ours uint64) bool {
	spacing := syncSpacing
	if p.empty == [2]uint64{theirs, ours} {
		spacing = emptySyncSpacing
	}
	if now.Sub(p.at) < spacing {
		return false
	}
	p.at = now
	p.hash = theirs
	return true
}

// has reports whether a table with the hash ours is known to have all that one with theirs could add.
func (p *pullState) has(theirs, ours uint64) bool {
	return theirs == ours || theirs == 0 || p.empty == [2]uint64{theirs, ours}
}

func (m *Machine) recordHashes() (h Hashes) {
	for kind := range NumRecordKinds {
		h[kind] = m.records[kind].hash()
	}
	return h
}

// compareRecords pulls from a server-mode peer the tables whose hashes differ from this node's. The
// hashes are no older than asOf.
func (m *Machine) compareRecords(now, asOf time.Time, peer *view.Entry, hashes Hashes) {
	for kind := range NumRecordKinds {
		m.compareTable(now, asOf, peer, kind, hashes[kind])
	}
}

// compareTable is compareRecords for one kind.
func (m *Machine) compareTable(now, asOf time.Time, peer *view.Entry, kind RecordKind, theirs uint64) {
	t, p := &m.records[kind], &m.peerState(peer.ID).pulls[kind]
	if peer.Mode != pki.Server {
		if p.lacking != 0 { // it has sent a broadcast, and may have pulled since
			p.lacking = theirs
		}
		return
	}
	ours := t.hash()
	if slices.Contains(accessKinds, kind) {
		if theirs == ours || theirs == 0 {
			p.empty = [2]uint64{} // a restore can bring the same hashes back
		}
		p.lacking = theirs
		if p.has(theirs, ours) {
			p.lacking = 0
			m.syncedWith(now, asOf, peer.ID, kind)
		}
	}
	if theirs == ours {
		return
	}
	offered, ok := Records{}, theirs != 0
	if t.shouldPull != nil {
		offered, ok = t.shouldPull(now, peer, theirs)
	}
	if ok && p.begin(now, theirs, ours) {
		m.pull(now, kind, peer.ID, offered)
	}
}

// behind reports whether a peer has announced access records that this node may lack, and pulls them
// if that is due.
func (m *Machine) behind(now time.Time, id pki.ID) (behind bool) {
	a := m.peerStates[id]
	if a == nil {
		return false
	}
	for _, kind := range accessKinds {
		p, ours := &a.pulls[kind], m.records[kind].hash()
		if p.lacking == 0 || p.lacking == ours {
			continue
		}
		behind = true
		if !m.needsOffers(id) && p.begin(now, p.lacking, ours) {
			m.pull(now, kind, id, Records{})
		}
	}
	return behind
}

// pull asks a peer for the records of one kind that this node lacks, and passes it the offered ones.
func (m *Machine) pull(now time.Time, kind RecordKind, from pki.ID, offered Records) {
	req := m.records[kind].request()
	req.Kind, req.Offered = kind, offered
	req.Hashes = m.hashesFor(offered)
	m.send(now, from, req)
}

// receivePull answers a pull, or one batch of an offer.
func (m *Machine) receivePull(now time.Time, from pki.ID, req PullRequest) PullResponse {
	resp := PullResponse{Kind: req.Kind}
	switch {
	case !slices.Contains(accessKinds, req.Kind):
		m.takeRecords(now, from, req.Offered, req.Hashes)
	case req.Total > 0:
		if m.receiveOffer(now, from, req) {
			resp.Wanted = []byte{1}
		}
		m.checkCatchUp(now)
		return resp
	case m.needsOffers(from):
		resp.Wanted = m.wanted(req)
		if resp.Wanted == nil {
			m.peerState(from).pulls[req.Kind].lacking = 0
		}
	}
	resp.Records = m.records[req.Kind].missing(req)
	return resp
}

// pulled handles the response to a pull.
func (m *Machine) pulled(now time.Time, c *call, resp PullResponse) {
	from, req := c.to, c.req.(PullRequest)
	if rest, isOffer := m.unoffered[c]; isOffer {
		delete(m.unoffered, c)
		m.offered(now, from, req, rest, len(resp.Wanted) > 0)
		return
	}
	t, p := &m.records[resp.Kind], &m.peerState(from).pulls[resp.Kind]
	changed, done := false, true
	if t.collect == nil {
		changed = t.take(now, from, resp.Records)
	} else {
		changed, done = t.collect(now, c, resp.Records)
	}
	if !done {
		return
	}
	latest := !c.begun.Before(p.at) // otherwise, the response says nothing about p.hash
	if changed {
		// An offer follows only a pull that brings nothing, so a peer that wants one is asked again too.
		repeats := t.pullAll || len(resp.Wanted) > 0
		if repeats && p.hash != t.hash() {
			m.pull(now, resp.Kind, from, Records{})
			return
		}
	} else {
		offering := m.beginOffer(now, from, req, resp.Wanted)
		if !offering && latest {
			p.empty = [2]uint64{p.hash, t.hash()}
		}
	}
	if p.lacking == p.hash && latest {
		p.lacking = 0
	}
	if slices.Contains(accessKinds, resp.Kind) {
		m.syncedWith(now, c.begun, from, resp.Kind)
	}
}

// pullFailed discards what has waited for a failed pull or offer, except for revocation records that have
// waited only for grants.
func (m *Machine) pullFailed(now time.Time, c *call) {
	delete(m.unoffered, c)
	m.endPullOfGrants(now, m.staged.endPull(now, c))
}

// hashesFor returns the hashes to announce with a batch. Broadcasts must not overtake the records that
// decide who may send them.
func (m *Machine) hashesFor(batch Records) (h Hashes) {
	if len(batch.Broadcasts) > 0 {
		h[Rulings], h[Grants] = m.rulings.Hash(), m.grants.Hash()
	}
	return h
}

// takeRecords handles the records that a peer pushed or offered.
func (m *Machine) takeRecords(now time.Time, from pki.ID, in Records, announced Hashes) {
	for _, kind := range accessKinds {
		if hash := announced[kind]; hash != 0 {
			p := &m.peerState(from).pulls[kind]
			p.lacking = hash
			if p.has(hash, m.records[kind].hash()) {
				p.lacking = 0
			}
		}
	}
	for kind, count := range in.counts() {
		switch t := &m.records[kind]; {
		case count == 0:
		case t.takePushed != nil:
			t.takePushed(now, from, in)
		default:
			t.take(now, from, in)
		}
	}
}

// spreadRecords pushes a batch of new records to active peers other than its source. It also speeds
// up exchanges, which spread the records that the batch leaves out.
func (m *Machine) spreadRecords(now time.Time, kind RecordKind, from pki.ID, batch Records) {
	m.markChanged(now)
	t, client := &m.records[kind], m.mode() == pki.Client
	offersOwn := t.clientsOffer && from == m.id
	maySend := !client || offersOwn
	if batch.IsZero() || !maySend {
		return
	}
	for _, id := range m.pushTargets(now, t, from) {
		if client {
			m.pull(now, kind, id, batch)
		} else {
			m.send(now, id, PushRequest{Records: batch, Hashes: m.hashesFor(batch)})
		}
	}
}

// pushTargets returns the active peers that receive a push of a table's records.
func (m *Machine) pushTargets(now time.Time, t *recordTable, except pki.ID) (targets []pki.ID) {
	var order []int
	if t.fanOut > 0 {
		order = m.cfg.Random.Perm(len(m.active.ids))
	}
	for i := range m.active.ids {
		if order != nil {
			i = order[i]
		}
		e := m.linked(i)
		if e == nil || e.ID == except || e.Features&t.feature == 0 {
			continue
		}
		if t.membersOnly && m.checkChain(now, e.Chain) != nil {
			continue
		}
		targets = append(targets, e.ID)
		if len(targets) == t.fanOut {
			break
		}
	}
	return targets
}
