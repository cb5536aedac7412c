package gossip

import (
	"bytes"
	"cmp"
	"container/heap"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/latency"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

var startTime = time.Unix(1_800_000_000, 0)

// testNetwork is a discrete-event simulation of machines. One seed determines every random choice. Member
// records carry no real signatures.
type testNetwork struct {
	t              testing.TB
	random         *rand.Rand
	now            time.Time
	queue          eventQueue
	scheduled      int
	nodes          []*testNode
	byID           map[pki.ID]*testNode
	genesis        pki.Genesis
	founder        *pki.Identity
	latency        func(r *rand.Rand) time.Duration
	rtt            func(a, b *testNode) time.Duration // the round-trip time that a driver would measure
	loss           float64
	slow           bool // latency can exceed a call's timeout
	partitioned    func(a, b *testNode) bool
	trace          hash.Hash
	heartbeatTimes map[heartbeatKey]time.Time // when each heartbeat was produced
	strict         bool                       // fail the test if a node reports misbehavior or a clone
	viewSize       int                        // see Settings
	tableLimit     int                        // see Config
	afterStep      func(*testNode)            // checks a further invariant, if set

	// These are optional too. onResponse returns the response to deliver.
	onEffects  func(*testNode, Effects)
	onResponse func(caller, callee *testNode, req, resp Message) Message
}

type heartbeatKey struct {
	id                    pki.ID
	incarnation, sequence uint64
}

// testNode is one node of a testNetwork. Its Machine is nil while the node is stopped.
type testNode struct {
	*Machine
	nw              *testNetwork
	name            string
	identity        *pki.Identity
	chain           pki.Chain
	disk            Saved
	backup          Saved
	interval        time.Duration // of exchanges and heartbeats; 0 for a second
	called          int           // requests received
	overwhelmed     bool          // it finishes no handshake, so every call to it fails
	lacks           uint32        // the feature flags that its member record omits
	timerGeneration int           // incremented to cancel the pending timer
	events          []Event
	sent            map[string]int // number of requests, by message name
	signaturesSent  int            // data signatures
	advances        int
	stream          *testStream        // to its latest follower
	seen            map[pki.ID]version // each peer's version at the last invariant check

	nextHeartbeat time.Time // zero while it is stalled, or if the test calls Publish
}

type scheduledEvent struct {
	at    time.Time
	order int
	do    func()
}

// eventQueue is a heap ordered by time, and then by the order of scheduling.
type eventQueue []scheduledEvent

func (q eventQueue) Len() int { return len(q) }
func (q eventQueue) Less(i, j int) bool {
	return q[i].at.Before(q[j].at) || q[i].at.Equal(q[j].at) && q[i].order < q[j].order
}
func (q eventQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *eventQueue) Push(x any)   { *q = append(*q, x.(scheduledEvent)) }
func (q *eventQueue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}

// newNetwork returns an empty network with a one-way latency of 10 ms and no loss.
func newNetwork(t testing.TB, seed uint64) *testNetwork {
	nw := &testNetwork{
		t: t, random: rand.New(rand.NewPCG(seed, 1)), now: startTime, byID: map[pki.ID]*testNode{}, founder: testutil.Identity("founder"), trace: sha256.New(),
		heartbeatTimes: map[heartbeatKey]time.Time{}, strict: true,
		latency:     func(*rand.Rand) time.Duration { return 10 * time.Millisecond },
		rtt:         func(_, _ *testNode) time.Duration { return 20 * time.Millisecond },
		partitioned: func(_, _ *testNode) bool { return false },
	}
	nw.genesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), nw.founder, "test", startTime))
	return nw
}

// addNode starts a member admitted by nominator. If nominator is nil, the founder admits it.
func (nw *testNetwork) addNode(name string, nominator *testNode, mode pki.Mode) *testNode {
	tn := &testNode{nw: nw, name: name, identity: testutil.Identity(name)}
	if nominator == nil {
		tn.chain = testutil.Must(pki.AdmitRoot(nw.founder, nw.genesis, tn.identity.Key(), startTime))
	} else {
		nomination := pki.Nomination{Network: nw.genesis.Network(), Nominator: nominator.identity.Key(), Mode: mode, MayNominate: mode == pki.Server}
		tn.chain = testutil.Must(nominator.chain.Admit(nominator.identity, tn.identity.Key(), nomination, startTime))
	}
	nw.nodes = append(nw.nodes, tn)
	nw.byID[tn.identity.ID()] = tn
	tn.start()
	return tn
}

