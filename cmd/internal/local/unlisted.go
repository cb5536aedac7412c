package local

import (
	"errors"
	"strings"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/preflight"
)

// A MissingList describes a rule that serves no one because it lacks an allow list.
type MissingList struct{ What, Remedy string }

func (m MissingList) String() string { return m.What + "; " + m.Remedy }

// MissingLists returns the rules of a configuration that lack an allow list. The commands that it suggests end with atDir.
func MissingLists(loaded config.Loaded, atDir string) (missing []MissingList) {
	for _, u := range preflight.Unlisted(loaded.Config) {
		remedy := "run " + u.Command + atDir + ", with '*' instead of the role for every member"
		if variable, ok := strings.CutPrefix(loaded.Origin(u.Setting), "environment "); ok {
			remedy = "add the option allow=role:ROLE or allow=* to its entry in " + variable + ", and stop and start the node"
		}
		missing = append(missing, MissingList{u.Rule + " has no allow list, which this release requires", remedy})
	}
	return missing
}

// CheckLists returns an error with one line for each result of [MissingLists]. It makes an upgrade stop while the
// earlier release still serves those rules.
func CheckLists(loaded config.Loaded, atDir string) error {
	var errs []error
	for _, m := range MissingLists(loaded, atDir) {
		errs = append(errs, errors.New(m.String()))
	}
	return errors.Join(errs...)
}
