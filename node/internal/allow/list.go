// Package allow decides whether a member may use a route, forward, handler or Go service. All of them
// call [List.Check], so that an allow list means the same everywhere.
//
// The state machine uses this package, so it must not do I/O or read a clock.
package allow

import (
	"errors"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Everyone is the entry that matches every member.
const Everyone = "*"

// The reasons for a denial.
var (
	ErrNotListed = errors.New("the sender is not in the allow list")
	ErrEvictedID = errors.New("the sender has joined again, but its ID is evicted")
)

// A Member is what a node knows about a member when it checks a list.
type Member struct {
	ID pki.ID

	// EvictedAt is the time of the latest eviction that the ID has evaded by joining again, in Unix
	// milliseconds. It is 0 if there is none.
	EvictedAt int64
}

// ParseEntry reads an entry of the form ID or ID@TIME. The second form allows the ID again after an
// eviction: it disregards the evictions up to that time.
func ParseEntry(entry string) (m Member, err error) {
	id, at, again := strings.Cut(entry, "@")
	if m.ID, err = pki.ParseID(id); err != nil || !again {
		return m, err
	}
	t, err := time.Parse(time.RFC3339, at)
	m.EvictedAt = t.UnixMilli()
	return m, err
}

// A List is an allow list that is ready to be checked. The zero value allows no one.
type List struct {
	everyone bool
	ids      map[pki.ID]int64 // the latest eviction to disregard
}

// A Source is an allow list as it is configured, which is a config.AllowList.
type Source interface {
	IsSet() bool
	Entries() []string
}

// Of returns the list that s describes. An invalid entry matches no one.
func Of(s Source) List {
	l := List{everyone: !s.IsSet(), ids: map[pki.ID]int64{}}
	for _, entry := range s.Entries() {
		if m, err := ParseEntry(entry); err == nil {
			l.ids[m.ID] = max(l.ids[m.ID], m.EvictedAt)
		}
		l.everyone = l.everyone || entry == Everyone
	}
	return l
}

// Check returns nil if the list allows m, and otherwise [ErrNotListed] or [ErrEvictedID].
func (l List) Check(m Member) error {
	switch disregarded, listed := l.ids[m.ID]; {
	case l.everyone:
		return nil
	case !listed:
		return ErrNotListed
	case m.EvictedAt > disregarded:
		return ErrEvictedID
	}
	return nil
}

// Matches reports whether an entry matches the ID, regardless of evictions.
func (l List) Matches(id pki.ID) bool { return l.Check(Member{ID: id}) == nil }
