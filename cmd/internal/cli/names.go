package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/node/config"
)

// The names of the setting that holds the seed addresses. Package config accepts both. It reports
// the old one, as do the admin API and all output for scripts.
const (
	seedsKey    = "seeds"
	oldSeedsKey = "services"
)

// SettingName returns the name by which tables and messages refer to a setting.
func SettingName(key string) string {
	if key == oldSeedsKey {
		return seedsKey
	}
	return key
}

// SettingKey returns the key under which a node reports the setting with the given name.
func SettingKey(name string) string {
	if name == seedsKey {
		return oldSeedsKey
	}
	return name
}

// UsesSeedsName reports whether the seed addresses come from --seed or G2G_SEEDS.
func UsesSeedsName(loaded config.Loaded) bool {
	origin := loaded.Origin(seedsKey)
	return strings.HasSuffix(origin, " --seed") || strings.HasSuffix(origin, " G2G_SEEDS")
}

// oldName is the annotation of a flag that only remains for existing scripts.
const oldName = "g2g_old_name"

// hideOldFlag removes a flag from help, completion and suggestions. It keeps working, with no warning.
func hideOldFlag(c *cobra.Command, name string) {
	f := c.Flags().Lookup(name)
	f.Hidden, f.Annotations = true, map[string][]string{oldName: {"true"}}
}

// HideShorthand removes a flag's one-letter form from help and completion. The flag set has already
// indexed the letter, so it keeps working. pflag's MarkShorthandDeprecated would print a warning.
func HideShorthand(c *cobra.Command, name string) { c.Flags().Lookup(name).Shorthand = "" }

// SettingList names settings in a sentence. TOML tables are written with their brackets, as in [[on]], because "on"
// alone does not read as a name.
func SettingList(keys []string) string {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = SettingName(key)
		if slices.ContainsFunc(config.Keys(), func(k config.Key) bool {
			return k.Path == key && (k.Type == config.Handlers || k.Type == config.Passages)
		}) {
			names[i] = "[[" + key + "]]"
		}
	}
	return strings.Join(names, ", ")
}
