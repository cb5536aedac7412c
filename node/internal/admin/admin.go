// Package admin serves a node's admin API on a Unix socket in its data directory. The g2g commands
// and local programs use this API to inspect and control a running node. Requests for the node's
// state are answered from immutable snapshots.
//
// The package owns the validation of requests, the conversion to protobuf messages, and the history
// of peers. It must not make protocol decisions or change a node's state except through [Node].
package admin

import (
	"context"
	"io"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/balance"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// Node is what the admin API needs from a running node. It must be safe for concurrent use.
type Node interface {
	Snapshot(ctx context.Context) (Snapshot, error)
	// Turn returns a counter that increases whenever the state may have changed. It is cheap.
	Turn() uint64
	// Nominate issues a token. It uses the node's addresses if the request has none.
	Nominate(ctx context.Context, req gossip.NominateRequest) (pki.Token, pki.Nomination, error)
	// Revoke revokes a token, given its ID or an unambiguous prefix of it.
	Revoke(ctx context.Context, id string) (pki.Nomination, error)
	// ApplyRevocation evicts a member or a token, or vouches for a member.
	ApplyRevocation(ctx context.Context, req RevocationRequest) (RevocationResult, error)
	// ChangeRoles replaces the roles of a member, or of the members of a token.
	ChangeRoles(ctx context.Context, req RolesRequest) (RevocationResult, error)
	// Admissions lists the members that any node has a record of and that match peer, if it is set.
	Admissions(ctx context.Context, peer string) (Admissions, error)
	// LocalAdmissions is like Admissions, but uses only this node's records.
	LocalAdmissions(ctx context.Context, peer string) (Admissions, error)
	// Audit reports the effect of each revocation record. With verify, it also asks other members.
	Audit(ctx context.Context, verify bool) (access.Audit, error)
	// Join joins a network. If at is set, it replaces the token's addresses.
	Join(ctx context.Context, token pki.Token, at string) (Joined, error)
	// JoinRoot joins with a chain that the founder key has signed. Without a chain, it only returns the network's
	// genesis record and this node's key, which the signer needs.
	JoinRoot(ctx context.Context, at string, chain []byte) (Joined, pki.Genesis, pki.Key, error)
	// Found creates a network. An empty network name defaults to the node's name.
	Found(ctx context.Context, network string, tokenModes []pki.Mode) (Founded, error)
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
	// Survey asks all members what is wrong with them.
	Survey(ctx context.Context) (lookup.Survey, error)
	// InspectionTarget finds the member that peer names.
	InspectionTarget(ctx context.Context, peer string) (core.InspectionTarget, error)
	// Inspect calls a method of another member's admin API, and passes the replies to take.
	Inspect(ctx context.Context, id pki.ID, method string, request []byte, take func(transport.ReplyPart) error) error
	// CheckService tests the routes and forwards of a service, or of all services if it is empty.
	CheckService(ctx context.Context, service string) (routes, forwards []Rule, err error)
	// DialService opens a tunnel to a provider of a TCP service that the list allows.
	DialService(ctx context.Context, service string, list config.AllowList) (Tunnel, health.Check, error)
	// EachBalancer calls visit with the report of each balancer.
	EachBalancer(visit func(service, pick string, r balance.Report))
	// SeedAddresses lists the known seed addresses. AddSeed and RemoveSeed change this node's own.
	SeedAddresses(ctx context.Context) ([]gossip.SeedAddress, error)
	AddSeed(ctx context.Context, address string) error
	RemoveSeed(ctx context.Context, address string) error
	// Counters returns the node's cumulative counters in a fixed order.
	Counters() []Counter
	// PublishWithHash publishes an application's data signature and content hash (0 for none).
	PublishWithHash(ctx context.Context, mean, histogram []float64, count, hash uint64) (sequence uint64, err error)
	// ShowSignature fetches a peer's data signature, or returns this node's for the zero ID.
	ShowSignature(ctx context.Context, id pki.ID) (Signature, error)
	// LoadSamples reads batches of samples until next reports no more, then commits them all. If next
	// fails or a sample is rejected, nothing changes.
	LoadSamples(ctx context.Context, opt LoadOptions, next func() (core.LoadBatch, error)) (Loaded, error)
	// ClearData deletes the samples loaded on this node or, with received, those from peers.
	ClearData(ctx context.Context, received bool) (removed int, err error)
	// PurgeSamples deletes the samples that a former member loaded. founderSignature may be empty.
	PurgeSamples(ctx context.Context, origin pki.ID, founderSignature []byte) (removed int, err error)
	DataOrigins(ctx context.Context) ([]DataOrigin, error)
	DataStat(ctx context.Context) (DataStat, error)
	// SampleState returns the hash and the column names of the samples, and whether some may have no replica.
	SampleState() (core.SampleState, error)
	// RecheckData withdraws the verdict that the samples have other copies, until the node has checked again.
	RecheckData()
	// ExportData calls begin once, and then send for each batch of samples. A batch fits in a message.
	ExportData(ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error) error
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
	// AwaitLosses blocks until the node has stopped or ctx ends, and returns what the stop has cut.
	AwaitLosses(ctx context.Context) (inflight.Losses, error)
	// Restart checks the next program, and starts to replace this one with it.
	Restart() (core.Restart, error)
	// AwaitRestart blocks until the program that a restart has started is ready.
	AwaitRestart(ctx context.Context, id string) (sockets.Outcomes, error)
}

// EventCounter is the name prefix of the counters that count events by kind, such as events_dead.
const EventCounter = "events_"

// A Counter is a cumulative count since the node started.
type Counter struct {
	Name   string // for example, "handshakes_failed"
	Method string // the gRPC method; empty if the counter is not per method
	Value  uint64 // never decreases while the node runs
}
