package config

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// maxFaults bounds how many faults one error lists; a file of 64 KiB could hold thousands.
const maxFaults = 32

// A fault is one rule that one key breaks.
type fault struct {
	path  string
	entry int    // of a list
	text  string // begins with the path
}

// Validate returns an error if c is invalid. The error has one line per problem, with the setting,
// its value, the reason and the valid values. Conflicts between settings are checked only if every
// setting is valid on its own.
func (c Config) Validate() error {
	faults := c.faults()
	if len(faults) == 0 {
		faults = c.crossFaults()
	}
	errs := make([]error, len(faults))
	for i, f := range faults {
		errs[i] = errors.New(f.text)
	}
	return errors.Join(atMost(errs)...)
}

// faults are those of each key alone.
func (c Config) faults() (faults []fault) {
	for _, k := range table {
		faults = append(faults, k.faults(c)...)
	}
	return faults
}

// crossFaults are those between keys that are right alone.
func (c Config) crossFaults() (faults []fault) {
	for _, k := range table {
		if k.cross != nil {
			faults = append(faults, k.cross(k, c)...)
		}
	}
	return faults
}

func (k Key) faults(c Config) []fault {
	texts := k.texts(c)
	if k.isList() && len(texts) > k.most {
		what := "addresses"
		switch {
		case k.isTables():
			what = "tables"
		case k.Type == Tags:
			what = "tags"
		case k.Type == Members:
			what = "members"
		}
		return []fault{{k.Path, k.most, fmt.Sprintf("%s: too many %s (%d); valid values: %s", k.Path, what, len(texts), k.Rule)}}
	}
	var faults []fault
	for i, text := range texts {
		reason := k.check(text)
		if reason == "" && slices.Contains(texts[:i], text) {
			reason = "duplicate entry"
		}
		if reason == "" {
			continue
		}
		faults = append(faults, k.fault(i, text, reason))
	}
	return faults
}

func (k Key) fault(entry int, text, reason string) fault {
	name := k.Path
	if k.isList() {
		name = fmt.Sprintf("%s[%d]", k.Path, entry)
	}
	return fault{k.Path, entry, fmt.Sprintf("%s = %s: %s; valid values: %s", name, quoted(text), reason, k.Rule)}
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

func within(low, high time.Duration) func(string) string {
	return func(text string) string {
		d, err := time.ParseDuration(text)
		switch {
		case err != nil:
			return "invalid duration" // cannot happen: texts come from time.Duration
		case d < low:
			return "too short"
		case d > high:
			return "too long"
		}
		return ""
	}
}

func oneOf(words ...string) func(string) string {
	return func(text string) string {
		if slices.Contains(words, text) {
			return ""
		}
		return "unknown value"
	}
}

// crossRegister refuses one port for both doors, which would fail at start with a message of the system's.
func crossRegister(k Key, c Config) []fault {
	return k.collides(c.Register.Listen, "gossip.listen", c.Gossip.Listen)
}

// crossMonitor keeps the plain port off the others.
func crossMonitor(k Key, c Config) []fault {
	return append(k.collides(c.Monitor.Listen, "gossip.listen", c.Gossip.Listen), k.collides(c.Monitor.Listen, "register.listen", c.Register.Listen)...)
}

// collides refuses a port that another key has. Port 0 is a new port each time. Two hosts that are not the same text may still be one; the system
// decides then.
func (k Key) collides(ours, path, theirs string) []fault {
	host, port, err := net.SplitHostPort(ours)
	other, otherPort, otherErr := net.SplitHostPort(theirs)
	if err != nil || otherErr != nil || port != otherPort || port == "0" {
		return nil
	}
	if host != other && host != "" && other != "" {
		return nil
	}
	return []fault{k.fault(0, ours, fmt.Sprintf("port conflicts with %s %q", path, theirs))}
}

// quoted quotes a value for an error; what is longer than any valid value is cut.
func quoted(text string) string {
	const most = 300
	if len(text) > most {
		return fmt.Sprintf("%q...", text[:most])
	}
	return fmt.Sprintf("%q", text)
}

// atMost cuts a list of faults to maxFaults and says how many are left out.
func atMost(errs []error) []error {
	if len(errs) <= maxFaults {
		return errs
	}
	return append(errs[:maxFaults:maxFaults], fmt.Errorf("and %d more errors", len(errs)-maxFaults))
}
