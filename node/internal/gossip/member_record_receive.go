package gossip

import (
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// learnAll handles member records from a peer, and returns how many were newer.
func (m *Machine) learnAll(now time.Time, from pki.ID, memberRecords []*view.MemberRecord) (newer int) {
	for _, c := range memberRecords {
		if m.learn(now, from, c) == view.Newer {
			newer++
		}
	}
	return newer
}

// learn stores a member record if it is newer, and returns how it compares with the view. A client's record counts
// only if that client sent it.
func (m *Machine) learn(now time.Time, from pki.ID, c *view.MemberRecord) view.Verdict {
	if c.Mode == pki.Client && c.ID != from && c.ID != m.ID() {
		return view.Old
	}
	if c.ID != m.ID() && m.records.checkChain(now, c.Chain) != nil {
		return view.Old // the sender does not know of the eviction
	}

	m.records.takeCertRevocations(now, from, c) // even if the view is full, or the owner's release is too old
	if !m.screenRelease(now, c, c.ID == from) {
		return view.Old
	}
	if c.ID != m.ID() && m.leaves.outdates(c) {
		return view.Old
	}

	verdict := m.view.Judge(now, c)
	if c.Left && c.Mode == pki.Server && verdict == view.Newer && !m.Whole(now) {
		return m.learnLeave(now, from, c)
	}

	switch verdict {
	case view.Newer:
		e := m.storeRecord(now, c)
		// A peer that only replaces another in a full view is no news to the network, unless it has sent the record itself.
		isNews := from == c.ID || !e.Instead
		if e.Server() && isNews {
			m.queue(now, c.ID)
		}
	case view.Conflict:
		m.alarmDuplicate(now, m.view.Get(c.ID).MemberRecord, c)
		m.resolveConflict(now, c)
	case view.Own:
		m.learnOwn(now, from, c)
	case view.Full:
		return m.readmit(now, c)
	case view.Same, view.Old, view.Hasty: // all routine
	}

	if verdict == view.Newer || verdict == view.Same {
		m.noteSender(from, c.ID)
		m.leaves.noteSender(from, c)
	}
	return verdict
}

// resolveConflict keeps one of two member records with the same sequence, and sends the other to
// its owner, because digests would not reveal the conflict. A replacement has the effects of a
// newer record.
func (m *Machine) resolveConflict(now time.Time, c *view.MemberRecord) {
	before := m.view.Get(c.ID).MemberRecord
	m.view.Settle(now, c)
	kept := m.view.Get(c.ID).MemberRecord == before
	if kept {
		m.send(now, c.ID, PushRequest{MemberRecords: []*view.MemberRecord{c}})
		return
	}
	m.send(now, c.ID, PushRequest{MemberRecords: []*view.MemberRecord{before}})
	m.latencies.RecordsChanged()
	if c.Left || c.Mode != before.Mode {
		m.deactivate(c.ID)
	}
	m.aliveChanged(now)
	m.enforceMinEpoch(now, c)
}

// enforceMinEpoch revokes the certificates of c's owner if c raises its minimum epoch.
func (m *Machine) enforceMinEpoch(now time.Time, c *view.MemberRecord) {
	if c.MinEpoch > m.trust.MinEpoch[c.ID] {
		m.effects.Trust = true
		m.saveCache(now) // the revocation must survive a crash
		m.markChanged(now)
	}
}

// storeRecord puts a newer member record into the view.
func (m *Machine) storeRecord(now time.Time, c *view.MemberRecord) *view.Entry {
	// Put changes this entry in place, so every comparison with the old record comes first.
	before := m.view.Get(c.ID)
	if c.Mode == pki.Server && !isRenewal(before, c) {
		m.wake(now)
	}
	if before != nil && isRestart(before, c) {
		m.outdateDataReport(c.ID)
		m.peerState(c.ID).backlog = backlog{}
	}
	if before != nil && before.Period != c.Period {
		m.detector.Repaced(c.ID)
	}
	m.watchDuplicate(now, before, c)

	hadLeft := before != nil && before.State == view.Left
	moved := before != nil && !slices.Equal(before.Addresses, c.Addresses)
	if before == nil || moved || listedDetailsDiffer(before.MemberRecord, c) {
		m.latencies.RecordsChanged() // the order has the same peers, but their details differ
	}
	if before != nil && before.Chain.Hash() != c.Chain.Hash() && !m.records.grants.Set().IsEmpty() {
		m.effects.Roles = true // its streams may depend on the roles of its previous token
	}

	modeChanged := before != nil && before.Mode != c.Mode
	if before != nil && !slices.Equal(before.Tags, c.Tags) {
		m.latencies.RecordsChanged()
		if !before.IsProvisional() {
			// Deferred, so that the event has the name and roles from the new record.
			defer m.emit(KindTags, Info, c.ID, "%s", strings.Join(c.Tags, " "))
		}
	}

	var oldRelays []view.Relay
	if before != nil {
		oldRelays = before.Relays
	}
	m.absent.recordMember(now, c, c.Mode == pki.Client)
	if running(before) && (!slices.Equal(before.Tags, c.Tags) || before.Chain.Hash() != c.Chain.Hash()) {
		m.absent.expect(now, c)
	}

	e, dropped := m.view.Put(now, c)
	if !dropped.IsZero() {
		m.forget(now, dropped)
	}

	if c.Left && !hadLeft {
		m.peerLeft(now, c.ID)
	}
	if modeChanged {
		m.deactivate(c.ID) // a server is joined again
		m.aliveChanged(now)
	}

	if moved {
		m.peerState(c.ID).allowDial() // the backoff was for the old addresses
		if len(oldRelays) > 0 {
			m.effects.Rerouted = append(m.effects.Rerouted, c.ID)
		}
	}

	if e.Mode == pki.Server {
		m.reroute(now, e, oldRelays)
		m.cacheAddresses(now, c)
	}

	m.enforceMinEpoch(now, c)
	return e
}

// listedDetailsDiffer reports whether a member has restarted, or has changed its name or its services.
func listedDetailsDiffer(before, c *view.MemberRecord) bool {
	sameServices := slices.Equal(before.Serves, c.Serves) && slices.Equal(before.Offers, c.Offers)
	return !sameServices || before.Run() != c.Run() || before.Name != c.Name
}

// cacheAddresses puts the addresses in a server's member record into the address cache.
func (m *Machine) cacheAddresses(now time.Time, c *view.MemberRecord) {
	firstSeen := !m.cache.has(c.ID)
	m.cache.keep(now, c)
	if firstSeen && m.cache.needsEarlySave() {
		m.saveCache(now) // so that the node can rejoin after a crash
	}
}
