package config

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// A tableKey binds a key of a [[route]], [[forward]] or [[on]] table to its field in one Rule or Handler.
type tableKey struct {
	name  string
	field any      // a pointer to one of the types that get and set handle
	only  RuleKind // set if only one kind of rule has the key
}

// requiredKeys is the number of keys that every table must have. They come first among its keys.
const requiredKeys = 2

// These types select how a field is read and written, where its Go type does not say enough.
type (
	negated    bool          // true if the key is false
	wordList   string        // a list that must not be empty, separated by spaces
	idList     []string      // nil if the key is absent, and empty if it allows no one
	runTimeout time.Duration // handlerTimeout if the key is absent
)

// get returns the value as text, with one string per list entry, and whether it differs from that of an absent key.
func (t tableKey) get() (texts []string, isSet bool) {
	switch field := t.field.(type) {
	case *string:
		return []string{*field}, *field != ""
	case *bool:
		return []string{strconv.FormatBool(*field)}, *field
	case *negated:
		return []string{strconv.FormatBool(!bool(*field))}, bool(*field)
	case *time.Duration:
		return []string{formatDuration(*field)}, *field != 0
	case *runTimeout:
		return []string{formatDuration(time.Duration(*field))}, time.Duration(*field) != handlerTimeout
	case *[]string:
		return *field, len(*field) > 0
	case *wordList:
		return strings.Fields(string(*field)), *field != ""
	case *idList:
		return *field, *field != nil
	case *AllowList:
		return field.Entries(), field.IsSet()
	}
	panic("config: key " + t.name + " has an unsupported field type")
}

// set is the inverse of get. It fails for a value of the wrong form, but does not validate it.
func (t tableKey) set(texts []string) error {
	text := strings.Join(texts, " ")
	if t.valueType() == Switch && text != "true" && text != "false" {
		return fmt.Errorf("%s must be true or false", t.name)
	}

	switch field := t.field.(type) {
	case *string:
		*field = text
	case *bool:
		*field = text == "true"
	case *negated:
		*field = text == "false"
	case *time.Duration:
		d, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf("%s must be a duration such as 15m or 8h, not %s", t.name, quoted(text))
		}
		*field = d
	case *runTimeout:
		d, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf(`on.%s = %s: invalid duration; expected a value such as "30s"`, t.name, quoted(text))
		}
		*field = runTimeout(d)
	case *[]string:
		*field = texts
	case *wordList:
		*field = wordList(strings.TrimSpace(text))
		if *field == "" {
			return errors.New(t.name + " must not be empty")
		}
	case *idList:
		*field = append(idList{}, texts...)
	case *AllowList:
		*field = Allow(texts...)
	}
	return nil
}

// valueType returns the type that the value has in a file: Switch, stringList or Text.
func (t tableKey) valueType() Type {
	switch t.field.(type) {
	case *bool, *negated:
		return Switch
	case *[]string, *wordList, *idList, *AllowList:
		return stringList
	}
	return Text
}

// expected describes the TOML type that t requires.
func (t tableKey) expected() string {
	if t.name == backendKey || t.name == listenKey {
		return `a string such as "127.0.0.1:9000"`
	}
	return Key{Type: t.valueType()}.expected()
}

// findKey returns the key with exactly the given name, or a key without a field.
func findKey(keys []tableKey, name string) tableKey {
	return lists.Find(keys, func(t tableKey) bool { return t.name == name })
}

// tableKeys returns the keys that each table of k can have, or nil if k is not a list of tables.
func (k Key) tableKeys() []tableKey {
	switch k.Type {
	case Rules:
		return new(Rule).keys(RuleKind(k.Path))
	case Handlers:
		return new(Handler).keys()
	}
	return nil
}

// tablePaths returns the full names of the keys that each table of k can have.
func (k Key) tablePaths() []string {
	return lists.Map(k.tableKeys(), func(t tableKey) string { return k.Path + "." + t.name })
}
