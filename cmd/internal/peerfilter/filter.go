// Package peerfilter parses and applies the KEY:VALUE filters that select peers in commands and in
// the dashboard. It never calls a node.
package peerfilter

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/spelling"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/tui"
)

// A Filter selects the peers that have a value for a key.
type Filter struct{ Key, Value string }

// Keys maps each filter key to its valid values, or to nil if it takes free text or a pattern.
var Keys = map[string][]string{
	"state":         api.States,
	"mode":          {api.ModeServer, api.ModeClient},
	"reason":        {"stalled", "silent"},
	"name":          nil,
	"serves":        nil,
	"via":           nil,
	TagKey:          nil,
	RoleKey:         nil,
	"group":         {"A", "B", "C", "D", "E", "F", "G", "H"},
	api.Unreachable: {"true", "false"},
}

// Parse parses KEY:VALUE.
func Parse(text string) (Filter, error) {
	key, value, ok := strings.Cut(text, ":")
	if !ok || value == "" {
		return Filter{}, cli.WrongUsage(fmt.Sprintf("invalid filter %q: expected KEY:VALUE", text),
			"try --filter state:alive")
	}
	values, known := Keys[key]
	if !known {
		return Filter{}, cli.WrongChoice("filter key", key, cli.KeysOf(Keys))
	}
	if values != nil && !slices.Contains(values, value) {
		return Filter{}, cli.WrongChoice(key, value, values)
	}
	if key == TagKey {
		return Filter{key, value}, checkTagFilter(value)
	}
	if key == "name" || key == "via" {
		value = spelling.FoldName(value)
	}
	// Matching against an empty string only checks the syntax of the pattern.
	if _, err := path.Match(value, ""); err != nil {
		return Filter{}, cli.WrongUsage(fmt.Sprintf("filter %q: malformed pattern", text), "")
	}
	return Filter{key, value}, nil
}

// TagKey is the key that filters by tag: tag:zone=eu, or tag:zone for any value.
const TagKey = "tag"

// RoleKey is the key that filters by the roles that the local node has verified.
const RoleKey = "role"

// UsesRoles reports whether any of the filters selects by role.
func UsesRoles(filters []Filter) bool {
	return slices.ContainsFunc(filters, func(f Filter) bool { return f.Key == RoleKey })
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

// ParseTags parses the filters of a command that selects only by tag or role.
func ParseTags(texts []string) ([]Filter, error) {
	var filters []Filter
	for _, text := range texts {
		if key, _, _ := strings.Cut(text, ":"); key != TagKey && key != RoleKey {
			return nil, cli.WrongUsage(fmt.Sprintf("invalid filter %q: expected tag:KEY=VALUE", text),
				"try --filter tag:zone=eu")
		}
		f, err := Parse(text)
		if err != nil {
			return nil, err
		}
		filters = append(filters, f)
	}
	return filters, nil
}

// fits reports whether the filter selects p.
func (f Filter) fits(p api.PeerView) bool {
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
	case api.Unreachable:
		return fmt.Sprint(p.Unreachable) == f.Value
	case RoleKey:
		return slices.ContainsFunc(p.Roles, f.matches)
	case TagKey:
		key, value, hasValue := strings.Cut(f.Value, "=")
		actual, ok := p.Tags[key]
		return ok && (!hasValue || actual == value)
	case "serves":
		return slices.ContainsFunc(p.Serves, f.matches)
	}
	return f.matches(p.Name) // the only remaining key is "name"
}

// matches reports whether text matches the filter's pattern.
func (f Filter) matches(text string) bool {
	fits, err := path.Match(f.Value, text)
	return fits && err == nil
}

// Select returns the peers that match every filter.
func Select(peers []api.PeerView, filters []Filter) []api.PeerView {
	return cli.Matching(peers, func(p api.PeerView) bool {
		return !slices.ContainsFunc(filters, func(f Filter) bool { return !f.fits(p) })
	})
}

// ForDashboard parses a filter of g2g peers for the dashboard.
func ForDashboard(term string) (tui.Match, error) {
	f, err := Parse(term)
	if err != nil {
		return nil, cli.WithHint(err)
	}
	return func(p *adminpb.Peer) bool { return f.fits(api.PeerOf(p)) }, nil
}
