// Package gossip implements a node's gossip protocol as a deterministic state machine. It decides
// which peers to call, what to send them and which of their updates to accept.
//
// A [Machine] owns the view, the active peers and the address cache, and has four parts: signed
// records, reachability, absent members and recent leaves. Its driver, such as a node's event loop or the
// simulator, passes in the current time with each input and then carries out the resulting [Effects].
//
// The package must not use a clock, socket, file, lock, goroutine or protobuf type. It does not
// validate network input, which package wire has done. Package liveness decides which peers have
// failed, package latency builds the query order, and package records holds the tables of signed records.
package gossip

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Protocol limits and timing. None of them is configurable.
const (
	MaxActive          = 16   // peers with open connections
	MaxCachedAddresses = 1000 // entries in the address cache
	AddressCacheLife   = 30 * 24 * time.Hour
	CallTimeout        = 2 * time.Second
	busyTimeout        = 8 * time.Second        // for joins at startup, and all calls in an overload, where abandoned work must be repeated
	fanOut             = 3                      // peers that a push goes to
	pushDelay          = 50 * time.Millisecond  // how long a push waits for more updates
	checkInterval      = time.Second            // between checks while no peer is late
	roundSlack         = checkInterval / 5      // how far a maintenance round may move to coincide with a heartbeat
	pushSpacing        = 200 * time.Millisecond // between pushes, so that updates are batched
	soonDelay          = 20 * time.Millisecond  // before an early exchange
	soonSpacing        = 200 * time.Millisecond // between early exchanges with one peer
	lastSoonWait       = 10 * time.Second       // limit of soonSpacing for a peer whose exchanges bring nothing
	cacheDialInterval  = time.Second            // between dials of cached addresses
	cacheDialLater     = 10 * time.Second       // the same, if all were lost more than recentlyLost ago
	cacheDialCalm      = 30 * time.Second       // the same, in a calm view without dead peers
	recentlyLost       = time.Hour
	isolatedDials      = 3                        // per check, while there is no active peer
	saveSpacing        = 5 * time.Second          // between saves of the address cache, or of the broadcasts from peers
	fewAddresses       = 8                        // below this many saved addresses, each doubling is saved at once
	syncSpacing        = 2 * time.Second          // between pulls of one table from one peer
	emptySyncSpacing   = time.Minute              // the same, while neither side has changed since an empty pull
	alarmSpacing       = time.Minute              // between alarms about invalid data from one peer
	renewalSpacing     = 2 * time.Second          // between rotations because peers reject the certificate
	reclaimSpacing     = 5 * time.Second          // between attempts to reclaim the identity, so that two holders do not race
	maxPending         = 64                       // member records waiting to be pushed
	maxHashes          = 8 * view.HashChainLength // hashes that the heartbeats in one message may cost
	unknownPeerEvery   = 10                       // one in this many responses to a full view brings an unknown member
	minRefill          = 2                        // unknown members that a partial view with a free slot asks for, since it may reject one
	jitter             = 0.2                      // fraction by which an interval varies in each direction
	firstRetry         = time.Second              // after a failed call; doubles up to lastRetry
	lastRetry          = 30 * time.Second
	urgentSpacing      = 2 * time.Second  // between urgent joins that displace an active peer
	soonActive         = 4                // active peers that are sought at once
	topUpEvery         = 12 * time.Second // between later attempts to add one, ±50%
	enoughActive       = 12               // active peers above which more are rarely sought
	shuffleEvery       = 5 * time.Minute  // between drops of an active peer, if all slots and the view are full, ±50%
	candidatesAtOnce   = 8                // peers to join that are drawn at once
	candidateLife      = 30 * time.Second // how long such a draw stays valid
	ClientServers      = 3                // server-mode peers that a client-mode member exchanges with
	fewActive          = 2                // active peers, below which joining is urgent
	firstDials         = 4                // concurrent joins, so that a network that starts at once is not flooded with handshakes
	isolatedRetry      = 5 * time.Second  // longest backoff while there is no active peer
	failuresAllowed    = 2                // in a row, before a peer counts as unreachable
	recordLifetimes    = 3                // lifetime of a member record, in certificate lifetimes
)

