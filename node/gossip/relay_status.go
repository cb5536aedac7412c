package gossip

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// RelayStatus describes a node's use of relays.
type RelayStatus struct {
	Use []string // the relay.use setting

	// Pending means that the node is still finding out whether it needs relays, or is connecting to
	// its first one.
	Pending bool

	// Needed means that a peer cannot connect to this node. The peer is Witness, and Failures has its
	// error for each address.
	Needed      bool
	Witness     pki.ID
	WitnessName string
	Failures    []DialFailure

	Relays []Relay // the relays in use, at most two
	Error  string  // why there are fewer relays than wanted; empty if the node wants no more
}

// A DialFailure is the reason why an address could not be reached.
type DialFailure struct{ Address, Error string }

// A Relay is a member that passes connections on to this node.
type Relay struct {
	ID        pki.ID
	Name      string
	Addresses []string // the gossip addresses that this node's member record lists for it
	Register  string   // the address of its registration port, for tokens
	Throttled bool     // its rate limit is delaying this node's connections
	Since     time.Time
}
