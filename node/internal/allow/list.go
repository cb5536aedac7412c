// Package allow decides whether a member may use a route, forward, handler or Go service. All of them
// call [List.Check], so that an allow list means the same everywhere.
//
// The state machine uses this package, so it must not do I/O or read a clock.
package allow

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Everyone is the entry that matches every member.
const Everyone = "*"

// RolePrefix starts an entry that matches the members that hold a role.
const RolePrefix = "role:"

// The reasons for a denial.
var (
	ErrNotListed = errors.New("the sender is not in the allow list")
	ErrEvictedID = errors.New("the sender has joined again, but its ID is evicted")

	// ErrUnsynchronized is temporary, and means that the node may lack a record that decides.
	ErrUnsynchronized = errors.New("the node has just started or resumed, and is still fetching evictions and grants")
)

// A Member is what a node knows about a member when it checks a list.
type Member struct {
	ID pki.ID

	// EvictedAt is the time of the latest eviction that the ID has evaded by joining again, in Unix
	// milliseconds. It is 0 if there is none.
	EvictedAt int64

	Roles          pki.Roles
	Unsynchronized bool // the node has not fetched the grants that it missed, so Roles does not count
}

// ParseEntry reads an entry of the form ID or ID@TIME. The second form allows the ID again after an
// eviction: it disregards the evictions up to that time. That decision is part of the entry, not state of the node, so
// it is visible, applies to one rule, and ends with the next eviction.
func ParseEntry(entry string) (m Member, err error) {
	id, at, hasTime := strings.Cut(entry, "@")
	if m.ID, err = pki.ParseID(id); err != nil || !hasTime {
		return m, err
	}
	t, err := time.Parse(time.RFC3339, at)
	m.EvictedAt = t.UnixMilli()
	return m, err
}

// ParseRole returns the role in an entry of the form role:NAME. Ok is false for any other entry.
func ParseRole(entry string) (role string, ok bool) {
	role, ok = strings.CutPrefix(entry, RolePrefix)
	return role, ok && pki.CheckName(role) == nil
}

// A List is an allow list that is ready to be checked. The zero value allows no one.
type List struct {
	everyone bool
	ids      map[pki.ID]int64 // the latest eviction to disregard
	roles    []string
}

// A Source is an allow list as it is configured, which is a config.AllowList.
type Source interface {
	Entries() []string
}

// Of returns the list that s describes. An invalid entry matches no one.
func Of(s Source) List {
	l := List{ids: map[pki.ID]int64{}}
	for _, entry := range s.Entries() {
		if m, err := ParseEntry(entry); err == nil {
			l.ids[m.ID] = max(l.ids[m.ID], m.EvictedAt)
		}
		if role, ok := ParseRole(entry); ok && !slices.Contains(l.roles, role) {
			l.roles = append(l.roles, role)
		}
		l.everyone = l.everyone || entry == Everyone
	}
	return l
}

// Check returns nil if an entry matches m, and otherwise [ErrNotListed], [ErrEvictedID] or
// [ErrUnsynchronized]. A role belongs to the member's present chain, so an evicted ID can hold one.
func (l List) Check(m Member) error {
	disregarded, listed := l.ids[m.ID]
	allowedByID := listed && m.EvictedAt <= disregarded
	switch {
	case l.everyone || allowedByID:
		return nil
	case m.Unsynchronized && len(l.roles) > 0:
		return ErrUnsynchronized
	case slices.ContainsFunc(l.roles, m.Roles.Has):
		return nil
	case listed:
		return ErrEvictedID
	}
	return ErrNotListed
}

// Roles returns the roles that the list names, or none if it allows everyone.
func (l List) Roles() []string {
	if l.everyone {
		return nil
	}
	return l.roles
}

// IDs returns the IDs that the list names, in no particular order.
func (l List) IDs() iter.Seq[pki.ID] { return maps.Keys(l.ids) }

// Accepts returns a clause that names the list's roles, to follow "the allow list" in a denial, or "".
func (l List) Accepts() string {
	if len(l.Roles()) == 0 {
		return ""
	}
	return ", which accepts " + RolePrefix + strings.Join(l.roles, " or "+RolePrefix)
}

// Matches reports whether an entry matches the ID, regardless of evictions.
func (l List) Matches(id pki.ID) bool { return l.Check(Member{ID: id}) == nil }
