package serve

import "github.com/g2g-net/g2g/node/host"

// handoverFormat is the version of a handover and of its items. It changes only if the previous one cannot be read.
const handoverFormat = 1

// monitorItem is the name of the monitoring port's listener, whose data is its configured address.
const monitorItem = "monitor"

// A handover is what one program of the process leaves for the next.
type handover struct {
	ID       string `json:"id"`       // of the restart
	Program  string `json:"program"`  // see process.path
	Member   bool   `json:"member"`   // the node belongs to a network, so it needs no token
	Settings []byte `json:"settings"` // those that were in effect, as a g2g.toml

	items []host.Item
}
