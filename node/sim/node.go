package sim

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

const (
	never           = math.MaxInt64 // the time of something that has not happened yet
	certificateLife = 24 * time.Hour
	// inboxSize is how many messages a stopped node buffers. It matches the inbox of a real node.
	inboxSize = 256
)

// A node is one member, running or not.
type node struct {
	w        *world
	index    int
	name     string
	region   int
	host     string
	identity *pki.Identity
	id       pki.ID
	chain    pki.Chain
	parent   *node // the node that admitted it
	disk     gossip.Saved
	serves   []string // the gRPC services that it advertises

	machine  *gossip.Machine // nil while it is not running
	life     int             // incremented by each start and kill, to invalidate older events
	armed    int64           // when its timer fires
	stalled  bool            // its signature loop has ended
	stopped  bool            // as by SIGSTOP
	flapping bool            // is stopped or blocked repeatedly
	blocked  bool            // sends nothing and processes no incoming message
	closed   bool            // its port is cut, so incoming calls are lost
	closes   bool            // its port is cut once or repeatedly, until the network heals
	rejects  bool            // while its port is cut, calls are refused instead of dropped
	held     []*flight       // requests held back while it is blocked
	inbox    []event         // events that arrived while it was stopped or blocked
	stream   *stream         // to its latest follower
	inUse    skew            // clock skew since it started
	skew     skew            // clock skew from its next start: a running node's clock never jumps
	loss     float64         // its own loss rate, in addition to the world's
	sides                    // its current partition
	old      sides           // its partition before the last heal

	healthy      int64          // when its last fault ended; never during a fault
	replaced     bool           // a turnover has removed it permanently
	leftHealthy  bool           // it was healthy when it left, and has not restarted
	made         []int64        // when it made each heartbeat, by sequence number minus 1
	madeOf       uint64         // the incarnation that made belongs to
	seen         []version      // latest version of each peer seen since it started, by node index
	checked      []checkedEntry // its view at the last check, in view order
	checkedSpare []checkedEntry // buffer for the next check
}

// sides describes how a node is partitioned from the others.
type sides struct {
	side int  // of a split
	cut  bool // isolated from all nodes
}

// A skew is the error of a clock.
type skew struct {
	offset int64   // nanoseconds
	drift  float64 // seconds per second
}

// clock returns the time on the node's own clock.
func (n *node) clock() time.Time {
	return epoch.Add(time.Duration(n.w.now + n.inUse.offset + int64(float64(n.w.now)*n.inUse.drift)))
}

// due returns the earliest world time at which the node's clock has reached t.
func (n *node) due(t time.Time) int64 {
	own := int64(t.Sub(epoch)) - n.inUse.offset
	if n.inUse.drift == 0 {
		return own
	}
	return int64(float64(own)/(1+n.inUse.drift)) + 1
}

// found creates the founder key and the network.
func (w *world) found() (err error) {
	if w.founder, err = identity("founder"); err != nil {
		return err
	}
	if w.genesis, err = pki.Found(secrets{w.r}, w.founder, "sim", epoch); err != nil {
		return err
	}
	w.network = w.genesis.Network()
	return nil
}

// identity derives an identity from a name, so that the name has the same key in every run.
func identity(name string) (*pki.Identity, error) {
	seed := sha256.Sum256([]byte("g2g/sim/" + name))
	return pki.IdentityFrom(ed25519.NewKeyFromSeed(seed[:]))
}

// admit creates a member. The founder admits the first, and a random earlier member that may
// nominate admits each of the others.
func (w *world) admit() (n *node, err error) {
	i := len(w.nodes)
	n = &node{w: w, index: i, name: fmt.Sprintf("n%d", i), host: fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255), armed: never, healthy: never}
	n.region = w.plan.drawRegion(w.r)
	if n.identity, err = identity(n.name); err != nil {
		return nil, err
	}
	n.id = n.identity.ID()
	switch {
	case i == 0:
		n.chain, err = pki.AdmitRoot(w.founder, w.genesis, n.identity.Key(), epoch)
	case w.plan.Token:
		err = n.admitByToken()
	default:
		err = n.admitBelow()
	}
	w.nodes = append(w.nodes, n)
	w.byID[n.id] = n
	return n, err
}