// Config describes the node that a [Machine] runs for.
type Config struct {
	Settings
	Identity        *pki.Identity
	Genesis         pki.Genesis
	Chain           pki.Chain
	Release         string        // of g2g, for the member record
	Period          time.Duration // between heartbeats
	CertificateLife time.Duration
	Strict          bool          // use the plain staleness rule, without the corrections for few peers or mass failures
	Rebuild         time.Duration // between rebuilds of the order and, with few peers, the groups; 0 for 30 s
	Stacks          bool          // keep the members of a group in their order of arrival
	Random          *rand.Rand    // for all random choices; the same seed reproduces a run
	Secrets         io.Reader     // for tokens, hash chains and leaves; crypto/rand except in tests and simulations

	// Terse omits query order events and all Info events except leaves, for simulations.
	Terse bool

	// NoAdmissions disables the record of admissions, which large simulations have no memory for.
	NoAdmissions bool

	// TableLimit, if not 0, lowers the limits on revocation records and on grants, so that tests can reach them.
	TableLimit int

	// Spare recycles the memory of messages in simulations. If it is nil, they are allocated.
	Spare *Spare

	// SignSummary signs this node's data signature.
	SignSummary func(signature.Statement) (*view.Summary, error)

	// Sign signs this node's member record. It fails if the fields do not fit.
	Sign func(view.MemberRecord) (*view.MemberRecord, error)
}

// A Machine makes a node's protocol decisions. It is not safe for concurrent use.
//
//  1. Package wire has validated every input, and from is the connection's authenticated peer.
//  2. Time never decreases between calls. A late call only delays work.
//  3. A token, token use, revocation record or broadcast that this node signed is saved before it
//     is sent, and a broadcast's ID is saved before it is delivered.
type Machine struct {
	cfg Config

	// The parts; see parts.go.
	records *signedRecords
	reach   *reachability
	absent  *absentMembers
	leaves  *recentLeaves

	id         pki.ID
	own        Own
	ownRecord  *view.MemberRecord
	hashChain  *view.HashChain
	heartbeat  view.Heartbeat
	published  time.Time // when the heartbeat was produced
	ownSummary PublishedSignature
	dataHash   uint64 // 0 if unknown
	left       bool
	suspended  bool // it has left only for a restart; see Suspend

	// leaveSecret proves the end of this run. It is never saved, so a notice cannot be replayed against a later run.
	leaveSecret view.Link

	view       *view.View
	active     activePeers
	peerStates peerTable[peerState]
	calls      map[uint64]*call // the requests in flight, by number
	lastCall   uint64
	cache      addressCache
	newcomers  []newcomer
	oldPeers   []*oldPeer
	walk       walk
	serverWalk serverWalk

	formerServers []*view.MemberRecord // of a client that has restarted in place, until it has joined them

	outbox  outbox
	early   earlyExchanges
	spare   *Spare // stays empty unless it is Config.Spare
	scratch *scratch

	detector   *liveness.Detector
	ring       ring
	following  following
	follower   follower
	halted     bool      // the process has been reported as halted
	nextRefute time.Time // earliest time to refute a suspicion of this node again
	dialRound  time.Time // the last maintenance round that could open connections
	pace       pace

	pins          []pin     // least recently used first
	crowded       time.Time // when this view or a partner's was last full
	seedAddresses *seedAddresses
	latencies     *latency.Tracker
	unreachable   bool // some peer in the view may be unreachable
	renewal       renewal
	reclaim       reclaim
	seeds         seeds
	search        nameSearch
	trust         *pki.Trust
	effects       Effects
	aliveSet      aliveSet

	nextExchange, nextCheck, nextPrune, nextRound time.Time
}

