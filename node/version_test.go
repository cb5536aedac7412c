package node

import "testing"

// Peers must learn the release of g2g, not the version of the program that embeds it.
func TestOwnReleaseIgnoresTheProgramsVersion(t *testing.T) {
	defer func(before string) { Version = before }(Version)
	Version = "v3.1.4"
	if got := ownRelease(); got != release {
		t.Errorf("got %s, want %s", got, release)
	}
}
