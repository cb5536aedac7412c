package node

import (
	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/subsystem/enroll"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
)

// These aliases let a program use a Node without importing other g2g packages. go doc does not
// expand aliases, so the comment of a type that most programs use repeats the fields or methods of
// its target. TestAliasDocs checks that none is missing.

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
//	Services   seed addresses, as host:port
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
// logs a warning if Monitor.Listen is set in a program that does not import package monitor.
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

// A Token is the secret that lets a node join a network. Get one from [Node.Nominate] or
// [ParseToken] and pass it to [Node.Join]. A Token is redacted when it is printed or logged.
//
// Token is an alias for [pki.Token] and has these fields:
//
//	Mode      Mode     // the mode that the token grants
//	NotAfter  int64    // expiry in Unix seconds, according to the issuer's clock
//	Network   pki.Pin  // identifies the network
//	Nominator pki.Pin  // identifies the node that issued the token
//	Addresses []string // registration addresses, in the order they are tried
//
// Its most useful methods are:
//
//	Reveal() string  // the secret text, for Options.Token or "g2g join"
//	ID() pki.TokenID // the public ID; pass its String to Node.Revoke
//	Standing() bool  // whether this is a standing token
type Token = pki.Token

// A Nomination is the public record of a token, as returned by [Node.Nominate] and [Node.Revoke]. It
// holds the token's terms and uses, but not the secret. It is an alias for [pki.Nomination].
type Nomination = pki.Nomination

// A NominateRequest holds the options for [Node.Nominate]. It is an alias for
// [gossip.NominateRequest] and has these fields, all of them optional:
//
//	Mode       Mode          // the mode to grant; default ServerMode
//	Life       time.Duration // how long the token is valid; default 30 minutes
//	Uses       uint32        // how many nodes can join with it; default 1
//	For        ID            // the only node that can use it; default any node
//	Label      string        // description shown in token listings
//	NoNominate bool          // prevent nodes that join with it from issuing tokens
//	Addresses  []string      // registration addresses for the token; default this node's own
//	Standing   bool          // issue a reusable token that works while this node is offline
//	Roles      pki.Roles     // the roles of the nodes that join with it
//	MayGrant   pki.Roles     // the roles that they may grant
//
// A standing token admits any number of nodes, and those nodes cannot issue tokens. Leave Uses and
// For unset when you request one.
//
// For example, to let three clients join within the next hour:
//
//	req := node.NominateRequest{Mode: node.ClientMode, Uses: 3, Life: time.Hour}
//	token, _, err := n.Nominate(ctx, req)
//
// Give token.Reveal() to the joining nodes, for example as Options.Token. Printing the token itself
// redacts the secret.
type NominateRequest = gossip.NominateRequest

// A Service describes a seed address, as returned by [Node.Services]. A seed address is a DNS name,
// load balancer or Kubernetes Service that nodes dial periodically to discover each other. It is
// unrelated to the services that members call. Service is an alias for [gossip.Service].
type Service = gossip.Service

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

// A QueryHandler receives a query's payload and returns this node's answer. It is an alias for
// [fanout.Handler]:
//
//	func(ctx context.Context, question []byte) ([]byte, error)
//
// The answer is limited to 1 MiB. If the handler returns an error, the sender receives its text in
// Answer.Error. Handlers are called concurrently and must return promptly once ctx is done, which
// happens when the query's budget expires. A late result is discarded.
//
// Register a handler with [Node.HandleQuery]:
//
//	err := n.HandleQuery("echo", node.Allow("role:ops"), func(_ context.Context, payload []byte) ([]byte, error) {
//		return payload, nil
//	})
type QueryHandler = fanout.Handler