// admitBelow admits the node through a random earlier member that may nominate, which becomes its
// parent.
func (n *node) admitBelow() (err error) {
	for n.parent == nil || !n.parent.chain.MayNominate() {
		n.parent = n.w.nodes[n.w.r.IntN(n.index)]
	}
	nomination := pki.Nomination{Network: n.w.network, Nominator: n.parent.identity.Key(), Mode: pki.Server, MayNominate: true}
	n.chain, err = n.parent.chain.Admit(n.parent.identity, n.identity.Key(), nomination, epoch)
	return err
}

// admitByToken admits the node with the first node's standing token.
func (n *node) admitByToken() (err error) {
	w, root := n.w, n.w.nodes[0]
	if n.index == 1 { // the first node to need the token
		w.token, _, err = pki.NewStanding(secrets{w.r}, root.identity, root.chain, w.network, pki.Server,
			epoch, 2*MaxLength, "", []string{root.host + ":7402"})
		if err != nil {
			return err
		}
	}

	n.parent = root
	if !w.plan.Issuer {
		n.parent = n.drawParent()
	}
	n.chain, err = w.token.Admit(w.genesis, n.identity.Key(), epoch)
	return err
}

// drawParent returns a random earlier member. It prefers one that is up, within a limited number of
// draws. At time 0, no node is up yet.
func (n *node) drawParent() *node {
	w := n.w
	parent := w.nodes[w.r.IntN(n.index)]
	for range n.index {
		if w.now == 0 || parent.up() {
			break
		}
		parent = w.nodes[w.r.IntN(n.index)]
	}
	return parent
}

// secrets adapts a seeded generator to io.Reader. Simulated nodes need no real secrets.
type secrets struct{ r *rand.Rand }

func (s secrets) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(s.r.Uint32()) //nolint:gosec // low bits are meant
	}
	return len(b), nil
}

// start starts a node from its saved state.
func (w *world) start(n *node) {
	if n.machine != nil {
		return
	}

	n.inUse = n.skew
	seed := w.r.Uint64()
	random := rand.New(rand.NewPCG(seed, 2))
	// The machine reads its leave secret first. That comes from a generator of its own, so that a seed's random choices
	// are the same with and without leave notices.
	leaveSecret := io.LimitReader(secrets{rand.New(rand.NewPCG(seed, 3))}, int64(len(view.Link{})))
	m, err := gossip.New(gossip.Config{
		Settings: gossip.Settings{Name: n.name, Serves: n.serves, Addresses: []string{n.host + ":7401"}, Interval: w.plan.Interval, ViewSize: w.plan.View},
		Identity: n.identity, Genesis: w.genesis, Chain: n.chain, Period: w.plan.Period, CertificateLife: certificateLife, Strict: w.plan.Strict,
		Random: random, Secrets: io.MultiReader(leaveSecret, secrets{random}), Sign: n.signRecord, SignSummary: n.signSummary,
		Terse: true, NoAdmissions: true, Spare: w.spare,
	}, n.clock(), n.disk)
	if err != nil {
		w.checks.fail(n, "failed to start: %v", err)
		return
	}

	n.machine = m
	n.armed = never
	n.stopped = false
	n.stalled = false
	n.inbox = nil
	n.blocked = false
	n.held = nil
	n.life++
	n.leftHealthy = false
	n.healthy = w.now
	if n.life == 1 {
		n.healthy -= int64(grace) // a new node has no earlier fault that could excuse a verdict
	}
	n.seen, n.checked = nil, nil

	w.running++
	n.flush()
	n.publishPeriodically(n.life)

	// A node needs no join if it has saved the addresses of peers, or if acquaint will fill its view.
	awaitsAcquaint := w.plan.Joined && w.now <= w.joined
	if n.disk.AddressCache == nil && !awaitsAcquaint {
		n.register()
	}
}

// publishPeriodically publishes the node's data signature once per period, for as long as n.life equals
// life. The data never changes, so each peer receives the signature only once.
func (n *node) publishPeriodically(life int) {
	if n.life != life || n.machine == nil {
		return
	}
	if n.up() && !n.stalled {
		n.publish()
	}
	n.w.at(n.w.now+int64(n.w.plan.Period), func() { n.publishPeriodically(life) })
}

