package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/g2g-net/g2g/node/naming"
)

// Nearest returns up to three words that the user may have meant: those within two edits of typed
// (one if it is short), and those that start with it.
func Nearest(typed string, words []string) []string {
	type near struct {
		word  string
		edits int
	}
	typed = strings.ToLower(typed)
	if len(typed) < 2 || len(typed) > 64 {
		return nil
	}
	var found []near
	for _, word := range words {
		edits := naming.EditDistance(typed, strings.ToLower(word))
		if edits <= min(2, len(typed)/2) || strings.HasPrefix(strings.ToLower(word), typed) {
			found = append(found, near{word, edits})
		}
	}
	slices.SortStableFunc(found, func(a, b near) int { return a.edits - b.edits })
	return Map(found[:min(len(found), 3)], func(f near) string { return f.word })
}

// DidYouMean returns a hint that suggests the words.
func DidYouMean(words []string) string {
	return "did you mean " + strings.Join(words, " or ") + "?"
}

// UnknownCommand returns the error for a word that is not a subcommand of c. Each suggested command starts with prefix.
func UnknownCommand(c *cobra.Command, prefix, typed string) error {
	names := make([]string, 0, len(c.Commands()))
	var near []string
	for _, sub := range c.Commands() {
		if slices.Contains(sub.SuggestFor, typed) {
			near = append(near, sub.Name())
		}
		if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() || sub.Name() == "help" {
			names = append(names, sub.Name())
		}
	}

	// A word that is known as another name of a command is no typing error.
	if len(near) == 0 {
		near = Nearest(typed, names)
	}

	hint := "for a list of commands, run " + c.CommandPath() + " --help"
	if len(near) > 0 {
		hint = DidYouMean(WithPrefix(prefix+" ", near))
	}
	return WrongUsage(fmt.Sprintf("unknown command %q", typed), hint)
}

// FlagError turns a pflag error into a usage error, and suggests a similar flag.
func FlagError(c *cobra.Command, err error) error {
	hint := "see " + c.CommandPath() + " --help"
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" {
		return WrongUsage(err.Error(), hint)
	}
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	if near := Nearest(unknown.GetSpecifiedName(), names); len(near) > 0 {
		hint = DidYouMean(WithPrefix("--", near))
	}
	return WrongUsage(fmt.Sprintf("unknown flag --%s", unknown.GetSpecifiedName()), hint)
}

// WithPrefix returns the words with prefix prepended to each.
func WithPrefix(prefix string, words []string) []string {
	return Map(words, func(word string) string { return prefix + word })
}

// Group makes c a command that holds subcommands. Without one, c runs its list subcommand, or
// returns a usage error if it has none.
func Group(c *cobra.Command, subs ...*cobra.Command) *cobra.Command {
	c.AddCommand(subs...)
	c.DisableFlagsInUseLine = true
	listIndex := slices.IndexFunc(subs, func(sub *cobra.Command) bool { return sub.Name() == "list" })
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			return UnknownCommand(c, c.CommandPath(), args[0])
		}
		if listIndex >= 0 {
			return nil
		}
		names := Map(subs, (*cobra.Command).Name)
		return WrongUsage("a subcommand is required: "+strings.Join(names, ", "), "see "+c.CommandPath()+" --help")
	}
	if listIndex < 0 {
		c.Use += " COMMAND"
		c.RunE = func(*cobra.Command, []string) error { return nil }
		return c
	}
	c.Use += " [COMMAND]"
	c.Flags().AddFlagSet(subs[listIndex].Flags())
	c.RunE = subs[listIndex].RunE
	return c
}

// ExactArgs accepts at most one argument for each name, and requires the given number of them.
func ExactArgs(required int, names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) < required {
			return WrongUsage("missing argument "+names[len(args)], "see "+c.CommandPath()+" --help")
		}
		if len(args) > len(names) {
			return WrongUsage(fmt.Sprintf("unexpected argument %q", args[len(names)]), "see "+c.CommandPath()+" --help")
		}
		return nil
	}
}

// WithSuffix returns the words with suffix appended to each.
func WithSuffix(words []string, suffix string) []string {
	return Map(words, func(word string) string { return word + suffix })
}

// FirstArg returns the first argument, or "" if there is none.
func FirstArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// StopEndsLogins follows a hint to stop the node, whose reader may have no other way into the machine.
const StopEndsLogins = "; a stop locks you out if SSH through this node is your only way in"
