// Package admin serves a node's admin API on a Unix socket in its data directory. The g2g commands
// and local programs use this API to inspect and control a running node. Requests for the node's
// state are answered from immutable snapshots.
// This package is not meant for programs to import.
//
// The package owns the socket, the validation of requests, the conversion to protobuf messages, and
// the types that hold the recent events and the history of peers. It must not make protocol
// decisions or change a node's state except through [Node].
package admin

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/trust/access"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// Errors that a node returns, usually wrapped with more detail. Test for them with [errors.Is]. An
// operation that fails with one of these errors has changed nothing.
var (
	ErrNoNetwork   = errors.New("this node has not joined a network")
	ErrHasNetwork  = errors.New("this node already belongs to a network")
	ErrRefused     = errors.New("refused")             // a request to join or to issue a token was rejected
	ErrUnreachable = errors.New("peer is unreachable") // the other node did not respond at any address
	ErrInvalid     = errors.New("invalid request")     // the caller passed an invalid argument
	ErrBusy        = errors.New("the node is busy")    // the node is overloaded; retry later
	ErrNoTag       = errors.New("no such tag")
)

// Node is what the admin API needs from a running node. It must be safe for concurrent use.
type Node interface {
	Picture(ctx context.Context) (Picture, error)
	// Turn returns a counter that increases whenever the state may have changed. It is cheap.
	Turn() uint64
	// Nominate issues a token. It uses the node's addresses if the request has none.
	Nominate(ctx context.Context, req gossip.NominateRequest) (pki.Token, pki.Nomination, error)
	// Revoke revokes a token, given its ID or an unambiguous prefix of it.
	Revoke(ctx context.Context, id string) (pki.Nomination, error)
	// Rule evicts a member or a token, or vouches for a member.
	Rule(ctx context.Context, req RuleRequest) (Ruled, error)
	// ChangeRoles replaces the roles of a member, or of the members of a token.
	ChangeRoles(ctx context.Context, req RolesRequest) (Ruled, error)
	// Admissions lists the members that any node has a record of and that match peer, if it is set.
	Admissions(ctx context.Context, peer string) (Admissions, error)
	// Audit reports the effect of each revocation record. With verify, it also asks other members.
	Audit(ctx context.Context, verify bool) (access.Audit, error)
	// Join joins a network. If at is set, it replaces the token's addresses.
	Join(ctx context.Context, token pki.Token, at string) (Joined, error)
	// Found creates a network. An empty network name defaults to the node's name.
	Found(ctx context.Context, network string) (Founded, error)
	// Rotate renews the certificate. With revoke, all members reject the older ones.
	Rotate(ctx context.Context, revoke bool) (Rotated, error)
	// Ping measures count round trips in sequence and reports each one. It stops if report fails.
	Ping(ctx context.Context, peer pki.ID, count int, report func(time.Duration, error) error) error
	// Query sends a query across the network and collects the answers.
	Query(ctx context.Context, q fanout.Query) (fanout.Result, error)
	// Find looks up a peer, or a service if peer is empty, and adds what it finds to the view.
	Find(ctx context.Context, peer string, service pki.Selector) error
	// Members lists the members of the whole network that match peer, if it is set, and the tags.
	Members(ctx context.Context, peer string, tags map[string]string) (Members, error)
	// Services lists the known seed addresses. AddService and RemoveService change this node's own.
	Services(ctx context.Context) ([]gossip.Service, error)
	AddService(ctx context.Context, address string) error
	RemoveService(ctx context.Context, address string) error
	// Counters returns the node's cumulative counters in a fixed order.
	Counters() []Counter
	// PublishWithHash publishes an application's data signature and content hash (0 for none).
	PublishWithHash(ctx context.Context, mean, histogram []float64, count, hash uint64) (sequence uint64, err error)
	// ShowSignature fetches a peer's data signature, or returns this node's for the zero ID.
	ShowSignature(ctx context.Context, id pki.ID) (Signature, error)
	// LoadData reads batches of samples until next reports no more, then commits them all. If next
	// fails or a sample is rejected, nothing changes.
	LoadData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (Loaded, error)
	// ReplaceData is like LoadData, but also removes the samples that next did not return.
	ReplaceData(ctx context.Context, next func() (samples [][]float32, more bool, err error)) (Loaded, error)
	// ClearData deletes the samples loaded on this node or, with received, those from peers.
	ClearData(ctx context.Context, received bool) (removed int, err error)
	// PreviewData returns what LoadData or ReplaceData would do.
	PreviewData(ctx context.Context, replace bool, next func() (samples [][]float32, more bool, err error)) (Loaded, error)
	// PurgeData deletes the samples that an absent node loaded.
	PurgeData(ctx context.Context, origin pki.ID) (removed int, err error)
	DataOrigins(ctx context.Context) ([]DataOrigin, error)
	DataStat(ctx context.Context) (DataStat, error)
	// DataSettings returns signature.source and data.rate.
	DataSettings() (source string, bytesPerSecond uint64)
	// DrawData returns at most n distinct random samples.
	DrawData(ctx context.Context, n int) ([][]float32, error)
	// ChangeTags changes this node's tags atomically and returns the resulting tags.
	ChangeTags(ctx context.Context, set map[string]string, remove []string) ([]Tag, error)
	// Broadcast sends a small named message to all members.
	Broadcast(ctx context.Context, name string, payload []byte) error
	// Backup writes an archive of the data directory to w.
	Backup(ctx context.Context, w io.Writer, opt BackupOptions) error
	// Attach replicates an application's data until detach is called.
	Attach(items Items) (detach func(), err error)
	// Config returns the settings in effect.
	Config() Config
	// ReloadConfig reloads the configuration, and returns the settings as they were before.
	ReloadConfig(ctx context.Context) ([]Setting, error)
	// Forget asks every server-mode member to stop listing those of the peers that are dead or left.
	Forget(ctx context.Context, peers []pki.ID) (Forgotten, error)
	// JoinRetry returns why a join in progress is being retried, or nil.
	JoinRetry() error
	// Leave returns once the node has announced that it is leaving. The node then stops.
	Leave(ctx context.Context) error
}

