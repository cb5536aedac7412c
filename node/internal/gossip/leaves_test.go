package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A largeNetwork is a test network with more servers than fit a view.
type largeNetwork struct {
	*testNetwork
	pushedRecords int               // of leaves, other than by the member itself
	notices       map[*testNode]int // sent in pushes and responses
}

// newLargeNetwork starts servers with views of 20, and lets them settle.
func newLargeNetwork(t *testing.T, seed uint64, servers int) *largeNetwork {
	t.Helper()
	nw := &largeNetwork{testNetwork: newNetwork(t, seed), notices: map[*testNode]int{}}
	nw.viewSize = 20
	nw.onEffects = nw.countRequests
	nw.onResponse = nw.countResponse
	for range servers {
		nw.add(pki.Server)
		nw.advance(100 * time.Millisecond)
	}
	nw.advance(20 * time.Second)
	return nw
}

// add starts a member that joins through the first.
func (nw *largeNetwork) add(mode pki.Mode) *testNode {
	root := nw.firstNode()
	tn := nw.addNode(fmt.Sprint("n", len(nw.nodes)), root, mode)
	if root != nil {
		tn.step(func() { tn.Introduce(nw.now, root.ID(), root.Introduction(tn.ID())) })
	}
	return tn
}

// countRequests counts the leaves that a node pushes.
func (nw *largeNetwork) countRequests(tn *testNode, e Effects) {
	for _, s := range e.Sends {
		if push, ok := s.Request.(PushRequest); ok {
			nw.notices[tn] += len(push.LeaveNotices)
			nw.pushedRecords += lists.Count(push.MemberRecords, func(c *view.MemberRecord) bool { return c.Left && c.ID != tn.ID() })
		}
	}
}

// countResponse counts the notices in a response.
func (nw *largeNetwork) countResponse(_, callee *testNode, _, resp Message) Message {
	if resp, ok := resp.(ExchangeResponse); ok {
		nw.notices[callee] += len(resp.LeaveNotices)
	}
	return resp
}

// leave stops a node gracefully, which breaks no connection.
func (tn *testNode) leave() {
	tn.step(func() { tn.Leave(tn.nw.now) })
	tn.Machine = nil
	tn.timerGeneration++
}

// listing returns the running nodes that list a member as alive or late.
func (nw *testNetwork) listing(member *testNode) []*testNode {
	return lists.Filter(nw.nodes, func(tn *testNode) bool { return tn.Machine != nil && running(tn.view.Get(member.identity.ID())) })
}

// expectLeave has a member leave, and checks that every node that lists it reports that, and no death.
func (nw *largeNetwork) expectLeave(leaver *testNode) {
	nw.t.Helper()
	id := leaver.ID()
	strangers := lists.Filter(nw.nodes, func(tn *testNode) bool { return tn.Machine != nil && tn != leaver && tn.view.Get(id) == nil })
	leaver.leave()
	for _, tn := range nw.listing(leaver) {
		tn.step(func() { tn.Doubt(nw.now, id) }) // the worst case: it calls the member at once
	}
	nw.advance(10 * time.Second)

	for _, tn := range nw.listing(leaver) {
		nw.t.Errorf("%s still lists %s as running", tn.name, leaver.name)
	}
	for _, tn := range nw.nodes {
		if tn.declaredDead(id) {
			nw.t.Errorf("%s reported the leave of %s as a death", tn.name, leaver.name)
		}
	}
	for _, tn := range strangers {
		if e := tn.view.Get(id); e != nil && e.Left && !tn.Whole(nw.now) && e.FirstSeen.Equal(e.Since) {
			nw.t.Errorf("%s stored the leave of %s, which it did not list", tn.name, leaver.name)
		}
	}
}

// Every server and client that lists a member reports its leave. Member records are passed on only during a fallback.
func TestEveryLeaveIsReported(t *testing.T) {
	const servers = 45
	for name, fallback := range map[string]bool{"notices": false, "fallback": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range testenv.ByTier[uint64](1, 1, 10) {
				nw := newLargeNetwork(t, seed, servers)
				nw.add(pki.Client)
				nw.add(pki.Client)
				nw.advance(10 * time.Second)
				if fallback {
					nw.nodes[30].startFallback()
				}

				for _, index := range []int{3, 8, 41} { // old members, which most views list, and a recent one
					nw.expectLeave(nw.nodes[index])
				}
				if got := nw.pushedRecords > 0; got != fallback {
					t.Errorf("seed %d: %d records of leaves were passed on, want some: %t", seed, nw.pushedRecords, fallback)
				}
			}
		})
	}
}

// startFallback makes the node fall back to member records, as too many notices do.
func (tn *testNode) startFallback() {
	tn.step(func() { tn.leaves.fallBack(tn.nw.now, MaxFullLeaves) })
}