// publish publishes an empty data signature. It is not a failure if the machine refuses because the
// previous one is too recent.
func (n *node) publish() {
	n.do(func(now time.Time) {
		if _, err := n.machine.Publish(now, signature.Signature{}); err != nil && !errors.Is(err, gossip.ErrHasty) {
			n.w.checks.fail(n, "failed to publish its data signature: %v", err)
		}
	})
}

// breakConnections notifies the peers that are connected to the node that their connections closed.
// Each peer learns of it after the network delay, and not at all across a partition.
func (n *node) breakConnections() {
	for _, peer := range n.w.nodes {
		if peer == n || peer.machine == nil || n.w.partitioned(n, peer) || !peer.machine.Connected(n.id) {
			continue
		}
		life := peer.life
		n.w.at(n.w.now+n.w.travel(n, peer), func() {
			if peer.life == life && peer.up() {
				peer.do(func(now time.Time) { peer.machine.Broken(now, n.id) })
			}
		})
	}
}

// register models a join: the acceptor introduces the new member to some peers and dials back.
func (n *node) register() {
	acceptor := n.acceptor()
	if acceptor == nil {
		return
	}
	n.do(func(now time.Time) { n.machine.Introduce(now, acceptor.id, acceptor.machine.Introduction(n.id)) })
	life, acceptorLife := n.life, acceptor.life
	n.w.at(n.w.now+n.w.travel(acceptor, n), func() {
		// The acceptor's call arrives, unless either node has been killed in the meantime.
		if n.life != life || acceptor.life != acceptorLife || acceptor.machine == nil || n.machine == nil {
			return
		}
		var answer gossip.Message
		n.do(func(now time.Time) {
			answer = n.machine.Receive(now, acceptor.id, acceptor.machine.Greeting(acceptor.clock()))
		})
		record := n.machine.MemberRecord()
		n.w.at(n.w.now+n.w.travel(n, acceptor), func() {
			// The new member's answer arrives at the acceptor.
			if acceptor.life == acceptorLife && acceptor.machine != nil {
				acceptor.do(func(now time.Time) { acceptor.machine.Meet(now, record, answer.(gossip.JoinResponse)) })
			}
		})
	})
}

// acceptor returns the nominator if it is up, or else the first node that is.
func (n *node) acceptor() *node {
	if n.parent != nil && n.parent.up() {
		return n.parent
	}
	if i := slices.IndexFunc(n.w.nodes, func(by *node) bool { return by != n && by.up() }); i >= 0 {
		return n.w.nodes[i]
	}
	return nil
}

// up reports whether the node is running and not suspended.
func (n *node) up() bool { return n.machine != nil && !n.stopped }

// working reports whether the node is up, answers calls and makes progress.
func (n *node) working() bool { return n.up() && !n.stalled && !n.blocked }

func (n *node) signSummary(s signature.Statement) (*view.Summary, error) {
	return wire.SignSummary(n.identity, n.w.network, s)
}

func (n *node) signRecord(c view.MemberRecord) (*view.MemberRecord, error) {
	return wire.UnsignedMemberRecord(n.identity, n.w.network, c)
}

// kill ends the process. Unsaved state is lost.
func (n *node) kill() {
	if n.machine == nil {
		return
	}
	n.breakConnections()
	n.exit()
}

// exit discards the state of the running process, without any effect on its peers.
func (n *node) exit() {
	n.machine = nil
	n.stopped = false
	n.blocked = false
	n.inbox = nil
	n.held = nil
	n.armed = never
	n.life++
	n.w.running--
}

// do calls f with the node's time, then applies the machine's effects.
func (n *node) do(f func(now time.Time)) {
	f(n.clock())
	n.flush()
}