// call is a request in flight.
type call struct {
	to    pki.ID
	req   Message
	begun time.Time
	held  []*view.Entry // for an exchange, the peer at each index of the digest; nil for this node
	again bool          // it repeats a push that failed

	bridges bool // see Machine.bridge
}

// New returns the machine of a member that starts now. Its first Effects save the new incarnation.
func New(cfg Config, now time.Time, saved Saved) (*Machine, error) {
	spare := cmp.Or(cfg.Spare, &Spare{})
	m := &Machine{
		cfg:           cfg,
		id:            cfg.Identity.ID(),
		own:           saved.Own,
		view:          view.New(cfg.Identity.ID()),
		peerStates:    peerTable[peerState]{},
		calls:         map[uint64]*call{},
		cache:         newAddressCache(saved.AddressCache, now),
		seedAddresses: newSeedAddresses(cfg.Seeds, saved.AddedSeeds, now),
		spare:         spare,
		scratch:       &spare.work,
		aliveSet:      aliveSet{at: now},
		pace:          pace{wokenAt: now},
	}

	m.detector = liveness.New(liveness.Config{
		Self: m.id, View: m.view, Node: detectorHost{m}, Random: cfg.Random, Period: cfg.Period, Strict: cfg.Strict, Silent: m.mode() == pki.Client,
	}, now)
	m.detector.Recipients = m.successorFirst

	revocationRecords := records.NewRevocationTable(cfg.Identity.Key(), saved.Revocations)
	m.absent = newAbsentMembers(newPart[absentHost](m, partHost{m}), revocationRecords, now, saved)
	m.records = newSignedRecords(newPart[recordsHost](m, partHost{m}), revocationRecords, m.absent, now, saved)
	m.leaves = newRecentLeaves(newPart[leavesHost](m, partHost{m}))

	m.view.Keep(cfg.DeadKeep)
	m.view.Size(cfg.ViewSize)
	m.startWalk()
	m.latencies = latency.NewTracker(latency.TrackerConfig{View: m.view, Random: cfg.Random, Rebuild: cfg.Rebuild, Stacks: cfg.Stacks, Scratch: &m.scratch.latencies}, now)
	m.seeds.add(saved.Seeds)
	m.reach = newReachability(newPart[reachHost](m, partHost{m}), m.latencies, now)
	m.reach.inherit(now, saved.Reach)
	if saved.Reach != nil && m.mode() == pki.Client {
		m.formerServers = saved.Reach.Servers
	}

	m.rebuildTrust()
	m.aliveChanged(now)
	m.aliveHash() // computes the initial hash

	if _, err := io.ReadFull(cfg.Secrets, m.leaveSecret[:]); err != nil {
		return nil, fmt.Errorf("generate the secret for a leave: %w", err)
	}
	m.own.Epoch = nextCounter(m.own.Epoch, now)
	if err := m.newIncarnation(now); err != nil {
		return nil, err
	}
	m.records.takeCertRevocations(now, m.id, m.ownRecord) // may come from a version that had no table

	m.nextCheck = now
	m.nextPrune = now
	m.cache.nextDial = now
	m.nextExchange = now.Add(m.jitteredInterval(now))
	m.cache.nextSave = now.Add(saveSpacing) // the cache matches the disk
	return m, nil
}

// partHost adapts the machine to the hosts of its parts. Its other methods are in the files machine_*.go.
type partHost struct{ *Machine }

func (h partHost) hasLeft() bool { return h.left }

// newPart returns the state that m shares with a part.
func newPart[H host](m *Machine, h H) part[H] {
	return part[H]{host: h, id: m.id, cfg: &m.cfg, view: m.view, cache: &m.cache, effects: &m.effects}
}

// ID returns this node's ID.
func (m *Machine) ID() pki.ID { return m.id }

// MemberRecord returns this node's current member record.
func (m *Machine) MemberRecord() *view.MemberRecord { return m.ownRecord }