// One node's fallback to member records reaches every node, and ends on all of them.
func TestFallbackSpreadsAndEnds(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nw := newLargeNetwork(t, 1, 30)
	inFallback := func() int {
		return lists.Count(nw.nodes, func(tn *testNode) bool { return nw.now.Before(tn.leaves.fullUntil) })
	}

	nw.nodes[7].startFallback()
	nw.advance(10 * time.Second)
	if got := inFallback(); got != 30 {
		t.Fatalf("%d of 30 servers pass on member records", got)
	}

	nw.advance(MaxFullLeaves)
	if got := inFallback(); got > 0 {
		t.Errorf("%d servers still pass on member records", got)
	}
}

// A member that invents notices, within the limit or far beyond it, hides no leave and causes none. What each other node
// sends stays bounded.
// The flood costs each about 7 KB/s of payload, and up to 3.6 KB more for a response. It can also force the fallback,
// in which each real leave costs a node about 5 KB.
func TestFloodOfLeaveNotices(t *testing.T) {
	for _, perSecond := range []int{noticeRate - 2, 2000} {
		t.Run(fmt.Sprint(perSecond), func(t *testing.T) {
			t.Parallel()
			nw := newLargeNetwork(t, 2, 30)
			nw.add(pki.Client)
			flooder := nw.nodes[20]
			began := nw.now
			nw.flood(flooder, perSecond)

			nw.expectLeave(nw.nodes[4]) // its notice races with the start of the flood
			nw.expectLeave(nw.nodes[25])

			seconds := int(nw.now.Sub(began) / time.Second)
			pushed := fanOut * (noticeBurst + (noticeRate+maxRepeated)*seconds)
			for _, tn := range nw.nodes {
				if tn.Machine == nil || tn == flooder {
					continue
				}
				if got := nw.notices[tn]; got > pushed+MaxActive*MaxLeaveNotices { // and one push to all active peers
					t.Errorf("%s sent %d notices in %d s, want about %d at most", tn.name, got, seconds, pushed)
				}
				if i := slices.IndexFunc(tn.events, func(n Event) bool { return n.Kind == KindLeft && nw.byID[n.Peer].Machine != nil }); i >= 0 {
					t.Errorf("%s reported a leave of the running member %s", tn.name, tn.events[i].Name)
				}
			}
		})
	}
}

// flood has a node push invented notices to its active peers from now on. A tenth of them name real members.
func (nw *largeNetwork) flood(flooder *testNode, perSecond int) {
	const batch = 10
	var req PushRequest
	for range batch {
		n := view.LeaveNotice{Prefix: nw.random.Uint64(), Sequence: uint32(nw.now.UnixMilli())}
		_, _ = randomReader{nw.random}.Read(n.Secret[:])
		req.LeaveNotices = append(req.LeaveNotices, n)
	}
	req.LeaveNotices[0].Prefix = nw.nodes[nw.random.IntN(len(nw.nodes))].identity.ID().Prefix()

	to := flooder.active.ids[nw.random.IntN(len(flooder.active.ids))]
	flooder.step(func() { flooder.send(nw.now, to, req) })
	nw.schedule(batch*time.Second/time.Duration(perSecond), func() { nw.flood(flooder, perSecond) })
}

// fullPair returns a converged pair whose first node has a full view, and the notice with which the second will leave.
func fullPair(t *testing.T) (nw *testNetwork, holder, peer *testNode, notice view.LeaveNotice) {
	t.Helper()
	nw, holder, peer = convergedPair(t)
	holder.fillView()
	holder.crowded = nw.now
	notice = view.LeaveNotice{Prefix: peer.ID().Prefix(), Sequence: uint32(peer.MemberRecord().Sequence + 1), Secret: peer.leaveSecret}
	return nw, holder, peer, notice
}

// takeNotice passes a notice to the node, and returns the state in which it then lists a peer.
func (tn *testNode) takeNotice(n view.LeaveNotice, peer *testNode) view.State {
	tn.step(func() { tn.Receive(tn.nw.now, pki.ID{1}, PushRequest{LeaveNotices: []view.LeaveNotice{n}}) })
	return tn.view.Get(peer.identity.ID()).State
}

// Only the secret of a member's present run makes it leave.
func TestLeaveNoticesCannotBeForged(t *testing.T) {
	nw, holder, peer, notice := fullPair(t)
	for name, secret := range map[string]view.Link{"no secret": {}, "another's secret": holder.leaveSecret, "the hash": peer.MemberRecord().LeaveProof} {
		if got := holder.takeNotice(view.LeaveNotice{Prefix: notice.Prefix, Sequence: notice.Sequence, Secret: secret}, peer); got != view.Alive {
			t.Errorf("after a notice with %s, the peer is %s, want alive", name, got)
		}
	}
	if got := holder.takeNotice(notice, peer); got != view.Left {
		t.Fatalf("after its notice, the peer is %s, want left", got)
	}

	// A record that the member signed just before it left must not bring it back.
	peer.step(func() { _ = peer.publish(nw.now) })
	holder.step(func() { holder.learn(nw.now, peer.ID(), peer.MemberRecord()) })
	if got := holder.view.Get(peer.ID()).State; got != view.Left {
		t.Errorf("after a late record of the same run, the peer is %s, want left", got)
	}

	peer.kill()
	peer.start()
	nw.advance(3 * time.Second)
	if got := holder.takeNotice(notice, peer); got != view.Alive {
		t.Errorf("after a restart and a replay of the notice, the peer is %s, want alive", got)
	}
}

