package config

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// maxErrors limits the problems that one error lists. A 64 KiB file could have thousands.
const maxErrors = 32

// A violation is one rule that one setting breaks.
type violation struct {
	path  string
	entry int    // index in a list
	text  string // begins with the path
	key   string // the key to blame in a table; may be empty
	brief string // only the value and the reason, for an entry of a list; may be empty
}

// A problem is why a value is invalid. The zero value stands for a valid one.
type problem struct {
	key    string // in a table, the key at whose line the problem is reported
	reason string
}

// blame returns the problem for a reason at a key, or none if the reason is empty.
func blame(key, reason string) problem {
	if reason == "" {
		return problem{}
	}
	return problem{key, reason}
}

// reasonOf returns the text of err, or "" if it is nil.
func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// An entryError is a violation by one entry of a list.
type entryError struct {
	error
	brief string
}

// Brief returns the entry and the reason, without the position and the valid values.
func (e entryError) Brief() string { return e.brief }

// Validate returns an error if c is invalid. The error has one line per problem, with the setting,
// its value, the reason and the valid values. Conflicts between settings are checked only if every
// setting is valid on its own.
func (c Config) Validate() error {
	return errors.Join(truncateErrors(lists.Map(c.violations(true), func(v violation) error { return errors.New(v.text) }))...)
}

// violations checks each setting by itself. If all are valid and cross is set, it checks for conflicts
// between them.
func (c Config) violations(cross bool) (violations []violation) {
	for _, k := range table {
		violations = append(violations, k.violations(c)...)
	}
	if len(violations) > 0 || !cross {
		return violations
	}
	for _, k := range table {
		if k.cross != nil {
			violations = append(violations, k.cross(k, c)...)
		}
	}
	return violations
}

// violations checks the value of k in c by itself: the length of a list, each value, and duplicates.
func (k Key) violations(c Config) []violation {
	texts := k.texts(c)
	if k.isList() && len(texts) > k.most {
		what := "addresses"
		switch {
		case k.isTables(): // the rule for every key would bury the reason
			return []violation{{path: k.Path, entry: k.most, text: fmt.Sprintf("%s: too many tables (%d); the limit is %d", k.Path, len(texts), k.most)}}
		case k.Type == Tags:
			what = "tags"
		case k.Type == Members:
			what = "members"
		}
		return []violation{{path: k.Path, entry: k.most, text: fmt.Sprintf("%s: too many %s (%d); valid values: %s", k.Path, what, len(texts), k.Rule)}}
	}

	var violations []violation
	for i, text := range texts {
		found := k.problem(c, i)
		reason := found.reason
		if reason != "" && variableReference.MatchString(text) {
			reason += " (g2g does not expand variables)"
		}
		if reason == "" && slices.Contains(texts[:i], text) {
			reason = "duplicate entry"
		}
		if reason != "" {
			v := k.violation(i, text, reason)
			v.key = found.key
			violations = append(violations, v)
		}
	}
	return violations
}

// problem applies the check of k to its value in c. If that is a list, entry is an index in it.
func (k Key) problem(c Config, entry int) problem {
	switch field := k.field(&c).(type) {
	case *string:
		return problem{reason: k.check.(func(string) string)(*field)}
	case *[]string:
		return problem{reason: k.check.(func(string) string)((*field)[entry])}
	case *time.Duration:
		return problem{reason: k.check.(func(time.Duration) string)(*field)}
	case *int:
		return problem{reason: k.check.(func(int) string)(*field)}
	case *Bytes:
		return problem{reason: k.check.(func(Bytes) string)(*field)}
	case *[]Rule:
		return k.check.(func(Rule) problem)((*field)[entry])
	case *[]Handler:
		return k.check.(func(Handler) problem)((*field)[entry])
	}
	return problem{}
}

// variableReference matches what a shell or a template would have replaced.
var variableReference = regexp.MustCompile(`\$[{(A-Z]`)

