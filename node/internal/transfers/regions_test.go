package transfers

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// Two regions of eight nodes are joined by one link. Each node loads 1,000 samples, whose mean depends on its region.
const (
	regionNodes    = 16
	regionSamples  = 1000 * regionNodes
	localRoundTrip = time.Millisecond
	fastLink       = 12_500_000 // bytes per second
	slowLink       = 64 << 10
)

// These parameters match packages replication and transport.
const (
	maxSending   = 4
	maxHave      = 4 << 10
	pollEvery    = time.Second
	busyPause    = 250 * time.Millisecond
	responseTime = 2500 * time.Millisecond // in addition to the time on the slowest link
)

// A rule is a way to choose among the peers that are due. All rules have the same backoffs and batch sizes.
type rule string

const (
	uniform  rule = "uniform"
	weighted rule = "weighted" // Chooser.Next without Chooser.Paused
	actual   rule = "g2g"
)

// With two regions, choosing peers as g2g does beats a random choice by a third, on a fast link and on one of 64 KiB/s.
// On the fast link, data.rate decides when the copy is complete, so the measure is the time until the
// mean divergence has fallen to a tenth. On the slow link, it is the time until every node has every sample.
func TestTwoRegions(t *testing.T) {
	seeds := testenv.ByTier(1, 5, 30)
	fmt.Printf("mean over seeds: %d\n", seeds)
	fmt.Println("link B/s  rule      seconds to a tenth  seconds to complete  MB a node across the link")
	for _, c := range []struct {
		bandwidth int
		measure   func(outcome) time.Duration
	}{
		{fastLink, func(o outcome) time.Duration { return o.tenth }},
		{slowLink, func(o outcome) time.Duration { return o.complete }},
	} {
		took := map[rule]time.Duration{}
		for _, r := range []rule{uniform, weighted, actual} {
			mean := meanOutcome(t, seeds, c.bandwidth, r)
			took[r] = c.measure(mean)
			fmt.Printf("%8d  %-8s  %18.1f  %19.1f  %25.2f\n",
				c.bandwidth, r, mean.tenth.Seconds(), mean.complete.Seconds(), float64(mean.crossed)/1e6)
		}
		if most := took[uniform] * 2 / 3; took[actual] > most {
			t.Errorf("at %d B/s: took %s, want at most %s, two thirds of a uniform choice", c.bandwidth, took[actual], most)
		}
	}
}

// An outcome is the result of a simulation.
type outcome struct {
	tenth    time.Duration // until the mean divergence has fallen to a tenth
	complete time.Duration // until every node has every sample
	crossed  int           // bytes per node that crossed the link until then
}

// meanOutcome simulates a rule once for each seed.
func meanOutcome(t *testing.T, seeds, bandwidth int, r rule) (mean outcome) {
	t.Helper()
	for seed := range uint64(seeds) {
		o := newRegions(seed, bandwidth, r).run(t)
		mean.tenth += o.tenth / time.Duration(seeds)
		mean.complete += o.complete / time.Duration(seeds)
		mean.crossed += o.crossed / seeds
	}
	return mean
}

// A regions simulates the fetch loop of package replication on every node, in virtual time. It leaves out gossip,
// TCP, and the comparison of key ranges, so a round with a peer whose samples differ scans all keys.
type regions struct {
	rule      rule
	random    *rand.Rand
	nodes     []*regionNode
	byID      map[pki.ID]*regionNode
	values    [][]float32 // in key order
	now       time.Duration
	bandwidth int              // of the link, in each direction
	idleAt    [2]time.Duration // when the link has sent all that each region has queued
	crossed   int              // bytes
}

// A regionNode is a simNode that runs then at the time next.
type regionNode struct {
	*simNode
	then     func()
	region   int
	sources  []Candidate
	pulls    map[pki.ID]*pull
	in, out  budget
	servedBy *regionNode // the peer whose response is in transit
}

// A pull is the progress of a round with one peer, like store.Pull.
type pull struct {
	scanning bool // the manifests were compared, and the samples differ
	cursor   int
	unused   int // how many times the number of names is halved
}

// A budget is a token bucket for the default data.rate, with a burst of one second.
type budget struct{ paidAt time.Duration }

func (b *budget) spend(now time.Duration, bytes int) {
	b.paidAt = max(b.paidAt, now-time.Second) + timeToSend(bytes, bytesPerSecond)
}

func timeToSend(bytes, bandwidth int) time.Duration {
	return time.Duration(bytes) * time.Second / time.Duration(bandwidth)
}

