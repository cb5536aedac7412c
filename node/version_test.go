package node

import "testing"

// Peers must learn the release of g2g, not the version of the program that embeds it.
func TestReleaseIgnoresTheProgramsVersion(t *testing.T) {
	defer func(before string) { Version = before }(Version)
	Version = "v3.1.4"
	if got := (Options{}).forInstance(); got.Release != release || got.Version != Version {
		t.Errorf("got release %s and version %s, want %s and %s", got.Release, got.Version, release, Version)
	}
}
