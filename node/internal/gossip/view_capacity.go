package gossip

import (
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// makeSpace drops a peer from a full view in favor of c, and reports whether it could. It never drops an active peer.
func (m *Machine) makeSpace(now time.Time, c *view.MemberRecord) bool {
	dropped, ok := m.view.Squeeze(c)
	if ok {
		m.forget(now, dropped)
	}
	return ok
}

// admitToFullView adds a member that asks or agrees to be an active peer, because in a large network some
// view must hold it. It does so at most once per urgentSpacing.
func (m *Machine) admitToFullView(now time.Time, from pki.ID, c *view.MemberRecord) {
	if now.Before(m.active.nextDisplace) || m.mode() != pki.Server {
		return
	}
	if m.makeSpace(now, c) {
		m.active.nextDisplace = now.Add(urgentSpacing)
		m.learn(now, from, c)
	}
}

// admitResponder adds a server that has answered a join to a full view, if it can become an active peer.
func (m *Machine) admitResponder(now time.Time, resp JoinResponse) {
	c := resp.MemberRecord
	switch {
	case len(m.active.ids) >= m.maxActive():
	case m.mode() == pki.Client:
		// The server now lists this node, and would declare it dead without further calls.
		if m.makeSpace(now, c) {
			m.learn(now, c.ID, c)
		}
	case resp.Active:
		m.admitToFullView(now, c.ID, c)
	}
}

// resurrect restores a dead peer that has recovered. If the view has filled up, a peer from the
// same branch is dropped. If none can be, the peer is forgotten rather than wrongly listed as dead.
// A flapping member thus displaces only peers that its own nominators admitted, and liveness.FailureHistory
// limits how often.
func (m *Machine) resurrect(now time.Time, e *view.Entry) (was view.State, ok bool) {
	makeSpace := m.makeSpace
	if e.Pinned { // calls are waiting for it
		makeSpace = m.makeSpaceForPin
	}

	was, dropped, ok := m.view.Revive(now, e.ID)
	if !ok && makeSpace(now, e.MemberRecord) {
		was, dropped, ok = m.view.Revive(now, e.ID)
	}
	switch {
	case !ok:
		m.drop(now, e.ID)
	case !dropped.IsZero():
		m.forget(now, dropped)
	}
	return was, ok
}

// readmit stores the member record of a peer that returns to a full view after a leave or eviction.
// Member records cost their owner less than heartbeats, so displacing a peer for one is
// rate-limited. Beyond that rate, the peer is forgotten and arrives like any other.
func (m *Machine) readmit(now time.Time, c *view.MemberRecord) view.Verdict {
	e := m.view.Get(c.ID)
	wasOut := e != nil && (e.State == view.Left || e.State == view.Evicted)
	if !wasOut || c.Sequence == e.Sequence {
		return view.Full
	}
	hasty := now.Before(m.active.nextDisplace) && !e.Pinned // calls are waiting for a pinned peer
	if hasty || !m.makeSpace(now, c) {
		m.drop(now, c.ID)
		return view.Full
	}
	m.active.nextDisplace = now.Add(urgentSpacing)
	if m.storeRecord(now, c).Server() {
		m.queue(now, c.ID)
	}
	return view.Newer
}

// The rest of this file fills the sample of a full view; see view.MaxSampled.
//
// A server that starts in a large network takes a random walk along the links between active peers. At each step, it
// and the member that it calls add each other to their samples. The newcomer does the work, so its cost does not
// depend on the size of the network, a new region is known everywhere at once, and a settled network changes little. If
// every node polled for well-ranked members instead, views would keep changing, and would still be slow to find a new
// region.

const (
	// A walk starts over after walkLength steps, so that a member which refers only to its accomplices gains few.
	walkLength = 8

	// idleStepEvery is the mean time between the steps of a settled node. They mix the samples that were drawn from a
	// part of the network, as during a partition or an upgrade.
	idleStepEvery = 10 * time.Minute

	// Nobody calls a client-mode member, so it copies the newest part of its servers' samples at this mean interval.
	clientStepEvery = 30 * time.Second

	// The callers of one branch enter the sample at most once per sampleSpacing, after a burst, because each causes events.
	sampleSpacing = 2 * time.Second
	sampleBurst   = view.MaxSampled
)

// A walk is the state of filling the sample.
type walk struct {
	steps    int                       // that remain to be taken
	next     *view.MemberRecord        // the member to call next, or being called; nil to start over
	calling  bool                      // a step is in flight
	length   int                       // steps since the walk last started over
	sampled  int                       // size of the sample at the last maintenance round
	nextIdle time.Time                 // when to add a step without a cause
	callers  map[pki.Key]*rate.Limiter // by branchOf; a branch without one has its whole burst
}

// startWalk prepares the walk of a node that starts.
func (m *Machine) startWalk() {
	m.walk.callers = map[pki.Key]*rate.Limiter{}
	m.addSteps(view.MaxSampled)
}

// addSteps extends the walk, to no more steps than would replace the whole sample.
func (m *Machine) addSteps(count int) {
	limit := m.view.SampleSize()
	if m.mode() == pki.Client {
		limit = ClientServers
	}
	m.walk.steps = min(m.walk.steps+count, limit)
}

// tendSample decides how many steps the walk needs, and continues it.
func (m *Machine) tendSample(now time.Time) {
	if m.Whole(now) {
		m.dissolveSample()
		return
	}

	sampled := lists.Count(m.view.Entries(), func(e *view.Entry) bool { return e.Sampled })
	lost := max(0, m.walk.sampled-sampled)
	m.walk.sampled = sampled
	m.addSteps(lost)

	if !now.Before(m.walk.nextIdle) {
		pause := idleStepEvery
		if m.mode() == pki.Client {
			pause = clientStepEvery
		}
		m.walk.nextIdle = now.Add(jittered(m.cfg.Random, pause))
		m.addSteps(1)
	}
	m.takeStep(now)
}

// dissolveSample makes the sampled peers ordinary ones, because the network fits the view.
func (m *Machine) dissolveSample() {
	if m.walk.sampled > 0 {
		m.walk.sampled = 0
		for _, e := range m.view.Entries() {
			e.Sampled = false
		}
	}

	// Every view lists an established member of such a network. If the network grows, the newcomers will call it.
	if len(m.active.ids) >= enoughActive {
		m.walk.steps = 0
	}
}

// takeStep calls the next member of the walk, if a step is due.
func (m *Machine) takeStep(now time.Time) {
	w := &m.walk
	if w.steps == 0 || w.calling || !m.view.Full() || m.quiet() || m.busy(now) {
		return
	}

	if w.next == nil {
		w.length = 0
		w.next = m.walkStart()
	}
	if w.next == nil {
		return
	}

	w.steps--
	w.length++
	w.calling = true
	m.send(now, w.next.ID, JoinRequest{MemberRecord: m.ownRecord, Heartbeat: m.Heartbeat(now), Sample: true})
}

// walkStart returns the record of a random peer at which a walk can start, or nil.
func (m *Machine) walkStart() *view.MemberRecord {
	if m.mode() == pki.Client { // any other server would list this node, and then miss its calls
		return m.drawPeer(func(e *view.Entry) bool { return e.Active && e.QuietPace() == 0 })
	}
	return m.drawPeer(func(e *view.Entry) bool { return (e.Active || e.Sampled) && acceptsSteps(e.MemberRecord) })
}

// drawPeer returns the record of a random live and reachable peer that qualifies, or nil.
func (m *Machine) drawPeer(qualifies func(*view.Entry) bool) *view.MemberRecord {
	peers := lists.Filter(m.view.Entries(), func(e *view.Entry) bool {
		return qualifies(e) && e.State == view.Alive && !e.Unreachable
	})
	if len(peers) == 0 {
		return nil
	}
	return peers[m.cfg.Random.IntN(len(peers))].MemberRecord
}

// acceptsSteps reports whether a walk may lead to a member. One behind a relay enters samples only by its own walk,
// because relays limit the rate of handshakes.
func acceptsSteps(c *view.MemberRecord) bool {
	return canBeSampled(c) && len(c.Relays) == 0 && !c.OldRelease()
}

// canBeSampled reports whether a member accepts the calls that a place in a sample brings.
func canBeSampled(c *view.MemberRecord) bool {
	return c.Mode == pki.Server && !c.Left && c.QuietPace() == 0
}

// receiveStep adds the caller to the sample, and returns the records with which its walk continues.
func (m *Machine) receiveStep(now time.Time, caller *view.MemberRecord, verdict view.Verdict) []*view.MemberRecord {
	if caller.Mode == pki.Client {
		return m.newestSampled(now)
	}

	if verdict == view.Full {
		m.sampleCaller(now, caller)
	}
	return m.nextStep(now, caller.ID)
}

// sampleCaller adds a caller to the sample, within the rate limit of its branch. Only a caller that enters counts
// toward that limit, so a member can keep out no newcomers but those of its own branch.
func (m *Machine) sampleCaller(now time.Time, caller *view.MemberRecord) {
	// A limiter is kept only while it has tokens to regain, and there is at most one for each slot of the view.
	maps.DeleteFunc(m.walk.callers, func(_ pki.Key, l *rate.Limiter) bool { return l.TokensAt(now) >= sampleBurst })
	branch := branchOf(caller.Chain, m.cfg.Chain)
	limiter := m.walk.callers[branch]
	if limiter == nil {
		if len(m.walk.callers) >= m.view.Bound() {
			return
		}
		limiter = rate.NewLimiter(rate.Every(sampleSpacing), sampleBurst)
	}

	if limiter.TokensAt(now) >= 1 && m.addToSample(now, caller) {
		limiter.AllowN(now, 1)
		m.walk.callers[branch] = limiter
	}
}

// branchOf returns the first nominator in a chain that is not in this node's own, or else the chain's last nominator.
// However deep a member nests the nodes that it admits, they all have the same result, unless it is an ancestor of
// this node. The founder key is the zero key.
func branchOf(chain, own pki.Chain) (branch pki.Key) {
	for i := range chain.Depth() - 1 {
		branch = chain.Member(i)
		if i >= own.Depth() || branch != own.Member(i) {
			break
		}
	}
	return branch
}

// nextStep returns the record of a random active peer that accepts the caller's next step, if there is one.
func (m *Machine) nextStep(now time.Time, caller pki.ID) []*view.MemberRecord {
	next := m.drawPeer(func(e *view.Entry) bool {
		return e.Active && e.ID != caller && e.Current(now) && acceptsSteps(e.MemberRecord)
	})
	if next == nil {
		return nil
	}
	return []*view.MemberRecord{next}
}

// newestSampled returns the records of the peers that entered the sample last.
func (m *Machine) newestSampled(now time.Time) []*view.MemberRecord {
	peers := lists.Filter(m.view.Entries(), func(e *view.Entry) bool { return e.Sampled && e.State == view.Alive && e.Current(now) })
	slices.SortStableFunc(peers, func(a, b *view.Entry) int { return b.FirstSeen.Compare(a.FirstSeen) })
	peers = peers[:min(len(peers), MaxIntroduced)]
	return lists.Map(peers, func(e *view.Entry) *view.MemberRecord { return e.MemberRecord })
}

// stepped handles the response to a step, and takes the next one.
func (m *Machine) stepped(now time.Time, c *call, resp JoinResponse) {
	m.endStep()
	if m.left || resp.MemberRecord.ID != c.to {
		return
	}

	if m.learn(now, c.to, resp.MemberRecord) == view.Full {
		m.addToSample(now, resp.MemberRecord)
	}
	m.takeJoinHeartbeat(now, c, resp)

	if m.mode() == pki.Client {
		m.copySample(now, c.to, resp.MemberRecords)
		return
	}

	if len(resp.MemberRecords) > 0 && m.walk.length < walkLength {
		next := resp.MemberRecords[0]
		if next.ID != m.id && acceptsSteps(next) && m.records.checkChain(now, next.Chain) == nil {
			m.walk.next = next
		}
	}
	m.takeStep(now)
}

// endStep records that the step in flight has ended.
func (m *Machine) endStep() {
	m.walk.calling = false
	m.walk.next = nil
}

// copySample adds members from a server's sample to this client's, and asks them for their heartbeats.
func (m *Machine) copySample(now time.Time, from pki.ID, records []*view.MemberRecord) {
	for _, c := range records {
		if m.view.Dropped(c.ID) {
			continue // the server offers the same members again, so the sample would never settle
		}
		if m.learn(now, from, c) == view.Full && m.addToSample(now, c) {
			m.sendProbe(now, m.view.Get(c.ID))
		}
	}
}

// addToSample stores a record for which learn has found no slot, and reports whether it did.
func (m *Machine) addToSample(now time.Time, c *view.MemberRecord) bool {
	if !canBeSampled(c) || m.view.Get(c.ID) != nil || m.quiet() || m.left {
		return false
	}
	dropped, ok := m.view.SqueezeSample(c)
	if !ok {
		return false
	}
	m.forget(now, dropped)

	e := m.storeRecord(now, c)
	e.Sampled = true
	e.Instead = true // it is no news to the rest of the network
	return true
}
