package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// firstInMemberRecords is the first release that member records name.
const firstInMemberRecords = "v0.8.0"

// Before reports whether version belongs to an earlier release than other. Releases before 0.4 may
// report no number, so text without one is the earliest.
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

// OwnRelease returns a node's release as its peers list it. It returns "" for a release before 0.8, whose node does not
// report those of its peers either.
func OwnRelease(self *adminpb.Self) string {
	if Before(self.GetRelease(), firstInMemberRecords) {
		return ""
	}
	return WithoutCommit(self.GetRelease())
}