// Items is the interface through which a node replicates an application's data. The node chooses
// the peer, the time and the size of each transfer, and the application chooses its content. The
// methods are called concurrently and must return when their context is done.
type Items interface {
	// Have describes the local data so that the peer from can avoid sending it again. The
	// application defines the format. The result may be empty and must not exceed 4 KiB.
	Have(ctx context.Context, from pki.ID) ([]byte, error)

	// Offer returns the items to send to a peer whose Have method returned have. The items must fit
	// in room bytes, counting 4 extra bytes per item, and must not be modified afterward.
	Offer(ctx context.Context, to pki.ID, have []byte, room int) ([][]byte, error)

	// Accept stores the items that a peer offered and returns how many were new. An error rejects
	// the whole batch, and the node stops requesting data from that peer for an hour.
	Accept(ctx context.Context, from pki.ID, items [][]byte) (fresh int, err error)

	// Accepted reports that a peer accepted the items that Offer returned. An application that
	// moves items instead of copying them must keep them at least until this call.
	Accepted(to pki.ID, items [][]byte)
}

// A Picture is a snapshot of a node's state. Callers must not modify it.
type Picture struct {
	Gossip          *gossip.Snapshot          // peers and gossip state; nil before joining
	ID              pki.ID                    // this node's ID
	Name            string                    // this node's name
	Genesis         pki.Genesis               // the network's genesis record
	Chain           pki.Chain                 // this node's admission chain
	Version         string                    // version of the program
	Release         string                    // version of g2g
	Started         time.Time                 // when the node was opened
	Now             time.Time                 // when the snapshot was taken
	GossipAddress   string                    // bound gossip address; empty if not listening
	RegisterAddress string                    // bound registration address, if any
	AdminAddress    string                    // path of the admin socket, if any
	Leaf            pki.LeafClaims            // this node's current certificate
	Leaves          map[pki.ID]pki.LeafClaims // peer certificates seen in TLS handshakes
	TakeRate        uint64                    // recent inbound replication, in bytes per second
	GiveRate        uint64                    // recent outbound replication, in bytes per second
	TakeLimited     bool                      // whether this node's data.rate has recently limited inbound replication
	GiveLimited     bool                      // whether this node's data.rate has recently limited outbound replication
	DataExpected    uint64                    // while samples are arriving, the most that an active peer has; otherwise 0
	DataReceived    int                       // number of samples received from peers
	Tags            []Tag                     // this node's tags, sorted by key
	DiskError       string                    // why the disk is not writable; empty if it is
	DataError       string                    // why the samples cannot be read; empty if they can
	DiskDelay       time.Duration             // how long a recent or pending write of the node's state took
	AwaitsRoles     bool                      // whether an allow list names a role, and the grants are not synchronized yet
	Leaving         bool                      // whether the node is shutting down
	Routes          []Rule                    // sorted by service
	Forwards        []Rule                    // in the order of the configuration
	ServiceStats    []ServiceStats            // sorted by service, then by side
	Relaying        Relaying                  // what this node relays for other members
	Dials           map[pki.ID]Dials          // the latest connection attempts to peers

	Waiting []WaitingSessions // the longest wait first

	DataOverCapacity bool // whether this node and a peer are both full and hold different samples

	DataAdvice      string // what to do about DataError, if that is known
	IsolationError  string // why the node reaches no peer, once it has warned of that
	IsolationAdvice string // what to do about IsolationError
}

