package config

import (
	"strings"
	"testing"
)

func TestDefaultIsValid(t *testing.T) {
	if err := Default().Validate(); err != nil {
		t.Error(err)
	}
}

// cleanName turns any host name into a valid node name.
func TestCleanName(t *testing.T) {
	long := strings.Repeat("a", 62) // one byte short of MaxNameLength
	for _, c := range []struct{ host, want string }{
		{"alpha", "alpha"},
		{"Alpha.Example.ORG", "alpha.example.org"},
		{"my_host  1", "my-host-1"},
		{"Zoë's Mac", "zo-s-mac"},
		{"--a--", "a"},
		{"_a_", "a"},
		{"", "node"},
		{"...", "node"},
		{"日本", "node"},
		{long + "bcd", long + "b"},
		{long + "-d", long},
	} {
		got := cleanName(c.host)
		if got != c.want {
			t.Errorf("cleanName(%q) = %q, want %q", c.host, got, c.want)
		}
		if reason := checkName(got); reason != "" {
			t.Errorf("cleanName(%q) = %q: %s", c.host, got, reason)
		}
	}
}
