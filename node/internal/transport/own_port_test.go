package transport

import (
	"slices"
	"testing"
)

func TestOwnPortAddresses(t *testing.T) {
	for bound, want := range map[string][]string{
		"10.0.0.1:7401":       {"10.0.0.1:7401"},
		"[fe80::1%eth0]:7401": {"[fe80::1%eth0]:7401"},
		"0.0.0.0:7401":        {"127.0.0.1:7401"},
		"[::]:7401":           {"127.0.0.1:7401", "[::1]:7401"},
		":7401":               {"127.0.0.1:7401", "[::1]:7401"},
		"alder:7401":          {"alder:7401"},
		"pipe":                {"pipe"},
	} {
		if got := OwnPortAddresses(bound); !slices.Equal(got, want) {
			t.Errorf("OwnPortAddresses(%q) = %q, want %q", bound, got, want)
		}
	}
}
