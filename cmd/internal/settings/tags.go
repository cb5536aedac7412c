package settings

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/tui"
)

// originSet is the origin of a tag that was set while the node runs.
const originSet = "set"

// NewTagsCommand returns the tags command.
func NewTagsCommand(a *cli.App) *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "tags",
		Short: "List and change this node's tags",
		Long: `Lists this node's tags. A tag is a KEY=VALUE label that peers can see and use to select nodes.
Each node chooses its own tags, so never use them for authorization.

The ORIGIN column shows where each tag came from:

  config  g2g.toml, the environment or a "g2g serve" flag
  set     "g2g tags set" without --save, or the program that embeds the node`,
		Example: `  g2g tags
  g2g tags set shard=7 zone=us
  g2g peers --filter tag:zone=us`,
	}, tagsListCommand(a), tagsSetCommand(a), tagsRemoveCommand(a))
}

func tagsListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "list",
		Short:   "List this node's tags",
		Long:    `Lists this node's tags, as "g2g tags" does.`,
		Example: "  g2g tags list -o json",
		Args:    cli.ExactArgs(0),
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		tags, err := changeTags(c.Context(), a, nil, nil)
		if err != nil {
			return err
		}
		return tagListing.Write(a.Out, f.Value, tags)
	}
	return c
}

func tagsSetCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "set KEY=VALUE...",
		Short: "Add or replace tags",
		Long: `Adds or replaces tags on the running node in a single atomic update. The node stores them in its
data directory, so they outlast restarts. Each overrides the configured tag with the same key, until
that one changes. A node can have up to 64 tags, with a total size of up to 1,024 bytes.` + tagsSaveHelp,
		Example:           "  g2g tags set shard=7 zone=us\n  g2g tags set --save zone=eu",
		Args:              oneOrMore("KEY=VALUE"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	save := c.Flags().Bool("save", false, "write the tags to g2g.toml instead of storing them separately")
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		set, err := parseTags(args)
		if err != nil {
			return err
		}
		return editTags(c.Context(), a, f.Value, set, nil, *save)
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

func tagsRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove KEY...",
		Short: "Remove tags",
		Long: `Removes tags that were set with "g2g tags set". If the configuration defines a tag with the same
key, the configured value takes effect again. Exits with status 5 if a tag is not found.` + tagsSaveHelp,
		Example:           "  g2g tags remove role\n  g2g tags remove --save shard",
		Args:              oneOrMore("KEY"),
		ValidArgsFunction: completeTags(a),
	}
	save := c.Flags().Bool("save", false, "remove the tags from g2g.toml too")
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := checkTagKeys(args); err != nil {
			return err
		}
		return editTags(c.Context(), a, f.Value, nil, args, *save)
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

// oneOrMore requires at least one argument.
func oneOrMore(name string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		return cli.ExactArgs(1, slices.Repeat([]string{name}, max(1, len(args)))...)(c, args)
	}
}

// editTags changes tags, also in g2g.toml if save is set, and reports the changes. Except in table format, it then
// prints all tags.
func editTags(ctx context.Context, a *cli.App, format string, set map[string]string, remove []string, save bool) error {
	change := changeTags
	where := ""
	if save {
		change = saveTags
		where = " in " + config.FileName
	}
	tags, err := change(ctx, a, set, remove)
	if err != nil {
		return err
	}
	for _, tag := range pki.TagList(set) {
		a.Note("set %s%s", tag, where)
	}
	for _, key := range remove {
		a.Note("removed %s%s", key, revertedText(tags, key))
	}
	if cli.IsTable(format) {
		return nil
	}
	return tagListing.Write(a.Out, format, tags)
}

// revertedText describes the configured value that a removed tag has reverted to, if any.
func revertedText(tags []api.TagView, key string) string {
	for _, t := range tags {
		if t.Key == key {
			return fmt.Sprintf("; reverted to %s=%s from the configuration", t.Key, t.Value)
		}
	}
	return ""
}

