package config

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

// texts returns the setting's value in c in flag syntax, with one string per list entry.
func (k Key) texts(c Config) []string {
	switch field := k.field(&c).(type) {
	case *string:
		return []string{*field}
	case *time.Duration:
		return []string{formatDuration(*field)}
	case *Bytes:
		return []string{field.String()}
	case *int:
		return []string{strconv.Itoa(*field)}
	case *[]string:
		return slices.Clone(*field)
	case *bool:
		return []string{strconv.FormatBool(*field)}
	case *[]Rule:
		return lists.Map(*field, Rule.text)
	case *[]Handler:
		return lists.Map(*field, Handler.text)
	default:
		panic("config: key " + k.Path + " has an unsupported field type")
	}
}

// show formats the setting's texts for display, without secrets.
func (k Key) show(texts ...string) string {
	if k.Path == outbound.Setting {
		return outbound.Redact(texts[0])
	}
	return strings.Join(texts, ",")
}

// assign sets the setting's field in c from texts. If they have the wrong type, it fails without
// changing c. It does not validate the value.
func (k Key) assign(c *Config, texts []string) error {
	switch list := k.field(c).(type) {
	case *[]string:
		*list = lists.Map(texts, k.clean)
		return nil
	case *[]Rule:
		return k.assignRules(list, texts)
	case *[]Handler:
		var handlers []Handler
		for _, text := range texts {
			h, err := parseHandler(text)
			if err != nil {
				return err
			}
			handlers = append(handlers, h)
		}
		*list = handlers
		return nil
	}

	if len(texts) != 1 {
		return fmt.Errorf("%s: given %d times; expected one value", k.Path, len(texts))
	}
	switch field := k.field(c).(type) {
	case *string:
		*field = k.clean(texts[0])
	case *time.Duration:
		d, err := time.ParseDuration(texts[0])
		if err != nil {
			return fmt.Errorf("%s = %s: invalid duration; expected a value such as \"500ms\", \"10s\" or \"1h30m\"", k.Path, quoted(texts[0]))
		}
		*field = d
	case *int:
		n, err := strconv.Atoi(texts[0])
		if err != nil {
			return fmt.Errorf("%s = %s: not an integer", k.Path, quoted(texts[0]))
		}
		*field = n
	case *Bytes:
		n, err := ParseBytes(texts[0])
		if err != nil {
			return fmt.Errorf("%s = %s: %w", k.Path, quoted(texts[0]), err)
		}
		*field = n
	case *bool:
		if texts[0] != "true" && texts[0] != "false" {
			return fmt.Errorf("%s = %s: expected true or false", k.Path, quoted(texts[0]))
		}
		*field = texts[0] == "true"
	}
	return nil
}

// copy sets the setting's field in to from that in from. The copy shares no memory, and its addresses are in canonical
// form.
func (k Key) copy(to *Config, from Config) {
	target := k.field(to)
	switch field := k.field(&from).(type) {
	case *string:
		*target.(*string) = k.clean(*field)
	case *[]string:
		*target.(*[]string) = lists.Map(*field, k.clean)
	case *[]Rule:
		*target.(*[]Rule) = lists.Map(*field, RuleKind(k.Path).clean)
	case *[]Handler:
		*target.(*[]Handler) = lists.Map(*field, Handler.clone)
	default:
		reflect.ValueOf(target).Elem().Set(reflect.ValueOf(field).Elem())
	}
}

// clean returns text in canonical form if the setting holds addresses.
func (k Key) clean(text string) string {
	if k.Type == Address || k.Type == Addresses {
		return pki.CleanAddress(text)
	}
	return text
}

// foldNames returns texts in lower case if the setting holds the names of members. It is for flags, variables and edits. A
// file must have lower case already.
func (k Key) foldNames(texts []string) []string {
	if k.Path != "name" && k.Type != Members {
		return texts
	}
	return lists.Map(texts, naming.FoldName)
}

func (k Key) assignRules(list *[]Rule, texts []string) error {
	var rules []Rule
	for _, text := range texts {
		p, err := parseRule(text)
		if err != nil {
			return fmt.Errorf("%s = %s: %w", k.Path, quoted(text), err)
		}
		rules = append(rules, RuleKind(k.Path).clean(p))
	}
	*list = rules
	return nil
}

// formatDuration formats d like time.Duration, but without trailing zero units: 24h, not 24h0m0s. Unlike the
// formats for display, it never rounds and has no unit for days, so time.ParseDuration returns d again.
func formatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// WithLive returns a copy of c with its reloadable settings replaced by those of the configuration
// next. [Key.Live] reports which settings are reloadable.
func (c Config) WithLive(next Config) Config {
	for _, k := range table {
		if k.Live {
			k.copy(&c, next)
		}
	}
	return c
}
