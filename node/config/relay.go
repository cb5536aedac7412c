package config

import (
	"slices"

	"github.com/g2g-net/g2g/pki"
)

// checkRelay returns why text is not a valid entry of relay.use, or "" if it is one.
func checkRelay(text string) string {
	if slices.Contains([]string{"true", "false", "on", "off", "yes", "no"}, text) {
		return "not a switch; to mean a node with this name, give its ID"
	}
	if _, err := pki.ParseID(text); err != nil && pki.CheckName(text) != nil {
		return "not a node name or a full node ID"
	}
	return ""
}

// crossRelays rejects a relay.use list that combines "auto" or "none" with other entries.
func crossRelays(k Key, c Config) []violation {
	for i, use := range c.Relay.Use {
		if (use == RelayAuto || use == RelayNone) && len(c.Relay.Use) > 1 {
			return []violation{k.violation(i, use, "must be the only entry")}
		}
	}
	return nil
}