// changeTags sets and removes tags on the running node, and returns all of its tags. With nothing to set or
// remove, it only lists them. It adds hints to the node's errors.
func changeTags(ctx context.Context, a *cli.App, set map[string]string, remove []string) ([]api.TagView, error) {
	tags, err := api.Ask(ctx, a, func(c *api.Client) ([]api.TagView, error) { return c.ChangeTags(ctx, set, remove) })
	if errors.Is(err, api.ErrNoNode) && len(set)+len(remove) > 0 {
		return nil, &cli.Failure{Why: err, Hint: "start the node, or add --save to change " + config.FileName, Code: cli.CodeOf(err)}
	}
	switch status.Code(err) {
	case codes.InvalidArgument: // each tag is valid, so together they exceed a limit
		return nil, &cli.Failure{Why: err, Hint: "remove a tag first with g2g tags remove KEY", Code: cli.ExitFailed}
	case codes.NotFound:
		return nil, &cli.Failure{Why: err, Hint: "run g2g tags to list this node's tags", Code: cli.ExitNobody}
	case codes.Unknown:
		if _, answered := status.FromError(err); answered && len(remove) > 0 { // the node cannot remove a configured tag
			return nil, &cli.Failure{Why: err, Hint: "to remove a tag from " + config.FileName + ", add --save", Code: cli.ExitFailed}
		}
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

// completeTags offers the keys of the node's tags.
func completeTags(a *cli.App) cobra.CompletionFunc {
	keys := api.CompleteFromNode(a, func(ctx context.Context, node *api.Client) ([]cobra.Completion, error) {
		tags, err := node.ChangeTags(ctx, nil, nil)
		return cli.Map(tags, func(t api.TagView) cobra.Completion { return cobra.CompletionWithDesc(t.Key, t.Value) }), err
	})
	return func(c *cobra.Command, _ []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return keys(c, nil, typed) // for every argument
	}
}

// TagEditor implements the part of tui.Console that corresponds to g2g tags.
type TagEditor struct{ api.Console }

// EditTags implements tui.Console. The argument edits is a comma-separated list of KEY=VALUE to set a tag and -KEY
// to remove one.
func (c TagEditor) EditTags(_ context.Context, edits string) (tui.Plan, error) {
	var tags, remove []string
	for edit := range strings.SplitSeq(edits, ",") {
		edit = strings.TrimSpace(edit)
		if key, ok := strings.CutPrefix(edit, "-"); ok {
			remove = append(remove, key)
		} else if edit != "" {
			tags = append(tags, edit)
		}
	}

	set, err := parseTags(tags)
	if err == nil {
		err = checkTagKeys(remove)
	}
	if err != nil {
		return tui.Plan{}, cli.WithHint(err)
	}

	for _, key := range remove {
		if _, both := set[key]; both {
			return tui.Plan{}, fmt.Errorf("cannot both set and remove the tag %s", key)
		}
	}
	if len(set)+len(remove) == 0 {
		return tui.Plan{Preview: "no changes were entered"}, nil
	}

	var preview, commands []string
	describe := func(verb string, items []string) {
		if len(items) == 0 {
			return
		}

		command := "g2g tags " + verb
		for _, item := range items {
			preview = append(preview, verb+" "+item)
			command += " " + cli.ShellWord(item)
		}
		commands = append(commands, command+c.DirFlag)
	}
	describe("set", pki.TagList(set))
	describe("remove", remove)

	return tui.Plan{
		Command: strings.Join(commands, " && "), Question: "Change the tags?",
		Preview: strings.Join(preview, "\n"),
		Apply: func(ctx context.Context) (string, error) {
			return c.Capture(ctx, func(a *cli.App, _ *api.Client) error { return editTags(ctx, a, cli.AsTable, set, remove, false) })
		},
	}, nil
}
