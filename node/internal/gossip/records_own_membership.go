package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file decides whether this node is still a member, from its records and from the rejections of peers.

// rejectionLife is how long a peer's rejection counts. It exceeds the longest backoff.
const rejectionLife = 3 * lastRetry

// ownMembership holds what is known about this node's own membership.
type ownMembership struct {
	lost string // why its own records say that it is no longer a member; empty if it is one

	rejection  string // the reason that a peer gave for rejecting a call; empty if none counts
	rejectedBy pki.ID
	rejectedAt time.Time
}

// enforceOwn reports when this node loses or regains its membership. An evicted node keeps calling
// its peers, so that it recovers by itself once a member vouches for it.
func (sr *signedRecords) enforceOwn(now time.Time) {
	oldWhy := sr.own.lost
	why := ""
	if err := sr.checkChain(now, sr.cfg.Chain); err != nil {
		why = err.Error()
	}
	sr.own.lost = why
	switch {
	case why != "" && oldWhy == "":
		sr.emit(KindEvicted, Error, pki.ID{}, "this node is no longer a member: %s", why)
	case why == "" && oldWhy != "":
		sr.emit(KindVouched, Info, pki.ID{}, "this node is a member again")
	}
}

// noteRejection records that a peer rejected this node as a non-member. See [Machine.Rejected].
func (sr *signedRecords) noteRejection(now time.Time, who pki.ID, why string) {
	i, isAncestor := sr.cfg.Chain.Place(who)
	if isAncestor && sr.own.lost == "" && sr.checkChain(now, sr.cfg.Chain.Until(i)) != nil {
		return // an evicted ancestor does not know that its records are void
	}
	if sr.own.rejection == "" {
		sr.emit(KindEvicted, Error, who, "peer rejected this node: %s", why)
	}
	// Only an ancestor's rejection disables operations, so another peer's must not replace it.
	if isAncestor || sr.ancestorRejection(now) == "" {
		sr.own.rejection = why
		sr.own.rejectedBy = who
		sr.own.rejectedAt = now
	}
}

// lostMembership returns why this node is no longer a member, or "" if it still is. It trusts only
// this node's own records and its ancestors, so that other peers cannot disable its operations.
func (sr *signedRecords) lostMembership(now time.Time) string {
	if err := sr.checkChain(now, sr.cfg.Chain); err != nil {
		return err.Error()
	}
	return sr.ancestorRejection(now)
}

// ancestorRejection returns why an ancestor rejects this node, or "". Any other peer could claim
// the same to escape its own eviction.
func (sr *signedRecords) ancestorRejection(now time.Time) string {
	if _, isAncestor := sr.cfg.Chain.Place(sr.own.rejectedBy); !isAncestor || now.Sub(sr.own.rejectedAt) > rejectionLife {
		return ""
	}
	return sr.own.rejection
}

// isolatedRejection returns why any peer rejects this node, but only if the node cannot call most
// of its peers. One lying peer must not make every member unready.
func (sr *signedRecords) isolatedRejection() string {
	balance := 0 // reachable servers minus the others
	for _, e := range sr.view.Entries() {
		switch {
		case !e.Server() || e.State == view.Left || e.State == view.Evicted:
		case e.State == view.Alive && !e.Unreachable:
			balance++
		default:
			balance--
		}
	}
	if balance >= 0 && len(sr.host.ActivePeers()) > 0 {
		return ""
	}
	return sr.own.rejection
}

// clearRejection handles a call that a peer has accepted. It forgets a rejection that came from the same
// peer, has not been repeated for a while, or is contradicted by this acceptance.
func (sr *signedRecords) clearRejection(now time.Time, by pki.ID) {
	if sr.own.rejection == "" {
		return
	}
	expired := now.Sub(sr.own.rejectedAt) > rejectionLife
	if by == sr.own.rejectedBy || expired || sr.contradictsRejection(by) {
		sr.own.rejection = ""
		sr.emit(KindVouched, Info, by, "peer accepts this node as a member again")
	}
}

