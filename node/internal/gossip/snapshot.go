package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A node considers itself stalled after as many heartbeat intervals as its peers allow a node whose
// timing they have not learned yet. Peers that have learned it usually notice sooner.
const (
	stallPeriods  = 6
	minStallLimit = 5 * time.Second
)

// A Snapshot is the state of a [Machine] at one point in time. Callers must not modify it.
type Snapshot struct {
	At           time.Time                  // when the snapshot was taken
	MemberRecord *view.MemberRecord         // this node's member record
	Sequence     uint64                     // sequence number of this node's latest heartbeat
	Age          time.Duration              // age of that heartbeat
	Signature    signature.Signature        // this node's data signature
	Published    bool                       // whether this node has published a data signature
	Peers        []Peer                     // sorted by ID; omits peers with no heartbeat yet
	Missing      []Missing                  // members that went silent together and have not returned, listed or not
	Absent       int                        // servers that are not in Peers, and have neither returned nor been forgotten
	OldPeers     []*view.MemberRecord       // members that are refused because they run a release before 0.8
	Active       []pki.ID                   // the peers with which this node gossips directly
	Observed     []string                   // this node's IP addresses as seen by peers
	Converged    bool                       // Disagree is empty and the node is not isolated
	Disagree     []pki.ID                   // active or just suspended peers that have not confirmed the set of alive members
	MemberFrom   int64                      // when this node was admitted, in Unix seconds
	MemberUntil  int64                      // when its membership expires, in Unix seconds; 0 for never
	Evicted      string                     // why this node lost its membership; empty if it has not
	Isolated     bool                       // this node knows peers but cannot reach any
	PartialView  bool                       // the network has more members than the view holds
	Nominations  []records.SignedNomination // public records of the known tokens
	Revocations  []records.SignedRevocation // revocation records, newest first
	Threshold    liveness.Threshold         // the most recently computed failure threshold
	Groups       []Group                    // latency groups, farthest first
	Floor        float64                    // standard deviation of log RTT used to form the groups
	Order        []Place                    // the virtual query order

	StallLimit   time.Duration // heartbeat age above which this node considers itself stalled
	InboundError string        // why peers cannot connect to this node; empty unless that is confirmed
	TokenExpiry  int64         // when this node's standing token expires, in Unix seconds; 0 for none
	Relay        RelayStatus   // whether and how this node is reached through relays

	Roles, MayGrant   pki.Roles // that this node holds, and that it may grant
	RolesSynchronized bool      // see Machine.RolesSynchronized

	DataHash uint64 // the hash of this node's data; 0 for none
	DataSync Sync   // whether the active peers hold that data; Off if this node does not replicate
}

// A Peer is an entry of the view, together with this node's measurements of that peer.
type Peer struct {
	view.Entry
	Divergence float64       // divergence between the peer's data and this node's
	Comparable bool          // whether Divergence is valid
	DataSync   Sync          // whether the peer holds the same data as this node
	Age        time.Duration // age of the peer's latest heartbeat
	Delay      time.Duration // the part of Age that passed before a dead or unreachable peer went silent
	Active     bool          // whether this node gossips with the peer directly

	Roles pki.Roles // that the peer holds

	Path     Path // RTT measurements and latency group
	Position int  // position in the query order, starting at 1; 0 if not in the order

	Verdict  *liveness.Verdict // why the peer was declared dead; nil unless it is dead
	Recovery liveness.Recovery // why it is still dead

	// The remaining fields come from the latest failure detection pass. They are zero for a peer
	// that was not evaluated.
	Interval    time.Duration // the peer's heartbeat interval
	Limit       time.Duration // heartbeat age at which the peer is late
	DirectLimit time.Duration // the same for an age that the peer reports itself; 0 if Limit is lower
	Trusted     bool          // whether its heartbeat age contributes to the failure threshold
	Suspect     bool          // its age exceeds both the threshold and the allowance for its interval
	Failures    int           // unanswered calls from this node that are evidence of a failure
	Witnesses   int           // other members that also suspect the peer
	ShortLived  bool          // it does not respond, and is presumed to be a finished job
}

