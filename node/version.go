package node

import (
	"runtime/debug"
	"sync"
)

// release is the release of g2g that this source belongs to. It has the suffix -dev until that release is made.
const release = "v0.9.0-dev"

// Version is the program version that a node displays if Options.Version is empty. It defaults to
// the release of g2g.
var Version = release

// ownRelease returns the version of g2g in this program. The g2g command sets Version to that of its build, which is more
// exact than the constant. Any other program may have set it to a version of its own.
func ownRelease() string {
	if isCommand() {
		return Version
	}
	return release
}

// isCommand reports whether this program is the g2g command.
var isCommand = sync.OnceValue(func() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && build.Path == "github.com/g2g-net/g2g"
})
