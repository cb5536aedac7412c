package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// AnyMember is the entry of an [AllowList] that matches every member.
const AnyMember = "*"

// MaxAllow is the maximum number of entries in an [AllowList].
const MaxAllow = 256

// An AllowList names the members that may call a service, or that may provide one to a forward.
// The zero value stands for an absent list, and allows no one. AllowLists are comparable.
type AllowList struct {
	set     bool
	entries string // escaped, and each followed by a space
}

// Allow returns a list of node IDs, of roles in the form role:NAME, or of [AnyMember].
// With no entries, it allows no one.
//
// A list refuses an ID that was evicted and has joined again. An entry of the form ID@TIME, with a
// time in RFC 3339 format, disregards the evictions up to that time.
func Allow(entries ...string) AllowList {
	var b strings.Builder
	for _, entry := range entries {
		b.WriteString(url.PathEscape(entry) + " ")
	}
	return AllowList{set: true, entries: b.String()}
}

// IsSet reports whether the list is present, which it is even if it is empty.
func (a AllowList) IsSet() bool { return a.set }

// Entries returns the entries that were passed to [Allow].
func (a AllowList) Entries() (entries []string) {
	for escaped := range strings.SplitAfterSeq(a.entries, " ") {
		if escaped != "" {
			entry, _ := url.PathUnescape(strings.TrimSuffix(escaped, " ")) // Allow escaped it
			entries = append(entries, entry)
		}
	}
	return entries
}

// Validate returns an error unless every entry is a full node ID, role:NAME or [AnyMember]. Names and
// tags are not accepted, because each member chooses its own.
func (a AllowList) Validate() error {
	entries := a.Entries()
	if len(entries) > MaxAllow {
		return fmt.Errorf("allow has too many entries: %d (limit %d)", len(entries), MaxAllow)
	}
	for _, entry := range entries {
		switch m, err := allow.ParseEntry(entry); {
		case err == nil || entry == AnyMember:
		case strings.HasPrefix(entry, allow.RolePrefix):
			if err := pki.CheckName(strings.TrimPrefix(entry, allow.RolePrefix)); err != nil {
				return fmt.Errorf("allow entry %s: role %w", quoted(entry), err)
			}
		// The ID was parsed, so the error must be in the time that follows it.
		case !m.ID.IsZero():
			return fmt.Errorf("allow entry for %s: what follows @ is not a time such as 2026-01-02T15:04:05Z", m.ID.Short())
		default:
			return fmt.Errorf(`allow entry %s is not a full node ID, role:NAME or "*"`, quoted(entry))
		}
	}
	return nil
}

// postdated returns the entries that disregard evictions up to a time that has not come yet.
func (a AllowList) postdated(now time.Time) []string {
	return slices.DeleteFunc(a.Entries(), func(entry string) bool {
		m, err := allow.ParseEntry(entry)
		return err != nil || m.EvictedAt <= now.Add(pki.Tolerance).UnixMilli()
	})
}

// IDs returns the members that the list names. If everyone is true, it allows all members.
func (a AllowList) IDs() (ids []pki.ID, everyone bool) {
	entries := a.Entries()
	if slices.Contains(entries, AnyMember) {
		return nil, true
	}
	for _, entry := range entries {
		if m, err := allow.ParseEntry(entry); err == nil {
			ids = append(ids, m.ID)
		}
	}
	return ids, false
}

// Roles returns the roles that the list names, or none if it allows all members.
func (a AllowList) Roles() []string { return allow.Of(a).Roles() }

// Matcher returns a function that reports whether an entry matches a member. It does not consider
// evictions or roles.
func (a AllowList) Matcher() func(pki.ID) bool { return allow.Of(a).Matches }