// Snapshot returns the state of the machine at the given time.
func (m *Machine) Snapshot(now time.Time) Snapshot {
	s := Snapshot{
		At: now, MemberRecord: m.ownRecord, Sequence: m.heartbeat.Sequence, Active: slices.Clone(m.active.ids), Observed: m.reach.observedHosts(),
		Nominations: m.records.nominations.Nominations(), Revocations: m.records.revocations.All(),
	}

	s.MemberFrom, s.MemberUntil = m.Membership()
	own := m.records.grants.Set().Of(m.cfg.Chain)
	s.Roles, s.MayGrant = own.Roles, own.MayGrant
	s.RolesSynchronized = m.RolesSynchronized()
	s.Evicted = m.Evicted(now)
	s.Missing = m.absent.missing(now)
	s.Absent = m.absent.unlisted(now)
	s.OldPeers = m.OldPeers(now)

	if own := m.ownSummary.Full(); own != nil {
		s.Signature, s.Published = own.Signature, true
	}
	s.DataHash = m.dataHash
	s.DataSync = m.overallDataSync()
	s.Age = m.Heartbeat(now).Age

	evaluated := map[pki.ID]liveness.HeartbeatAge{}
	bound, ages := m.detector.Threshold()
	s.Threshold = bound
	s.StallLimit = m.stallLimit()
	s.InboundError = m.reach.inboundError()
	s.TokenExpiry = m.records.tokenExpiry()
	s.Relay = m.reach.relayStatus(now)
	for _, a := range ages {
		evaluated[a.ID] = a
	}

	s.Groups = m.latencies.Groups()
	s.Floor = m.latencies.Floor()
	s.Order = m.Order(now)

	paths := m.latencies.Paths(now)
	departed := m.absent.departed(now)
	positions := map[pki.ID]int{}
	for i, p := range s.Order {
		positions[p.ID] = i + 1
	}

	s.Peers = slices.Grow(s.Peers, len(m.view.Entries()))
	for _, e := range m.view.Entries() {
		if !e.Listed() {
			continue
		}
		p := m.peer(now, e, evaluated[e.ID])
		p.Path = paths[e.ID]
		p.Position = positions[e.ID]
		p.ShortLived = departed[e.Key]
		s.Peers = append(s.Peers, p)
	}

	s.Disagree = m.Disagreeing()
	s.Isolated = m.Isolated()
	s.PartialView = !m.Whole(now)
	s.Converged = m.Converged()
	return s
}

// Converged reports whether the node is not isolated, and no linked peer disagrees on the set of live members.
func (m *Machine) Converged() bool { return len(m.Disagreeing()) == 0 && !m.Isolated() }

// Disagreeing returns the linked peers that have not confirmed this node's set of live members.
func (m *Machine) Disagreeing() []pki.ID {
	alive := m.aliveHash()
	return lists.Filter(slices.Concat(m.active.ids, m.unresolvedLinks()), func(id pki.ID) bool {
		e := m.view.Get(id)
		return e != nil && e.QuietPace() == 0 && (e.AliveHash != alive || e.HashAt.Before(m.aliveSet.at))
	})
}

// stallLimit returns the heartbeat age above which this node considers itself stalled.
func (m *Machine) stallLimit() time.Duration {
	bound, _ := m.detector.Threshold()
	return max(minStallLimit, stallPeriods*m.cfg.Period, bound.Floor-bound.Slack)
}

// Overdue reports whether this node has published no heartbeat yet, or none within its stall limit.
func (m *Machine) Overdue(now time.Time) bool {
	heartbeat := m.Heartbeat(now)
	return heartbeat.Sequence == 0 || heartbeat.Age > m.stallLimit()
}

// Isolated reports whether the node knows peers but reaches none.
func (m *Machine) Isolated() bool {
	return len(m.active.ids) == 0 && (len(m.cache.entries) > 0 || slices.ContainsFunc(m.view.Entries(), func(e *view.Entry) bool {
		return e.State != view.Unheard && e.Mode == pki.Server && !e.State.Fallen()
	}))
}

