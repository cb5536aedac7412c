package cli

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// builds lists builds in the order in which they are made.
var builds = []struct{ release, module, want string }{
	{"v0.4.0-dev", "(devel)", "v0.4.0-dev"},
	{"v0.4.0-dev", "v0.0.0-20261227124252-fc426cc8d65e", "v0.4.0-dev+20261227124252.gfc426cc"},
	{"v0.4.0-dev", "v0.0.0-20261227124252-fc426cc8d65e+dirty", "v0.4.0-dev+20261227124252.gfc426cc.dirty"},
	{"v0.4.0-dev", "v0.3.1-0.20270101000000-0123456789ab", "v0.4.0-dev+20270101000000.g0123456"},
	{"v0.4.0", "v0.4.0", "v0.4.0"},
	{"v0.4.0", "v0.4.1-0.20270202000000-abcdef012345", "v0.4.0+20270202000000.gabcdef0"},
	{"v0.4.0", "v0.0.0-20270203000000-000000000000", "v0.4.0+20270203000000.g0000000"},
	{"v0.5.0-dev", "", "v0.5.0-dev"},
	{"v0.5.0-dev", "v0.4.1-0.20270303000000-abcdef012345", "v0.5.0-dev+20270303000000.gabcdef0"},
}

// The version of every build starts with its release. An untagged commit adds its time and hash.
func TestVersionNamesTheRelease(t *testing.T) {
	for _, b := range builds {
		if got := versionOf(b.release, b.module); got != b.want {
			t.Errorf("versionOf(%q, %q) = %q, want %q", b.release, b.module, got, b.want)
		}
	}
	if got := BuildVersion().Version; !strings.HasPrefix(got, release) {
		t.Errorf("this build has the version %q, want release %s", got, release)
	}
}

// dpkg sorts the package of each build after that of the previous one, so that installing it is an upgrade.
func TestLaterBuildsSortHigher(t *testing.T) {
	testenv.NeedPrograms(t, "dpkg")
	earlier := "0.0.0~20261227124252-fc426cc" // the form of the packages up to release 0.3
	for _, b := range builds {
		// A package has the version without its v, and with a tilde before a prerelease.
		later := strings.Replace(versionOf(b.release, b.module)[1:], "-", "~", 1)
		if err := exec.CommandContext(t.Context(), "dpkg", "--compare-versions", earlier, "lt", later).Run(); err != nil {
			t.Errorf("dpkg does not sort %s before %s: %v", earlier, later, err)
		}
		earlier = later
	}
}
