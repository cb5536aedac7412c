package cmd

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

// A filter keeps the peers whose value under a key fits.
type filter struct{ key, value string }

// filterKeys are what peers can be filtered by, with the values that are possible (none: free text, * stands for any).
var filterKeys = map[string][]string{
	"state":         api.States,
	"mode":          {api.ModeServer, api.ModeClient},
	"reason":        {"stalled", "silent"},
	"name":          nil,
	"serves":        nil,
	"via":           nil,
	tagKey:          nil,
	"group":         {"A", "B", "C", "D", "E", "F", "G", "H"},
	api.Unreachable: {"true", "false"},
}

// parseFilter reads KEY:VALUE.
func parseFilter(text string) (filter, error) {
	key, value, ok := strings.Cut(text, ":")
	if !ok || value == "" {
		return filter{}, cli.WrongUsage(fmt.Sprintf("invalid filter %q: expected KEY:VALUE", text),
			"try --filter state:alive")
	}
	values, known := filterKeys[key]
	if !known {
		return filter{}, cli.WrongChoice("filter key", key, cli.KeysOf(filterKeys))
	}
	if values != nil && !slices.Contains(values, value) {
		return filter{}, cli.WrongChoice(key, value, values)
	}
	if key == tagKey {
		return filter{key, value}, checkTagFilter(value)
	}
	if _, err := path.Match(value, ""); err != nil {
		return filter{}, cli.WrongUsage(fmt.Sprintf("filter %q: malformed pattern", text), "")
	}
	return filter{key, value}, nil
}

// tagKey is the filter by tags: tag:zone=eu, or tag:zone for any value.
const tagKey = "tag"

func checkTagFilter(text string) error {
	if !strings.Contains(text, "=") {
		text += "="
	}
	if err := pki.CheckTag(text); err != nil {
		return cli.WrongUsage(err.Error(), "try --filter tag:zone=eu, or tag:zone for any value")
	}
	return nil
}

// parseTagFilters reads the filters of a command that chooses by tags alone.
func parseTagFilters(texts []string) ([]filter, error) {
	var filters []filter
	for _, text := range texts {
		if key, _, _ := strings.Cut(text, ":"); key != tagKey {
			return nil, cli.WrongUsage(fmt.Sprintf("invalid filter %q: expected tag:KEY=VALUE", text),
				"try --filter tag:zone=eu")
		}
		f, err := parseFilter(text)
		if err != nil {
			return nil, err
		}
		filters = append(filters, f)
	}
	return filters, nil
}

func (f filter) fits(p api.PeerView) bool {
	switch f.key {
	case "state":
		return p.State == f.value
	case "mode":
		return p.Mode == f.value
	case "reason":
		return p.Reason == f.value
	case "group":
		return p.Group == f.value
	case "via":
		return p.Via != "" && f.matches(p.Via)
	case api.Unreachable:
		return fmt.Sprint(p.Unreachable) == f.value
	case tagKey:
		key, value, exact := strings.Cut(f.value, "=")
		have, ok := p.Tags[key]
		return ok && (!exact || have == value)
	}
	if f.key == "serves" {
		return slices.ContainsFunc(p.Serves, f.matches)
	}
	return f.matches(p.Name)
}

// matches holds a text against the pattern.
func (f filter) matches(text string) bool {
	fits, err := path.Match(f.value, text)
	return fits && err == nil
}

// choose keeps the peers that fit every filter.
func choose(peers []api.PeerView, filters []filter) []api.PeerView {
	return api.Matching(peers, func(p api.PeerView) bool {
		return !slices.ContainsFunc(filters, func(f filter) bool { return !f.fits(p) })
	})
}
