package node

import (
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// These aliases let a program use a Node without importing other g2g packages. go doc does not
// expand aliases, so each comment repeats the fields or methods of its
// target. TestAliasDocs checks that none is missing.

// Config holds a node's settings. Start from [DefaultConfig] and change what you need:
//
//	cfg := node.DefaultConfig()
//	cfg.Name = "web-1"
//	cfg.Gossip.Listen = ":8401"
//	cfg.Tags = []string{"zone=eu"}
//
// Config is an alias for [config.Config]. Its fields correspond to the settings in g2g.toml, which
// are described in docs/reference/config.md:
//
//	Name       display name; need not be unique
//	Seeds      seed addresses, as host:port
//	Tags       labels, as key=value
//	Gossip     listen address, advertised addresses and gossip interval
//	Register   listen address of the registration port
//	Signature  heartbeat interval and source of the data signature
//	Data       replication rate limit
//	Stale      how the failure threshold is applied
//	Dead       how long dead peers remain listed
//	View       maximum number of peers to track
//	Order      how the virtual query order is rebuilt
//	Leaf       certificate lifetime
//	Stop       graceful shutdown timeout
//	Routes     local gRPC and TCP backends that members can reach through this node
//	Forwards   local ports that lead to services on other members
//	Proxy      limits on the message size and memory of calls and tunnels
//	Relay      whether the node uses and offers relays, and their rate limit
//	Outbound   the HTTP or SOCKS5 proxy for connections to members
//
// The fields Monitor, Log, On and Handlers apply to "g2g serve" and have no effect on an embedded
// node. Use [github.com/g2g-net/g2g/node/monitor], Options.Log and [Node.Events] instead. The node
// logs a warning if Monitor.Listen is set in a program that does not use package monitor.
type Config = config.Config

// An ID permanently identifies a node. It is the hash of the node's public identity key. IDs are
// comparable and can be used as map keys. Get one from [Node.ID], [Node.Peers] or [CallerFrom], or
// parse one with [pki.ParseID].
//
// ID is an alias for [pki.ID]. Its most useful methods are:
//
//	String() string       // full text form, "g2gn1_..."
//	Short() string        // abbreviated form for display
//	IsZero() bool         // whether this is the zero ID
//	Compare(other ID) int // ordering for sorts
type ID = pki.ID

// A Mode is a member's role in the network: [ServerMode] or [ClientMode]. It is determined by the
// token with which the node joined. Its String method returns "server" or "client". Mode is an
// alias for [pki.Mode].
type Mode = pki.Mode

// A Query is a named request that [Node.Query] fans out across the network. It is an alias for
// [fanout.Query] and has these fields:
//
//	Name     string            // name of the handler to run; defaults to the built-in "who"
//	Question []byte            // payload for the handler, at most 64 KiB
//	Fanout   int               // 0 queries every member; 1 to 16 samples that many peers per hop
//	Budget   time.Duration     // how long to wait for answers; default 2 s, at most 30 s
//	Links    bool              // include each node's connections in its answer
//	Tags     map[string]string // tags that a node must have in order to answer
//
//	RequireAnswers bool // fail with ErrIncomplete unless every member that matches Tags answers
//
// For example, to run the "stock" handler on the nodes in one zone:
//
//	result, err := n.Query(ctx, node.Query{
//		Name:     "stock",
//		Question: []byte("apples"),
//		Tags:     map[string]string{"zone": "eu"},
//	})
type Query = fanout.Query

// Values of [Mode].
const (
	// ServerMode nodes accept connections, take part in gossip and can provide services.
	ServerMode = pki.Server

	// ClientMode nodes open no ports. They can call other members, but they do not serve calls,
	// relay gossip or admit nodes.
	ClientMode = pki.Client
)

// Values of Peer.State.
const (
	// StateAlive means that the peer's heartbeats are arriving on time.
	StateAlive = "alive"

	// StateLate means that the peer is suspected to have failed, because its latest heartbeat is
	// older than the failure threshold. A late peer is left out of the query order.
	StateLate = "late"

	// StateDead means that the peer's failure has been confirmed.
	StateDead = "dead"

	// StateLeft means that the peer shut down gracefully.
	StateLeft = "left"

	// StateEvicted means that the peer has lost its membership. The peer remains listed for as long
	// as it keeps trying to call this node.
	StateEvicted = "evicted"
)

// DefaultConfig returns the default settings. The node is named after its host and listens on all
// interfaces, on port 7401 for gossip and port 7402 for registration.
func DefaultConfig() Config { return config.Default() }