// startServers starts n server-mode members, named n00, n01 and so on. The first is the root. It admits the others,
// and each of those is introduced to it.
func (nw *testNetwork) startServers(n int) {
	for i := range n {
		a := nw.addNode(fmt.Sprintf("n%02d", i), nw.firstNode(), pki.Server)
		if i > 0 {
			a.step(func() { a.Introduce(nw.now, nw.nodes[0].ID(), []*view.MemberRecord{nw.nodes[0].MemberRecord()}) })
		}
	}
}

// firstNode returns the first node, or nil if the network is empty.
func (nw *testNetwork) firstNode() *testNode {
	if len(nw.nodes) == 0 {
		return nil
	}
	return nw.nodes[0]
}

// start starts or restarts the node from its saved state.
func (tn *testNode) start() {
	nw := tn.nw
	seed := nw.random.Uint64()
	// The machine reads its leave secret first, which must not shift the network's random choices.
	leaveSecret := io.LimitReader(randomReader{rand.New(rand.NewPCG(seed, 3))}, int64(len(view.Link{})))
	cfg := Config{
		Identity: tn.identity, Genesis: nw.genesis, Chain: tn.chain, Settings: Settings{Name: tn.name, Interval: cmp.Or(tn.interval, time.Second)},
		Period:          cmp.Or(tn.interval, time.Second),
		CertificateLife: 24 * time.Hour, TableLimit: nw.tableLimit,
		Random: rand.New(rand.NewPCG(seed, 2)), Secrets: io.MultiReader(leaveSecret, randomReader{nw.random}), Sign: tn.sign,
	}
	cfg.ViewSize = nw.viewSize
	if tn.chain.Mode() == pki.Server {
		cfg.Addresses = []string{tn.name + ":7401"}
	}
	tn.Machine = testutil.Must(New(cfg, nw.now, cloneSaved(tn.disk)))
	tn.sent = map[string]int{}
	tn.seen = map[pki.ID]version{}
	tn.nextHeartbeat = nw.now
	tn.flush()
}

// timerHeartbeat simulates a driver that publishes once per period. A late call produces only one heartbeat.
func (tn *testNode) timerHeartbeat(now time.Time) {
	tn.nextHeartbeat = tn.nextHeartbeat.Add(tn.cfg.Period)
	if !tn.nextHeartbeat.After(now) {
		tn.nextHeartbeat = now.Add(tn.cfg.Period)
	}
	if err := tn.advanceHeartbeat(now); err != nil {
		tn.emit(KindMisbehaved, Error, tn.ID(), "%v", err) // a strict network fails the test
	}
}

// Deadline adds the next heartbeat to the machine's deadline.
func (tn *testNode) Deadline() time.Time {
	if tn.left || tn.nextHeartbeat.IsZero() {
		return tn.Machine.Deadline()
	}
	return earliest(tn.Machine.Deadline(), tn.nextHeartbeat)
}

// Advance produces the heartbeat that is due before it advances the machine.
func (tn *testNode) Advance(now time.Time) {
	if !tn.left && !tn.nextHeartbeat.IsZero() && !now.Before(tn.nextHeartbeat) {
		tn.tick(now)
		tn.timerHeartbeat(now)
	}
	tn.Machine.Advance(now)
}

// randomReader adapts a seeded generator to io.Reader.
type randomReader struct{ r *rand.Rand }

func (s randomReader) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(s.r.Uint32())
	}
	return len(b), nil
}

// sign simulates signing a member record. Different versions of a record get different payloads.
func (tn *testNode) sign(c view.MemberRecord) (*view.MemberRecord, error) {
	c.ID, c.Key = tn.identity.ID(), tn.identity.Key()
	c.Features &^= tn.lacks
	c.Envelope = pki.Envelope{Key: c.Key, Payload: fmt.Appendf(nil, "%s %d %d %x %t", c.ID, c.Sequence, c.Incarnation, c.Anchor, c.Left)}
	return &c, nil
}

// cloneSaved returns s with copies of the lists that a later save may change in place.
func cloneSaved(s Saved) Saved {
	s.Nominations = slices.Clone(s.Nominations)
	s.Claims = slices.Clone(s.Claims)
	s.AddressCache = slices.Clone(s.AddressCache)
	s.Admissions.Records = slices.Clone(s.Admissions.Records)
	return s
}

