package sim

import (
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// action parses the rest of an "at" line.
func (p *parser) action() {
	// Keep the word with the time for the error below. If there is none, p.duration fails first.
	when := p.line[:min(1, len(p.line))]
	a := Action{At: p.duration(0, MaxLength)}
	if n := len(p.plan.Actions); n > 0 && a.At < p.plan.Actions[n-1].At {
		p.fail(when[0], "actions must be in chronological order: %s is listed after %s", when[0].text, p.plan.Actions[n-1].At)
	}
	a.Text = strings.Join(lists.Map(p.line, func(w word) string { return w.text }), " ")
	verb := p.take("an action")
	a.Verb = verb.text
	read := p.verbs(&a)[verb.text]
	if read == nil {
		p.fail(verb, "unknown action %q", verb.text)
	}
	read()
	p.plan.Actions = append(p.plan.Actions, a)
}

// verbs maps each action to the parser of its arguments.
func (p *parser) verbs(a *Action) map[string]func() {
	who := func() { a.Who = p.who() }
	return map[string]func(){
		"broadcast": who, "kill": who, "stall": who, "continue": who, "restart": who, "leave": who, "split": who, "cut": who,
		"heal": func() {}, "measure": func() {},
		"join":     func() { p.join(a) },
		"turnover": func() { a.Every = p.duration(minLife, MaxLength) },
		"stop":     func() { who(); p.timing(a) },
		"block":    func() { who(); p.timing(a) },
		"close":    func() { who(); p.timing(a) },
		"reject":   func() { who(); p.timing(a) },
		"loss": func() {
			a.Amount = p.share()
			if len(p.line) > 0 {
				who()
				return
			}
			a.Who.All = true
		},
		"skew": func() {
			who()
			a.Offset = p.duration(-MaxLength, MaxLength)
			if len(p.line) > 0 {
				a.Amount = p.share()
			}
		},
	}
}

// join parses the arguments of a join action.
func (p *parser) join(a *Action) {
	a.Count, a.Growth = p.quantity()
	if p.has("region") {
		a.Into = p.plan.Regions[p.regionIndex()].Name
	}
	if p.has("over") {
		a.Over = p.duration(0, MaxLength)
	}
}

// quantity consumes a number of nodes or a percentage. The other result is 0.
func (p *parser) quantity() (count int, share float64) {
	if len(p.line) > 0 && strings.HasSuffix(p.line[0].text, "%") {
		return 0, p.share()
	}
	return p.number(1, MaxNodes), 0
}

// timing parses an action's duration and repeat interval.
func (p *parser) timing(a *Action) {
	if p.has("for") {
		a.For = p.duration(time.Millisecond, time.Hour)
	}
	if p.has("every") {
		a.Every = p.duration(time.Millisecond, time.Hour)
		if a.For == 0 || a.Every <= a.For {
			p.fail(p.last, "\"every\" must follow a \"for\" with a shorter duration")
		}
	}
}

// who parses a selection.
func (p *parser) who() Selection {
	w := p.take("a node selector")
	s := Selection{Region: -1}
	share, isShare := percent(w.text)
	count, err := strconv.Atoi(w.text)
	switch {
	case w.text == "all":
		s.All = true
	case w.text == "region":
		s.Region = p.regionIndex()
	case w.text == "oldest":
		s.Oldest = true
		s.Count, s.Share = p.quantity()
	case isShare:
		s.Share = share
	case err == nil && count > 0:
		s.Count = count
	default:
		p.fail(w, "invalid node selector %q: expected a percentage, a count, all, oldest N or region NAME", w.text)
	}
	return s
}