// An Answer is one node's reply to a [Query]. The identity of the answering node is authenticated
// only if the local node queried it directly. Other answers are relayed by peers and are not
// verified.
//
// Answer is an alias for [fanout.Answer] and has these fields:
//
//	ID      ID            // the node that answered
//	Name    string        // that node's self-assigned name
//	Hops    int           // hops from the originating node; 0 for the local answer
//	Elapsed time.Duration // estimated time from the start of the query to this answer
//	Body    []byte        // the handler's result
//	Error   string        // the handler's error message; empty on success
//	Unknown bool          // true if the node has no such handler (only with Query.Links)
//	Links   []fanout.Link // the node's connections, if Query.Links was set
type Answer = fanout.Answer

// Answers is the result of [Node.Query]. It is an alias for [fanout.Result] and has these fields:
//
//	Answers []Answer // sorted by Hops, then by Elapsed; the local answer comes first
//	LeftOut int      // number of answers dropped because of size limits
//	Asked   int      // number of peers that this node queried directly
//	Seen    int      // number of queried peers that had already received the query
//	Failed  int      // number of queried peers that failed or timed out
//	Instead int      // number of peers queried as a fallback after a duplicate, failure or delay
//
//	Coverage fanout.Coverage // fanout.Complete, fanout.Partial or fanout.Unknown
//	Reached  []fanout.Member // members that processed the query, with or without a handler
//	Missed   []fanout.Member // members that did not, each with its ID, Name and Reason
//
//	Truncated  bool            // part of the result was too late or too large, so Missed may lack members
//	Unanswered []fanout.Member // members whose missing or failed answers caused ErrIncomplete
//	Exhaustive bool            // with RequireAnswers, whether the node could tell which members match
//
// The peer counts cover only this node's direct requests. Combine the answers with [fanout.Merge], or
// read each [Answer] in turn:
//
//	for _, a := range result.Answers {
//		if a.Error == "" {
//			fmt.Printf("%s: %s\n", a.Name, a.Body)
//		}
//	}
type Answers = fanout.Result

// A Picture is the result of [Node.Picture]. It is an alias for [report.Picture].
type Picture = report.Picture

// A Counter is one of the results of [Node.Counters]. It is an alias for [admin.Counter].
type Counter = admin.Counter

// A DataOrigin is a node that loaded some of the stored samples, as returned by [Node.DataOrigins].
// It is an alias for [report.DataOrigin] and has these fields:
//
//	ID    ID  // zero for samples that came from a g2g version that does not record origins
//	Count int // the number of its samples that this node stores
type DataOrigin = report.DataOrigin

// DataStat describes the samples that a node stores, as returned by [Node.DataStat]. It is an alias
// for [report.DataStat] and has these fields:
//
//	Count     int   // total number of samples
//	Dimension int   // number of values per sample
//	Bytes     int64 // total size of the values
//	Received  int   // how many of the samples came from peers
type DataStat = report.DataStat

// Loaded is the result of [Node.LoadData] or [Node.ReplaceData]. It is an alias for [report.Loaded]
// and has these fields:
//
//	Added      int      // number of new samples
//	Duplicates int      // number of samples that were already present
//	Stat       DataStat // totals after the load
//	Removed    int      // number of samples that ReplaceData deleted
//	Displaced  int      // number of other nodes' samples that were dropped because the store is full
type Loaded = report.Loaded

// Rotated is the result of [Node.Rotate]. It is an alias for [report.Rotated].
type Rotated = report.Rotated

// A Signature is a data signature, as returned by [Node.ShowSignature]. It is a statistical summary
// of a node's data, not a cryptographic signature. It is an alias for [report.Signature].
type Signature = report.Signature

// A Dialer is the type of Options.Dial. It opens a raw connection to a host:port address, is called
// concurrently, and must return when ctx is done. It is an alias for [transport.Dialer]:
//
//	func(ctx context.Context, address string) (net.Conn, error)
type Dialer = transport.Dialer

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

// ParseToken parses a token in the text form produced by "g2g nominate" and Token.Reveal, ignoring
// surrounding white space. Its errors never include the token, so they are safe to log.
func ParseToken(text string) (Token, error) { return enroll.ParseToken(text) }
