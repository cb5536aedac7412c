package cmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

// originSet is the origin of a tag that was set while the node runs.
const originSet = "set"

func (a *app) tagsCommand() *cobra.Command {
	c := cli.Group(&cobra.Command{
		Use:   "tags",
		Short: "List and change this node's tags",
		Long: `Lists this node's tags. A tag is a KEY=VALUE label that peers can see and use to select nodes.
Each node chooses its own tags, so never use them for authorization.

The ORIGIN column shows where each tag came from:

  config  g2g.toml, the environment or a "g2g serve" flag
  set     "g2g tags set"`,
		Example: `  g2g tags
  g2g tags set shard=7 zone=us
  g2g peers --filter tag:zone=us`,
	}, a.tagsListCommand(), a.tagsSetCommand(), a.tagsRemoveCommand())
	c.Use = "tags [COMMAND]"
	f := cli.Output(c)
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.UnknownCommand(c, c.CommandPath(), args[0])
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, _ []string) error { return a.listTags(c.Context(), f.Value) }
	return c
}

func (a *app) tagsListCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List this node's tags",
		Long:    `Lists this node's tags, as "g2g tags" does.`,
		Example: "  g2g tags list -o json",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error { return a.listTags(c.Context(), f.Value) }
	return c
}

func (a *app) listTags(ctx context.Context, format string) error {
	tags, err := a.changeTags(ctx, nil, nil)
	if err != nil {
		return err
	}
	return tagListing.Write(a.Out, format, tags)
}

func (a *app) tagsSetCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "set KEY=VALUE...",
		Short: "Add or replace tags",
		Long: `Adds or replaces tags on the running node in a single atomic update. These tags override g2g.toml
and are lost on restart. A node can have up to 64 tags, with a total size of up to 1,024 bytes.`,
		Example:           "  g2g tags set shard=7 zone=us",
		Args:              oneOrMore("KEY=VALUE"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		set, err := parseTags(args)
		if err != nil {
			return err
		}
		return a.tellTags(c.Context(), f.Value, set, nil)
	}
	return c
}

// parseTags parses KEY=VALUE arguments.
func parseTags(args []string) (map[string]string, error) {
	set := map[string]string{}
	for _, tag := range args {
		if err := pki.CheckTag(tag); err != nil {
			return nil, cli.WrongUsage(err.Error(), "try zone=eu")
		}
		key, value, _ := strings.Cut(tag, "=")
		if _, twice := set[key]; twice {
			return nil, cli.WrongUsage(fmt.Sprintf("tag %s is specified more than once", key), "")
		}
		set[key] = value
	}
	return set, nil
}

func (a *app) tagsRemoveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "remove KEY...",
		Short: "Remove tags that were set at runtime",
		Long: `Removes tags that were set with "g2g tags set". If the configuration defines a tag with the same
key, the configured value takes effect again. To remove a configured tag, edit the configuration.
Exits with status 5 if a tag is not found.`,
		Example:           "  g2g tags remove shard",
		Args:              oneOrMore("KEY"),
		ValidArgsFunction: a.completeTags,
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := checkTagKeys(args); err != nil {
			return err
		}
		return a.tellTags(c.Context(), f.Value, nil, args)
	}
	return c
}

func checkTagKeys(keys []string) error {
	for _, key := range keys {
		if err := pki.CheckTag(key + "="); err != nil || strings.Contains(key, "=") {
			return cli.WrongUsage(fmt.Sprintf("invalid tag key %q", key), "specify only the key, such as zone")
		}
	}
	return nil
}

// oneOrMore takes one argument or more.
func oneOrMore(name string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		return cli.ExactArgs(1, slices.Repeat([]string{name}, max(1, len(args)))...)(c, args)
	}
}

// tellTags changes tags and, but for people, prints all that the node has then.
func (a *app) tellTags(ctx context.Context, f string, set map[string]string, remove []string) error {
	tags, err := a.changeTags(ctx, set, remove)
	if err != nil {
		return err
	}
	for _, tag := range pki.TagList(set) {
		a.Note("set %s", tag)
	}
	for _, key := range remove {
		a.Note("removed %s%s", key, stillThere(tags, key))
	}
	if f == cli.AsTable {
		return nil
	}
	return tagListing.Write(a.Out, f, tags)
}

// stillThere says of a key that was removed what the configuration has for it.
func stillThere(tags []api.TagView, key string) string {
	for _, t := range tags {
		if t.Key == key {
			return fmt.Sprintf("; reverted to %s=%s from the configuration", t.Key, t.Value)
		}
	}
	return ""
}

func (a *app) changeTags(ctx context.Context, set map[string]string, remove []string) (tags []api.TagView, err error) {
	err = a.ask(ctx, func(c *api.Client) error {
		tags, err = c.ChangeTags(ctx, set, remove)
		return err
	})
	switch status.Code(err) {
	case codes.InvalidArgument: // each of them is right
		return nil, &cli.Failure{Why: err, Hint: "remove a tag first with g2g tags remove KEY", Code: cli.ExitFailed}
	case codes.NotFound:
		return nil, &cli.Failure{Why: err, Hint: "run g2g tags to list this node's tags", Code: cli.ExitNobody}
	}
	return tags, err
}

var tagListing = cli.Listing[api.TagView]{
	Name: func(t api.TagView) string { return t.Key },
	Columns: []cli.Column[api.TagView]{
		{Title: "KEY", Cell: func(t api.TagView) string { return t.Key }},
		{Title: "VALUE", Cell: func(t api.TagView) string { return t.Value }},
		{Title: "ORIGIN", Cell: func(t api.TagView) string { return t.Origin }},
	},
}

// completeTags offers the keys that can be removed.
func (a *app) completeTags(c *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(c.Context(), cli.CompletionTimeout)
	defer cancel()
	tags, err := a.changeTags(ctx, nil, nil)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var keys []cobra.Completion
	for _, t := range tags {
		if t.Origin == originSet {
			keys = append(keys, cobra.CompletionWithDesc(t.Key, t.Value))
		}
	}
	return keys, cobra.ShellCompDirectiveNoFileComp
}

// tagsOfPeers are the tags that peers have, each once, ordered.
func (a *app) tagsOfPeers(ctx context.Context) []string {
	tags := map[string]bool{}
	for _, p := range a.completionPicture(ctx).Peers {
		for _, tag := range pki.TagList(p.Tags) {
			tags[tag] = true
		}
	}
	return slices.Sorted(maps.Keys(tags))
}
