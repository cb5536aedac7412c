package config

import (
	"testing"

	"github.com/g2g-net/g2g/pki"
)

var someID, otherID = pki.ID{1}.String(), pki.ID{2}.String()

// An absent list and "*" allow every member, an ID allows only that member, and an empty list or a name allows none.
func TestAllowList(t *testing.T) {
	for _, c := range []struct {
		list         AllowList
		first, other bool // whether the list allows someID and otherID
	}{
		{AllowList{}, false, false},
		{Allow(), false, false},
		{Allow(someID), true, false},
		{Allow(someID, "*"), true, true},
		{Allow("db"), false, false},
	} {
		if allows := c.list.Matcher(); allows(pki.ID{1}) != c.first || allows(pki.ID{2}) != c.other {
			t.Errorf("%+v: allows the two members: %t and %t, want %t and %t",
				c.list, allows(pki.ID{1}), allows(pki.ID{2}), c.first, c.other)
		}
	}
}