// contradictsRejection reports whether a peer's acceptance shows that the ancestor that has rejected this
// node missed its reinstatement. Without a reinstatement, it is the accepting peer that lacks a record.
func (sr *signedRecords) contradictsRejection(acceptor pki.ID) bool {
	e := sr.view.Get(acceptor)
	ancestor, isAncestor := sr.cfg.Chain.Place(sr.own.rejectedBy)
	if e == nil || !isAncestor || sr.sharesBranch(e.Chain, ancestor) {
		return false // a peer that was evicted together with this node would accept it too
	}
	reachesMostPeers := sr.isolatedRejection() == ""
	reinstated := sr.own.lost == "" && slices.ContainsFunc(sr.revocations.All(), sr.decidesOwnMembership)
	return reachesMostPeers && reinstated
}

// sharesBranch reports whether one revocation record below the link at index ancestor could evict both
// this node and the owner of other.
func (sr *signedRecords) sharesBranch(other pki.Chain, ancestor int) bool {
	links := sr.cfg.Chain.Links()
	for i := ancestor + 1; i < len(links); i++ {
		token, _ := sr.cfg.Chain.Token(i)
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
func (sr *signedRecords) decidesOwnMembership(s records.SignedRevocation) bool {
	i, inChain := sr.cfg.Chain.Place(s.Node)
	if s.Node.IsZero() {
		i, inChain = sr.cfg.Chain.PlaceOfToken(s.Token)
	}
	return inChain && slices.ContainsFunc(sr.cfg.Chain.Links()[:i+1], func(a pki.Admission) bool { return a.Nominator == s.Signer })
}

// outdateRejection forgets a rejection because the node's membership has changed. The peer that sent it may
// be stopped or evicted, and never accept a call. If the node is still evicted, its next call is rejected again.
func (sr *signedRecords) outdateRejection(now time.Time) {
	if sr.own.rejection != "" && sr.checkChain(now, sr.cfg.Chain) == nil {
		sr.own.rejection = ""
		sr.emit(KindVouched, Info, sr.own.rejectedBy, "this node's membership has been restored or renewed since the peer rejected it")
	}
}

// membership returns when this node's membership began and when it expires, in Unix seconds. See
// [Machine.Membership].
func (sr *signedRecords) membership() (from, until int64) {
	until, _ = sr.revocations.Set().Judge(sr.cfg.Chain) // whyEvicted reports the error
	return sr.cfg.Chain.IssuedAt(), until
}

// checkRenewal returns an error that explains why this node must not switch to a chain from another standing
// token, or nil if it can.
func (sr *signedRecords) checkRenewal(now time.Time, c pki.Chain) error {
	if _, standing := sr.cfg.Chain.StandingToken(); !standing && sr.checkChain(now, sr.cfg.Chain) == nil {
		return errors.New("this node's membership does not come from a standing token and does not expire")
	}
	if c.Mode() != sr.mode() {
		return fmt.Errorf("the token grants %s mode, but this node is in %s mode", c.Mode(), sr.mode())
	}
	if err := sr.checkChain(now, c); err != nil {
		return fmt.Errorf("members would reject this node: %w", err)
	}
	return nil
}

// renewMembership replaces the admission chain with a newer one, which the next member record carries.
func (sr *signedRecords) renewMembership(now time.Time, c pki.Chain) {
	sr.cfg.Chain = c
	sr.effects.Roles = true
	_, until := sr.membership()
	token, _ := c.StandingToken()
	sr.emit(KindMembership, Info, pki.ID{}, "renewed until %s with standing token %s",
		time.Unix(until, 0).UTC().Format(time.DateTime+" UTC"), token)
	sr.outdateRejection(now)
	sr.enforceOwn(now)
}

// whyEvicted returns why this node has lost its membership, or "" if it has not.
func (sr *signedRecords) whyEvicted(now time.Time) string {
	return cmp.Or(sr.own.lost, sr.ancestorRejection(now), sr.isolatedRejection())
}

// tokenExpiry returns when the standing token that admitted this node stops admitting others, or 0.
func (sr *signedRecords) tokenExpiry() int64 {
	token, ok := sr.cfg.Chain.StandingToken()
	if !ok {
		return 0
	}
	return lists.Find(sr.revocations.All(), func(r records.SignedRevocation) bool {
		return r.Token == token && !r.Out && r.Signer.ID() == sr.cfg.Chain.Nominator()
	}).Joins
}
