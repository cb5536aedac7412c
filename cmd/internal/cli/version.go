package cli

import (
	"runtime"
	"runtime/debug"

	"github.com/g2g-net/g2g/node/wire"
)

// version overrides the module's version. Set it at link time with
// -ldflags "-X github.com/g2g-net/g2g/cmd/internal/cli.version=v1.2.3".
var version string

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
	view := VersionView{Version: version, Go: runtime.Version(), ProtocolMin: wire.ProtocolVersion, ProtocolMax: wire.ProtocolVersion}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	if view.Version == "" {
		view.Version = info.Main.Version
	}
	if view.Version == "" {
		view.Version = "(devel)"
	}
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