// timer handles a timer event. It ignores one that an earlier deadline has superseded.
func (n *node) timer() {
	if n.machine == nil || n.armed != n.w.now {
		return
	}
	n.armed = never
	if n.stopped {
		return
	}
	if now := n.clock(); !now.Before(n.machine.Deadline()) {
		n.w.currentPhase().turns++
		n.machine.Advance(now)
		if !n.machine.Deadline().After(now) {
			n.w.checks.fail(n, "is in a busy loop: work is still due after Advance")
			n.kill()
			return
		}
	}
	n.flush()
}

// flush applies the machine's effects in a driver's order: save, send, then emit events. It then
// sets the timer.
func (n *node) flush() {
	e := n.machine.Effects()
	if n.w.observe != nil {
		n.w.observe(n, e)
	}
	n.save(e.Save)
	n.recordHeartbeats()
	for _, s := range e.Sends {
		n.send(s)
	}
	n.w.spare.Done(e.Sends)
	if e.Follow != nil {
		n.follow(*e.Follow)
	}
	if e.Streamed != nil {
		n.stream.send(e.Streamed.Response)
	}
	for _, ev := range e.Events {
		n.w.onEvent(n, ev)
	}
	n.arm()
}

// arm schedules a timer event for the machine's next deadline, unless one is already due by then.
func (n *node) arm() {
	due := max(n.due(n.machine.Deadline()), n.w.now)
	if due == n.w.now && n.clock().Before(n.machine.Deadline()) {
		// Rounding left a drifting clock just short of the deadline, so a timer for now would loop.
		due += int64(time.Microsecond)
	}
	if due < n.armed {
		n.armed = due
		n.w.queue.put(event{at: due, kind: timer, node: n})
	}
}

// save applies the machine's changes to the node's simulated disk. It skips the address cache unless
// the plan restarts a node.
func (n *node) save(s gossip.Save) {
	if s.Own != nil {
		n.w.checks.own(n, n.disk.Own, *s.Own)
		n.disk.Own = *s.Own
	}
	n.disk.Update(s)
	if s.AddressCacheChanged && n.w.savesAddresses {
		n.disk.AddressCache = append(n.disk.AddressCache[:0], s.AddressCache...)
	}
}

// recordHeartbeats records when the node made each heartbeat that is not recorded yet.
func (n *node) recordHeartbeats() {
	b := n.machine.Heartbeat(n.clock())
	if incarnation := n.machine.MemberRecord().Incarnation; incarnation != n.madeOf {
		n.made, n.madeOf = nil, incarnation
	}
	for uint64(len(n.made)) < b.Sequence {
		n.made = append(n.made, n.w.now-int64(b.Age))
	}
}

// stop suspends the process like SIGSTOP.
func (n *node) stop() { n.stopped = true }

// proceed resumes a stopped process like SIGCONT. The overdue timer fires before the inbox is
// processed.
func (n *node) proceed() {
	if n.machine == nil || !n.stopped {
		return
	}
	n.stopped = false
	n.armed = never
	if !n.stalled && n.machine.Overslept(n.clock()) {
		n.publish() // as a driver does, before it answers any call
	}
	n.arm()
	n.drainInbox()
}

// drainInbox schedules the events that arrived while the node was stopped or blocked.
func (n *node) drainInbox() {
	for _, e := range n.inbox {
		e.at = n.w.now
		n.w.queue.put(e)
	}
	n.inbox = nil
}

// block holds back all of the node's messages in both directions. Its timers keep running, so it
// still works and its calls time out.
func (n *node) block() { n.blocked = true }

// unblock ends a block. It transmits the held requests that have not timed out, and processes the
// inbox.
func (n *node) unblock() {
	if n.machine == nil || !n.blocked {
		return
	}
	n.blocked = false
	held := n.held
	n.held = nil
	for _, f := range held {
		if !f.ended && n.w.now < f.deadline {
			f.transmit()
		}
	}
	n.drainInbox()
}

// keep buffers an event until the node resumes. It drops the event if the inbox is full.
func (n *node) keep(e event) {
	if len(n.inbox) < inboxSize {
		n.inbox = append(n.inbox, e)
	}
}

// leave announces that the node is leaving, then ends it. A real node shuts its connections down, so
// its peers do not see them break.
func (n *node) leave() {
	n.leftHealthy = n.working() && n.w.faultFree(n)
	n.do(n.machine.Leave)
	n.exit()
}
