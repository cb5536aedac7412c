package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// pending is a member record that waits to be pushed.
type pending struct {
	id pki.ID
	by []pki.ID // active peers that have sent it meanwhile
}

// An outbox holds the member records to push.
type outbox struct {
	pending []pending // oldest first
	last    time.Time // when the last push was sent
	next    time.Time // when the next push is due; zero for none
}

// queue schedules a push of a member's record and heartbeat.
func (m *Machine) queue(now time.Time, id pki.ID) {
	queued := func(p pending) bool { return p.id == id }
	if m.mode() == pki.Client || len(m.outbox.pending) >= maxPending || slices.ContainsFunc(m.outbox.pending, queued) {
		return
	}
	m.outbox.pending = append(m.outbox.pending, pending{id: id})
	if m.outbox.next.IsZero() {
		m.outbox.next = m.nextPush(now)
	}
}

// noteSender records that a peer already has a pending member record, and needs no push. The
// record's owner still gets one, because that call shows whether it is reachable.
func (m *Machine) noteSender(from, id pki.ID) {
	if from == id {
		return
	}
	for i := range m.outbox.pending {
		if p := &m.outbox.pending[i]; p.id == id && m.Active(from) && !slices.Contains(p.by, from) {
			p.by = append(p.by, from)
		}
	}
}

// A pushItem is a member record in the current push.
type pushItem struct {
	pending
	entry *view.Entry
}

// push sends the pending member records to fanOut active peers, except to those that have them.
func (m *Machine) push(now time.Time) {
	m.outbox.next = time.Time{}
	m.outbox.last = now

	var items []pushItem
	handled := 0                      // pending records that this push sends or discards
	spaceLeft := MaxMemberRecordBytes // in bytes
	for _, p := range m.outbox.pending {
		e := m.ownEntry()
		if p.id != m.ID() {
			e = m.view.Get(p.id)
		}
		leftByNotice := e != nil && e.State == view.Left && !e.Left
		if e == nil || leftByNotice || e.State == view.Dead || e.State == view.Unheard || !e.Current(now) {
			handled++
			continue
		}

		spaceLeft -= e.Size()
		if spaceLeft < 0 || len(items) == MaxPushed {
			break
		}
		handled++
		items = append(items, pushItem{p, e})
	}

	m.outbox.pending = m.outbox.pending[handled:]
	if len(m.outbox.pending) > 0 {
		m.outbox.next = now.Add(pushDelay)
	}

	if len(items) == 0 {
		return
	}
	for _, id := range m.pushTo(now) {
		if req := pushFor(now, id, items); len(req.MemberRecords) > 0 {
			m.send(now, id, req)
		}
	}
}

// pushFor returns the push for one peer, without the member records that this peer has sent.
func pushFor(now time.Time, to pki.ID, items []pushItem) (req PushRequest) {
	for _, item := range items {
		if e := item.entry; !slices.Contains(item.by, to) {
			if e.HeartbeatSequence > 0 && e.State != view.Left {
				req.Heartbeats = append(req.Heartbeats, indexed(len(req.MemberRecords), e.MemberRecord, e.Heartbeat(now)))
			}
			req.MemberRecords = append(req.MemberRecords, e.MemberRecord)
		}
	}
	return req
}

// pushTo draws fanOut peers: the successor and active ones. It prefers
// open connections, because handshakes are the main cost when a whole network starts at once.
func (m *Machine) pushTo(now time.Time) []pki.ID {
	drawn := lists.Map(m.cfg.Random.Perm(len(m.active.ids)), func(k int) pki.ID { return m.active.ids[k] })
	drawn = m.successorFirst(drawn)
	isWarm := func(id pki.ID) bool { return m.peerState(id).warm }
	targets := lists.Filter(drawn, isWarm)
	if len(targets) == 0 || !m.busy(now) {
		targets = append(targets, slices.DeleteFunc(drawn, isWarm)...)
	}
	return targets[:min(fanOut, len(targets))]
}
