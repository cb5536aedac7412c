package config

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// text returns p as an item of G2G_ROUTE or G2G_FORWARD.
func (p Rule) text() string {
	text, separator := p.Service+"="+strings.ReplaceAll(p.Address, "?", "%3F"), "?"
	for _, o := range p.options() {
		values := lists.Map(o.values, escapeOption)
		text, separator = text+separator+o.name+"="+strings.Join(values, "+"), "&"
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
	return slices.Contains(routeOptions, name) || slices.Contains(forwardOptions, name)
}

// parseOptions sets the options in a query of the form name=value+value&name=value.
func (p *Rule) parseOptions(query string) error {
	var options []option
	for pair := range strings.SplitSeq(query, "&") {
		name, list, ok := strings.Cut(pair, "=")
		if !ok || slices.ContainsFunc(options, func(o option) bool { return o.name == name }) {
			return fmt.Errorf("option %s must appear once, as name=value", quoted(name))
		}
		o := option{name: name}
		for escaped := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == '+' }) {
			value, err := url.QueryUnescape(escaped)
			if err != nil {
				return err
			}
			o.values = append(o.values, value)
		}
		options = append(options, o)
	}
	return p.setOptions(options)
}

// keys returns the lines of the table that describes p.
func (p Rule) keys(k Key) []tableKey {
	keys := []tableKey{{serviceKey, tomlString(p.Service)}, {k.required[1], tomlString(p.Address)}}
	for _, o := range p.options() {
		switch {
		case slices.Contains(listKeys, o.name):
			keys = append(keys, tableKey{o.name, tomlList(o.values)})
		case slices.Contains(switchKeys, o.name):
			keys = append(keys, tableKey{o.name, o.values[0]})
		default:
			keys = append(keys, tableKey{o.name, tomlString(o.values[0])})
		}
	}
	return keys
}