// violation returns the violation for the invalid value text. If k is a list, entry is the index of that value.
func (k Key) violation(entry int, text, reason string) violation {
	name := k.Path
	if k.isList() {
		name = fmt.Sprintf("%s[%d]", k.Path, entry)
	}
	if k.Type == Handlers { // the value and the rule would bury the reason
		return violation{path: k.Path, entry: entry, text: name + ": " + reason}
	}

	brief := quoted(k.show(text)) + ": " + reason
	v := violation{path: k.Path, entry: entry, text: name + " = " + brief}
	if !k.isTables() { // the rule for every key would bury the reason
		v.text += "; valid values: " + k.Rule
	}
	if k.isList() {
		v.brief = brief
	}
	return v
}

func checkName(text string) string {
	switch {
	case text == "":
		return "must not be empty"
	case len(text) > MaxNameLength:
		return fmt.Sprintf("too long (%d bytes)", len(text))
	case strings.ContainsFunc(text, func(r rune) bool { return !isNameRune(r) }):
		return "contains invalid characters"
	case strings.Trim(text, "-.") != text:
		return "starts or ends with a hyphen or dot" // a leading dash would be taken for a flag
	}
	return ""
}

// within returns a check for a duration from low to high.
func within(low, high time.Duration) func(time.Duration) string {
	return func(d time.Duration) string {
		switch {
		case d < low:
			return "too short"
		case d > high:
			return "too long"
		}
		return ""
	}
}

// checkPeriod checks a heartbeat interval, which the member record holds in milliseconds.
func checkPeriod(d time.Duration) string {
	if d%time.Millisecond != 0 {
		return "not a whole number of milliseconds"
	}
	return within(100*time.Millisecond, time.Hour)(d)
}

// oneOf returns a check that accepts only the given words.
func oneOf(words ...string) func(string) string {
	return func(text string) string {
		if slices.Contains(words, text) {
			return ""
		}
		return "unknown value"
	}
}

// crossRegister rejects a registration address that overlaps the gossip address without being equal to
// it, because one socket cannot have both.
func crossRegister(k Key, c Config) []violation {
	if c.Register.Listen == c.Gossip.Listen {
		return nil
	}
	return k.collides(c.Register.Listen, "gossip.listen", c.Gossip.Listen)
}

// crossMonitor rejects a monitoring port that equals one of the other ports.
func crossMonitor(k Key, c Config) []violation {
	return append(k.collides(c.Monitor.Listen, "gossip.listen", c.Gossip.Listen), k.collides(c.Monitor.Listen, "register.listen", c.Register.Listen)...)
}

// collides returns a violation if the address of k needs the same port as otherAddress, the value of the setting
// otherPath. Port 0 never collides. Different spellings of one host are left to node.CheckConfig, which knows the
// ports that the node's mode opens.
func (k Key) collides(address, otherPath, otherAddress string) []violation {
	host, port, err := net.SplitHostPort(address)
	otherHost, otherPort, otherErr := net.SplitHostPort(otherAddress)
	if err != nil || otherErr != nil || port != otherPort || port == "0" {
		return nil
	}
	// An empty host means all interfaces, so it overlaps every other host.
	if host != otherHost && host != "" && otherHost != "" {
		return nil
	}
	return []violation{k.violation(0, address, fmt.Sprintf("port conflicts with %s %q", otherPath, otherAddress))}
}

// quoted quotes a value for an error, and truncates it if it is longer than any valid value. It hides
// the credentials of a URL that was given in the wrong place.
func quoted(text string) string {
	text, more := urlCredentials.ReplaceAllLiteralString(text, "://xxxxx@"), ""
	if len(text) > maxQuoted {
		text, more = text[:maxQuoted], "..."
	}
	// A literal replacement character would look like damage to the message itself.
	return strings.ReplaceAll(fmt.Sprintf("%q", text), "\ufffd", `\ufffd`) + more
}

var urlCredentials = regexp.MustCompile(`://.*@`)

// maxQuoted is how many bytes of the user's text an error repeats.
const maxQuoted = 300

// truncateErrors limits a list to maxErrors, and reports how many it omitted.
func truncateErrors(errs []error) []error {
	if len(errs) <= maxErrors {
		return errs
	}
	return append(errs[:maxErrors:maxErrors], fmt.Errorf("and %d more errors", len(errs)-maxErrors))
}

