package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Keys of [[route]] and [[forward]] tables that other code refers to.
const (
	serviceKey = "service"
	pickKey    = "pick"
	allowKey   = "allow"
	localKey   = "local"
)

// A valueType is the TOML type of an option.
type valueType int

const (
	stringValue valueType = iota
	boolValue
	listValue
)

// An optionSpec describes one optional key of a route or forward.
type optionSpec struct {
	name      string
	only      RuleKind // empty if both kinds of rules have the option
	valueType valueType

	// get returns the values of the option, and false if p has the default.
	get func(p Rule) (values []string, isSet bool)
	set func(p *Rule, values []string) error
}

// optionSpecs has one entry for each field of Rule but Service and Address, in the order in which options are
// written. Parsing, printing and validation all follow this table.
//
// Sources and Drain are keys of a rule, not settings of their own, so that a release that does not know them
// rejects the rule. It would ignore the variable of an unknown setting, and so start an unguarded forward or serve
// a drained route.
//
// The protocol is never inferred from a name, because a misspelled service would then expose a whole backend.
var optionSpecs = []optionSpec{
	stringOption(pickKey, Forward, func(p *Rule) *string { return &p.Pick }),
	stringOption("protocol", "", func(p *Rule) *string { return &p.Protocol }),
	{
		name: allowKey, valueType: listValue,
		get: func(p Rule) ([]string, bool) { return p.Allow.Entries(), p.Allow.IsSet() },
		set: func(p *Rule, entries []string) error {
			p.Allow = Allow(entries...)
			return nil
		},
	},
	boolOption("proxy_protocol", Route, false, func(p *Rule) *bool { return &p.ProxyProtocol }),
	boolOption("member_address", Route, false, func(p *Rule) *bool { return &p.MemberAddress }),
	{
		name: "hold", only: Route, valueType: stringValue,
		get: func(p Rule) ([]string, bool) { return []string{formatDuration(p.Hold)}, p.Hold != 0 },
		set: func(p *Rule, values []string) (err error) {
			text := strings.Join(values, " ")
			if p.Hold, err = time.ParseDuration(text); err != nil {
				return errors.New("hold must be a duration such as 15m or 8h, not " + quoted(text))
			}
			return nil
		},
	},
	boolOption("health_check", Route, true, func(p *Rule) *bool { return &p.NoHealthCheck }),
	boolOption("wait", Forward, false, func(p *Rule) *bool { return &p.Wait }),
	{
		name: "sources", only: Forward, valueType: listValue,
		get: func(p Rule) ([]string, bool) { return strings.Fields(p.Sources), p.Sources != "" },
		set: func(p *Rule, networks []string) error {
			p.Sources = strings.TrimSpace(strings.Join(networks, " "))
			if p.Sources == "" {
				return errors.New("sources must not be empty")
			}
			return nil
		},
	},
	stringOption("socket_mode", Forward, func(p *Rule) *string { return &p.SocketMode }),
	stringOption("balance", "", func(p *Rule) *string { return &p.Balance }),
	boolOption(localKey, Forward, false, func(p *Rule) *bool { return &p.Local }),
	boolOption("drain", Route, false, func(p *Rule) *bool { return &p.Drain }),
}

var (
	routeOptions   = optionNames(func(o optionSpec) bool { return o.only != Forward })
	forwardOptions = optionNames(func(o optionSpec) bool { return o.only != Route })

	// switchKeys are the keys within tables whose value is true or false, and listKeys those whose value is a list.
	switchKeys = append(optionNames(func(o optionSpec) bool { return o.valueType == boolValue }), failureOutputKey)
	listKeys   = append(optionNames(func(o optionSpec) bool { return o.valueType == listValue }), eventKey, runKey, fromKey)
)

// stringOption describes an option whose default is the empty string.
func stringOption(name string, only RuleKind, field func(*Rule) *string) optionSpec {
	return optionSpec{
		name: name, only: only, valueType: stringValue,
		get: func(p Rule) ([]string, bool) { return []string{*field(&p)}, *field(&p) != "" },
		set: func(p *Rule, values []string) error {
			*field(p) = strings.Join(values, " ")
			return nil
		},
	}
}

// boolOption describes an option whose field is true if the option differs from its default.
func boolOption(name string, only RuleKind, byDefault bool, field func(*Rule) *bool) optionSpec {
	return optionSpec{
		name: name, only: only, valueType: boolValue,
		get: func(p Rule) ([]string, bool) { return []string{strconv.FormatBool(!byDefault)}, *field(&p) },
		set: func(p *Rule, values []string) error {
			text := strings.Join(values, " ")
			if text != "true" && text != "false" {
				return fmt.Errorf("%s must be true or false", name)
			}
			*field(p) = text != strconv.FormatBool(byDefault)
			return nil
		},
	}
}

// optionNames returns the names of the options that match.
func optionNames(matches func(optionSpec) bool) (names []string) {
	for _, spec := range optionSpecs {
		if matches(spec) {
			names = append(names, spec.name)
		}
	}
	return names
}

// An option is an optional key of a rule, with its value. Only lists can have several or none.
type option struct {
	name   string
	values []string
}

// options returns the optional keys that p sets.
func (p Rule) options() (set []option) {
	for _, spec := range optionSpecs {
		if values, isSet := spec.get(p); isSet {
			set = append(set, option{spec.name, values})
		}
	}
	return set
}

// setOptions sets the fields of p that the options name. It fails for an unknown option or a value of the wrong form.
func (p *Rule) setOptions(options []option) error {
	for _, o := range options {
		i := slices.IndexFunc(optionSpecs, func(spec optionSpec) bool { return spec.name == o.name })
		if i < 0 {
			return errors.New("unknown option " + quoted(o.name) + suggestion(o.name, slices.Concat(routeOptions, forwardOptions)))
		}
		if err := optionSpecs[i].set(p, o.values); err != nil {
			return err
		}
	}
	// This is checked here because a Rule cannot record local = false, which would promise what does not hold.
	hasLocal := slices.ContainsFunc(options, func(o option) bool { return o.name == localKey })
	if hasLocal && (p.Protocol == ProtocolGRPCApp || p.Protocol == ProtocolHTTPProxy) {
		return fmt.Errorf("local does not apply to %s, whose forwards always include this node's own route", p.Protocol)
	}
	return nil
}
