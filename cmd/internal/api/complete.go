package api

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

// CompletionSnapshot returns the node's state, or an empty one if the node does not answer in time.
func CompletionSnapshot(ctx context.Context, a *cli.App) Snapshot {
	ctx, cancel := context.WithTimeout(ctx, cli.CompletionTimeout)
	defer cancel()
	p, _ := Fetch(ctx, a) // empty after an error
	return p
}

// CompletePeers completes the names of peers.
func CompletePeers(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return PeerCompletions(c.Context(), a, "", typed), cobra.ShellCompDirectiveNoFileComp
	}
}

// OnFlag adds --on to a command that only reads a node's state.
func OnFlag(a *cli.App, c *cobra.Command) {
	// An empty value, as from an unset variable, must not select the local node.
	c.Flags().Func("on", "inspect this `member` instead of the local node; needs the role "+InspectRole, func(member string) error {
		if member == "" {
			return errors.New("must not be empty")
		}
		a.On = member
		return nil
	})
	cli.MustComplete(c, "on", CompletePeers(a))
}

// PeerCompletions returns a completion for each peer, starting with prefix. It uses the ID of a peer whose name is ambiguous
// or resolves to another peer. The user has typed the prefix, followed by typed.
func PeerCompletions(ctx context.Context, a *cli.App, prefix, typed string) []cobra.Completion {
	var names []cobra.Completion
	peers := CompletionSnapshot(ctx, a).Peers
	for _, p := range peers {
		word := p.Name
		if resolved, err := Resolve(peers, p.Name); err != nil || resolved.ID != p.ID {
			word = p.ID
		}
		names = append(names, cobra.CompletionWithDesc(prefix+AsTyped(word, typed), p.State+" "+p.Mode))
	}
	return names
}

// AsTyped returns a member's name with the capitals of typed, if it starts with that text in any case. A shell drops the
// completions that do not start with exactly what the user has typed.
func AsTyped(name, typed string) string {
	rest, ok := strings.CutPrefix(name, naming.FoldName(typed))
	if !ok || naming.FoldName(typed+rest) != name { // an ID must keep its case
		return name
	}
	return typed + rest
}

// CompleteFilter completes filter keys, then the values of a key.
func CompleteFilter(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		key, value, ok := strings.Cut(typed, ":")
		switch {
		case !ok:
			return cli.WithSuffix(cli.KeysOf(FilterKeys), ":"), cobra.ShellCompDirectiveNoSpace | cobra.ShellCompDirectiveNoFileComp
		case key == "name":
			return PeerCompletions(c.Context(), a, "name:", value), cobra.ShellCompDirectiveNoFileComp
		case key == "serves":
			serves := ServicesOfPeers(c.Context(), a, func(p PeerView) []string { return p.Serves })
			return cli.WithPrefix("serves:", serves), cobra.ShellCompDirectiveNoFileComp
		case key == RoleFilterKey:
			roles, directive := CompleteRoles(a)(c, nil, "")
			return cli.WithPrefix("role:", roles), directive
		case key == TagFilterKey:
			return cli.WithPrefix("tag:", tagsOfPeers(c.Context(), a)), cobra.ShellCompDirectiveNoFileComp
		}
		return cli.WithPrefix(key+":", FilterKeys[key]), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteRoles completes the roles that the peers hold.
func CompleteRoles(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return ServicesOfPeers(c.Context(), a, func(p PeerView) []string { return p.Roles }), cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteTagFilter completes the filters of a command that selects only by tag.
func CompleteTagFilter(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return cli.WithPrefix(TagFilterKey+":", tagsOfPeers(c.Context(), a)), cobra.ShellCompDirectiveNoFileComp
	}
}

// ServicesOfPeers returns the sorted, distinct strings that valuesOf returns for the peers, such as their services or
// roles.
func ServicesOfPeers(ctx context.Context, a *cli.App, valuesOf func(PeerView) []string) (values []string) {
	for _, p := range CompletionSnapshot(ctx, a).Peers {
		values = append(values, valuesOf(p)...)
	}
	slices.Sort(values)
	return slices.Compact(values)
}

// tagsOfPeers returns the sorted, distinct tags of the peers.
func tagsOfPeers(ctx context.Context, a *cli.App) []string {
	return ServicesOfPeers(ctx, a, func(p PeerView) []string { return pki.TagList(p.Tags) })
}

// CompleteFromNode completes a command's first argument with the words that list gets from the running node.
func CompleteFromNode(a *cli.App, list func(context.Context, *Client) ([]cobra.Completion, error)) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) (words []cobra.Completion, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), cli.CompletionTimeout)
		defer cancel()
		if len(args) == 0 {
			words, _ = Ask(ctx, a, func(node *Client) ([]cobra.Completion, error) { return list(ctx, node) })
		}
		return words, cobra.ShellCompDirectiveNoFileComp
	}
}
