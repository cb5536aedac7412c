package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/naming"
)

// prefix starts the name of every g2g environment variable.
const prefix = "G2G_"

// A Variable describes an environment variable that g2g reads, or that it sets for handlers.
type Variable struct {
	Name string
	Doc  string
}

// otherVariables lists the G2G_ variables that are not settings. The commands read or set them.
var otherVariables = []Variable{
	{"G2G_DIR", "The node's data directory. The --dir flag overrides it."},
	{"G2G_TOKEN", "The join token, or @FILE to read it from a file. A token argument overrides it."},
	{"G2G_EVENT", "The event kind. g2g sets this variable and G2G_DIR when it runs a handler."},
	{"G2G_EVENT_NAME", "The name of the broadcast or query. g2g sets it for handlers."},
	{"G2G_EVENT_FROM", "The ID of the node that sent the broadcast or query, if known. g2g sets it for handlers."},
	{"G2G_EVENT_IDS", "The node ID of each input line, separated by spaces. g2g sets it for handlers."},
	{"G2G_EVENT_REASON", "The cause of a member event, such as moved. g2g sets it for handlers."},
}

// removedVariable is an error unless it is empty. If it were ignored like other unknown variables, the node would start
// without its seed addresses.
const removedVariable = "G2G_SERVICES"

var errRemovedVariable = errors.New("environment: " + removedVariable + " is no longer supported; rename it to G2G_SEEDS")

// Variables returns all G2G_ environment variables that g2g reads or sets.
func Variables() []Variable {
	variables := slices.Clone(otherVariables)
	for _, k := range table {
		variables = append(variables, Variable{k.variable(), k.preferred().Path})
	}
	return variables
}

// environmentLayer reads the variable of every setting, and omits those with an error. An empty
// variable counts as unset, as in most shells and tools.
func environmentLayer(getenv func(string) string) (l Layer, errs []error) {
	if getenv(removedVariable) != "" {
		errs = append(errs, errRemovedVariable)
	}

	for _, k := range table {
		name := k.variable()
		text := getenv(name)
		if text == "" {
			continue
		}
		origin := "environment " + name
		if err := l.set(k.preferred(), k.foldNames(splitList(k, text)), source{origin: origin}); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", origin, err))
		}
	}
	return l, errs
}

// splitList splits text at commas if k is a list. Otherwise it returns text as the only item.
func splitList(k Key, text string) []string {
	if !k.isList() {
		return []string{text}
	}
	return lists.Map(strings.Split(text, ","), strings.TrimSpace)
}

// CheckEnvironment looks for misspelled g2g variables, which would otherwise be silently ignored.
// Each entry of environ has the form "NAME=value", as returned by [os.Environ]. If any names look
// misspelled, CheckEnvironment returns an error that lists them. The error omits their values,
// which may be secret. G2G_SERVICES is also an error, because G2G_SEEDS has replaced it.
//
// Call CheckEnvironment in addition to [Load], which only looks up known names.
func CheckEnvironment(environ []string) error {
	var errs []error
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); name == removedVariable && value != "" {
			errs = append(errs, errRemovedVariable)
		}
	}

	for _, name := range unknownNames(environ) {
		if meant := nearVariable(name); meant != "" {
			errs = append(errs, fmt.Errorf("environment: unknown variable %s, did you mean %q?", quoted(name), meant))
		}
	}
	return errors.Join(truncateErrors(errs)...)
}

// Mistyped returns the first name in environ that looks like a misspelling of the given variable's
// name, or "" if there is none.
func Mistyped(environ []string, variable string) string {
	names := unknownNames(environ)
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
	return slices.DeleteFunc(unknownNames(environ), func(name string) bool { return nearVariable(name) != "" })
}

// unknownNames returns the names in environ that start with G2G_ but are not g2g variables.
func unknownNames(environ []string) (names []string) {
	known := Variables()
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, prefix) && !slices.ContainsFunc(known, func(v Variable) bool { return v.Name == name }) {
			names = append(names, name)
		}
	}
	return names
}

// nearVariable returns the variable that name probably means, or "". It allows one typo, or two in
// a long name, and also recognizes a name derived from a setting's flag.
func nearVariable(name string) string {
	word := strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(strings.TrimPrefix(name, prefix)))
	for _, k := range table {
		if k.Flag != "" && word == strings.ToUpper(strings.ReplaceAll(k.Flag, "-", "_")) {
			return k.variable()
		}
	}
	best, nearest := "", 3 // more than two typos make it a different name
	for _, v := range Variables() {
		candidate := strings.TrimPrefix(v.Name, prefix)
		distance := naming.EditDistance(word, candidate)
		if distance < nearest && (distance <= 1 || len(candidate) >= longName) {
			best, nearest = v.Name, distance
		}
	}
	return best
}

// longName is the length from which a name may have two typos and still match.
const longName = 8
