package core

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// A Snapshot holds a node's state, to which each subsystem adds its part. Callers must not modify it.
type Snapshot struct {
	Gossip          *gossip.Snapshot                 // peers and gossip state; nil before joining
	ID              pki.ID                           // this node's ID
	Name            string                           // this node's name
	Genesis         pki.Genesis                      // the network's genesis record
	Chain           pki.Chain                        // this node's admission chain
	Version         string                           // version of the program
	Release         string                           // version of g2g
	Started         time.Time                        // when the node was opened
	Now             time.Time                        // when the snapshot was taken
	GossipAddress   string                           // bound gossip address; empty if not listening
	RegisterAddress string                           // bound registration address, if any
	AdminAddress    string                           // path of the admin socket, if any
	Certificate     pki.CertificateClaims            // this node's current certificate
	Certificates    map[pki.ID]pki.CertificateClaims // peer certificates seen in TLS handshakes
	TakeRate        uint64                           // recent inbound replication, in bytes per second
	GiveRate        uint64                           // recent outbound replication, in bytes per second
	TakeLimited     bool                             // whether this node's data.rate has recently limited inbound replication
	GiveLimited     bool                             // whether this node's data.rate has recently limited outbound replication
	DataExpected    uint64                           // while samples are arriving, the most that an active peer has; otherwise 0
	DataReceived    int                              // number of samples received from peers
	Tags            []Tag                            // this node's tags, sorted by key
	DiskError       string                           // why the disk is not writable; empty if it is
	DataError       string                           // why the samples cannot be read; empty if they can
	DiskDelay       time.Duration                    // how long a recent or pending write of the node's state took
	AwaitsRoles     bool                             // whether an allow list names a role, and the grants are not synchronized yet
	Unlisted        []Unlisted                       // the rules that lack an allow list
	Leaving         bool                             // whether the node is shutting down
	Routes          []proxy.RouteStatus              // sorted by service
	Forwards        []proxy.ForwardStatus            // in the order of the configuration
	ServiceStats    []inflight.Stats                 // sorted by service, then by side
	Relaying        Relaying                         // what this node relays for other members
	Dials           map[pki.ID]Dials                 // the latest connection attempts to peers

	Waiting []WaitingSessions // the longest wait first

	// If capacity keeps the nodes from holding the same samples:
	DataOverCapacity bool // whether some of this node's samples may have no other copy
	DataReplicated   bool // whether all have one, and the members know of the same loads and deletions

	DataAdvice      string // what to do about DataError, if that is known
	IsolationError  string // why the node reaches no peer, once it has warned of that
	IsolationAdvice string // what to do about IsolationError
}

// A Tag is a key=value label that a node sets on itself.
type Tag struct {
	Key, Value string
	Origin     string // "config" if from the configuration, "set" if set at run time
}

// Relaying describes a node's work as a relay.
type Relaying struct {
	relay.Stats
	Rate  uint64 // recent traffic, in bytes per second
	Limit uint64 // relay.rate; 0 for none
	Full  bool   // it has as many edges as it accepts

	// Paths counts this node's own open connections that began through a relay, in both directions,
	// by state: direct, trying, failed, busy, private, disabled, proxy, dialer or unsupported.
	Paths map[string]int
}

// Dials describes how this node last connected to a peer.
type Dials struct {
	Via      string        // address of the relay that the latest connection went through; empty if it is direct
	Reason   string        // why that connection is not direct, as a short clause; set only with Via
	Failures []DialFailure // addresses whose latest attempt failed, in the order in which they are tried
}

// A DialFailure is a failed attempt to connect to a peer.
type DialFailure struct {
	Address string
	Relayed bool // Address belongs to one of the peer's relays
	Error   string
	At      time.Time
	Reason  reason.Code
}

// WaitingSessions are the open calls and tunnels to one service on a connection that has no path to its peer at the moment.
type WaitingSessions struct {
	Peer     pki.ID
	Name     string    // of the peer; empty if it is not known
	Side     string    // "client" if this node is the caller, and "server" if the peer is
	Service  string    // empty on a caller's connection that several services share
	Sessions int       // the number of calls and tunnels
	Since    time.Time // when the last byte arrived
	Until    time.Time // when they fail
}

// An Unlisted is a route, forward or handler that lacks an allow list.
type Unlisted struct {
	Setting string // the key of the rule's tables in g2g.toml
	Rule    string // names the rule, as in "the route for pkg.Search"
	Command string // gives the rule a list
	Caveat  string // what else such a list changes, if anything
}
