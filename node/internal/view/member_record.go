// Package view maintains a node's size-limited table of peers. It owns their member records and
// heartbeats, the choice of which peer to drop when the table is full, and the digests and deltas
// that gossip exchanges.
//
// The package is part of the state machine, so it must not perform I/O or read a clock, and it is
// not safe for concurrent use. It verifies heartbeat hash chains but not signatures, which is the
// job of package wire. Package liveness decides whether a peer has failed.
package view

import (
	"bytes"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// Limits on a member record. Package wire rejects records that exceed them.
const (
	MaxAddresses = 16
	MaxSeeds     = 64
	MaxServes    = 64
	MaxRelays    = 4 // addresses
	// MinPeriod and MaxPeriod bound the heartbeat interval that a member may declare.
	MinPeriod = 10 * time.Millisecond
	MaxPeriod = 24 * time.Hour
)

// Feature flags that a member record can advertise.
const (
	FeatureRevocations    = 1  // revocation records
	FeatureWideSignatures = 2  // data signatures of more than signature.MaxMean dimensions
	FeatureLongQueries    = 4  // query payloads of more than 4 KiB
	FeatureBroadcasts     = 8  // messages to all members
	FeatureDigests        = 16 // digests of up to MaxDigest versions
	FeatureRelays         = 32 // dialing a peer through its relays

	FeatureCompleteQueries = 64     // queries that reach every member, and lookups
	FeatureCertRevocations = 128    // the network-wide table of certificate revocations
	FeatureAdmissions      = 256    // admission records, and token revocations that keep the expiry
	FeatureSignedQueries   = 512    // the proof field of a query
	FeatureManifests       = 1024   // sample labels and manifests in transfers
	FeatureAbsences        = 2048   // reports of missing members in pushes
	FeatureGrants          = 4096   // grants of roles
	FeatureBulk            = 8192   // transfer responses of several messages
	FeatureRecordOffers    = 16384  // offers of evictions, certificate revocations and grants
	FeatureTLSPickup       = 32768  // as a relay, pickups over TLS
	FeatureIdle            = 65536  // slower exchanges while nothing changes
	FeatureBuckets         = 131072 // comparison of bucket hashes in transfers
	FeatureConfinedKeeps   = 262144 // kept lists that override no other signer
	FeatureLeaveNotices    = 524288 // leave notices, and clients that part from a server

	FeatureInspection = 1048576 // the Inspect call

	FeatureConfirmations = 2097152 // inventories and confirmations of samples in transfers

	// FeatureShares says that the member keeps a share of the samples. It is set only while the member replicates
	// samples and has space for them.
	FeatureShares = 4194304

	FeatureSampleOffers = 8388608  // the Offer call
	FeatureFollow       = 16777216 // the Follow call, and still slower exchanges while nothing changes

	// Features is the set of the flags that depend only on the version.
	Features = FeatureRevocations | FeatureWideSignatures | FeatureLongQueries | FeatureBroadcasts | FeatureDigests | FeatureRelays |
		FeatureCompleteQueries | FeatureCertRevocations | FeatureAdmissions | FeatureSignedQueries | FeatureManifests | FeatureAbsences | FeatureGrants |
		FeatureBulk | FeatureRecordOffers | FeatureTLSPickup | FeatureIdle | FeatureBuckets | FeatureConfinedKeeps | FeatureLeaveNotices |
		FeatureInspection | FeatureConfirmations | FeatureSampleOffers | FeatureFollow
)

// A MemberRecord is a member record: a node's signed description of itself. It is immutable and passed
// by pointer. The fields that are read for every heartbeat come first.
//
//   - Package wire has verified its signature, its chain (whose subject is Key) and all limits.
//     This package does not check them again.
//   - ID is derived from Key, and Mode from the chain.
//   - Sequence increases with each change, and the owner persists it.
type MemberRecord struct {
	ID              pki.ID
	Incarnation     uint64
	shared          *shared // nil outside of simulations
	NotAfter        int64   // expiry in Unix seconds, checked with pki.Tolerance
	Sequence        uint64
	Period          time.Duration // declared heartbeat interval
	Interval        time.Duration // see DeclaredInterval
	Key             pki.Key
	Name            string
	Mode            pki.Mode
	Epoch           uint64
	MinEpoch        uint64
	Anchor          Link
	Addresses       []string     // gossip addresses, as host:port
	Seeds           []string     // seed addresses, as host:port
	Serves          []string     // full names of the gRPC services on its gossip port, sorted
	Offers          []Offer      // Serves and the unhealthy routes, sorted; may be nil, see AllOffers
	Chain           pki.Chain    // zero only in the record of a joining node
	Left            bool         // the owner has left gracefully
	Tags            []string     // self-assigned key=value pairs, sorted
	CertificateEnds int64        // self-reported expiry of certificate Epoch in Unix seconds; 0 if unknown
	Features        uint32       // the owner's feature flags
	Release         string       // the owner's version of g2g; empty if the record would be too large
	Capacity        uint32       // the most samples that the owner stores; 0 for the default
	Envelope        pki.Envelope // the signed record as received, for forwarding

	Relays      []Relay // where callers that cannot reach Addresses connect instead
	OffersRelay bool    // its owner passes connections on to other members

	// LeaveProof is the hash of the LeaveNotice that will end this run of the owner or, if Left is set, that notice's
	// secret. It is zero if the owner leaves only with a record.
	LeaveProof Link
}

// OldRelease reports whether the record comes from a release before 0.8. It tests a flag that 0.8 introduced, because
// a record that is nearly too large omits Release.
func (c *MemberRecord) OldRelease() bool { return c.Features&FeatureInspection == 0 }

// CheckRelease returns an error that wraps [reason.OldRelease] if the record comes from a release before 0.8.
func (c *MemberRecord) CheckRelease() error {
	if c.OldRelease() {
		return fmt.Errorf("%s %w", c.Name, reason.OldRelease)
	}
	return nil
}

// quietFrom is the gossip and heartbeat interval from which a member is quiet.
const quietFrom = 10 * time.Second

// DeclaredInterval returns a gossip interval as a member record states it: in whole seconds, and 0 for less than two.
func DeclaredInterval(interval time.Duration) time.Duration {
	if interval < 2*time.Second {
		return 0
	}
	return interval.Truncate(time.Second)
}

// QuietPace returns the time between routine calls to a quiet member, or 0 for any other member.
func (c *MemberRecord) QuietPace() time.Duration {
	if min(c.Interval, c.Period) < quietFrom {
		return 0
	}
	return c.Interval
}

// Located holds a member's addresses and the hash of its verified admission chain. It is what a
// node remembers about a member outside its view. It is immutable.
type Located struct {
	ID        pki.ID
	Addresses []string
	Chain     [32]byte // pki.Chain.Hash of a chain that need not be verified again; zero if none
}

// Located returns the addresses and chain hash of the record's owner.
func (c *MemberRecord) Located() *Located {
	if c.shared != nil {
		return c.shared.located
	}
	return &Located{c.ID, c.Addresses, c.Chain.Hash()}
}

// shared is the state that all holders of a member record share in a simulation.
type shared struct {
	located *Located
	proofs  proofs
}

// Share makes all holders of the record use one Located and one cache of verified hash chain links.
// It is for simulations, where thousands of nodes in one goroutine hold the same record and would
// each verify every link.
func (c *MemberRecord) Share() { c.shared = &shared{located: c.Located()} }

// low returns the low bits of the sequence number, which is all that a digest carries.
func (c *MemberRecord) low() uint32 { return uint32(c.Sequence) } //nolint:gosec // low bits are meant

// same reports whether two records with equal sequence numbers are identical.
func (c *MemberRecord) same(other *MemberRecord) bool {
	return c == other || bytes.Equal(c.Envelope.Payload, other.Envelope.Payload)
}

// Size returns an upper bound on the record's encoded size in bytes.
func (c *MemberRecord) Size() int {
	return len(c.Envelope.Payload) + len(c.Envelope.Key) + len(c.Envelope.Signature) + envelopeFrame
}

// envelopeFrame is the encoding overhead of an envelope's three fields: tags and lengths.
const envelopeFrame = 16

// Expired reports whether the record has expired, allowing for clock skew.
func (c *MemberRecord) Expired(now time.Time) bool {
	return now.Add(-pki.Tolerance).Unix() > c.NotAfter
}

// Current reports whether the record may be forwarded at now, meaning that every node whose clock
// is within pki.Tolerance still accepts it.
func (c *MemberRecord) Current(now time.Time) bool { return now.Unix() <= c.NotAfter }
