package cli

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
)

// version overrides the module's version. Set it at link time with
// -ldflags "-X github.com/g2g-net/g2g/cmd/internal/cli.version=v1.2.3".
var version string

// release is the release that this source belongs to. It is read before package local replaces
// node.Version with the version of the build.
var release = node.Version

// pseudoVersion matches the commit time and hash in the version that Go gives an untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{7})[0-9a-f]{5}(\+dirty)?$`)

// versionOf returns the version of a build of release, given the module version that Go recorded.
// A tagged commit has the version of its tag. Any other commit has the release, followed by the
// commit's time and hash, so that dpkg and rpm sort it after the release and after earlier commits.
func versionOf(release, module string) string {
	if m := pseudoVersion.FindStringSubmatch(module); m != nil {
		return release + "+" + m[1] + ".g" + m[2] + strings.Replace(m[3], "+", ".", 1)
	}
	if strings.HasPrefix(module, "v") {
		return module
	}
	return release
}

// VersionView is what g2g version prints.
type VersionView struct {
	Version     string `json:"version"`
	Commit      string `json:"commit"`
	Go          string `json:"go"`
	ProtocolMin int    `json:"protocol_min"`
	ProtocolMax int    `json:"protocol_max"`
}

// BuildVersion returns the version of this binary, from the linker or the build information.
func BuildVersion() VersionView {
	view := VersionView{Go: runtime.Version(), ProtocolMin: host.ProtocolVersion, ProtocolMax: host.ProtocolVersion}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	view.Version = cmp.Or(version, versionOf(release, info.Main.Version))
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			view.Commit = s.Value
		case "vcs.modified":
			if s.Value == "true" && view.Commit != "" {
				view.Commit += "-modified"
			}
		}
	}
	return view
}
