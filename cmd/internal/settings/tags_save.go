package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

const tagsKey = "tags" // of the setting

const tagsSaveHelp = `

With --save, the command changes these tags in g2g.toml, deletes their stored values, and reloads the
node if it is running. It changes nothing and exits with status 1 if the file cannot be replaced, as
on a read-only mount, or if the node takes its tags from a flag, an environment variable or the
program that embeds it.`

// saveTags is changeTags for g2g.toml. It also works if the node is not running.
func saveTags(ctx context.Context, a *cli.App, set map[string]string, remove []string) (tags []api.TagView, err error) {
	file, err := local.EditConfig(ctx, a)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	current, err := changeTags(ctx, a, nil, nil) // only lists the tags
	if errors.Is(err, api.ErrNoNode) {
		return saveTagsStopped(ctx, a, file, set, remove)
	}
	if err != nil {
		return nil, err
	}

	changed := slices.Concat(cli.KeysOf(set), remove)
	data, _, err := withTags(ctx, a, file, set, remove, overridden(current, changed))
	if err != nil {
		return nil, err
	}

	err = api.Call(ctx, a, func(node *api.Client) error {
		changes, err := file.Commit(ctx, a, node, data, tagsKey, "tags")
		if err != nil {
			return err
		}

		// The user asked for no change of access, so any that the reload applied is a warning.
		node.ReportReload(ctx, a, changes, func(api.AccessChange) bool { return false })

		// The reload has already deleted the stored tags whose configured values it changed.
		if tags, err = node.ChangeTags(ctx, nil, nil); err == nil {
			tags, err = node.ChangeTags(ctx, nil, overridden(tags, changed))
		}
		if err != nil {
			return file.NotInEffect(err)
		}
		return nil
	})
	return tags, err
}

// overridden returns those of the keys whose tags were set on the running node, and so hide a change of the file.
func overridden(tags []api.TagView, keys []string) []string {
	return cli.Matching(keys, func(key string) bool {
		return slices.ContainsFunc(tags, func(t api.TagView) bool { return t.Key == key && t.Origin == originSet })
	})
}

// saveTagsStopped is saveTags for a node that is not running. It returns the tags in the file.
func saveTagsStopped(ctx context.Context, a *cli.App, file *local.ConfigFile, set map[string]string, remove []string) ([]api.TagView, error) {
	var dir *store.Dir
	var stored map[string]store.Tag
	path, err := a.Dir()
	if err != nil {
		return nil, err
	}
	if _, err := os.Lstat(filepath.Join(path, store.TagsFile)); err == nil {
		if dir, err = store.Open(path); err != nil {
			return nil, local.Unchanged(err)
		}
		defer dir.Close()
		stored, _ = dir.Tags() // the node too would use only the intact ones
	}

	data, saved, err := withTags(ctx, a, file, set, remove, cli.KeysOf(stored))
	if err != nil {
		return nil, err
	}
	if err := file.Write(data); err != nil {
		return nil, err
	}

	before := len(stored)
	for _, key := range slices.Concat(cli.KeysOf(set), remove) {
		delete(stored, key)
	}
	if len(stored) < before {
		if err := dir.SaveTags(stored); err != nil {
			return nil, file.NotInEffect(err)
		}
	}

	a.Warn("the node is not running; the change takes effect when it starts")
	return cli.Map(cli.KeysOf(saved), func(key string) api.TagView { return api.TagView{Key: key, Value: saved[key], Origin: "config"} }), nil
}

// withTags returns the contents that the file would have after setting and removing tags, and the tags in those
// contents. Each key in remove must be in the file or in stored, which holds keys from g2g tags set without
// --save.
func withTags(
	ctx context.Context, a *cli.App, file *local.ConfigFile, set map[string]string, remove, stored []string,
) (data []byte, tags map[string]string, err error) {
	before, err := file.Settings()
	if err != nil {
		return nil, nil, local.Unchanged(err)
	}

	tags = map[string]string{}
	maps.Copy(tags, pki.TagMap(before.Tags))
	for _, key := range remove {
		if _, saved := tags[key]; !saved && !slices.Contains(stored, key) {
			return nil, nil, &cli.Failure{
				Why: fmt.Errorf("%s has no tag %q", config.FileName, key), Code: cli.ExitNobody,
				Hint: "g2g config view --origin shows where the tags come from",
			}
		}
	}

	maps.DeleteFunc(tags, func(key, _ string) bool { return slices.Contains(remove, key) })
	maps.Copy(tags, set)
	list := pki.TagList(tags)
	if i := slices.IndexFunc(list, func(tag string) bool { return tag != strings.TrimSpace(tag) }); i >= 0 { // config.Set would trim it
		return nil, nil, local.Unchanged(fmt.Errorf("cannot save the tag %q because it ends with a space", list[i]))
	}

	edit, err := config.Set(tagsKey, list...)
	if err != nil {
		return nil, nil, local.Unchanged(err)
	}
	data, _, err = file.Apply(ctx, a, edit)
	return data, tags, err
}

// warnOfDroppedTags warns if g2g config set has replaced a list of tags with one that lacks some keys.
func warnOfDroppedTags(a *cli.App, before, after []string) {
	dropped := pki.TagMap(before)
	for key := range pki.TagMap(after) {
		delete(dropped, key)
	}
	if len(dropped) > 0 {
		a.Warn("this replaced all tags in %s; to restore the others, run g2g tags set --save %s%s",
			config.FileName, api.CommandLine(pki.TagList(dropped)), a.AtDir(a.DirFlag))
	}
}
