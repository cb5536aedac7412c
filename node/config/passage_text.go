package config

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// Keys of [[route]] and [[forward]] tables.
const (
	serviceKey       = "service"
	pickKey          = "pick"
	protocolKey      = "protocol"
	allowKey         = "allow"
	proxyProtocolKey = "proxy_protocol"
	healthCheckKey   = "health_check"
	waitKey          = "wait"
	sourcesKey       = "sources"
	socketModeKey    = "socket_mode"
	balanceKey       = "balance"
)

var (
	routeOptions   = []string{protocolKey, allowKey, proxyProtocolKey, healthCheckKey, balanceKey}
	forwardOptions = []string{pickKey, protocolKey, allowKey, waitKey, sourcesKey, socketModeKey, balanceKey}

	// switchKeys are the keys within tables whose value is true or false.
	switchKeys = []string{proxyProtocolKey, healthCheckKey, waitKey, failureOutputKey}
)

// An option is an optional key of a rule, with its value. Only lists can have several or none.
type option struct {
	name   string
	values []string
}

// options returns the optional keys that p sets.
func (p Passage) options() (set []option) {
	add := func(isSet bool, name string, values ...string) {
		if isSet {
			set = append(set, option{name, values})
		}
	}
	add(p.Pick != "", pickKey, p.Pick)
	add(p.Protocol != "", protocolKey, p.Protocol)
	add(p.Allow.IsSet(), allowKey, p.Allow.Entries()...)
	add(p.ProxyProtocol, proxyProtocolKey, "true")
	add(p.NoHealthCheck, healthCheckKey, "false")
	add(p.Wait, waitKey, "true")
	add(p.Sources != "", sourcesKey, strings.Fields(p.Sources)...)
	add(p.SocketMode != "", socketModeKey, p.SocketMode)
	add(p.Balance != "", balanceKey, p.Balance)
	return set
}

// setOption sets the field of p that o names. It fails for an unknown option, an invalid switch or empty sources.
func (p *Passage) setOption(o option) error {
	if o.name == allowKey {
		p.Allow = Allow(o.values...)
		return nil
	}
	value := strings.Join(o.values, " ")
	on := value == "true"
	if slices.Contains(switchKeys, o.name) && value != strconv.FormatBool(on) {
		return fmt.Errorf("%s must be true or false", o.name)
	}
	switch o.name {
	case pickKey:
		p.Pick = value
	case protocolKey:
		p.Protocol = value
	case proxyProtocolKey:
		p.ProxyProtocol = on
	case healthCheckKey:
		p.NoHealthCheck = !on
	case waitKey:
		p.Wait = on
	case sourcesKey:
		p.Sources = strings.TrimSpace(value)
		if p.Sources == "" {
			return errors.New("sources must not be empty")
		}
	case socketModeKey:
		p.SocketMode = value
	case balanceKey:
		p.Balance = value
	default:
		return errors.New("unknown option " + quoted(o.name) + suggestion(o.name, slices.Concat(routeOptions, forwardOptions)))
	}
	return nil
}

// text returns p as an item of G2G_ROUTE or G2G_FORWARD. Versions of g2g that do not know an option
// reject the address, so a rollback cannot start a route without its allow list.
func (p Passage) text() string {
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

// parsePassage is the inverse of text. It checks only the syntax.
func parsePassage(text string) (Passage, error) {
	service, address, ok := strings.Cut(text, "=")
	if !ok {
		return Passage{}, errors.New("not in service=host:port format")
	}
	var p Passage
	if i := strings.LastIndex(address, "?"); i >= 0 && startsWithOption(address[i+1:]) {
		if err := p.parseOptions(address[i+1:]); err != nil {
			return Passage{}, err
		}
		address = address[:i]
	}
	if i := strings.LastIndex(address, "="); i >= 0 && strings.Contains(service, "?") { // tags contain = too
		service, address = service+"="+address[:i], address[i+1:]
	}
	p.Service, p.Address = service, address
	return p, nil
}

func startsWithOption(query string) bool {
	name, _, _ := strings.Cut(query, "=")
	return slices.Contains(routeOptions, name) || slices.Contains(forwardOptions, name)
}

// parseOptions sets the options in a query of the form name=value+value&name=value.
func (p *Passage) parseOptions(query string) error {
	var seen []string
	for pair := range strings.SplitSeq(query, "&") {
		name, list, ok := strings.Cut(pair, "=")
		if !ok || slices.Contains(seen, name) {
			return fmt.Errorf("option %s must appear once, as name=value", quoted(name))
		}
		seen = append(seen, name)
		o := option{name: name}
		for escaped := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == '+' }) {
			value, err := url.QueryUnescape(escaped)
			if err != nil {
				return err
			}
			o.values = append(o.values, value)
		}
		if err := p.setOption(o); err != nil {
			return err
		}
	}
	return nil
}

// keys returns the lines of the table that describes p.
func (p Passage) keys(k Key) []tableKey {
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
