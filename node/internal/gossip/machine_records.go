package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file connects the signed records to the machine.

// checkSoon has the next check happen now.
func (h partHost) checkSoon(now time.Time) { h.nextCheck = earliest(h.nextCheck, now) }

// tryExchange begins an exchange with a peer and reports that, unless one is in flight or the peer is in backoff.
func (h partHost) tryExchange(now time.Time, id pki.ID) bool {
	a := h.peerState(id)
	if a.exchanging || !h.dialDue(now, a) {
		return false
	}
	h.exchange(now, id)
	return true
}

// postponesCall reports whether a call that is not urgent should wait, because the node is still discovering
// its peers, or is busy and would have to connect first.
func (h partHost) postponesCall(now time.Time, id pki.ID) bool {
	if h.gathering(now) {
		return true
	}
	return h.busy(now) && !h.peerState(id).warm
}

// enforceRevocations evicts the peers whose chains are no longer valid. It removes reinstated peers
// from the view, and their next call adds them again.
func (m *Machine) enforceRevocations(now time.Time) {
	var reinstated []*view.Entry
	for _, e := range slices.Clone(m.view.Entries()) { // evicting hundreds drops some entries
		switch err := m.records.checkChain(now, e.Chain); {
		case m.view.Still(e) == nil: // an earlier eviction in this loop has dropped the entry
		case err != nil && e.State != view.Evicted:
			m.effects.Trust = true // the new trust data closes its connections
			m.view.Evict(now, e.ID)
			m.deactivate(e.ID)
			m.detector.Forget(e.ID)
			m.cache.drop(e.ID)
			m.records.stopAwaiting(e.ID)
			m.aliveChanged(now)
			m.emit(KindEvicted, Warning, e.ID, "%v", err)
		case err == nil && e.State == view.Evicted:
			reinstated = append(reinstated, e)
		}
	}
	for _, e := range reinstated {
		m.emit(KindVouched, Info, e.ID, "membership restored%s", m.records.vouchedBy(e.Chain))
		m.drop(now, e.ID)
	}
}

// Broadcast sends a small named message to every member, including this node. The driver must save
// the message before it sends or delivers it.
func (m *Machine) Broadcast(now time.Time, name string, payload []byte) error {
	return m.records.broadcast(now, name, payload)
}

// PostponeBroadcast records that the driver did not emit the event for a broadcast. The node then
// accepts that broadcast again after a restart. Call it only after [Machine.Leave].
func (m *Machine) PostponeBroadcast(id records.BroadcastID) { m.records.postponeBroadcast(id) }

// NoteHeard records a request or response from a peer.
func (m *Machine) NoteHeard(now time.Time) { m.records.noteHeard(now) }

// CaughtUp reports whether the node has fetched the access records that it may have missed, from
// enough of the peers that are running.
func (m *Machine) CaughtUp(now time.Time) bool { return m.records.caughtUp(now) }

// RolesSynchronized reports whether the node has fetched the grants and evictions that it missed
// before it started, or has stopped waiting for them. Effects.Roles reports a change.
func (m *Machine) RolesSynchronized() bool { return m.records.rolesSynchronized() }

// Resumed returns when the node started or its suspension ended, as long as calls that depend on a role
// must wait, and otherwise the zero time. All says whether other calls must wait too. It has no effects.
func (m *Machine) Resumed(now time.Time) (at time.Time, all bool) { return m.records.resumedAt(now) }

// LastAwaited returns the only running peer that calls still wait for, or zero if there are none or several.
func (m *Machine) LastAwaited() pki.ID { return m.records.catchUp.lastAwaited() }

// ShowRecords lets the active peers and the given ones compare their records with those of a suspended node. A peer that
// has just restarted holds calls until it has done so, and cannot connect to this node, whose port has been handed over.
func (m *Machine) ShowRecords(now time.Time, peers []pki.ID) {
	if !m.suspended || m.mode() != pki.Server { // nobody waits for a client
		return
	}
	for _, id := range slices.Concat(m.active.ids, peers) {
		e := m.view.Get(id)
		if e == nil || !e.Server() || e.State == view.Evicted || m.peerState(id).exchanging {
			continue
		}
		// The peer's view is empty after its restart, and it ignores the hashes of a member that it does not list.
		m.send(now, id, PushRequest{MemberRecords: []*view.MemberRecord{m.ownRecord}})
		m.exchange(now, id)
	}
}

// TakeCallerGrants applies the grants that a caller has presented. It ignores them until the node
// has synchronized, because the caller may withhold the one that removed its role.
func (m *Machine) TakeCallerGrants(now time.Time, from pki.ID, list []records.SignedGrant) {
	m.records.takeCallerGrants(now, from, list)
}

