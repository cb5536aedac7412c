package api

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui"
)

// A PeerFilter selects the peers that have a value for a key.
type PeerFilter struct{ Key, Value string }

// FilterKeys maps each filter key to its valid values, or to nil if it takes free text or a pattern.
var FilterKeys = map[string][]string{
	"state":       States,
	"mode":        {ModeServer, ModeClient},
	"reason":      {"stalled", "silent"},
	"name":        nil,
	"serves":      nil,
	"via":         nil,
	TagFilterKey:  nil,
	RoleFilterKey: nil,
	"group":       {"A", "B", "C", "D", "E", "F", "G", "H"},
	Unreachable:   {"true", "false"},
}

// ParseFilter parses KEY:VALUE.
func ParseFilter(text string) (PeerFilter, error) {
	key, value, ok := strings.Cut(text, ":")
	if !ok || value == "" {
		return PeerFilter{}, cli.WrongUsage(fmt.Sprintf("invalid filter %q: expected KEY:VALUE", text),
			"try --filter state:alive")
	}
	values, known := FilterKeys[key]
	if !known {
		return PeerFilter{}, cli.WrongChoice("filter key", key, cli.KeysOf(FilterKeys))
	}
	if values != nil && !slices.Contains(values, value) {
		return PeerFilter{}, cli.WrongChoice(key, value, values)
	}
	if key == TagFilterKey {
		return PeerFilter{key, value}, checkTagFilter(value)
	}
	if key == "name" || key == "via" {
		value = naming.FoldName(value)
	}
	// Matching against an empty string only checks the syntax of the pattern.
	if _, err := path.Match(value, ""); err != nil {
		return PeerFilter{}, cli.WrongUsage(fmt.Sprintf("filter %q: malformed pattern", text), "")
	}
	return PeerFilter{key, value}, nil
}

// TagFilterKey is the key that filters by tag: tag:zone=eu, or tag:zone for any value.
const TagFilterKey = "tag"

// RoleFilterKey is the key that filters by the roles that the local node has verified.
const RoleFilterKey = "role"

// FiltersUseRoles reports whether any of the filters selects by role.
func FiltersUseRoles(filters []PeerFilter) bool {
	return slices.ContainsFunc(filters, func(f PeerFilter) bool { return f.Key == RoleFilterKey })
}

// checkTagFilter validates the value of a tag filter, which is KEY=VALUE or only KEY.
func checkTagFilter(text string) error {
	if !strings.Contains(text, "=") {
		text += "="
	}
	if err := pki.CheckTag(text); err != nil {
		return cli.WrongUsage(err.Error(), "try --filter tag:zone=eu, or tag:zone for any value")
	}
	return nil
}

// ParseTagFilters parses the filters of a command that selects only by tag or role.
func ParseTagFilters(texts []string) ([]PeerFilter, error) {
	var filters []PeerFilter
	for _, text := range texts {
		if key, _, _ := strings.Cut(text, ":"); key != TagFilterKey && key != RoleFilterKey {
			return nil, cli.WrongUsage(fmt.Sprintf("invalid filter %q: expected tag:KEY=VALUE", text),
				"try --filter tag:zone=eu")
		}
		f, err := ParseFilter(text)
		if err != nil {
			return nil, err
		}
		filters = append(filters, f)
	}
	return filters, nil
}

// fits reports whether the filter selects p.
func (f PeerFilter) fits(p PeerView) bool {
	switch f.Key {
	case "state":
		return p.State == f.Value
	case "mode":
		return p.Mode == f.Value
	case "reason":
		return p.Reason == f.Value
	case "group":
		return p.Group == f.Value
	case "via":
		return p.Via != "" && f.matches(p.Via)
	case Unreachable:
		return fmt.Sprint(p.Unreachable) == f.Value
	case RoleFilterKey:
		return slices.ContainsFunc(p.Roles, f.matches)
	case TagFilterKey:
		key, value, hasValue := strings.Cut(f.Value, "=")
		actual, ok := p.Tags[key]
		return ok && (!hasValue || actual == value)
	case "serves":
		return slices.ContainsFunc(p.Serves, f.matches)
	}
	return f.matches(p.Name) // the only remaining key is "name"
}

// matches reports whether text matches the filter's pattern.
func (f PeerFilter) matches(text string) bool {
	fits, err := path.Match(f.Value, text)
	return fits && err == nil
}

// SelectPeers returns the peers that match every filter.
func SelectPeers(peers []PeerView, filters []PeerFilter) []PeerView {
	return cli.Matching(peers, func(p PeerView) bool {
		return !slices.ContainsFunc(filters, func(f PeerFilter) bool { return !f.fits(p) })
	})
}

// DashboardFilter parses a filter of g2g peers for the dashboard.
func DashboardFilter(term string) (tui.Match, error) {
	f, err := ParseFilter(term)
	if err != nil {
		return nil, cli.WithHint(err)
	}
	return func(p *adminpb.Peer) bool { return f.fits(PeerOf(p)) }, nil
}