// crossProxy rejects a memory limit that a single call could exceed.
func crossProxy(k Key, c Config) []violation {
	p := c.Proxy.WithDefaults()
	if least := 4 * (p.MaxMessage + p.Window); p.Memory < least {
		return []violation{k.violation(0, p.Memory.String(),
			fmt.Sprintf("proxy.max_message and proxy.window require at least %s", least))}
	}
	return nil
}

// optional extends a check to accept the empty string, which means no value.
func optional(check func(string) string) func(string) string {
	return func(text string) string {
		if text == "" {
			return ""
		}
		return check(text)
	}
}

// numberWithin returns a check for an integer from least to most.
func numberWithin(least, most int) func(int) string {
	return func(n int) string {
		if n < least || n > most {
			return fmt.Sprintf("not between %d and %d", least, most)
		}
		return ""
	}
}

func checkTag(text string) string { return reasonOf(pki.CheckTag(text)) }

// crossTags rejects a set of tags that a member record cannot hold.
func crossTags(k Key, c Config) []violation {
	tags := slices.Clone(c.Tags)
	slices.SortFunc(tags, pki.CompareTags)
	if err := pki.CheckTags(tags); err != nil {
		return []violation{k.violation(0, strings.Join(c.Tags, ","), err.Error())}
	}
	return nil
}

// bytesWithin returns a check for a size between least and most. Zero is always valid.
func bytesWithin(least, most Bytes) func(Bytes) string {
	return func(n Bytes) string {
		switch {
		case n < 0 || n > most:
			return "larger than " + most.String()
		case n < least && n != 0:
			return "smaller than " + least.String()
		}
		return ""
	}
}

// checkRelay returns why text is not a valid entry of relay.use, or "" if it is one.
func checkRelay(text string) string {
	if slices.Contains([]string{"true", "false", "on", "off", "yes", "no"}, text) {
		return "not a switch; to mean a node with this name, give its ID"
	}
	if _, err := pki.ParseID(text); err != nil && pki.CheckName(text) != nil {
		return "not a node name or a full node ID"
	}
	return ""
}

// crossRelays rejects a relay.use list that combines "auto" or "none" with other entries.
func crossRelays(k Key, c Config) []violation {
	for i, use := range c.Relay.Use {
		if (use == RelayAuto || use == RelayNone) && len(c.Relay.Use) > 1 {
			return []violation{k.violation(i, use, "must be the only entry")}
		}
	}
	return nil
}

// Warnings describes the settings that are valid but probably not what was intended.
func (c Config) Warnings() (warnings []string) {
	checkDates := func(list AllowList) {
		for _, entry := range list.postdated(time.Now()) {
			warnings = append(warnings, "the allow entry "+entry+" has a time in the future, so it also disregards evictions that have not happened yet")
		}
	}

	for _, rule := range slices.Concat(c.Routes, c.Forwards) {
		checkDates(rule.Allow)
		if strings.Contains(rule.Sources+" ", "/0 ") {
			warnings = append(warnings, "every host that can reach "+rule.Address+" can call "+rule.Name()+" with this node's identity, because sources has a /0 network")
		}

		changedLimit := c.Proxy.WithDefaults().MaxMessage != (Proxy{}).WithDefaults().MaxMessage
		if changedLimit && rule.Protocol == ProtocolGRPCApp {
			warnings = append(warnings, "proxy.max_message does not limit the messages of the grpc-app rule for "+rule.Name()+"; set the limit in its clients and backend")
		} else if changedLimit && rule.Balance == BalanceConnection {
			warnings = append(warnings, "proxy.max_message does not apply to whole connections of "+rule.Name()+"; set the limit in its clients and backend")
		}

		// The last octal digit applies to other users, and these digits include the write permission.
		if strings.ContainsAny(rule.SocketMode[max(0, len(rule.SocketMode)-1):], "2367") {
			warnings = append(warnings, "every user who can reach "+rule.Address+" can call "+rule.Name()+" with this node's identity, because of socket_mode")
		}
	}

	for _, h := range c.On {
		checkDates(h.Allow)
	}
	return warnings
}