// kill stops the node without a leave. Connected peers see the connection break, unless they are
// partitioned from it.
func (tn *testNode) kill() {
	tn.Machine = nil
	tn.timerGeneration++ // cancels the pending timer
	for _, peer := range tn.nw.nodes {
		if machine := peer.Machine; machine != nil && machine.Connected(tn.identity.ID()) && !tn.nw.partitioned(tn, peer) {
			tn.nw.schedule(tn.nw.latency(tn.nw.random), func() {
				if peer.Machine == machine { // the peer has not stopped or restarted meanwhile
					peer.step(func() { peer.Broken(tn.nw.now, tn.identity.ID()) })
				}
			})
		}
	}
}

// step calls f, which gives the machine an input, and then performs the resulting effects.
func (tn *testNode) step(f func()) {
	f()
	tn.flush()
}

// schedule queues f to run after d of virtual time.
func (nw *testNetwork) schedule(d time.Duration, f func()) {
	nw.scheduled++
	heap.Push(&nw.queue, scheduledEvent{nw.now.Add(d), nw.scheduled, f})
}

// advance runs all events that are due within d, and moves the clock forward by d.
func (nw *testNetwork) advance(d time.Duration) {
	end := nw.now.Add(d)
	for len(nw.queue) > 0 && !nw.queue[0].at.After(end) {
		e := heap.Pop(&nw.queue).(scheduledEvent)
		nw.now = e.at
		e.do()
	}
	nw.now = end
}

// tracef adds a line to the trace.
func (nw *testNetwork) tracef(format string, args ...any) {
	fmt.Fprintf(nw.trace, "%d ", nw.now.UnixNano())
	fmt.Fprintf(nw.trace, format+"\n", args...)
}

// traceHash returns a hash of the trace. Runs with the same seed must have the same hash.
func (nw *testNetwork) traceHash() string { return hex.EncodeToString(nw.trace.Sum(nil)) }

// flush performs the machine's effects in the driver's order: save, send, emit events. It then checks the
// invariants and resets the timer.
func (tn *testNode) flush() {
	nw := tn.nw
	e := tn.Effects()
	if nw.onEffects != nil {
		nw.onEffects(tn, e)
	}
	tn.save(e.Save)
	if sequence := tn.heartbeat.Sequence; sequence > 0 {
		nw.heartbeatTimes[heartbeatKey{tn.ID(), tn.own.Incarnation, sequence}] = tn.published
	}
	for _, s := range e.Sends {
		tn.sent[messageName(s.Request)]++
		tn.checkMessage(s.To, s.Request)
		nw.tracef("%s sends %d to %s: gossip.%s %d", tn.name, s.Call, s.To, messageName(s.Request), size(s.Request))
		nw.deliver(tn, s)
	}
	tn.applyStreams(e)
	e.Events = slices.DeleteFunc(e.Events, func(n Event) bool { return n.Record != nil }) // audit entries are not events
	for _, n := range e.Events {
		nw.tracef("%s emits %+v", tn.name, n)
		if nw.strict && (n.Kind == KindMisbehaved || n.Kind == KindClone) {
			nw.t.Errorf("%s wrongly reported %s as misbehaving or cloned: %s", tn.name, n.Name, n.Detail)
		}
	}
	tn.events = append(tn.events, e.Events...)
	tn.checkInvariants()
	if nw.afterStep != nil {
		nw.afterStep(tn)
	}
	tn.timerGeneration++
	generation, machine := tn.timerGeneration, tn.Machine
	nw.schedule(max(0, tn.Deadline().Sub(nw.now)), func() {
		if tn.timerGeneration == generation && tn.Machine == machine {
			tn.advances++
			tn.step(func() { tn.Advance(nw.now) })
			if tn.Machine == machine && !tn.Deadline().After(nw.now) {
				nw.t.Fatalf("%s: work is still due after Advance, so a driver would spin", tn.name)
			}
		}
	})
}

// messageName returns the name of a message in the protocol.
func messageName(m Message) string {
	switch m := m.(type) {
	case PullRequest:
		return kindNames[m.Kind] + "Request"
	case PullResponse:
		return kindNames[m.Kind] + "Response"
	}
	return fmt.Sprintf("%T", m)[len("gossip."):]
}

