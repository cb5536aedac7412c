package gossip

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Effects is what the driver must do after a turn. A driver that saves in the background must hold
// back what depends on Save; the writer in package core lists that.
type Effects struct {
	Save   Save
	Sends  []Send
	Visits []Visit
	Trust  bool // Machine.Trust has changed
	Roles  bool // Machine.Roles, Machine.RolesSynchronized or a member's chain has changed
	Order  bool // Machine.Order has changed
	Links  bool // the active peers have changed, or a dead peer has sent a heartbeat
	Events []Event

	Follow   *Follow
	Streamed *StreamedHeartbeat

	OldEpochs bool // Machine.OldEpochs has changed

	Relays   bool     // Machine.WantedRelays has changed
	Rerouted []pki.ID // peers whose relays have changed, or that have relays and new addresses

	signed Withheld // the records that this node signed in this turn
}

// A Send is a request to a peer. The driver must call Machine.Reply or Machine.Fail for it once.
type Send struct {
	Call      uint64
	To        pki.ID
	Addresses []string // see view.Paths
	Request   Message
	Timeout   time.Duration

	// Fresh asks for a new connection regardless of dial backoff, because the last call failed.
	// After a partition, a connection can be dead for minutes before TCP notices.
	Fresh bool
}

// Save lists the changes to write to disk. Nil and empty fields change nothing.
type Save struct {
	Own                 *Own
	Nominations         []records.SignedNomination // put, by token ID
	DropNominations     []pki.TokenID              // with their claims
	Claims              []records.ClaimRecord      // put, by token and joiner
	AddressCache        []Address                  // replaces the address cache, if AddressCacheChanged; valid until the next turn
	AddressCacheChanged bool
	AddedSeeds          []string // replaces the added seed addresses, if AddedSeedsChanged
	AddedSeedsChanged   bool
	Admissions          records.AdmissionLog

	Tables       // each replaces the saved table, if Changed is set for its kind
	Changed      [NumRecordKinds]bool
	HeardChanged bool // for Tables.Heard, which is small and is saved before every delivery
}

// IsZero reports whether there is nothing to save.
func (s Save) IsZero() bool {
	return s.Own == nil && len(s.Nominations) == 0 && len(s.DropNominations) == 0 && len(s.Claims) == 0 &&
		!s.AddressCacheChanged && !s.AddedSeedsChanged && !s.HeardChanged && s.Changed == [NumRecordKinds]bool{} && s.Admissions.IsZero()
}

// Own holds this node's counters, which never decrease.
type Own struct {
	Sequence    uint64 // of the member record
	Incarnation uint64
	Epoch       uint64 // of the certificate
	MinEpoch    uint64
}

// An Address is an entry of the address cache. It outlives membership, partitions and restarts.
type Address struct {
	*view.Located
	Heard    int64  // when the member was last seen alive, in Unix seconds on this node's clock
	MinEpoch uint64 // certificates of earlier epochs are rejected, even after a restart
}

// String formats every field.
func (a Address) String() string {
	return fmt.Sprintf("%+v, last seen at %d s, minimum epoch %d", *a.Located, a.Heard, a.MinEpoch)
}

// Saved is the state that a machine starts from: the result of all earlier saves.
type Saved struct {
	Own          Own
	Nominations  []records.SignedNomination
	Claims       []records.ClaimRecord
	AddressCache []Address
	AddedSeeds   []string // seed addresses that an operator added
	Seeds        []Seed
	Admissions   records.AdmissionLog

	// These are set only if the node has restarted in place.
	Reach      *Reach
	CaughtUpAt time.Time // when the previous machine stopped, unless its calls were waiting for a catch-up

	Tables
}

// Saved returns the whole persistent state, for a driver that could not save the changes in
// Effects. The result is valid until the next turn.
func (m *Machine) Saved() Saved {
	s := Saved{Own: m.own, AddressCache: m.cache.list(), AddedSeeds: m.seedAddresses.added(), Admissions: m.absent.table.All()}
	m.records.export(&s)
	return s
}

// An Event is an event to report to the operator.
type Event struct {
	Kind      Kind
	Severity  Severity
	Peer      pki.ID // the peer concerned; zero if none
	Name      string // the peer's name, if known
	Detail    string // human-readable description
	Broadcast string // for KindBroadcast, the name of the broadcast that Peer sent
	Payload   string // for KindBroadcast, the payload
	Number    uint64 // for KindBroadcast, the sender's sequence number; see pki.Broadcast
	Unproven  bool   // for KindRefused, the client did not prove that it holds a token

	Sender *pki.Chain // for KindBroadcast, the sender's admission chain
	Roles  pki.Roles  // of the peer, if it is in the view; for an evicted one, those that it would have

	// Record makes this an entry for the log only, with Detail as its message. A signed record may
	// have no effect, and the effects that it has are events of their own.
	Record *records.Audit
}

// Kind identifies the type of an event.
type Kind string