// Relaying describes a node's work as a relay.
type Relaying struct {
	Edges       []pki.ID      // the members that use this node as their relay, sorted
	Connections int           // relayed connections that are open
	Bytes       uint64        // bytes relayed since the node started
	Rate        uint64        // recent traffic, in bytes per second
	Limit       uint64        // relay.rate; 0 for none
	Waited      time.Duration // total time that connections have waited for the limit
	Throttled   bool          // the limit has recently delayed connections
	Full        bool          // it has as many edges as it accepts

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

// A RuleRequest asks to evict or reinstate a peer or token. See EvictRequest in admin.proto.
type RuleRequest struct {
	gossip.RuleRequest
	DryRun bool     // return the plan without carrying it out
	Sealed [][]byte // records that the founder key has signed, to be applied as they are

	SignedGrants [][]byte // the same for the grants of the plan
}

// Ruled is the result of a [RuleRequest]. If the founder key is to sign, the plan has not been
// carried out.
type Ruled struct {
	access.Plan
	Old     []string // names of the peers that ignore evictions
	Network pki.NetworkID
}

// Admissions is a list of members that may be absent. See lookup.Admissions for Gap and Incomplete.
type Admissions struct {
	Grants     map[pki.ID][]access.Grant // about each member
	Members    []access.Member
	Gap        string
	Incomplete []string
}

// A Tag is a key=value label that a node sets on itself.
type Tag struct {
	Key, Value string
	Origin     string // "config" if from the configuration, "set" if set at run time
}

// Joined is the result of a successful join.
type Joined struct {
	Network   pki.NetworkID // the network that the node joined
	Acceptor  pki.ID        // the member that handled the registration
	Nominator pki.ID        // the issuer of the token
	Mode      pki.Mode      // the mode that the token granted
	Depth     int           // length of this node's admission chain
	Warning   string        // why the acceptor could not connect back; empty on success
	Observed  string        // this node's address as seen by the acceptor
	Advice    string        // what else may keep this node from connecting; usually empty
}

// Founded describes a newly created network and its first node.
type Founded struct {
	ID          string
	Network     string
	Name        string
	Files       []string
	ServerToken string // empty if the registration address is unknown until the node runs
	ClientToken string
	TokenLife   time.Duration
}

// EventCounter is the name prefix of the counters that count events by kind, such as events_dead.
const EventCounter = "events_"

// A Counter is a cumulative count since the node started.
type Counter struct {
	Name   string // for example, "handshakes_failed"
	Method string // the gRPC method; empty if the counter is not per method
	Value  uint64 // never decreases while the node runs
}

// Rotated is the result of a certificate rotation.
type Rotated struct {
	Leaf      pki.LeafClaims // the new certificate
	MinEpoch  uint64         // lowest epoch that peers still accept; set only when revoking
	Redialled int            // peers reconnected with the new certificate before revoking
}

// A Signature is a node's data signature, with its origin and age.
type Signature struct {
	signature.Signature               // embeds Dimension, Mean, Histogram and Count
	ID                  pki.ID        // the node that published the data signature
	Name                string        // that node's name
	Sequence            uint64        // sequence number of that node's latest heartbeat
	Age                 time.Duration // age of that heartbeat
	Published           bool          // false if no data signature is known
	Distance            float64       // divergence from the local data, from 0 to 1
	Comparable          bool          // whether Distance is valid
}

// DataStat describes the samples that a node stores.
type DataStat struct {
	Count     int   // total number of samples
	Dimension int   // number of values per sample
	Bytes     int64 // total size of the values
	Received  int   // how many of the samples came from peers
}

// Loaded is the result of loading samples.
type Loaded struct {
	Added      int      // number of new samples
	Duplicates int      // number of samples that were already present
	Stat       DataStat // totals after the load
	Removed    int      // number of samples that ReplaceData deleted
	Displaced  int      // number of other nodes' samples that were dropped because the store is full
}

// A DataOrigin is a node that loaded some of the stored samples.
type DataOrigin struct {
	ID    pki.ID // zero for samples that came from a g2g version that does not record origins
	Count int    // the number of its samples that this node stores
}
