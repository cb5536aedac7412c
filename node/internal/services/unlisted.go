package services

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/text"
)

// Unlisted returns the routes, forwards and handlers that serve no one because they lack an allow list. Such rules are
// not an error in a configuration, because a node that refused to start could lock its operator out.
func Unlisted(c *config.Config) (unlisted []core.Unlisted) {
	for _, r := range rulesOf(c) {
		if !r.hasList {
			unlisted = append(unlisted, r.Unlisted)
		}
	}
	return unlisted
}

// CheckListsKept returns an error if a rule has an allow list in before, and none in after. That is more likely an
// outdated copy of the configuration than a request to cut off everyone.
func CheckListsKept(before, after *config.Config) error {
	oldRules := rulesOf(before)
	alreadyUnlisted := Unlisted(before)
	for _, u := range Unlisted(after) {
		isSame := func(old core.Unlisted) bool { return old.Rule == u.Rule }
		existed := slices.ContainsFunc(oldRules, func(old rule) bool { return isSame(old.Unlisted) })
		if existed && !slices.ContainsFunc(alreadyUnlisted, isSame) {
			return fmt.Errorf("%s has lost its allow list; put the list back, or write allow = [] for no one", u.Rule)
		}
	}
	return nil
}

// A rule is a route, a forward or a handler.
type rule struct {
	core.Unlisted // how to report the rule if it has no list
	hasList       bool
}

func rulesOf(c *config.Config) (rules []rule) {
	for _, r := range c.Routes {
		u := core.Unlisted{Setting: "route", Rule: "the route for " + r.Service, Command: allowCommand("route", r.Service)}
		rules = append(rules, rule{u, r.Allow.IsSet()})
	}
	for _, f := range c.Forwards {
		// The address keeps the command from widening the lists of the service's other forwards.
		command := allowCommand("forward", f.Service) + " --listen " + text.ShellWord(f.Address)
		u := core.Unlisted{Setting: "forward", Rule: "the forward for " + f.Service + " at " + f.Address, Command: command}
		rules = append(rules, rule{u, f.Allow.IsSet()})
	}
	for i, h := range c.On {
		events := strings.Join(h.Event, ",")
		command := allowCommand("handler", events)
		if countHandlers(c.On, events) > 1 {
			command += fmt.Sprintf(" --number %d", countHandlers(c.On[:i+1], events))
		}
		u := core.Unlisted{Setting: "on", Rule: "the handler for " + events + " (" + h.Run[0] + ")", Command: command}
		if servesAndObserves(h) {
			u.Caveat = "with a role, the handler misses the events of all other members, so first give those events a handler of their own"
		}
		rules = append(rules, rule{u, h.AllowList().IsSet()})
	}
	return rules
}

// servesAndObserves reports whether h runs both on request and for events about members. One list selects the members of both.
func servesAndObserves(h config.Handler) bool {
	// Only a handler that runs on request needs a list.
	serves := func(event string) bool { return !config.Handler{Event: []string{event}}.AllowList().IsSet() }
	observes := func(event string) bool { return event == "*" || !serves(event) }
	return slices.ContainsFunc(h.Event, serves) && slices.ContainsFunc(h.Event, observes)
}

func allowCommand(kind, subject string) string {
	return "g2g " + kind + " allow " + text.ShellWord(subject) + " role:ROLE"
}

// countHandlers counts the handlers among which g2g handler allow chooses when it is given events.
func countHandlers(handlers []config.Handler, events string) (n int) {
	for _, h := range handlers {
		if slices.Contains(h.Event, events) || strings.Join(h.Event, ",") == events {
			n++
		}
	}
	return n
}