// save applies s to the simulated disk. It stops the test if a counter decreases or a claim is saved
// twice.
func (tn *testNode) save(s Save) {
	if s.Own != nil {
		own, old := *s.Own, tn.disk.Own
		if own.Sequence < old.Sequence || own.Incarnation < old.Incarnation || own.Epoch < old.Epoch || own.MinEpoch < old.MinEpoch {
			tn.nw.t.Fatalf("%s: a saved counter decreased: saved %+v after %+v", tn.name, own, old)
		}
		tn.disk.Own = own
	}
	for _, n := range s.Nominations {
		tn.disk.Nominations = append(slices.DeleteFunc(tn.disk.Nominations, func(o records.SignedNomination) bool { return o.TokenID() == n.TokenID() }), n)
	}
	for _, id := range s.DropNominations {
		tn.disk.Nominations = slices.DeleteFunc(tn.disk.Nominations, func(o records.SignedNomination) bool { return o.TokenID() == id })
		tn.disk.Claims = slices.DeleteFunc(tn.disk.Claims, func(c records.ClaimRecord) bool { return c.Token == id })
	}
	for _, c := range s.Claims {
		if slices.ContainsFunc(tn.disk.Claims, func(o records.ClaimRecord) bool { return o.Token == c.Token && o.Joiner == c.Joiner }) {
			tn.nw.t.Fatalf("%s saved the same claim twice", tn.name)
		}
		tn.disk.Claims = append(tn.disk.Claims, c)
	}
	if s.AddressCacheChanged {
		tn.disk.AddressCache = slices.Clone(s.AddressCache)
	}
	if s.Admissions.Rewrite {
		tn.disk.Admissions.Records = nil
	}
	tn.disk.Admissions.Records = append(tn.disk.Admissions.Records, s.Admissions.Records...)
	tn.disk.Update(s)
}

// withRTTs returns the response to a ping with the round-trip times that a driver would measure. It
// returns other responses unchanged.
func withRTTs(req, resp Message, rtt func() time.Duration) Message {
	ping, ok := req.(PingRequest)
	if !ok {
		return resp
	}
	var answer PingResponse
	for range ping.Count {
		answer.RTTs = append(answer.RTTs, rtt())
	}
	return answer
}

// deliver schedules the arrival of a request at its peer and of the response at the caller, subject to latency, loss
// and partitions. The caller gets no result if it has stopped or restarted meanwhile.
func (nw *testNetwork) deliver(caller *testNode, s Send) {
	machine, callee := caller.Machine, nw.byID[s.To]
	failAs := func(how Failure) func() {
		return func() {
			if caller.Machine == machine {
				caller.step(func() { caller.Fail(nw.now, s.Call, how) })
			}
		}
	}
	fail := failAs(Unanswered)
	lost := func() bool { return nw.partitioned(caller, callee) || nw.random.Float64() < nw.loss }
	if callee == nil || lost() || len(s.Addresses) == 0 {
		nw.schedule(s.Timeout, fail)
		return
	}
	if callee.overwhelmed {
		callee.called++
		nw.schedule(s.Timeout, failAs(Backlogged))
		return
	}
	if nw.slow {
		nw.schedule(s.Timeout, fail) // the machine ignores the second result of a call
	}
	nw.schedule(nw.latency(nw.random), func() {
		if callee.Machine == nil {
			nw.schedule(nw.latency(nw.random), failAs(Absent))
			return
		}
		if r, ok := s.Request.(JoinRequest); ok {
			r.Observed = "192.0.2.1"
			s.Request = r
		}
		callee.called++
		resp := callee.Receive(nw.now, caller.identity.ID(), s.Request)
		if nw.onResponse != nil {
			resp = nw.onResponse(caller, callee, s.Request, resp)
		}
		callee.flush()
		callee.checkMessage(caller.identity.ID(), resp)
		if lost() {
			nw.schedule(s.Timeout, fail)
			return
		}
		nw.schedule(nw.latency(nw.random), func() {
			if caller.Machine == machine {
				resp = withRTTs(s.Request, resp, func() time.Duration { return nw.rtt(caller, callee) })
				if r, ok := resp.(PingResponse); ok && len(r.RTTs) >= latency.Enough && callee.Machine != nil { // the peer measures the same round trips
					callee.step(func() { callee.Timed(nw.now, caller.ID(), r.RTTs[:latency.Enough]) })
				}
				nw.tracef("%s receives response %d: gossip.%s %d", caller.name, s.Call, messageName(resp), size(resp))
				caller.step(func() { caller.Reply(nw.now, s.Call, resp) })
			}
		})
	})
}

