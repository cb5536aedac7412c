package core

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// maxCachedChains limits the chains whose roles are cached for one set of grants.
const maxCachedChains = 8192

// maxPresented limits OwnGrants, so that they fit beside the largest headers that a forward passes on.
const maxPresented = 1 << 10

// publishedRoles is one published set of grants. It is immutable except for its cache.
type publishedRoles struct {
	set *records.GrantSet
	own []byte // see OwnGrants

	standing map[pki.ID]pki.Chain // the latest chains of the peers that joined with a standing token

	mu      sync.RWMutex
	byChain map[[sha256.Size]byte]pki.Roles
}

// publishRoles replaces the grants, and ends the calls that they no longer allow.
func (s *Self) publishRoles(machine *gossip.Machine) {
	next := &publishedRoles{set: machine.Roles(), byChain: map[[sha256.Size]byte]pki.Roles{}, standing: map[pki.ID]pki.Chain{}}
	chains := []pki.Chain{machine.MemberRecord().Chain} // for the streams that the node has opened to itself
	if m := s.Member(); m != nil {
		chains = append(chains, m.Registry.Chains()...) // a client-mode caller is rarely in the view
	}
	for _, e := range machine.Entries() {
		chains = append(chains, e.Chain)
	}

	// Find the latest chain of each member that has joined with a standing token.
	for _, c := range chains {
		if known := s.roles.Load().standing[c.Subject().ID()]; known.IssuedAt() > c.IssuedAt() {
			c = known // an old stream can outlive the connection that had the newer chain
		}
		if _, ok := c.StandingToken(); ok && c.IssuedAt() >= next.standing[c.Subject().ID()].IssuedAt() {
			next.standing[c.Subject().ID()] = c
		}
	}

	if own := wire.EncodeOwnGrants(next.set, machine.MemberRecord().Chain); len(own) <= maxPresented {
		next.own = own
	}

	old := s.roles.Swap(next)
	if machine.RolesSynchronized() && !s.RolesSynchronized() {
		close(s.rolesSynchronized)
	}
	if !old.set.IsEmpty() || !next.set.IsEmpty() { // otherwise, no call depends on a role
		// Publish a new order without waiting for OrderSpacing, so that clients choose their providers again at once.
		s.order.changed.Store(true)
		s.order.at = time.Time{}
		if s.Member() != nil {
			s.RecheckAccess()
		}
	}
}

// NoteCaller ends the streams that a member no longer has the roles for, if its new connection shows
// that it has switched to another standing token. It blocks on the event loop only in that case.
func (s *Self) NoteCaller(chain pki.Chain) {
	id := chain.Subject().ID()
	if _, standing := chain.StandingToken(); !standing || s.roles.Load().standing[id].Hash() == chain.Hash() {
		return
	}
	if slices.ContainsFunc(s.Member().Registry.Chains(), func(c pki.Chain) bool {
		return c.Subject() == chain.Subject() && c.IssuedAt() < chain.IssuedAt()
	}) {
		s.Loop.Post(func(_ time.Time, m *gossip.Machine) { s.publishRoles(m) })
	}
}

// HasGrants reports whether the node knows any grant.
func (s *Self) HasGrants() bool { return !s.roles.Load().set.IsEmpty() }

// NeedsFounder reports whether only the founder key can give a member the wanted roles.
func (s *Self) NeedsFounder(member pki.Chain, wanted pki.Roles) bool {
	return records.NeedsFounder(s.roles.Load().set, member, wanted)
}

// RolesOf returns the roles that the owner of a verified chain holds. It does not block.
func (s *Self) RolesOf(chain pki.Chain) pki.Roles {
	p := s.roles.Load()
	if p.set.IsEmpty() {
		return pki.Roles{}
	}
	p.mu.RLock()
	held, ok := p.byChain[chain.Hash()]
	p.mu.RUnlock()
	if ok {
		return held
	}
	held = p.set.Of(chain).Roles
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.byChain) >= maxCachedChains {
		clear(p.byChain)
	}
	p.byChain[chain.Hash()] = held
	return held
}

// remainingRoles is like RolesOf, but if the member has since switched to another standing token, it returns only the
// roles that both chains have. Otherwise, removing a role from the new token would not end the streams that the member
// opened with the old one.
func (s *Self) remainingRoles(id pki.ID, chain pki.Chain) pki.Roles {
	held := s.RolesOf(chain)
	if latest, ok := s.roles.Load().standing[id]; ok && latest.IssuedAt() > chain.IssuedAt() {
		return held.Intersect(s.RolesOf(latest))
	}
	return held
}

// CurrentRoles is like remainingRoles, but returns no roles while the node is catching up.
func (s *Self) CurrentRoles(chain pki.Chain) pki.Roles {
	if !s.HasGrants() || !s.RolesSynchronized() || s.CatchingUp() {
		return pki.Roles{}
	}
	return s.remainingRoles(chain.Subject().ID(), chain)
}

// RolesSynchronized reports whether the node has fetched the grants that it missed before it started,
// or has stopped waiting for them.
func (s *Self) RolesSynchronized() bool { return base.IsClosed(s.rolesSynchronized) }

// AwaitRoles blocks until the node is a member and has caught up, which takes about 10 s at most from
// its start or from the end of a suspension.
func (s *Self) AwaitRoles(ctx context.Context) error {
	if s.RolesSynchronized() {
		return s.AwaitRecords(ctx, true)
	}
	select {
	case <-s.rolesSynchronized:
		return s.AwaitRecords(ctx, true)
	case <-s.Life.Stopping:
		return ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

// OwnGrants returns the grants that give this node its roles, or nil if it has none. A provider that
// has not received them yet passes them to LearnGrants. Callers must not modify the result.
func (s *Self) OwnGrants() []byte { return s.roles.Load().own }

// LearnGrants applies the grants that a caller has presented, if they are valid and new. It blocks on
// the event loop only in that case, and RolesOf reflects them when it returns.
func (s *Self) LearnGrants(ctx context.Context, caller pki.Chain, presented []byte) {
	if !s.RolesSynchronized() {
		return
	}
	newer, err := s.Member().Gate.CallerGrants(presented, caller, s.roles.Load().set)
	if err != nil || len(newer) == 0 {
		return
	}
	_ = s.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) { // if that fails, the caller is denied
		m.TakeCallerGrants(now, caller.Subject().ID(), newer)
		if m.Roles() != s.roles.Load().set {
			s.publishRoles(m)
		}
	})
}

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