// Roles returns the immutable set of grants. Effects.Roles reports a change.
func (m *Machine) Roles() *records.GrantSet { return m.records.grantSet() }

// PlanRoles returns the grant that a request needs. Nothing changes until it is signed and passed to
// [Machine.Grant].
func (m *Machine) PlanRoles(now time.Time, req access.RoleRequest, network *access.Network) (access.Plan, error) {
	return m.records.planRoles(now, req, network)
}

// Grant applies and distributes grants that the founder key or this node has signed. It applies all
// of them or none.
func (m *Machine) Grant(now time.Time, signed ...pki.Envelope) error {
	return m.records.grant(now, signed...)
}

// SignGrants signs grants with this node's key and passes them to [Machine.Grant].
func (m *Machine) SignGrants(now time.Time, list ...pki.Grant) error {
	return m.records.signGrants(now, list...)
}

// Rejected records that a peer rejected this node as a non-member. Only members receive revocation
// records, so the peer's explanation is all that can be shown to the operator.
func (m *Machine) Rejected(now time.Time, who pki.ID, why string) {
	m.records.noteRejection(now, who, why)
}

// Membership returns when this node's membership began and when it expires, in Unix seconds. Until
// is 0 if it never expires.
func (m *Machine) Membership() (from, until int64) { return m.records.membership() }

// CheckRenewal returns an error that explains why this node must not switch to a chain from another
// standing token, or nil if it can.
func (m *Machine) CheckRenewal(now time.Time, c pki.Chain) error {
	return m.records.checkRenewal(now, c)
}

// RenewMembership replaces the admission chain with a newer one, which the next member record carries.
func (m *Machine) RenewMembership(now time.Time, c pki.Chain) { m.records.renewMembership(now, c) }

// Evicted returns why this node has lost its membership, or "" if it has not.
func (m *Machine) Evicted(now time.Time) string { return m.records.whyEvicted(now) }

// Facts returns what this node knows about membership, together with the admissions that other
// nodes reported. The result can be used after the turn has ended.
func (m *Machine) Facts(now time.Time, reported []records.Admission) access.Facts {
	return m.records.facts(now, reported)
}

// Plan returns the revocation records that a request needs. Nothing changes until they are signed
// and passed to [Machine.ApplyRevocation].
func (m *Machine) Plan(now time.Time, req RevocationRequest, reported []records.Admission) (access.Plan, error) {
	return m.records.plan(now, req, reported)
}

// ApplyRevocation applies and distributes revocation records that the founder key or this node has signed. It
// applies all of them or none, and displaces no record that is in force.
func (m *Machine) ApplyRevocation(now time.Time, signed ...pki.Envelope) error {
	return m.records.applyRevocation(now, signed...)
}

// RemovalsHash identifies the node's revocation records and grants. It is never 0.
func (m *Machine) RemovalsHash() uint64 { return m.records.removalsHash() }

// Stored returns the node's current records with the signers and subjects of the given ones.
func (m *Machine) Stored(revocations []pki.Revocation, grants []pki.Grant) Records {
	return m.records.stored(revocations, grants)
}

// PullOf returns a pull of one of [RemovalKinds] that asks for the records that this node lacks, and for the wanted ones.
// The caller sends it, and the response changes nothing.
func (m *Machine) PullOf(kind RecordKind, wanted Records) PullRequest {
	return m.records.pullOf(kind, wanted)
}

// FetchRemovals begins to pull the revocation records and grants of a server in the view.
func (m *Machine) FetchRemovals(now time.Time, from pki.ID) { m.records.fetchRemovals(now, from) }

// FetchedRemovals reports whether this node has applied all the revocation records and grants that a server held at
// the given time.
func (m *Machine) FetchedRemovals(from pki.ID, since time.Time) bool {
	return m.records.fetchedRemovals(from, since)
}

// Nominate issues a token. Only the caller gets the secret; Effects saves the nomination.
func (m *Machine) Nominate(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	return m.records.nominate(now, req)
}

// Nomination returns the public record of any member's token.
func (m *Machine) Nomination(token pki.TokenID) (pki.Nomination, bool) {
	return m.records.nomination(token)
}

// Admit verifies a claim on one of this node's tokens and returns the joiner's chain. Repeated
// claims by one joiner count as one use. The driver must save Effects before it responds. A
// rejection is a *pki.Refusal and changes nothing.
func (m *Machine) Admit(now time.Time, c pki.Claim) (pki.Chain, error) {
	return m.records.admit(now, c)
}

// Revoke revokes one of this node's tokens, given its ID or a unique prefix.
func (m *Machine) Revoke(now time.Time, text string) (pki.Nomination, error) {
	return m.records.revokeToken(now, text)
}
