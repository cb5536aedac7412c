package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// text returns p as an item of G2G_ROUTE or G2G_FORWARD, which is also how the admin API reports it.
func (p Rule) text() string {
	text := p.Service + "=" + strings.ReplaceAll(p.Address, "?", "%3F")
	separator := "?"
	for _, option := range p.options() {
		if texts, isSet := option.get(); isSet {
			text += separator + option.name + "=" + strings.Join(lists.Map(texts, escapeOption), "+")
			separator = "&"
		}
	}
	return text
}

// escapeOption escapes a value for the query part of a rule's text. It keeps * and : readable, and writes a space as
// %20 because + separates the values of a list.
func escapeOption(value string) string {
	if value == "" {
		return "%22%22" // keeps an empty entry invalid; it would otherwise read as an empty list
	}
	return strings.NewReplacer("%2A", "*", "%3A", ":", "+", "%20").Replace(url.QueryEscape(value))
}

// parseRule is the inverse of text. It checks only the syntax.
func parseRule(text string) (Rule, error) {
	service, address, ok := strings.Cut(text, "=")
	if !ok {
		return Rule{}, errors.New("not in service=host:port format")
	}
	var p Rule
	if bare, options, found := strings.CutLast(address, "?"); found && startsWithOption(options) {
		if err := p.parseOptions(options); err != nil {
			return Rule{}, err
		}
		address = bare
	}
	if tags, bare, found := strings.CutLast(address, "="); found && strings.Contains(service, "?") { // tags contain = too
		service, address = service+"="+tags, bare
	}
	p.Service, p.Address = service, address
	return p, nil
}

func startsWithOption(query string) bool {
	name, _, _ := strings.Cut(query, "=")
	return findKey(new(Rule).options(), name).field != nil
}

// tagsReadAsOptions reports whether parseRule would take the end of the tags of p for its options, as in
// a.B?x=y?allow=z. The clients of the admin API could then not read the rule.
func (p Rule) tagsReadAsOptions() bool {
	if strings.Count(p.Service, "?") < 2 {
		return false
	}
	parsed, err := parseRule(p.text())
	return err != nil || parsed.Service != p.Service
}

// parseOptions sets the options in a query of the form name=value+value&name=value.
func (p *Rule) parseOptions(query string) error {
	options := p.options()
	seen := map[string]bool{}
	for pair := range strings.SplitSeq(query, "&") {
		name, list, ok := strings.Cut(pair, "=")
		if !ok || seen[name] {
			return fmt.Errorf("option %s must appear once, as name=value", quoted(name))
		}
		seen[name] = true

		option := findKey(options, name)
		if option.field == nil {
			names := lists.Map(options, func(option tableKey) string { return option.name })
			return errors.New("unknown option " + quoted(name) + suggestion(name, names))
		}

		var texts []string
		for escaped := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == '+' }) {
			text, err := url.QueryUnescape(escaped)
			if err != nil {
				return err
			}
			texts = append(texts, text)
		}
		if err := option.set(texts); err != nil {
			return err
		}
	}

	if seen[localKey] && p.alwaysLocal() {
		return errors.New(p.localDoesNotApply())
	}
	return nil
}