// peer returns the snapshot of one peer, given its result in the latest failure detection pass.
func (m *Machine) peer(now time.Time, e *view.Entry, evaluated liveness.HeartbeatAge) Peer {
	p := Peer{
		Entry: *e, Age: m.detector.Age(now, e), Active: m.Active(e.ID),
		Interval: evaluated.Interval, Trusted: evaluated.Trusted, Suspect: evaluated.Suspect,
	}
	p.Divergence, p.Comparable = m.divergence(e)
	p.DataSync = m.dataSync(e)
	p.Roles = m.heldRoles(e)
	if e.State == view.Dead || e.Unreachable {
		p.Delay = m.detector.SilentSince(e).Sub(e.Born())
	}
	p.Failures, p.Witnesses = m.detector.Against(e.ID)
	p.Limit = m.detector.Limit(e)
	p.DirectLimit = m.detector.DirectLimit(e)
	p.Verdict = m.detector.Verdict(e)
	p.Recovery = m.detector.Recovery(now, e)
	return p
}

// A Reading holds the figures of a peer that are sampled often.
type Reading struct {
	ID         pki.ID
	Age        time.Duration
	Latency    time.Duration // 0 if not measured yet
	Divergence float64
	Comparable bool // whether Divergence is valid
	Counts     bool // whether Divergence counts toward the mean
}

// Readings returns a Reading for each listed peer, sorted by ID, reusing buf. It is much cheaper
// than a Snapshot.
func (m *Machine) Readings(now time.Time, buf []Reading) []Reading {
	out := slices.Grow(buf[:0], len(m.view.Entries()))
	for _, e := range m.view.Entries() {
		if !e.Listed() {
			continue
		}
		r := Reading{ID: e.ID, Age: m.detector.Age(now, e), Counts: e.Mode == pki.Server && !e.State.Fallen()}
		r.Divergence, r.Comparable = m.divergence(e)
		if estimate := m.latencies.Estimate(now, e); estimate.N > 0 {
			r.Latency = estimate.RTT
		}
		out = append(out, r)
	}
	return out
}

// An Overview is the part of a [Peer] that programs see. It lacks the evidence behind the figures, which is most of
// the cost of a [Snapshot].
type Overview struct {
	*view.MemberRecord
	State      view.State
	Age        time.Duration
	Latency    time.Duration // 0 if not measured yet
	Group      string        // the letter of its latency group; empty if none
	Divergence float64
	Comparable bool // whether Divergence is valid
	DataSync   Sync
	Roles      pki.Roles
}

// Overviews returns an Overview of each listed peer, sorted by ID.
func (m *Machine) Overviews(now time.Time) []Overview {
	letters := m.latencies.Letters()
	out := make([]Overview, 0, len(m.view.Entries()))
	for _, e := range m.view.Entries() {
		if !e.Listed() {
			continue
		}
		o := Overview{MemberRecord: e.MemberRecord, State: e.State, Age: m.detector.Age(now, e), DataSync: m.dataSync(e), Roles: m.heldRoles(e)}
		o.Divergence, o.Comparable = m.divergence(e)
		if estimate := m.latencies.Estimate(now, e); estimate.N > 0 {
			o.Latency = estimate.RTT
			o.Group = letters[e.ID]
		}
		out = append(out, o)
	}
	return out
}

// OwnOverview returns an Overview of this node, which has no measurements.
func (m *Machine) OwnOverview(now time.Time) Overview {
	return Overview{MemberRecord: m.ownRecord, State: view.Alive, Age: m.Heartbeat(now).Age, Roles: m.records.grants.Set().Of(m.cfg.Chain).Roles}
}

// heldRoles returns the roles that a peer holds. An evicted one holds none.
func (m *Machine) heldRoles(e *view.Entry) (held pki.Roles) {
	if e.State != view.Evicted {
		held = m.records.rolesOf(e.Chain).Roles
	}
	return held
}

// These methods let the simulator and package lookup inspect the machine between two calls. Their
// results belong to the machine and must not be kept or changed. Other callers use a Snapshot.

// Entries returns the peers in the view, sorted by ID.
func (m *Machine) Entries() []*view.Entry { return m.view.Entries() }

// Held returns a peer's view entry, or nil.
func (m *Machine) Held(id pki.ID) *view.Entry { return m.view.Get(id) }

// ActivePeers returns the active peers, sorted by ID.
func (m *Machine) ActivePeers() []pki.ID { return m.active.ids }

// AddressCache returns the address cache, sorted by ID.
func (m *Machine) AddressCache() []Address { return m.cache.entries }
