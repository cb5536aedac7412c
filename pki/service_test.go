package pki

import (
	"strings"
	"testing"
)

// CheckServiceName accepts dot-separated protobuf identifiers, except in the reserved package g2g.
func TestServiceNames(t *testing.T) {
	longest := strings.Repeat("a", MaxServiceName)
	for _, good := range []string{"Echo", "grpc.health.v1.Health", "a.b_2.C", "_a", "g2gs.Echo", longest} {
		if err := CheckServiceName(good); err != nil {
			t.Errorf("CheckServiceName(%q) = %v, want nil", good, err)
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

// A selector accepts a service name with hyphens inside its parts, as a TCP service has. CheckServiceName does not.
func TestHyphensInSelectors(t *testing.T) {
	longest := "a-" + strings.Repeat("b", maxHyphenated-2)
	for _, name := range []string{"redis-cache", "db-1.eu--west", "g2g-db", longest} {
		if s, err := ParseSelector(name + "?zone=eu"); err != nil || s.Service != name || s.Tags["zone"] != "eu" {
			t.Errorf("ParseSelector of %q with a tag = %+v, %v; want that service and zone=eu", name, s, err)
		}
		if CheckServiceName(name) == nil {
			t.Errorf("%q is accepted as a gRPC service name", name)
		}
	}
	for bad, want := range map[string]string{
		longest + "b": "has 61 characters, must have at most 60 if it contains a hyphen",
		"g2g.a-b":     "are reserved",
		"-a":          "start or end with a hyphen",
		"a-.b":        "start or end with a hyphen",
		"1-a":         "must not start with a digit",
	} {
		if _, err := ParseSelector(bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", bad, err, want)
		}
	}
}
