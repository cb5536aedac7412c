package gossip

import (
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
	p.at, p.hash = now, theirs
	return true
}

func (m *Machine) recordHashes() (h Hashes) {
	for kind := range NumRecordKinds {
		h[kind] = m.records[kind].hash()
	}
	return h
}

// compareRecords pulls from a server-mode peer the tables whose hashes differ from this node's.
func (m *Machine) compareRecords(now time.Time, peer *view.Entry, hashes Hashes) {
	if peer.Mode != pki.Server {
		return
	}
	for kind := range NumRecordKinds {
		t := &m.records[kind]
		theirs, ours := hashes[kind], t.hash()
		if t.synced != nil && (theirs == ours || theirs == 0) {
			t.synced(now, peer.ID, peer.Features&t.feature != 0)
		}
		if theirs == ours {
			continue
		}
		offered, ok := Records{}, theirs != 0
		if t.shouldPull != nil {
			offered, ok = t.shouldPull(now, peer, theirs)
		}
		if ok && m.peerState(peer.ID).pulls[kind].begin(now, theirs, ours) {
			m.pull(now, kind, peer.ID, offered)
		}
	}
}

func (m *Machine) pull(now time.Time, kind RecordKind, from pki.ID, offered Records) {
	req := m.records[kind].request()
	req.Kind, req.Offered = kind, offered
	m.send(now, from, req)
}

func (m *Machine) receivePull(now time.Time, from pki.ID, req PullRequest) PullResponse {
	m.takeRecords(now, from, req.Offered)
	return PullResponse{Kind: req.Kind, Records: m.records[req.Kind].missing(req)}
}

// pulled handles the response to a pull.
func (m *Machine) pulled(now time.Time, c *call, resp PullResponse) {
	var changed, done bool
	from := c.to
	t, p := &m.records[resp.Kind], &m.peerState(from).pulls[resp.Kind]
	if t.collect == nil {
		changed = t.take(now, from, resp.Records)
	} else if changed, done = t.collect(now, c, resp.Records); !done {
		return
	}
	if !changed {
		p.empty = [2]uint64{p.hash, t.hash()}
	} else if t.pullAll && p.hash != t.hash() {
		m.pull(now, resp.Kind, from, Records{})
		return
	}
	if t.synced != nil {
		t.synced(now, from, true)
	}
}

// takeRecords handles the records that a peer pushed or offered.
func (m *Machine) takeRecords(now time.Time, from pki.ID, in Records) {
	for kind, count := range in.counts() {
		if count > 0 {
			m.records[kind].take(now, from, in)
		}
	}
}

// spreadRecords pushes a batch of new records to active peers other than its source. It also speeds
// up exchanges, which spread the records that the batch leaves out.
func (m *Machine) spreadRecords(now time.Time, kind RecordKind, from pki.ID, batch Records) {
	m.markChanged(now)
	t, client := &m.records[kind], m.mode() == pki.Client
	if batch.IsZero() || client && (!t.clientsOffer || from != m.id) {
		return
	}
	for _, id := range m.pushTargets(now, t, from) {
		if client {
			m.pull(now, kind, id, batch)
		} else {
			m.send(now, id, PushRequest{Records: batch})
		}
	}
}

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
		if e == nil || e.ID == except || e.Features&t.feature == 0 || t.membersOnly && m.checkChain(now, e.Chain) != nil {
			continue
		}
		if targets = append(targets, e.ID); len(targets) == t.fanOut {
			break
		}
	}
	return targets
}

// saveState spaces out the saves of one table. Each save rewrites a whole file, so a member that
// signs thousands of records could otherwise keep the disk busy.
type saveState struct {
	dirty bool
	next  time.Time
}

// tableChanged saves a table now if this node made the change, and otherwise when a save is due.
func (m *Machine) tableChanged(now time.Time, kind RecordKind, from pki.ID) {
	m.saves[kind].dirty = true
	m.saveTable(now, kind, from == m.id)
}

func (m *Machine) saveTable(now time.Time, kind RecordKind, urgent bool) {
	if s := &m.saves[kind]; s.dirty && (urgent || !now.Before(s.next)) {
		s.dirty, s.next = false, now.Add(saveSpacing)
		m.effects.Save.Changed[kind] = true
	}
}

func (m *Machine) saveTables(now time.Time, urgent bool) {
	for kind := range NumRecordKinds {
		m.saveTable(now, kind, urgent)
	}
}
