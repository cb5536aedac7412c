package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file keeps the members that run a release before 0.8 out of the view, and remembers them for the operator.
//
// Peers of 0.8 still accept such members and forward their records, even for some time after an upgrade. A record
// that another peer has sent is therefore only a reason to ask its owner, and only the owner's answer is reported.

const (
	maxOldPeers  = 128
	oldPeerProbe = 30 * time.Second // between probes of one member, which reveal its upgrade
	oldPeerLife  = view.Forget      // after the member last presented an old record
)

// An oldPeer is a member of which this node has seen a record from a release before 0.8.
type oldPeer struct {
	record    *view.MemberRecord // the newest; after an upgrade, it outdates the old ones that still circulate
	confirmed bool               // the member has presented an old record itself, and has not left or been upgraded since
	until     time.Time          // when the entry expires
	nextProbe time.Time
}

// mayRunOld reports whether the member's newest record is that of a running node before 0.8.
func (p *oldPeer) mayRunOld() bool { return p.record.OldRelease() && !p.record.Left }

// OldPeers returns the member records of the members that are known to run a release before 0.8.
func (m *Machine) OldPeers(now time.Time) (records []*view.MemberRecord) {
	for _, p := range m.oldPeers {
		if p.confirmed && m.records.checkChain(now, p.record.Chain) == nil {
			records = append(records, p.record)
		}
	}
	return records
}

// OldEpochs returns, by member, the latest certificate epoch that a release before 0.8 is known to have used. Every
// start raises the epoch, so an upgraded member has a later one. Effects.OldEpochs reports a change.
func (m *Machine) OldEpochs() map[pki.ID]uint64 {
	epochs := map[pki.ID]uint64{}
	for _, p := range m.oldPeers {
		if p.record.OldRelease() {
			epochs[p.record.ID] = p.record.Epoch
		}
	}
	return epochs
}

// screenRelease reports whether a member record may enter the view, as far as its owner's release is concerned.
// fromOwner says that the owner has just presented it.
func (m *Machine) screenRelease(now time.Time, c *view.MemberRecord, fromOwner bool) bool {
	if c.ID == m.id {
		return true // the node must outbid its own record from before its upgrade
	}

	p := m.findOldPeer(c.ID)
	if p != nil && c.Sequence < p.record.Sequence {
		return false
	}
	if !c.OldRelease() {
		if p != nil {
			m.updateOldPeer(p, c)
		}
		return true
	}

	if e := m.view.Get(c.ID); e != nil {
		if c.Sequence <= e.Sequence {
			return false // the member has been upgraded since
		}
		m.drop(now, c.ID) // it has been downgraded
	}

	if p == nil {
		p = m.addOldPeer(now, c, fromOwner)
	}
	if p == nil {
		return false
	}
	m.updateOldPeer(p, c)
	if fromOwner && p.mayRunOld() {
		m.confirmOldPeer(now, p)
	}
	return false
}

func (m *Machine) findOldPeer(id pki.ID) *oldPeer {
	if i := slices.IndexFunc(m.oldPeers, func(p *oldPeer) bool { return p.record.ID == id }); i >= 0 {
		return m.oldPeers[i]
	}
	return nil
}

// addOldPeer returns a new entry for the owner of c, or nil if the table is full. A record that its owner has
// presented displaces an unconfirmed entry, so that forwarded records cannot hide a member from the operator.
func (m *Machine) addOldPeer(now time.Time, c *view.MemberRecord, fromOwner bool) *oldPeer {
	if len(m.oldPeers) >= maxOldPeers {
		i := slices.IndexFunc(m.oldPeers, func(p *oldPeer) bool { return !p.confirmed })
		if i < 0 || !fromOwner {
			return nil
		}
		m.oldPeers = slices.Delete(m.oldPeers, i, i+1)
	}

	p := &oldPeer{record: c, until: now.Add(oldPeerLife)}
	m.oldPeers = append(m.oldPeers, p)
	m.effects.OldEpochs = true
	return p
}

// updateOldPeer replaces an entry's member record if c is newer.
func (m *Machine) updateOldPeer(p *oldPeer, c *view.MemberRecord) {
	if c.Sequence > p.record.Sequence {
		p.record = c
		p.confirmed = p.confirmed && p.mayRunOld()
		m.effects.OldEpochs = true
	}
}

// confirmOldPeer records that a member has presented an old record itself.
func (m *Machine) confirmOldPeer(now time.Time, p *oldPeer) {
	c := p.record
	p.until = now.Add(oldPeerLife)
	p.nextProbe = now.Add(oldPeerProbe)
	m.absent.recordMember(now, c, c.Mode == pki.Client) // so that g2g evict knows its name

	if !p.confirmed {
		p.confirmed = true
		m.emitEvent(Event{Kind: KindRefused, Severity: Warning, Peer: c.ID, Name: c.Name, Detail: c.CheckRelease().Error()})
	}
}

// expireOldPeers removes the entries that have expired, and those of former members.
func (m *Machine) expireOldPeers(now time.Time) {
	before := len(m.oldPeers)
	m.oldPeers = slices.DeleteFunc(m.oldPeers, func(p *oldPeer) bool {
		return !now.Before(p.until) || m.records.checkChain(now, p.record.Chain) != nil
	})
	if len(m.oldPeers) < before {
		m.effects.OldEpochs = true
	}
}

// probeOldPeer asks the server whose probe is most overdue for its current member record. A client cannot be asked,
// but presents its record whenever it tries to join.
func (m *Machine) probeOldPeer(now time.Time) {
	var next *oldPeer
	for _, p := range m.oldPeers {
		due := p.mayRunOld() && p.record.Mode == pki.Server && !now.Before(p.nextProbe)
		if due && (next == nil || p.nextProbe.Before(next.nextProbe)) {
			next = p
		}
	}
	if next == nil {
		return
	}

	next.nextProbe = now.Add(oldPeerProbe)
	// The response has the member record only if the request names a different one.
	otherRecord := ^uint16(next.record.Sequence) //nolint:gosec // low bits are meant
	m.send(now, next.record.ID, ProbeRequest{RecordSequence: otherRecord})
	m.effects.lastSend().Addresses = next.record.Paths()
}
