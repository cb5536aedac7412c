package config

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// relay.use accepts up to 16 names and full IDs, or "auto" or "none" alone. Each list maps to a part of its error, or
// to "" if it is valid.
func TestRelayUse(t *testing.T) {
	id := pki.ID{1}
	for use, want := range map[string]string{
		"":                                  "",
		"none":                              "",
		"vm " + id.String():                 "",
		"off":                               "not a switch",
		"auto vm":                           "must be the only entry",
		"vm none":                           "must be the only entry",
		id.Short():                          "not a node name or a full node ID",
		"198.51.100.1:7401":                 "not a node name or a full node ID",
		"a b c d e f g h i j k l m n o p q": "too many members",
	} {
		c := Default()
		c.Relay.Use = strings.Fields(use)
		if err := c.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", use, err, want)
		}
	}
}
