package local

import (
	"context"
	"errors"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// A MissingList describes a rule that serves no one because it lacks an allow list.
type MissingList struct{ What, Remedy string }

func (m MissingList) String() string { return m.What + "; " + m.Remedy }

// MissingLists returns the rules of a configuration that lack an allow list. The commands that it suggests end with atDir.
func MissingLists(loaded config.Loaded, atDir string) []MissingList {
	return missingLists(loaded.Config, loaded.Origin, atDir)
}

// MissingListsOfEnvironment is like [MissingLists] for the rules that the node running in dir has from its environment,
// which no other process can read. It returns nothing if the node cannot be asked.
func MissingListsOfEnvironment(ctx context.Context, dir string) []MissingList {
	node, err := api.Dial(ctx, dir)
	if err != nil {
		return nil
	}
	defer node.Close()
	running, _ := node.Config(ctx)

	var rules config.Config
	origins := map[string]string{}
	for _, s := range running.Settings {
		// SetTables fails for the settings that hold no rules.
		if strings.HasPrefix(s.Origin, fromVariable) && rules.SetTables(s.Key, s.Value) == nil {
			origins[s.Key] = s.Origin
		}
	}
	return missingLists(rules, func(key string) string { return origins[key] }, "")
}

// fromVariable begins the origin of a setting from the environment, and is followed by the variable's name.
const fromVariable = "environment "

func missingLists(c config.Config, originOf func(key string) string, atDir string) (missing []MissingList) {
	for _, u := range host.Unlisted(c) {
		remedy := "run " + u.Command + atDir + ", with '*' instead of the role for every member"
		if variable, ok := strings.CutPrefix(originOf(u.Setting), fromVariable); ok {
			remedy = "add the option allow=role:ROLE or allow=* to its entry in " + variable + ", and stop and start the node"
			if u.Setting == "on" { // an earlier release would take the option for part of the path
				remedy += " with this release"
			}
		}
		if u.Caveat != "" {
			remedy += "; " + u.Caveat
		}
		missing = append(missing, MissingList{u.Rule + " has no allow list, which this release requires", remedy})
	}
	return missing
}

// RejectMissingLists returns an error with one line for each rule, or nil if there are none. It makes an upgrade stop while
// the earlier release still serves those rules.
func RejectMissingLists(missing []MissingList) error {
	var errs []error
	for _, m := range missing {
		errs = append(errs, errors.New(m.String()))
	}
	return errors.Join(errs...)
}
