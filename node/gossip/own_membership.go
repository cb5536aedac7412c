package gossip

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// This file decides whether this node is still a member, from its records and from the rejections of peers.

// rejectionLife is how long a peer's rejection counts. It exceeds the longest backoff.
const rejectionLife = 3 * lastRetry

// enforceOwn reports when this node loses or regains its membership. An evicted node keeps calling
// its peers, so that it recovers by itself once a member vouches for it.
func (m *Machine) enforceOwn(now time.Time) {
	why, was := "", m.rulings.self
	if err := m.checkChain(now, m.cfg.Chain); err != nil {
		why = err.Error()
	}
	m.rulings.self = why
	switch {
	case why != "" && was == "":
		m.emit(KindEvicted, Error, pki.ID{}, "this node is no longer a member: %s", why)
	case why == "" && was != "":
		m.emit(KindVouched, Info, pki.ID{}, "this node is a member again")
	}
}

// Rejected records that a peer rejected this node as a non-member. Only members receive revocation
// records, so the peer's explanation is all that can be shown to the operator.
func (m *Machine) Rejected(now time.Time, who pki.ID, why string) {
	i, above := m.cfg.Chain.Place(who)
	if above && m.rulings.self == "" && m.checkChain(now, m.cfg.Chain.Until(i)) != nil {
		return // an evicted ancestor does not know that its records are void
	}
	if m.rulings.rejection == "" {
		m.emit(KindEvicted, Error, who, "peer rejected this node: %s", why)
	}
	// Only an ancestor's rejection disables operations, so another peer's must not replace it.
	if above || m.ancestorRejection(now) == "" {
		m.rulings.rejection = why
		m.rulings.by = who
		m.rulings.at = now
	}
}

// lostMembership returns why this node is no longer a member, or "" if it still is. It trusts only
// this node's own records and its ancestors, so that other peers cannot disable its operations.
func (m *Machine) lostMembership(now time.Time) string {
	if err := m.checkChain(now, m.cfg.Chain); err != nil {
		return err.Error()
	}
	return m.ancestorRejection(now)
}

// ancestorRejection returns why an ancestor rejects this node, or "". Any other peer could claim
// the same to escape its own eviction.
func (m *Machine) ancestorRejection(now time.Time) string {
	if _, above := m.cfg.Chain.Place(m.rulings.by); !above || now.Sub(m.rulings.at) > rejectionLife {
		return ""
	}
	return m.rulings.rejection
}

// isolatedRejection returns why any peer rejects this node, but only if the node cannot call most
// of its peers. One lying peer must not make every member unready.
func (m *Machine) isolatedRejection() string {
	balance := 0 // reachable servers minus the others
	for _, e := range m.view.Entries() {
		switch {
		case !e.Server() || e.State == view.Left || e.State == view.Evicted:
		case e.State == view.Alive && !e.Unreachable:
			balance++
		default:
			balance--
		}
	}
	if balance >= 0 && len(m.active.ids) > 0 {
		return ""
	}
	return m.rulings.rejection
}

// clearRejection handles a call that a peer has accepted. It forgets a rejection that came from the same
// peer, has not been repeated for a while, or is contradicted by this acceptance.
func (m *Machine) clearRejection(now time.Time, by pki.ID) {
	if m.rulings.rejection == "" {
		return
	}
	expired := now.Sub(m.rulings.at) > rejectionLife
	if by == m.rulings.by || expired || m.contradictsRejection(by) {
		m.rulings.rejection = ""
		m.emit(KindVouched, Info, by, "peer accepts this node as a member again")
	}
}

// contradictsRejection reports whether a peer's acceptance shows that the ancestor that has rejected this
// node missed its reinstatement. Without a reinstatement, it is the accepting peer that lacks a record.
func (m *Machine) contradictsRejection(acceptor pki.ID) bool {
	e := m.view.Get(acceptor)
	ancestor, above := m.cfg.Chain.Place(m.rulings.by)
	if e == nil || !above || m.sharesBranch(e.Chain, ancestor) {
		return false // a peer that was evicted together with this node would accept it too
	}
	reachesMostPeers := m.isolatedRejection() == ""
	reinstated := m.rulings.self == "" && slices.ContainsFunc(m.rulings.All(), m.decidesOwnMembership)
	return reachesMostPeers && reinstated
}

// sharesBranch reports whether one revocation record below the link at index ancestor could evict both
// this node and the owner of other.
func (m *Machine) sharesBranch(other pki.Chain, ancestor int) bool {
	links := m.cfg.Chain.Links()
	for i := ancestor + 1; i < len(links); i++ {
		token, _ := m.cfg.Chain.Token(i)
		_, hasToken := other.PlaceOfToken(token)
		sameToken := hasToken && !token.IsZero()
		_, sameNode := other.Place(links[i].Subject.ID())
		if sameNode || sameToken {
			return true
		}
	}
	return false
}

// decidesOwnMembership reports whether s is about a link of this node's chain, and signed by one of its nominators.
func (m *Machine) decidesOwnMembership(s rulings.Sealed) bool {
	i, about := m.cfg.Chain.Place(s.Node)
	if s.Node.IsZero() {
		i, about = m.cfg.Chain.PlaceOfToken(s.Token)
	}
	return about && slices.ContainsFunc(m.cfg.Chain.Links()[:i+1], func(a pki.Admission) bool { return a.Nominator == s.Sealer })
}

// outdateRejection forgets a rejection because the node's membership has changed. The peer that sent it may
// be stopped or evicted, and never accept a call. If the node is still evicted, its next call is rejected again.
func (m *Machine) outdateRejection(now time.Time) {
	if m.rulings.rejection != "" && m.checkChain(now, m.cfg.Chain) == nil {
		m.rulings.rejection = ""
		m.emit(KindVouched, Info, m.rulings.by, "this node's membership has been restored or renewed since the peer rejected it")
	}
}

// Membership returns when this node's membership began and when it expires, in Unix seconds. Until
// is 0 if it never expires.
func (m *Machine) Membership() (from, until int64) {
	until, _ = m.rulings.Set().Judge(m.cfg.Chain)
	return m.cfg.Chain.IssuedAt(), until
}

// CheckRenewal returns an error that explains why this node must not switch to a chain from another
// standing token, or nil if it can.
func (m *Machine) CheckRenewal(now time.Time, c pki.Chain) error {
	if _, standing := m.cfg.Chain.StandingToken(); !standing && m.checkChain(now, m.cfg.Chain) == nil {
		return errors.New("this node's membership does not come from a standing token and does not expire")
	}
	if c.Mode() != m.mode() {
		return fmt.Errorf("the token grants %s mode, but this node is in %s mode", c.Mode(), m.mode())
	}
	if err := m.checkChain(now, c); err != nil {
		return fmt.Errorf("members would reject this node: %w", err)
	}
	return nil
}

// RenewMembership replaces the admission chain with a newer one, which the next member record carries.
func (m *Machine) RenewMembership(now time.Time, c pki.Chain) {
	m.cfg.Chain = c
	m.effects.Roles = true
	_, until := m.Membership()
	token, _ := c.StandingToken()
	m.emit(KindMembership, Info, pki.ID{}, "renewed until %s with standing token %s",
		time.Unix(until, 0).UTC().Format(time.DateTime+" UTC"), token)
	m.outdateRejection(now)
	m.enforceOwn(now)
}
