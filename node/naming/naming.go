// Package naming decides which member a name, an ID or an ID prefix refers to. Commands and the node both ask it, so that
// a name means the same everywhere. It also measures how near a misspelled name is.
// This package is not meant for programs to import.
//
// Members choose their own names. A name is therefore ambiguous while two members have or had it, even if one of them is
// absent. Otherwise, any member could wait for another to stop, and take over its name.
//
// The package must not look for members. Its callers supply those that they know.
package naming

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/pki"
)

// A State says whether a member runs.
type State int

// The states.
const (
	Absent State = iota
	Running
	Removed // evicted or expired
)

// A Member holds what decides whether a text refers to a member.
type Member struct {
	ID     string
	Name   string
	Former []string // the other names that it has had
	State  State
	Seen   int64 // larger for a member that was seen later

	// Issuer is the issuer of the standing token that the membership depends on. It is empty for a permanent member.
	Issuer string
	Roles  []string // sorted
}

// Is reports whether text is the member's present name, its ID or a prefix of that. A former name can make a text
// ambiguous, but must not select a member.
func (m Member) Is(text string) bool { return m.Name == text || m.ID == text || m.hasPrefix(text) }

func (m Member) hasPrefix(text string) bool {
	id, err := pki.ParseID(m.ID)
	return err == nil && id.HasPrefix(text)
}

// replaces reports whether m can be the replacement of old, as a pod is of the previous one. The tokens need not be the
// same, because a renewal issues another.
func (m Member) replaces(old Member) bool {
	return old.State == Absent && m.Issuer != "" && m.Issuer == old.Issuer && slices.Equal(m.Roles, old.Roles)
}

// A Rule says which namesakes yield to another.
type Rule int

// The rules.
const (
	// Strict lets no namesake yield. It is for a change that can concern an evicted member.
	Strict Rule = iota

	// Access lets evicted and expired namesakes yield. It is for granting and removing access.
	Access

	// Connect is like Access, but absent members of standing tokens also yield to their replacement.
	Connect

	// Describe lets every namesake yield to a running one, or else to the one that was seen last. It is only for showing
	// a member's state.
	Describe
)

// Match returns the elements of known that text can refer to under a rule. Several results mean that the text is
// ambiguous. A single one may only have had the name; see [Member.Is]. The text must have passed FoldName.
func Match[T any](known []T, describe func(T) Member, text string, rule Rule) []T {
	var found []match
	for i, element := range known {
		if m := describe(element); m.Is(text) || slices.Contains(m.Former, text) {
			found = append(found, match{Member: m, index: i})
		}
	}

	// No member yields its ID.
	if !slices.ContainsFunc(found, func(m match) bool { return m.hasPrefix(text) }) {
		found = narrow(found, text, rule)
	}

	var elements []T
	for _, m := range found {
		elements = append(elements, known[m.index])
	}
	return elements
}

// A match is a member with its position among the known ones.
type match struct {
	Member
	index int
}

// narrow removes the namesakes that yield under a rule.
func narrow(namesakes []match, name string, rule Rule) []match {
	if len(namesakes) < 2 || rule == Strict {
		return namesakes
	}

	if rule == Describe {
		if running := filter(namesakes, func(m match) bool { return m.State == Running }); len(running) > 0 {
			return running
		}
		return []match{latest(namesakes)}
	}

	members := filter(namesakes, func(m match) bool { return m.State != Removed })
	switch {
	case len(members) == 0 && rule == Connect: // none can be reached, so there is nothing for the user to choose
		return []match{latest(namesakes)}
	case len(members) == 0:
		return namesakes
	case rule == Connect:
		return withoutReplaced(members, name)
	}
	return members
}

// withoutReplaced removes the members that the latest holder of the name has replaced. That holder may be absent too, so
// that a name is not ambiguous between two pods.
func withoutReplaced(members []match, name string) []match {
	holders := filter(members, func(m match) bool { return m.Name == name })
	if len(holders) == 0 {
		return members
	}
	successor := latest(holders)
	return filter(members, func(m match) bool { return m.index == successor.index || !successor.replaces(m.Member) })
}

// latest returns a running member, or else the one that was seen last. The list must not be empty.
func latest(members []match) match {
	if i := slices.IndexFunc(members, func(m match) bool { return m.State == Running }); i >= 0 {
		return members[i]
	}
	return slices.MaxFunc(members, func(a, b match) int { return cmp.Compare(a.Seen, b.Seen) })
}

func filter(members []match, keep func(match) bool) []match {
	return slices.DeleteFunc(slices.Clone(members), func(m match) bool { return !keep(m) })
}