// A node that knows of a leave reports it to a member that suspects the leaver or still lists it, but only once.
func TestMissedLeavesAreRepaired(t *testing.T) {
	nw, holder, peer, notice := fullPair(t)
	holder.takeNotice(notice, peer)
	want := []view.LeaveNotice{notice}

	hinted := holder.Receive(nw.now, pki.ID{1}, HintRequest{Hints: []Hint{{ID: peer.ID()}}}).(HintResponse)
	if !slices.Equal(hinted.LeaveNotices, want) {
		t.Errorf("the response to a hint has the notices %v, want %v", hinted.LeaveNotices, want)
	}

	listed := view.Version{Hash: view.SaltedHash(1, peer.ID()), RecordSequence: notice.Sequence - 1, Heartbeat: 5}
	left, restarted := listed, listed
	left.Heartbeat = view.HashChainLength
	restarted.RecordSequence = notice.Sequence + 1
	for version, want := range map[view.Version][]view.LeaveNotice{listed: want, left: nil, restarted: nil} {
		resp := holder.Receive(nw.now, pki.ID{1}, ExchangeRequest{Salt: 1, Digest: []view.Version{{}, version}, Full: true}).(ExchangeResponse)
		if !slices.Equal(resp.LeaveNotices, want) {
			t.Errorf("the response to the digest entry %+v has the notices %v, want %v", version, resp.LeaveNotices, want)
		}
	}
}

// A whole view lists every member, so it passes on no notice that it cannot verify.
func TestWholeViewDropsInventedNotices(t *testing.T) {
	_, a, b := convergedPair(t)
	a.takeNotice(view.LeaveNotice{Prefix: 7, Secret: view.Link{1}}, b)
	if got := len(a.leaves.notices.order); got > 0 {
		t.Errorf("the node stored %d notices, want 0", got)
	}
}

// A member outside the view cannot have one leave after another passed on.
func TestLeavesOfAStrangerAreRateLimited(t *testing.T) {
	nw, holder, _, _ := fullPair(t)
	for sequence := range uint64(5) {
		c := holder.fakeMember(1000)
		c.Left = true
		c.Sequence += sequence
		holder.learn(nw.now, pki.ID{1}, c)
	}
	if got := len(holder.leaves.records.waiting); got != 1 {
		t.Errorf("%d leaves wait for a push, want 1", got)
	}
}

// A leave does not end the calm of a full view, and its slot is filled without fetching many records.
func TestLeaveKeepsAViewCalm(t *testing.T) {
	t.Parallel()
	nw := newLargeNetwork(t, 3, 45)
	leaver := nw.nodes[5]
	holders := lists.Filter(nw.listing(leaver), func(tn *testNode) bool { return tn.calm(nw.now) })
	if len(holders) == 0 {
		t.Fatal("no calm view lists the member")
	}

	nw.onResponse = func(caller, _ *testNode, _, resp Message) Message {
		if resp, ok := resp.(ExchangeResponse); ok && len(resp.MemberRecords) > minRefill+1 {
			t.Errorf("%s fetched %d records for one free slot", caller.name, len(resp.MemberRecords))
		}
		return resp
	}
	leaver.leave()
	nw.advance(15 * time.Second)
	for _, tn := range holders {
		if !tn.calm(nw.now) {
			t.Errorf("the view of %s is not calm again; free slots: %d", tn.name, tn.view.FreeSlots())
		}
	}
}

// A node notices the return of a pinned peer, although no gossip brings it and the peer does not call.
func TestPinnedPeerReturnsAfterALeave(t *testing.T) {
	nw, holder, peer, _ := fullPair(t)
	holder.step(func() { holder.Pin(nw.now, peer.MemberRecord()) })
	peer.leave()
	nw.advance(6 * time.Second)

	peer.disk.AddressCache = nil
	peer.start()
	nw.waitFor(5*time.Second, func() string {
		if e := holder.view.Get(peer.ID()); !running(e) {
			return "the peer is not listed as running"
		}
		return ""
	})
}

// A node that calls a peer right after its leave waits for the news, even if the peer's heartbeat is overdue. It still
// declares the peer dead if none comes.
func TestOverduePeerGetsItsGracePeriod(t *testing.T) {
	nw, holder, peer := sampledPeer(t)
	holder.detector.Partial = true // as after its next maintenance round
	e := holder.view.Get(peer.ID())
	e.Sampled = false
	e.Seen = nw.now.Add(-3 * time.Minute)
	peer.Machine = nil
	peer.timerGeneration++
	nw.partitioned = func(_, _ *testNode) bool { return false }

	holder.step(func() { holder.Doubt(nw.now, e.ID) })
	nw.advance(3 * time.Second)
	if holder.declaredDead(e.ID) {
		t.Fatal("the peer was declared dead within 3 s")
	}
	nw.advance(3 * time.Second)
	if !holder.declaredDead(e.ID) {
		t.Error("the peer was not declared dead within 6 s")
	}
}
