package core

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// CheckList returns [ErrInvalid] unless a list that the program has passed is set and valid.
func CheckList(list config.AllowList) error {
	err := list.Validate()
	if !list.IsSet() {
		err = errors.New(`an allow list is required, such as node.Allow("role:web"), or node.Allow("*") for every member`)
	}
	if err != nil {
		return Also(err, ErrInvalid)
	}
	return nil
}

// Authorize returns nil if the owner of chain is a member that the list allows. Otherwise, the error
// says that it has lost its membership, or is one of those of [allow.List.Check].
func (s *Self) Authorize(list config.AllowList, chain pki.Chain) error {
	if err := s.CheckMembership(chain); err != nil {
		return err
	}
	return allow.Of(list).Check(s.Identify(chain.Subject().ID(), chain))
}

// CheckSender returns an error if the owner of chain has lost its membership, and [allow.ErrEvictedID] if it has evaded
// an eviction by joining again. It returns nil for a nil chain.
func (s *Self) CheckSender(chain *pki.Chain) error {
	if chain == nil {
		return nil
	}
	return s.Authorize(config.Allow(chain.Subject().ID().String()), *chain)
}

// CheckMembership returns an error if the chain is evicted or has expired.
func (s *Self) CheckMembership(chain pki.Chain) error {
	ends, err := s.Trust().Revocations.Judge(chain)
	if err == nil {
		err = pki.Over(ends, time.Now())
	}
	if err != nil {
		return fmt.Errorf("the sender is no longer a member: %w", err)
	}
	return nil
}

// Identify returns what allow lists need to know about a member. If chain is zero, the member must be
// in the query order or a last resort. It does not block.
func (s *Self) Identify(id pki.ID, chain pki.Chain) allow.Member {
	// The flag is read before the roles, so that roles from before the synchronization never count as synchronized.
	member := allow.Member{ID: id, Unsynchronized: !s.RolesSynchronized()}
	if chain.IsZero() {
		order := s.order.now.Load()
		member.EvictedAt = order.evictedAt[id]
		member.Roles = s.RolesOf(order.chains[id])
		return member
	}
	member.EvictedAt = s.history.Load().EvictedAt(id, chain)
	member.Roles = s.remainingRoles(id, chain)
	// This node trusts itself and its ancestors, so their evictions count without proof.
	if m, set := s.Member(), s.Trust().Revocations; m != nil && set.Names(id) {
		if e, ok := errors.AsType[*pki.Eviction](set.JudgeSender(m.Chain(), chain)); ok {
			member.EvictedAt = max(member.EvictedAt, allow.SignedAt(e.Revocation))
		}
	}
	return member
}
