package config

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
)

// preferred returns k under the path that help teaches and that g2g writes. A renamed setting has two paths, and
// g2g.toml may have either. [Keys], [Loaded.Entries] and the admin API report the original one, which programs depend on.
func (k Key) preferred() Key {
	if k.renamed != "" {
		k.original = k.id()
		k.Path = k.renamed
	}
	return k
}

// variable returns the name of the environment variable that sets k.
func (k Key) variable() string { return envName(k.preferred().Path) }

// id returns the original path of k, which identifies the setting under either name.
func (k Key) id() string { return cmp.Or(k.original, k.Path) }

// preferredKeys is like Keys, but uses the names that help teaches.
func preferredKeys() []Key { return lists.Map(Keys(), Key.preferred) }

// spellings holds every setting once for each of its names, and is never modified.
var spellings = func() []Key {
	all := slices.Clone(table)
	for _, k := range table {
		if k.renamed != "" {
			all = append(all, k.preferred())
		}
	}
	return all
}()

// lookUp returns the setting with the given path, under the name that path uses.
func lookUp(path string) (Key, bool) {
	for _, k := range spellings {
		if k.Path == path {
			return k, true
		}
	}
	return Key{}, false
}

// idOf returns the id of the setting with the given path, or "" if there is none.
func idOf(path string) string {
	k, _ := lookUp(path)
	return k.id()
}
