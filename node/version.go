package node

// release is the release of g2g that this source belongs to. It has the suffix -dev until that release is made.
const release = "v0.9.0-dev"

// Version is the program version that a node displays if Options.Version is empty. It defaults to
// the release of g2g.
var Version = release