// Epoch returns the epoch of the current certificate.
func (m *Machine) Epoch() uint64 { return m.own.Epoch }

// Trust returns the immutable data for verifying certificates. Effects.Trust reports a change.
func (m *Machine) Trust() *pki.Trust { return m.trust }

func (m *Machine) mode() pki.Mode { return m.cfg.Chain.Mode() }

// Deadline returns when Advance must next be called.
func (m *Machine) Deadline() time.Time {
	next := m.nextCheck
	if !m.left {
		next = earliest(next, m.latencies.NextRound())
	}
	timers := [...]time.Time{
		m.nextExchange, m.outbox.next, m.leaves.nextPush, m.early.next, m.detector.Deadline(),
		m.ring.control, m.following.overdue, m.follower.due,
	}
	for _, t := range timers {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	return next
}

// Advance performs the work that is due.
func (m *Machine) Advance(now time.Time) {
	m.detector.Strains(now, now.Sub(m.Deadline()))
	m.tick(now)
	if m.left {
		m.nextCheck = now.Add(checkInterval)
		// A node that has left makes no more periodic calls.
		m.nextExchange = time.Time{}
		m.outbox.next = time.Time{}
		m.leaves.nextPush = time.Time{}
		m.early.next = time.Time{}
		m.ring = ring{}
		m.following = following{}
		m.follower = follower{}
		m.detector.Stop()
		return
	}

	if !now.Before(m.nextCheck) {
		m.check(now)
	}
	m.detector.Advance(now)
	if !now.Before(m.latencies.NextRound()) {
		if change := m.latencies.Round(now); change != "" {
			m.emit(KindRegrouped, Info, pki.ID{}, "%s", change)
		}
	}

	if !m.outbox.next.IsZero() && !now.Before(m.outbox.next) {
		m.push(now)
	}
	if !m.leaves.nextPush.IsZero() && !now.Before(m.leaves.nextPush) {
		m.leaves.push(now)
	}
	if !m.early.next.IsZero() && !now.Before(m.early.next) {
		m.runEarlyExchanges(now)
	}

	m.advanceRing(now)
	if !now.Before(m.nextExchange) {
		m.nextExchange = now.Add(m.jitteredInterval(now))
		m.hastenExchange(now)
		m.exchangeNext(now)
	}
}

// check evaluates the peers. If a round is due, it also sends the ring probe.
func (m *Machine) check(now time.Time) {
	round := !now.Before(m.nextRound)
	m.records.checkCatchUp(now)
	m.records.askAwaitedPeers(now)
	m.evaluate(now)
	if round {
		m.probeSuccessor(now, 0)
		m.streamEarly(now)
	}
}

// coalesceTimers does work that is almost due in the turn of a heartbeat, because waking the
// process costs more than the work. It schedules the next exchange late rather than early, so that
// it can coincide with a heartbeat too.
func (m *Machine) coalesceTimers(now time.Time) {
	interval := m.exchangeInterval(now)
	slack := time.Duration(jitter * float64(interval))
	if m.nextRound.Sub(now) <= 2*roundSlack {
		m.nextRound = now
		m.check(now)
	}
	if m.nextExchange.Sub(now) <= slack {
		m.nextExchange = now.Add(interval + time.Duration(m.cfg.Random.Float64()*float64(slack)))
		m.hastenExchange(now)
		m.exchangeNext(now)
	}
}

// exchangeNext begins a regular exchange, if some active peer is free for one.
func (m *Machine) exchangeNext(now time.Time) {
	if to, ok := m.partner(now); ok {
		m.exchange(now, to)
	}
}

// jitteredInterval returns the time until the next exchange, with jitter.
func (m *Machine) jitteredInterval(now time.Time) time.Duration {
	return time.Duration(float64(m.exchangeInterval(now)) * (1 + jitter*(2*m.cfg.Random.Float64()-1)))
}
