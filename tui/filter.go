package tui

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A Match reports whether a peer passes a filter.
type Match func(*adminpb.Peer) bool

// A ParseFilter parses a KEY:VALUE filter of g2g peers.
type ParseFilter func(term string) (Match, error)

// A peerFilter is a parsed list of terms. The zero value matches every peer.
type peerFilter struct {
	text  string
	terms []Match
	err   error // an invalid filter matches no peer
}

// newPeerFilter parses space-separated terms, all of which must match. A leading ! negates a term.
func newPeerFilter(text string, parse ParseFilter) peerFilter {
	f := peerFilter{text: text}
	for _, term := range filterTerms(text) {
		term, negated := strings.CutPrefix(term, "!")
		if term == "" {
			continue
		}
		match, err := parseTerm(term, parse)
		if err != nil {
			return peerFilter{text: text, err: err}
		}
		f.terms = append(f.terms, func(p *adminpb.Peer) bool { return match(p) != negated })
	}
	return f
}

var (
	quotedText = regexp.MustCompile(`"([^"]*)"`)
	filterTerm = regexp.MustCompile(`("[^"]*"|\S)+`)
)

// filterTerms splits a filter at the spaces outside double quotes, and removes the quotes.
func filterTerms(text string) []string {
	terms := filterTerm.FindAllString(text, -1)
	for i, term := range terms {
		terms[i] = quotedText.ReplaceAllString(term, "$1")
	}
	return terms
}

func (f peerFilter) matches(p *adminpb.Peer) bool {
	return f.err == nil && !slices.ContainsFunc(f.terms, func(match Match) bool { return !match(p) })
}

// parseTerm accepts the filters of g2g peers and the dashboard's shorthands for them.
func parseTerm(term string, parse ParseFilter) (Match, error) {
	key, value, keyed := strings.Cut(term, ":")
	key = strings.ToLower(key)
	lower := strings.ToLower(value)
	switch {
	case !keyed: // without a colon, key holds the whole term
		return nameContains(key), nil
	case key == "name" && !strings.ContainsAny(value, "*?["):
		return nameContains(lower), nil
	case key == "service":
		return func(p *adminpb.Peer) bool {
			return slices.Contains(p.GetServices(), lower) ||
				slices.ContainsFunc(health.Offers(p), func(o *adminpb.Offer) bool { return strings.EqualFold(o.GetService(), value) })
		}, nil
	case key == "state" && lower == "unreachable":
		key, value = lower, "true"
	case key == "state" && (lower == "stalled" || lower == "silent"):
		key, value = "reason", lower
	case key == "state", key == "mode", key == "role":
		value = lower
	case key == "group":
		value = strings.ToUpper(value)
	}
	return parse(key + ":" + value)
}

// nameContains returns a filter for the peers whose name contains the lowercase text, or whose ID starts with it.
func nameContains(text string) Match {
	return func(p *adminpb.Peer) bool {
		return strings.Contains(strings.ToLower(name(p)), text) || strings.HasPrefix(p.GetId(), text)
	}
}

// textMatches reports whether text contains every term of a filter, and none of the negated terms.
// A term role:NAME matches only roles, because anyone can put a role's name into the text.
func textMatches(text string, roles []string, filter string) bool {
	text = strings.ToLower(text)
	for _, term := range filterTerms(strings.ToLower(filter)) {
		term, negated := strings.CutPrefix(term, "!")
		key, value, keyed := strings.Cut(term, ":")
		if keyed {
			// Only the value of KEY:VALUE is searched for.
			term = value
		}
		found := strings.Contains(text, term)
		if keyed && key == "role" {
			found = slices.ContainsFunc(roles, func(role string) bool {
				matches, _ := path.Match(term, role) // a malformed pattern matches nothing
				return matches
			})
		}
		if term != "" && found == negated {
			return false
		}
	}
	return true
}