// convergedNetwork returns a network of servers that has converged and then run for idle. Its first node is the root
// and has admitted the others. It turns strict off, so that the test may edit a machine's state directly.
func convergedNetwork(t *testing.T, seed uint64, nodes int, idle time.Duration) *testNetwork {
	t.Helper()
	nw := newNetwork(t, seed)
	nw.startServers(nodes)
	nw.waitFor(5*time.Second, nw.allAlive)
	nw.advance(idle)
	nw.strict = false
	return nw
}

// convergedPair returns two nodes that know each other and have nothing left to exchange. The first is the root, and
// has admitted the second.
func convergedPair(t *testing.T) (*testNetwork, *testNode, *testNode) {
	t.Helper()
	nw := convergedNetwork(t, 3, 2, 5*time.Second)
	return nw, nw.nodes[0], nw.nodes[1]
}

// waitFor advances time until missing returns "", and returns how long that took. After limit, it stops
// the test with the last result of missing.
func (nw *testNetwork) waitFor(limit time.Duration, missing func() string) (took time.Duration) {
	nw.t.Helper()
	for what := missing(); what != ""; what = missing() {
		if took >= limit {
			nw.t.Fatalf("timed out after %s: %s", limit, what)
		}
		nw.advance(100 * time.Millisecond)
		took += 100 * time.Millisecond
	}
	return took
}

// allAlive is a condition for waitFor. It returns "" if no running node is isolated and each sees every
// other running server as alive. Otherwise, it describes the first exception.
func (nw *testNetwork) allAlive() string {
	for _, a := range nw.nodes {
		if a.Machine == nil {
			continue
		}
		want := 0
		for _, b := range nw.nodes {
			if b != a && b.Machine != nil && b.chain.Mode() == pki.Server {
				want++
			}
		}
		s := a.Snapshot(nw.now)
		alive := 0
		for _, p := range s.Peers {
			if p.State == view.Alive && p.Mode == pki.Server {
				alive++
			}
		}
		if alive != want || s.Isolated {
			return fmt.Sprintf("%s sees %d of %d peers as alive, converged: %t, %d active, isolated: %t", a.name, alive, want, s.Converged, len(s.Active), s.Isolated)
		}
	}
	return ""
}

// fakeMember returns the record of a member that does not exist. The same node and n always give the same ID. The
// record carries this node's chain, so evicting this node evicts the fake member too.
func (tn *testNode) fakeMember(n int) *view.MemberRecord {
	id := pki.ID(sha256.Sum256(fmt.Appendf(nil, "%s %d", tn.name, n)))
	return &view.MemberRecord{
		ID: id, Name: fmt.Sprint("x", n), Mode: pki.Server, Sequence: 1, NotAfter: tn.nw.now.Add(72 * time.Hour).Unix(), Incarnation: 1, Period: time.Second,
		Chain: tn.chain, Addresses: []string{fmt.Sprintf("x%d:1", n)}, Features: view.Features, Envelope: pki.Envelope{Payload: id[:]},
	}
}

// putMember adds a member record to the node's view in the given state, which does not time out for an
// hour.
func (tn *testNode) putMember(c *view.MemberRecord, state view.State) *view.Entry {
	e, _ := tn.view.Put(tn.nw.now, c)
	e.State, e.Seen = state, tn.nw.now.Add(time.Hour)
	return e
}

// declareDead makes the node declare a peer dead.
func (tn *testNode) declareDead(now time.Time, e *view.Entry) {
	tn.view.Convict(now, e.ID, "silent")
	detectorHost{tn.Machine}.Judged(now, e, "silent")
}

// makeSuspect makes the node suspect a peer, as if another member had reported it.
func (tn *testNode) makeSuspect(now time.Time, id pki.ID) {
	e := tn.view.Get(id)
	tn.detector.Reported(now, pki.ID{1}, e, Hint{ID: id, Stalled: true}, false)
	if !tn.detector.Suspects(id) {
		tn.nw.t.Fatalf("%s does not suspect %s", tn.name, e.Name)
	}
}

// countRequests resets tn.sent and advances time by d.
func (tn *testNode) countRequests(d time.Duration) {
	tn.sent = map[string]int{}
	tn.nw.advance(d)
}

// mustFirst returns the first of two results, or panics if err is not nil.
func mustFirst[T, U any](v T, _ U, err error) T { return testutil.Must(v, err) }
