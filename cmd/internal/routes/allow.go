package routes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// A listEditor passes the allow lists of a service or event to change, and returns the resulting edit.
type listEditor func(file config.Config, subject string, change func(...*config.AllowList) error) (config.Edit, error)

// ruleAllowCommand returns route allow or forward allow.
func ruleAllowCommand(a *cli.App, kind config.RuleKind) *cobra.Command {
	c := &cobra.Command{
		Use:     "allow SERVICE MEMBER...",
		Example: fmt.Sprintf("  g2g %s allow redis role:web node-3\n  g2g %[1]s allow redis node-1 --remove", kind),
	}
	selectRules := ruleSelector(a, c, kind)
	return allowCommand(a, c, kind, func(file config.Config, service string, change func(...*config.AllowList) error) (config.Edit, error) {
		rules, err := selectRules(file, service)
		changed := slices.Clone(rules)
		lists := []*config.AllowList{}
		for i := range changed {
			lists = append(lists, &changed[i].Allow)
		}
		if err == nil {
			err = change(lists...)
		}
		if err != nil {
			return config.Edit{}, err
		}
		return config.EditRules(kind, func(p config.Rule) bool { return slices.Contains(rules, p) }, changed...)
	})
}

// allowCommand adds the help, flags and action to c, the allow command of routes, forwards or handlers, and
// returns c.
func allowCommand(a *cli.App, c *cobra.Command, kind config.RuleKind, editLists listEditor) *cobra.Command {
	c.Short = "Add members to a " + string(kind) + "'s allow list, or remove them"
	c.Long = fmt.Sprintf(`Adds each MEMBER to the allow list of a %s, or removes it with --remove.

Removing the last member leaves a list that allows no one. Naming a member that was evicted and has
joined again lets it back in.

--remove changes nothing and exits with status 5 if a member is not in the list, or with status 1 if
the rule would still allow every member. It warns if a member keeps access through a role.`, kind) + ruleEditHelp

	remove := c.Flags().Bool("remove", false, "remove the members from the list")
	f := cli.Output(c)

	c.Args = func(c *cobra.Command, args []string) error {
		subject := strings.Fields(c.Use)[1] // SERVICE or EVENT
		return cli.ExactArgs(2, subject, "MEMBER")(c, args[:min(len(args), 2)])
	}
	c.ValidArgsFunction = cobra.NoFileCompletions

	c.RunE = func(c *cobra.Command, args []string) error {
		members := strings.Split(strings.Join(args[1:], ","), ",") // each argument may be a list
		change := addMembers
		if *remove {
			change = removeMembers
		}

		var warning string
		access, applied, err := editRules(c.Context(), a, kind, func(file config.Config) (config.Edit, error) {
			return editLists(file, args[0], func(lists ...*config.AllowList) (err error) {
				warning, err = change(c.Context(), a, fmt.Sprintf("g2g %s allow %s", kind, cli.ShellWord(args[0])), lists, members)
				return err
			})
		})
		switch {
		case err != nil:
			return err
		case warning != "":
			a.Warn("%s", warning)
		case len(access) == 0:
			a.Note("no member gains or loses access")
		}

		for i := range access {
			access[i].Status = editStatus(applied)
		}
		return writeForScripts(a, f, access, func(c api.AccessChange) string { return c.Member })
	}
	return c
}

// addMembers adds members to each list, and returns a warning if a list still allows every member. The argument
// command is the start of the user's command line, for use in messages.
func addMembers(ctx context.Context, a *cli.App, command string, lists []*config.AllowList, members []string) (warning string, err error) {
	added, err := resolveAllow(ctx, a, members, true)
	for _, list := range lists {
		*list = config.Allow(withEntries(list.Entries(), added.Entries()...)...)
		if _, everyone := list.IDs(); everyone && !slices.Contains(members, config.AnyMember) {
			warning = "every member still has access; to end that, run " + command + " '*' --remove"
		}
	}
	return warning, err
}

// removeMembers is like addMembers, but removes the members. It fails if a member is in none of the lists, or if a
// list would still allow every member.
func removeMembers(ctx context.Context, a *cli.App, command string, lists []*config.AllowList, members []string) (warning string, err error) {
	var listed, ids []string
	for _, list := range lists {
		listed = withEntries(listed, list.Entries()...)
	}

	for _, member := range members {
		// A prefix of one entry needs no lookup, so it also works for a member that no node remembers.
		if found := cli.Matching(listed, func(entry string) bool { return hasIDPrefix(entry, member) }); len(found) == 1 {
			member = found[0]
		} else if member, err = identify(ctx, a, member, api.ToRemove); err != nil {
			return "", err
		}
		ids = append(ids, member)
	}

	for _, list := range lists {
		rest := cli.Matching(list.Entries(), func(entry string) bool { return indexOfMember(ids, entry) < 0 })
		if !list.IsSet() {
			return "", &cli.Failure{
				Why: errors.New("the rule has no allow list"), Hint: "name the members to allow with " + command + " MEMBER...", Code: cli.ExitFailed,
			}
		}
		if slices.Contains(rest, config.AnyMember) {
			return "", &cli.Failure{
				Why:  errors.New("every member is allowed, so a removal would have no effect"),
				Hint: "name the members that keep access with " + command + " MEMBER..., then remove '*'", Code: cli.ExitFailed,
			}
		}

		*list = config.Allow(rest...)
		if len(rest) == 0 {
			warning = "the allow list is now empty, so no member is allowed"
		}
	}

	if i := slices.IndexFunc(ids, func(id string) bool { return indexOfMember(listed, id) < 0 }); i >= 0 {
		hint := "nothing was changed; if you have edited the file, apply it with g2g reload"
		if roles := cli.Matching(listed, api.IsRole); len(roles) > 0 && !api.IsRole(ids[i]) {
			hint = "nothing was changed; if it has access through " + strings.Join(roles, " or ") + ", take the role away with g2g roles set"
		}
		return "", &cli.Failure{
			Why:  fmt.Errorf("%s is not in the allow list in %s", members[i], config.FileName),
			Hint: hint, Code: cli.ExitNobody,
		}
	}
	return warning, nil
}

// hasIDPrefix reports whether an entry of an allow list is a node ID that starts with prefix.
func hasIDPrefix(entry, prefix string) bool {
	id, err := pki.ParseID(api.EntryID(entry))
	return err == nil && id.HasPrefix(prefix)
}

// indexOfMember returns the index in entries of the same member or role as entry, or -1. It ignores @TIME
// suffixes.
func indexOfMember(entries []string, entry string) int {
	return slices.IndexFunc(entries, func(other string) bool { return api.EntryID(other) == api.EntryID(entry) })
}

// withEntries returns entries with the added ones appended. A member that is already listed keeps its place, and
// its @TIME suffix unless the added entry has one. It may modify entries.
func withEntries(entries []string, added ...string) []string {
	for _, entry := range added {
		if i := indexOfMember(entries, entry); i < 0 {
			entries = append(entries, entry)
		} else if entry != api.EntryID(entry) {
			entries[i] = entry
		}
	}
	return entries
}

// replaceList returns the members of list, in the order and with the suffixes that they have in old.
func replaceList(old, list config.AllowList) config.AllowList {
	if !list.IsSet() {
		return list
	}
	kept := cli.Matching(old.Entries(), func(entry string) bool { return indexOfMember(list.Entries(), entry) >= 0 })
	return config.Allow(withEntries(kept, list.Entries()...)...)
}
