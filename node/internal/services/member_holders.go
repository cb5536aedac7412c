package services

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/pki"
)

// holdersOf returns the members that a list accepts, among those in the records and those that it names. Any valid chain of
// a member counts, not only its latest, because a nominator could otherwise hide a member behind a chain without roles.
func (s *Services) holdersOf(list allow.List, records []records.Admission) sockets.Holders {
	holders := sockets.Holders{}
	known := map[pki.ID]bool{}
	for _, r := range records {
		id := r.Chain.Subject().ID()
		known[id] = known[id] || r.Used()
		if !s.accepts(list, r.Chain) {
			continue
		}

		h, seen := holders[id]
		if !seen {
			h = sockets.Holder{ID: id, Joined: r.Chain.IssuedAt(), Self: id == s.Self.ID(), Client: true, Standing: true}
		}
		h.Name = cmp.Or(r.Name, h.Name)
		h.Joined = min(h.Joined, r.Chain.IssuedAt())
		h.Client = h.Client && r.Chain.Mode() == pki.Client
		h.Standing = h.Standing && r.Standing()
		h.Running = h.Running || r.Running
		holders[id] = h
	}

	// An ID in the list has its address before the node has heard of the member.
	for id := range list.IDs() {
		if _, found := holders[id]; !found && !known[id] {
			holders[id] = sockets.Holder{ID: id}
		}
	}
	return holders
}

// accepts reports whether a list accepts the owner of a chain, which must be neither evicted nor expired. While the node
// catches up, it uses the saved grants. That only decides where to listen, because each connection checks the list again.
func (s *Services) accepts(list allow.List, chain pki.Chain) bool {
	member := s.Self.Identify(chain.Subject().ID(), chain)
	member.Unsynchronized = false
	return list.Check(member) == nil && s.Self.CheckMembership(chain) == nil
}

// hashGrants identifies the grants that can give one of the roles in the lists. It changes when a role is given to a member or
// a token, and when a token with a role is first used.
func hashGrants(set *records.GrantSet, lists proxy.MemberLists) (hash uint64) {
	var wanted []string
	for _, list := range lists {
		wanted = append(wanted, list.Roles()...)
	}

	for _, g := range set.All() {
		// A signer without the authority must not be able to make other nodes query the whole network.
		gives := func(role string) bool {
			return g.Roles.Has(role) && (g.SignerChain.IsZero() || set.Of(g.SignerChain).MayGrant.Has(role))
		}
		if slices.ContainsFunc(wanted, gives) {
			hash += g.Hash()
		}
	}
	return hash
}