// newRegions returns a network whose data and active peers depend only on the seed.
func newRegions(seed uint64, bandwidth int, r rule) *regions {
	random := rand.New(rand.NewPCG(seed, 1))
	s := &regions{rule: r, random: random, bandwidth: bandwidth, byID: map[pki.ID]*regionNode{}}
	for i := range regionNodes {
		n := &regionNode{simNode: newSimNode(random, i, regionSamples), region: i % 2, pulls: map[pki.ID]*pull{}}
		n.next = time.Duration(random.Int64N(int64(pollEvery)))
		n.then = func() { s.step(n) }
		s.nodes = append(s.nodes, n)
		s.byID[n.id] = n
	}
	connect(random, s.simNodes())

	// A sample takes sampleBytes on the link, but two values are enough for its effect on data signatures.
	for k, i := range random.Perm(regionSamples) {
		origin := s.nodes[i%regionNodes]
		mean := float64(origin.region)
		s.values = append(s.values, []float32{float32(mean + random.NormFloat64()), float32(mean + random.NormFloat64())})
		origin.take(k, s.values)
	}
	return s
}

func (s *regions) simNodes() (all []*simNode) {
	for _, n := range s.nodes {
		all = append(all, n.simNode)
	}
	return all
}

// run simulates until every node has every sample.
func (s *regions) run(t *testing.T) (o outcome) {
	t.Helper()
	const tick = 200 * time.Millisecond
	all := s.simNodes()
	initialDivergence := meanDivergence(all)
	incomplete := func(n *simNode) bool { return n.sum.Count() < regionSamples }
	for slices.ContainsFunc(all, incomplete) {
		if s.now > time.Hour {
			t.Fatalf("rule %s at %d B/s: samples are still missing after %s", s.rule, s.bandwidth, s.now)
		}
		if s.now%publishEvery == 0 {
			s.publish()
		}
		s.advance(s.now + tick)
		if o.tenth == 0 && meanDivergence(all) < initialDivergence/10 {
			o.tenth = s.now
		}
	}
	o.complete = s.now
	o.crossed = s.crossed / regionNodes
	return o
}

// publish lets every node learn the data signatures of its peers.
func (s *regions) publish() {
	for _, n := range s.nodes {
		n.publish()
	}
	for _, n := range s.nodes {
		n.sources = n.candidates()
	}
}

// advance runs the events before end, in order.
func (s *regions) advance(end time.Duration) {
	for {
		n := slices.MinFunc(s.nodes, func(a, b *regionNode) int { return cmp.Compare(a.next, b.next) })
		if n.next >= end {
			s.now = end
			return
		}
		s.now = n.next
		n.then()
	}
}

func (s *regions) clock() time.Time { return time.Unix(0, 0).Add(s.now) }

// at schedules the node's next event.
func (n *regionNode) at(when time.Duration, then func()) {
	n.next = when
	n.then = then
}

// rest schedules the node's next step.
func (s *regions) rest(n *regionNode, wait time.Duration) { n.at(s.now+wait, func() { s.step(n) }) }

// send returns when a message arrives. Between the regions, it waits for the earlier ones in the same direction.
func (s *regions) send(from, to *regionNode, bytes int) (arrival time.Duration) {
	if from.region == to.region {
		return s.now + timeToSend(bytes, fastLink) + localRoundTrip/2
	}
	s.crossed += bytes
	s.idleAt[from.region] = max(s.idleAt[from.region], s.now) + timeToSend(bytes, s.bandwidth)
	return s.idleAt[from.region] + roundTrip/2
}

// choose returns the peer that the rule picks.
func (s *regions) choose(n *regionNode) (Candidate, bool) {
	if s.rule != uniform {
		return n.chooser.Next(s.clock(), n.sources)
	}
	due := n.chooser.due(s.clock(), n.sources)
	if len(due) == 0 {
		return Candidate{}, false
	}
	return due[s.random.IntN(len(due))], true
}

// A transfer is one request and its response.
type transfer struct {
	node, peer      *regionNode
	from            Candidate
	link            *Link
	pull            *pull
	retry           bool // the previous peer was busy
	start, deadline time.Duration

	have, end int // the bytes of the request, and the key at which its names end

	samples []int // of the response
	cursor  int   // where the response stopped
	same    bool  // both nodes have the same samples
}

// step starts a transfer if the node's budget allows one.
func (s *regions) step(n *regionNode) {
	if debt := n.in.paidAt - s.now; debt > 0 {
		s.rest(n, debt)
		return
	}
	s.request(n, false)
}

