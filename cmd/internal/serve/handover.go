package serve

import "github.com/g2g-net/g2g/node/host"

// These are the versions of a handover and of its items. A new one is needed if the previous release cannot read it.
const (
	plainHandoverFormat = 1 // of release 0.8, which this program only reads
	handoverFormat      = 2 // the same contents, encrypted
)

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
