package direct

import "strings"

// A State says whether a connection is direct, or why it is not. The values up to Unsupported are part of the protocol.
type State uint8

// The states of a [Session].
const (
	Trying State = iota
	Failed
	Busy
	Private
	Disabled
	Proxy
	CustomDialer
	Unsupported
	Direct
	Stalled // an earlier direct connection has stalled; an offer has it as Failed
)

var states = [...]struct{ label, reason string }{
	Trying:       {"trying", "the attempt at a direct connection has not finished"},
	Failed:       {"failed", "the routers did not allow a direct connection"},
	Busy:         {"busy", "NODE has tried too many direct connections in the last minute"},
	Private:      {"private", "the relay does not see both nodes at public addresses of the same IP version"},
	Disabled:     {"disabled", "NODE had relay.direct turned off when the connection began"},
	Proxy:        {"proxy", "NODE uses an outbound proxy"},
	CustomDialer: {"dialer", "NODE uses a custom Options.Dial"},
	Unsupported:  {"unsupported", "the peer or its link to the relay does not support direct connections"},
	Direct:       {"direct", ""},
	Stalled:      {"failed", "a direct connection went silent while the relay still worked; a firewall may be dropping them"},
}

// An Outcome is the state of a connection to a peer.
type Outcome struct {
	State
	Via    string // the relay through which the connection began; empty if that is this node
	remote bool   // the peer reported the state
}

// Reason says why the connection is not direct.
func (o Outcome) Reason() string {
	node := "this node"
	if o.Via == "" {
		return "this node is the peer's relay"
	} else if o.remote {
		node = "the peer"
	}
	return strings.Replace(states[o.State].reason, "NODE", node, 1)
}
