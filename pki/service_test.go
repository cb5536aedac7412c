package pki

import (
	"strings"
	"testing"
)

func TestServiceNames(t *testing.T) {
	longest := strings.Repeat("a", MaxServiceName)
	for _, good := range []string{"Echo", "grpc.health.v1.Health", "a.b_2.C", "_a", "g2gs.Echo", longest} {
		if err := CheckServiceName(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
	for bad, want := range map[string]string{
		"":            "service name has 0 characters, must have 1 to 128",
		longest + "a": "service name has 129 characters, must have 1 to 128",
		"g2g":         `service name "g2g": the packages g2g and g2g.* are reserved`,
		"g2g.x.Y":     `service name "g2g.x.Y": the packages g2g and g2g.* are reserved`,
		"a..B":        `service name "a..B": must not have leading, trailing or consecutive dots`,
		".a":          `service name ".a": must not have leading, trailing or consecutive dots`,
		"a.1b":        `service name "a.1b": each part must contain only letters, digits and underscores, and must not start with a digit`,
		"a/B":         `service name "a/B": each part must contain only letters, digits and underscores, and must not start with a digit`,
		"a\n":         `service name "a\n": each part must contain only letters, digits and underscores, and must not start with a digit`,
		"\u00e4.Echo": `service name "ä.Echo": each part must contain only letters, digits and underscores, and must not start with a digit`,
	} {
		if err := CheckServiceName(bad); err == nil || err.Error() != want {
			t.Errorf("%q: got %v, want %s", bad, err, want)
		}
	}
}
