package health

import (
	"fmt"
	"slices"
	"strings"
)

// Before reports whether version belongs to an earlier release than other. Text without a number is the earliest, but
// the empty version is unknown, and is before none.
func Before(version, other string) bool {
	var a, b [3]int
	_, _ = fmt.Sscanf(version, "v%d.%d.%d", &a[0], &a[1], &a[2])
	_, _ = fmt.Sscanf(other, "v%d.%d.%d", &b[0], &b[1], &b[2])
	return version != "" && slices.Compare(a[:], b[:]) < 0
}

// WithoutCommit returns the release that a version of g2g belongs to, as a member record names it.
func WithoutCommit(version string) string {
	release, _, _ := strings.Cut(version, "+")
	return release
}