// Event kinds. See docs/reference/events.md for their severities and how to respond to them.
const (
	KindAlive      Kind = "alive"       // a peer was discovered or has recovered
	KindLate       Kind = "late"        // a peer exceeded the failure threshold
	KindDead       Kind = "dead"        // a peer's failure was confirmed
	KindForgotten  Kind = "forgotten"   // a dead peer was removed from the view
	KindLeft       Kind = "left"        // a peer left gracefully
	KindReachable  Kind = "reachable"   // this node can connect to a peer again
	KindUnreached  Kind = "unreachable" // this node cannot connect to a live peer
	KindNominated  Kind = "nominated"   // this node issued a token
	KindAdmitted   Kind = "admitted"    // a node joined with a token that this node issued
	KindRefused    Kind = "refused"     // a join request was rejected, or a member runs a release before 0.8
	KindRevoked    Kind = "revoked"     // a token was revoked
	KindRotated    Kind = "rotated"     // this node rotated its certificate
	KindAddress    Kind = "address"     // an advertised address changed, or a public address is unusable
	KindClone      Kind = "clone"       // two nodes appear to use the same identity
	KindMisbehaved Kind = "misbehaved"  // a peer sent invalid data
	KindHalted     Kind = "halted"      // this process is repeatedly paused or starved of CPU
	KindRegrouped  Kind = "regrouped"   // the latency groups changed
	KindOrder      Kind = "order"       // the virtual query order changed
	KindIsolated   Kind = "isolated"    // this node cannot reach any peer, or has reconnected
	KindDisk       Kind = "disk"        // the data directory became unwritable, or writable again
	KindEvicted    Kind = "evicted"     // a peer or this node lost its membership
	KindVouched    Kind = "vouched"     // a peer or this node was reinstated
	KindMembership Kind = "membership"  // this node's membership expires soon, or was renewed
	KindDiffering  Kind = "differing"   // this node started to fetch missing data from peers
	KindAlike      Kind = "alike"       // this node finished fetching data from peers
	KindBroadcast  Kind = "broadcast"   // a member sent a broadcast
	KindTags       Kind = "tags"        // a peer changed its tags
	KindHandler    Kind = "handler"     // an event handler failed
	KindDimension  Kind = "dimension"   // peers hold data of another dimension, or no longer do
	KindBackend    Kind = "backend"     // a route's backend or a Go service on this node failed or recovered
	KindDenied     Kind = "denied"      // an allow list refused a call or a provider
	KindOverloaded Kind = "overloaded"  // this node ended calls to stay within proxy.memory
	KindRoles      Kind = "roles"       // the roles of a peer or of this node changed
	KindRelay      Kind = "relay"       // this node took or lost a relay, or a relay reached a limit
)

// Kinds returns all event kinds that this package defines.
func Kinds() []Kind {
	return []Kind{
		KindAlive, KindLate, KindDead, KindForgotten, KindLeft, KindReachable, KindUnreached, KindNominated, KindAdmitted, KindRefused, KindRevoked,
		KindRotated, KindAddress, KindClone, KindMisbehaved, KindHalted, KindRegrouped, KindOrder, KindIsolated, KindDisk, KindEvicted, KindVouched,
		KindMembership, KindDiffering, KindAlike, KindBroadcast, KindTags, KindHandler, KindDimension,
		KindBackend, KindDenied, KindOverloaded, KindRelay, KindRoles,
	}
}

// Severity indicates how serious an event is.
type Severity string

// Event severities.
const (
	Info    Severity = "info"
	Warning Severity = "warning"
	Error   Severity = "error"
)

// Effects returns and clears the effects that have accumulated since the last call.
func (m *Machine) Effects() Effects {
	if m.effects.Trust {
		m.rebuildTrust() // once per turn, however many records raised an epoch
	}
	if m.effects.Save.AddressCacheChanged {
		m.effects.Save.AddressCache = m.cache.list()
	}
	m.records.completeSave(&m.effects.Save)
	m.absent.completeSave(&m.effects.Save)
	m.extendTimeouts()
	e := m.effects
	e.Order = m.latencies.Changed()
	m.effects = Effects{}
	return e
}

// emit emits an event with a formatted description.
func (m *Machine) emit(k Kind, s Severity, peer pki.ID, format string, args ...any) {
	if m.cfg.reports(k, s) {
		m.emitEvent(Event{Kind: k, Severity: s, Peer: peer, Detail: fmt.Sprintf(format, args...)})
	}
}

// reports returns false for the events that Terse omits.
func (c *Config) reports(k Kind, s Severity) bool { return !c.Terse || s != Info || k == KindLeft }

// emitEvent emits an event, adding the peer's name and roles if they are known.
func (m *Machine) emitEvent(n Event) {
	if e := m.view.Get(n.Peer); e != nil {
		n.Name, n.Roles = e.Name, m.records.rolesOf(e.Chain).Roles
	}
	m.effects.Events = append(m.effects.Events, n)
}

// alarm emits an event at most once per spacing, for events that a peer could cause at will. It stores the time of the
// event in last.
func (m *Machine) alarm(now time.Time, last *time.Time, spacing time.Duration, k Kind, s Severity, peer pki.ID, format string, args ...any) {
	if !last.IsZero() && now.Sub(*last) < spacing {
		return
	}
	*last = now
	m.emit(k, s, peer, format, args...)
}

// send queues a request to a peer.
func (m *Machine) send(now time.Time, to pki.ID, req Message) *call {
	c := &call{to: to, req: req, begun: now}
	m.lastCall++
	m.calls[m.lastCall] = c
	if m.effects.Sends == nil {
		m.effects.Sends = takeBuffer(&m.spare.sends)
	}
	m.effects.Sends = append(m.effects.Sends, Send{
		Call: m.lastCall, To: to, Addresses: m.Addresses(to), Request: req,
		Timeout: max(CallTimeout, m.responseTimeout(to)), Fresh: m.peerState(to).needsFresh(),
	})
	return c
}

// lastSend returns the request that was queued last, for the caller of send to adjust.
func (e *Effects) lastSend() *Send { return &e.Sends[len(e.Sends)-1] }