// request chooses a peer, and sends it the names of the samples that follow the cursor.
func (s *regions) request(n *regionNode, retry bool) {
	from, ok := s.choose(n)
	if !ok {
		s.rest(n, pollEvery)
		return
	}
	if n.pulls[from.ID] == nil {
		n.pulls[from.ID] = &pull{}
	}
	x := &transfer{node: n, peer: s.byID[from.ID], from: from, link: n.links[from.ID], pull: n.pulls[from.ID], retry: retry, start: s.now}

	names := regionNodes // one for each manifest
	if x.pull.scanning {
		limit := max(16, min(maxNames>>x.pull.unused, (x.link.Batch()-headerBytes)/4))
		names = 0
		for x.end = x.pull.cursor; x.end < regionSamples && names < limit; x.end++ {
			if n.held[x.end] {
				names++
			}
		}
	}
	x.have = headerBytes + 4*names
	x.deadline = s.now + responseTime + timeToSend(x.have+x.link.Batch(), slowestLink)
	s.await(x, s.send(n, x.peer, x.have), func() { s.answer(x) })
}

// await runs then when a message arrives, unless the transfer times out first.
func (s *regions) await(x *transfer, arrival time.Duration, then func()) {
	if arrival <= x.deadline {
		x.node.at(arrival, then)
		return
	}
	x.node.at(x.deadline, func() {
		x.node.in.spend(s.now, x.have+x.link.Batch())
		x.node.chooser.Failed(s.clock(), x.from)
		x.link.TimedOut()
		s.finish(x, pollEvery)
	})
}

// answer sends the samples that the request does not name, unless the peer is busy.
func (s *regions) answer(x *transfer) {
	if x.peer.out.paidAt >= s.now || s.sending(x.peer) >= maxSending {
		s.await(x, s.send(x.peer, x.node, headerBytes), func() { s.refused(x) })
		return
	}

	x.same = x.node.hash == x.peer.hash
	for x.cursor = x.pull.cursor; x.cursor < x.end; x.cursor++ {
		if !x.peer.held[x.cursor] || x.node.held[x.cursor] {
			continue
		}
		if x.size()+sampleBytes > x.link.Batch() {
			break
		}
		x.samples = append(x.samples, x.cursor)
	}
	x.peer.out.spend(s.now, max(x.size(), maxHave))
	x.node.servedBy = x.peer
	s.await(x, s.send(x.peer, x.node, x.size()), func() { s.accept(x) })
}

// size returns the bytes of the response.
func (x *transfer) size() int { return headerBytes + len(x.samples)*sampleBytes }

// sending returns how many responses of a node are in transit.
func (s *regions) sending(peer *regionNode) (count int) {
	for _, n := range s.nodes {
		if n.servedBy == peer {
			count++
		}
	}
	return count
}

// refused tries a second peer if the first was busy.
func (s *regions) refused(x *transfer) {
	x.node.in.spend(s.now, x.have)
	x.node.chooser.Busy(s.clock(), x.from)
	if x.retry {
		s.rest(x.node, busyPause)
	} else {
		s.request(x.node, true)
	}
}

// accept stores a response and reports it to the Link and the Chooser.
func (s *regions) accept(x *transfer) {
	for _, k := range x.samples {
		x.node.take(k, s.values)
	}
	pause := x.link.Received(x.size(), sampleBytes, s.now-x.start)

	bytes, fresh := x.have+x.size(), len(x.samples)*sampleBytes
	x.node.in.spend(s.now, bytes)
	if x.pull.advance(x) {
		x.node.chooser.Part(s.clock(), x.from, bytes, fresh)
	} else {
		x.node.chooser.Ended(s.clock(), x.from, bytes, fresh)
	}
	s.finish(x, pause)
}

// advance moves past a response, and reports whether the round continues.
func (p *pull) advance(x *transfer) (more bool) {
	if !p.scanning {
		p.scanning = !x.same
		return p.scanning
	}
	if x.cursor < x.end {
		p.unused = min(p.unused+1, 6)
	} else {
		p.unused = max(p.unused-1, 0)
	}
	p.cursor = x.cursor % regionSamples
	p.scanning = x.cursor < regionSamples
	return p.scanning
}

// finish ends a transfer that was answered or timed out.
func (s *regions) finish(x *transfer, pause time.Duration) {
	x.node.servedBy = nil
	if pause > 0 && s.rule == actual {
		x.node.chooser.Paused(s.clock(), x.from, x.link)
	}
	s.rest(x.node, pause)
}
