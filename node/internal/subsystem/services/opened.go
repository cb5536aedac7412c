package services

import (
	"maps"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/config"
)

// WarnOpened logs each service or event that was restricted before a reload, and has gained a rule for
// every member. An absent list allows everyone, so deleting one line has that effect.
func (s *Services) WarnOpened(before, after *config.Config) {
	wasOpen, wasRestricted := countRules(before)
	open, restricted := countRules(after)
	for _, r := range slices.Sorted(maps.Keys(wasRestricted)) {
		// A query that has lost its restricted handlers now goes to an open handler for all queries.
		fallsBack := strings.HasPrefix(r, queryRule) && restricted[r] == 0 && open[queryRule+"*"] > 0
		if open[r] > wasOpen[r] || fallsBack {
			s.warnOpen(r)
		}
	}
}

func (s *Services) warnOpen(rule string) {
	s.Log.Warn("a restricted rule now allows every member", "rule", rule)
}

// queryRule is the prefix of the keys that countRules uses for the handlers of queries.
const queryRule = "handler query:"

// countRules counts the routes, forwards and handlers of each service or event. Open has the rules that allow every
// member, and restricted has the others.
func countRules(c *config.Config) (open, restricted map[string]int) {
	byOpenness := map[bool]map[string]int{true: {}, false: {}}
	for _, kind := range []config.RuleKind{config.Route, config.Forward} {
		for _, p := range c.Rules(kind) {
			byOpenness[isOpen(p.Allow)][string(kind)+" "+p.Name()]++
		}
	}
	for _, h := range c.On {
		for _, event := range h.Event {
			if !strings.HasPrefix(event, "query") {
				byOpenness[isOpen(h.AllowList())]["handler "+event]++
			}
		}
		for _, name := range h.Queries() {
			byOpenness[isOpen(h.AllowList())][queryRule+name]++
		}
	}
	return byOpenness[true], byOpenness[false]
}

// isOpen reports whether list allows every member.
func isOpen(list config.AllowList) bool {
	_, everyone := list.IDs()
	return everyone
}
