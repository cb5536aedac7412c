// Package gossip implements a node's gossip protocol as a deterministic state machine. It decides
// which peers to contact, what to send them and which of their updates to accept.
//
// A [Machine] performs no I/O and does not read the clock. Its driver, such as package node or the
// simulator, passes in the current time with each input and then carries out the resulting
// [Effects].
package gossip

import (
	"io"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/distance"
	"github.com/g2g-net/g2g/node/internal/summary"
	"github.com/g2g-net/g2g/node/liveness"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Numbers that nobody should change.
const (
	MaxActive       = 16   // peers with warm connections
	MaxReserve      = 1000 // addresses on disk
	ReserveLife     = 30 * 24 * time.Hour
	CallTimeout     = 2 * time.Second
	busyJoinTimeout = 8 * time.Second        // of joins after a start, and on a busy machine: a handshake that is given up there is made anew
	fanOut          = 3                      // peers that a push goes to
	pushDelay       = 50 * time.Millisecond  // the wait for more news before a push
	lookEvery       = time.Second            // while nobody is late
	roundSlack      = lookEvery / 5          // by which rounds, in which is seen to what need not be at once, come earlier or later, to be with a beat
	pushSpacing     = 200 * time.Millisecond // between two pushes: where much is new it goes together
	soonDelay       = 20 * time.Millisecond  // before an exchange that does not wait for the next interval
	soonSpacing     = 200 * time.Millisecond // between two such with one peer
	lastSoonWait    = 10 * time.Second       // the most that soonSpacing grows to with a peer that says it has more and brings nothing
	reserveEvery    = time.Second            // a dial to the reserve while peers are known
	reserveLater    = 10 * time.Second       // where all in it were lost longer ago than recentlyLost
	reserveCalm     = 30 * time.Second       // the same in a calm view that holds no dead one
	recentlyLost    = time.Hour
	isolatedDials   = 3                     // a look, while nobody is
	saveReserve     = 5 * time.Second       // between two savings of the reserve, or of rulings that peers told
	fewAddresses    = 8                     // on the disk, up to which twice as many are saved at once
	syncSpacing     = 2 * time.Second       // between two pulls of nominations from one peer
	vainSyncSpacing = time.Minute           // while neither side has changed since a pull that brought nothing
	alarmSpacing    = time.Minute           // between two alarms about lies of one peer
	renewalSpacing  = 2 * time.Second       // between two epochs that begin because peers refuse the leaf
	reclaimSpacing  = 5 * time.Second       // between two answers to a newer contact of this node's own: two holders of one identity must not race
	maxPending      = 64                    // contacts waiting to be pushed
	maxHashes       = 8 * view.LadderLength // that the beats of one message may cost
	strangerEvery   = 10                    // answers to a partner whose view is full, of which one brings a contact that it does not hold
	jitter          = 0.2                   // the part by which an interval varies, both ways
	firstRetry      = time.Second           // the wait after a failed call, which doubles up to lastRetry
	lastRetry       = 30 * time.Second
	lifeSpacing     = time.Second      // between a beat and one more for peers that are met again
	urgentSpacing   = 2 * time.Second  // between two urgent joins that push out an active peer
	soonActive      = 4                // active peers that are sought at once
	topUpEvery      = 12 * time.Second // then one, half of that more or less
	enoughActive    = 12               // active peers, from which more are sought now and then only
	mixEvery        = 5 * time.Minute  // after which a full set of active peers in a full view parts with one, half of that more or less
	soughtAtOnce    = 8                // peers to join that one look draws
	soughtFor       = 30 * time.Second // for how long these are as good as others
	ClientServers   = 3                // server-mode peers that a client-mode member exchanges with
	fewActive       = 2                // active peers, below which joining is urgent
	firstDials      = 4                // joins under way at once: a network that starts at one moment must not drown in handshakes
	isolatedRetry   = 5 * time.Second  // the longest wait of a node that nobody is active with
	failuresAllowed = 2                // in a row, before a peer counts as unreachable
	contactLives    = 3                // lives of a leaf that a contact is believed
)

// Config is what a machine needs to know of its node.
type Config struct {
	Identity  *pki.Identity
	Genesis   pki.Genesis
	Chain     pki.Chain
	Name      string
	Addresses []string // Gossip addresses to advertise; none in client mode
	Services  []string
	Serves    []string      // full names of the gRPC services on the Gossip port, ordered; none in client mode
	Offers    []view.Offer  // see view.Contact
	Tags      []string      // of this node, as a contact has them
	Gives     bool          // data to peers that ask
	Observe   bool          // adds addresses that peers see this node at, once one of them reached it there
	Interval  time.Duration // between two exchanges that this node begins, +- jitter; calmIntervals times as long in a calm view, but calmAtMost
	Period    time.Duration // between two beats
	LeafLife  time.Duration
	Strict    bool          // the plain rule for ages, without what makes it right where few are left or many die at once
	ViewSize  int           // as Settings.ViewSize
	DeadKeep  time.Duration // as Settings.DeadKeep
	Rebuild   time.Duration // between two rounds that make the order, and the groups unless there are many peers; zero for 30 s
	Stacks    bool          // the members of a group stay in the order in which they came
	Random    *rand.Rand    // decides between equals; a seed repeats a run
	Secrets   io.Reader     // makes tokens and ladders; the system's outside of tests and simulations

	Relay RelaySettings

	// OnlyPublish leaves it to Publish to make beats, as in every node that works. Without, Advance makes one each Period, for
	// simulations whose nodes have no work to do.
	OnlyPublish bool

	// Terse leaves out notices of severity Info but for goodbyes, and what the order is now, for simulations: nobody reads them there.
	Terse bool

	// NoAdmissions disables the record of admissions, which large simulations have no memory for.
	NoAdmissions bool

	// Spare is where messages come from, for simulations; nil for new memory.
	Spare *Spare

	// SealSummary seals a signature of this node's.
	SealSummary func(signature.Statement) (*view.Summary, error)

	// Seal makes a contact of this node's fields. It fails where they do not fit into a contact.
	Seal func(view.Contact) (*view.Contact, error)
}

// A Machine is what a node decides, without clock, socket, file or goroutine. It is not safe for concurrent use.
//
//  1. Every value given to it has passed wire, and from is who the connection proved.
//  2. Time never goes back between two calls; a call that is late only delays.
//  3. A token, token use, revocation record or broadcast that this node signed is saved before it
//     is sent, and a broadcast's ID is saved before it is delivered. See docs/design.md.
type Machine struct {
	cfg       Config
	addresses ownAddresses
	reach     reachability
	relays    relays
	id        pki.ID // of the identity
	own       Own
	contact   *view.Contact
	ladder    *view.Ladder
	beat      view.Beat
	published time.Time // of the beat
	said      summary.Own
	held      uint64 // hash of the data that it sums up; 0 where it is not known
	left      bool

	view     *view.View
	active   activePeers
	attempts map[pki.ID]*attempt
	calls    calls
	reserve  reserve

	outbox outbox
	atOnce atOnce
	room   *room

	judge       *liveness.Judge
	ring        ring
	halted      bool      // it was told that this process is
	nextDefence time.Time // when this node next shows that it lives because others suspect it
	stirred     time.Time // when something happened last that others should hear of soon

	records     [NumRecordKinds]recordTable
	saves       [NumRecordKinds]saveState
	tokens      *tokens.Table
	rulings     ruled
	revoked     revoked
	admissions  admissionRecord
	catchUp     catchUp
	pins        []pin     // least recently used first
	crowded     time.Time // when this view or a partner's was last full
	broadcasts  *broadcasts.Table
	services    *services
	distances   *distance.Tracker
	unreachable bool // a peer of the view may be
	renewal     renewal
	reclaim     reclaim
	seeds       seeds
	trust       *pki.Trust
	effects     Effects
	aliveSet    aliveSet

	nextBeat, nextExchange, nextLook, nextPrune, nextRound time.Time
}

// call is a request under way.
type call struct {
	to    pki.ID
	req   Message
	begun time.Time
	held  []*view.Entry // of an exchange: who stands at each place of the digest; nil for this node
	again bool          // it repeats a push that failed
	trial *trial        // of a ReachRequest that tests whether this node needs relays
}

// calls are those under way, by their numbers.
type calls struct {
	open map[uint64]*call
	last uint64
}

func (cs *calls) add(c *call) (number uint64) {
	cs.last++
	cs.open[cs.last] = c
	return cs.last
}

// end is told that a call has an outcome. It gives nil for one that has had one.
func (cs *calls) end(number uint64) *call {
	c := cs.open[number]
	delete(cs.open, number)
	return c
}

// New makes the machine of a member that starts now. Its first Effects save its new incarnation.
func New(cfg Config, now time.Time, saved Saved) (*Machine, error) {
	shared := cfg.Spare.shared()
	m := &Machine{
		room: shared,
		cfg:  cfg, id: cfg.Identity.ID(), addresses: ownAddresses{base: cfg.Addresses}, own: saved.Own, view: view.New(cfg.Identity.ID()),
		attempts: map[pki.ID]*attempt{}, calls: calls{open: map[uint64]*call{}},
		reserve:  newReserve(saved.Reserve, now),
		services: newServices(cfg.Services, saved.Services, now),
		aliveSet: aliveSet{at: now},
	}
	m.judge = liveness.New(liveness.Config{
		Self: m.id, View: m.view, Node: judged{m}, Random: cfg.Random, Period: cfg.Period, Strict: cfg.Strict, Silent: m.mode() == pki.Client,
	}, now)
	m.tokens = m.newTokens(now, saved)
	m.rulings.Table = rulings.New(cfg.Identity.Key(), saved.Rulings)
	m.revoked = newRevoked(now, saved.Revocations)
	m.openAdmissions(now, saved)
	m.beginCatchUp()
	m.broadcasts = broadcasts.New(saved.Heard)
	m.records = m.newRecordTables()
	m.view.Keep(cfg.DeadKeep)
	m.view.Size(cfg.ViewSize)
	m.distances = distance.New(distance.Config{View: m.view, Random: cfg.Random, Rebuild: cfg.Rebuild, Stacks: cfg.Stacks, Room: &shared.distances}, now)
	m.seeds.add(saved.Seeds)
	m.reach.started, m.relays.offered = now, m.offersRelay()
	m.rebuildTrust()
	m.aliveChanged(now)
	m.alive()
	m.own.Epoch = next(m.own.Epoch, now)
	if err := m.climb(now); err != nil {
		return nil, err
	}
	m.takeRevocations(now, m.id, m.contact) // one that a version without the table made
	m.beatAt(now)
	m.nextLook, m.reserve.nextDial, m.nextPrune = now, now, now
	m.nextExchange = now.Add(m.interval(now))
	m.reserve.nextSave = now.Add(saveReserve) // what is known now is what was on disk
	return m, nil
}

// ID is this node's.
func (m *Machine) ID() pki.ID { return m.id }

// Contact is what this node says of itself now.
func (m *Machine) Contact() *view.Contact { return m.contact }

// Epoch is the leaf's.
func (m *Machine) Epoch() uint64 { return m.own.Epoch }

// Trust is what leaves are judged by. It is immutable; Effects.Trust tells when there is a new one.
func (m *Machine) Trust() *pki.Trust { return m.trust }

func (m *Machine) mode() pki.Mode { return m.cfg.Chain.Mode() }

// Deadline is when Advance next has work.
func (m *Machine) Deadline() time.Time {
	next := m.nextLook
	if !m.left {
		next = earliest(next, m.distances.NextRound())
	}
	for _, t := range [...]time.Time{m.nextBeat, m.nextExchange, m.outbox.next, m.atOnce.next, m.judge.Deadline()} {
		if !t.IsZero() && t.Before(next) {
			next = t
		}
	}
	return next
}

// Advance does what is due.
func (m *Machine) Advance(now time.Time) {
	m.judge.Strains(now, now.Sub(m.Deadline()))
	m.tick(now)
	if m.left {
		m.nextLook = now.Add(lookEvery)
		m.nextBeat, m.nextExchange, m.outbox.next, m.atOnce.next = time.Time{}, time.Time{}, time.Time{}, time.Time{}
		m.judge.Rest()
		return
	}
	if !m.nextBeat.IsZero() && !now.Before(m.nextBeat) {
		m.idleBeat(now)
	}
	if !now.Before(m.nextLook) {
		m.check(now)
	}
	m.judge.Advance(now)
	if !now.Before(m.distances.NextRound()) {
		if change := m.distances.Round(now); change != "" {
			m.notice(KindRegrouped, Info, pki.ID{}, "%s", change)
		}
	}
	if !m.outbox.next.IsZero() && !now.Before(m.outbox.next) {
		m.push(now)
	}
	if !m.atOnce.next.IsZero() && !now.Before(m.atOnce.next) {
		m.exchangeSoon(now)
	}
	if !now.Before(m.nextExchange) {
		m.nextExchange = now.Add(m.interval(now))
		m.sooner(now)
		m.exchangeNext(now)
	}
}

// check evaluates the peers. If a round is due, it also sends the ring probe.
func (m *Machine) check(now time.Time) {
	round := !now.Before(m.nextRound)
	m.look(now)
	if round {
		m.probeSuccessor(now)
	}
}

// together does in the turn of a beat what would soon have one of its own: to wake up costs a process more than the work. The exchange after
// this one comes later rather than earlier than its interval, with a beat again if there is one by then.
func (m *Machine) together(now time.Time) {
	apart := m.apart(now)
	slack := time.Duration(jitter * float64(apart))
	if m.nextRound.Sub(now) <= 2*roundSlack {
		m.nextRound = now
		m.check(now)
	}
	if m.nextExchange.Sub(now) <= slack {
		m.nextExchange = now.Add(apart + time.Duration(m.cfg.Random.Float64()*float64(slack)))
		m.sooner(now)
		m.exchangeNext(now)
	}
}

func (m *Machine) exchangeNext(now time.Time) {
	if to, ok := m.partner(now); ok {
		m.exchange(now, to)
	}
}

// interval is the time to the next exchange, 20 % more or less.
func (m *Machine) interval(now time.Time) time.Duration {
	return time.Duration(float64(m.apart(now)) * (1 + jitter*(2*m.cfg.Random.Float64()-1)))
}
