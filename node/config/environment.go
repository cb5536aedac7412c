package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/spelling"
)

// prefix is what the names of all settings begin with.
const prefix = "G2G_"

// A Variable describes an environment variable that g2g reads, or that it sets for handlers.
type Variable struct {
	Name string
	Doc  string
}

// otherVariables begin with G2G_ and are no keys of the file; cmd reads or sets them.
var otherVariables = []Variable{
	{"G2G_DIR", "The node's data directory. The --dir flag overrides it."},
	{"G2G_TOKEN", "The join token, or @FILE to read it from a file. A token argument overrides it."},
	{"G2G_EVENT", "The event kind. g2g sets this variable and G2G_DIR when it runs a handler."},
	{"G2G_EVENT_NAME", "The name of the broadcast or query. g2g sets it for handlers."},
	{"G2G_EVENT_FROM", "The ID of the node that sent the broadcast or query, if known. g2g sets it for handlers."},
	{"G2G_EVENT_IDS", "The node ID of each input line, separated by spaces. g2g sets it for handlers."},
	{"G2G_EVENT_REASON", "The cause of a member event, such as moved. g2g sets it for handlers."},
}

// Variables returns all G2G_ environment variables that g2g reads or sets.
func Variables() []Variable {
	variables := slices.Clone(otherVariables)
	for _, k := range Keys() {
		variables = append(variables, Variable{k.Env, k.Path})
	}
	return variables
}

// environmentLayer reads the variable of every key. An empty variable counts as unset, as in most shells and tools. The Layer lacks those
// with an error.
func environmentLayer(getenv func(string) string) (l Layer, errs []error) {
	for _, k := range table {
		name := envName(k.Path)
		text := getenv(name)
		if text == "" {
			continue
		}
		origin := "environment " + name
		if err := l.set(k, setting{texts: splitList(k, text), origin: origin}); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return l, errs
}

func splitList(k Key, text string) []string {
	if !k.isList() {
		return []string{text}
	}
	texts := strings.Split(text, ",")
	for i := range texts {
		texts[i] = strings.TrimSpace(texts[i])
	}
	return texts
}

// CheckEnvironment looks for misspelled g2g variables, which would otherwise be silently ignored.
// Each entry of environ has the form "NAME=value", as returned by [os.Environ]. If any names look
// misspelled, CheckEnvironment returns an error that lists them. The error omits their values,
// which may be secret.
//
// Call CheckEnvironment in addition to [Load], which only looks up known names.
func CheckEnvironment(environ []string) error {
	var errs []error
	for _, name := range strangeNames(environ) {
		if meant := nearVariable(name); meant != "" {
			errs = append(errs, fmt.Errorf("environment: unknown variable %s, did you mean %q?", quoted(name), meant))
		}
	}
	return errors.Join(atMost(errs)...)
}

// Mistyped returns the first name in environ that looks like a misspelling of the given variable's
// name, or "" if there is none.
func Mistyped(environ []string, variable string) string {
	names := strangeNames(environ)
	i := slices.IndexFunc(names, func(name string) bool { return nearVariable(name) == variable })
	if i < 0 {
		return ""
	}
	return names[i]
}

// ForeignVariables returns the names in environ that start with G2G_ but are neither g2g variables
// nor misspellings of them. g2g ignores these variables. For example, Kubernetes sets several such
// variables for a Service named g2g, and a container image may set G2G_VERSION.
func ForeignVariables(environ []string) []string {
	return slices.DeleteFunc(strangeNames(environ), func(name string) bool { return nearVariable(name) != "" })
}

// strangeNames begin with G2G_ and are no names of settings.
func strangeNames(environ []string) (names []string) {
	known := Variables()
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, prefix) && !slices.ContainsFunc(known, func(v Variable) bool { return v.Name == name }) {
			names = append(names, name)
		}
	}
	return names
}

// nearVariable is the variable that a name was meant to be, or empty: one with a typing error, two where it is long, or one that
// was named after the flag.
func nearVariable(name string) string {
	word := strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(strings.TrimPrefix(name, prefix)))
	for _, k := range table {
		if k.Flag != "" && word == strings.ToUpper(strings.ReplaceAll(k.Flag, "-", "_")) {
			return envName(k.Path)
		}
	}
	best, nearest := "", 3
	for _, v := range Variables() {
		ours := strings.TrimPrefix(v.Name, prefix)
		d := spelling.Distance(word, ours)
		if d < nearest && (d <= 1 || len(ours) >= longName) {
			best, nearest = v.Name, d
		}
	}
	return best
}

// longName is from how many letters on a name with two typing errors is still the same.
const longName = 8
