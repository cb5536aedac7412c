package cli

import (
	"slices"
	"strings"

	"github.com/g2g-net/g2g/node/config"
)

// The setting that holds the seed addresses has a name for people, and a key under which package config, the admin API
// and all output for scripts report it.
const (
	seedsName = "seeds"
	seedsKey  = "services"
)

// SettingName returns the name by which tables and messages refer to a setting.
func SettingName(key string) string {
	if key == seedsKey {
		return seedsName
	}
	return key
}

// SettingKey returns the key under which a node reports the setting with the given name.
func SettingKey(name string) string {
	if name == seedsName {
		return seedsKey
	}
	return name
}

// SettingList names settings in a sentence. TOML tables are written with their brackets, as in [[on]], because "on"
// alone does not read as a name.
func SettingList(keys []string) string {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = SettingName(key)
		if slices.ContainsFunc(config.Keys(), func(k config.Key) bool {
			return k.Path == key && (k.Type == config.Handlers || k.Type == config.Rules)
		}) {
			names[i] = "[[" + key + "]]"
		}
	}
	return strings.Join(names, ", ")
}
