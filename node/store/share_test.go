package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// A sharer is a store in a shareNetwork. Its samples have one value: its number times originSpacing, plus an index.
type sharer struct {
	*Samples
	id    pki.ID
	pulls map[*sharer]*Pull
}

const originSpacing = 10_000

// A shareNetwork is a set of stores of one capacity that all pull from each other.
type shareNetwork struct {
	t        *testing.T
	random   *rand.Rand
	seed     byte
	capacity int
	joined   int
	running  []*sharer
	absent   []pki.ID // stopped members that still count
	hidden   int      // how many running members each store does not know
}

func newShareNetwork(t *testing.T, seed byte, capacity int) *shareNetwork {
	return &shareNetwork{t: t, random: rand.New(rand.NewPCG(uint64(seed), 134)), seed: seed, capacity: capacity}
}

// join adds a store that loads some samples.
func (nw *shareNetwork) join(loads int) *sharer {
	dir := openDir(nw.t, nw.t.TempDir())
	n := &sharer{Samples: dir.Samples(), pulls: map[*sharer]*Pull{}}
	n.id = testutil.Must(dir.EnsureIdentity(rand.NewChaCha8([32]byte{nw.seed, byte(nw.joined)}))).ID()
	nw.start(n, loads)
	return n
}

// start loads new samples into a store, and adds it to the running ones.
func (nw *shareNetwork) start(n *sharer, loads int) {
	n.limits.samples, n.limits.uncompared = nw.capacity, 5
	l := testutil.Must(n.Begin(sampleTime.Add(time.Duration(nw.joined)*time.Hour), LoadOptions{}))
	for _, sample := range series(nw.joined*originSpacing, loads, 1) {
		testutil.NoError(nw.t, l.Add(sample))
	}
	testutil.Must(l.Commit())

	nw.joined++
	nw.running = append(nw.running, n)
	nw.announce()
}

// kill stops a store permanently. It keeps its share until forgetAbsent is called.
func (nw *shareNetwork) kill(n *sharer) {
	nw.running = slices.DeleteFunc(nw.running, func(other *sharer) bool { return other == n })
	nw.absent = append(nw.absent, n.id)
	nw.announce()
}

// loseDisk restarts a store without its samples.db, and loads some new samples before it has heard from a peer.
func (nw *shareNetwork) loseDisk(n *sharer, loads int) {
	nw.kill(n)
	nw.absent = nw.absent[:len(nw.absent)-1]
	testutil.NoError(nw.t, n.dir.Close())
	testutil.NoError(nw.t, os.Remove(filepath.Join(n.dir.Path(), SamplesFile)))

	restarted := &sharer{Samples: openDir(nw.t, n.dir.Path()).Samples(), id: n.id, pulls: map[*sharer]*Pull{}}
	nw.start(restarted, loads)
}

func (nw *shareNetwork) forgetAbsent() {
	nw.absent = nil
	nw.announce()
}

// announce tells each store about the others.
func (nw *shareNetwork) announce() {
	for _, n := range nw.running {
		testutil.NoError(nw.t, n.SetMembers(sampleTime, nw.membersFor(n)))
		clear(n.share.leftAt) // every leave has spread, although sampleTime stands still
	}
}

func (nw *shareNetwork) membersFor(n *sharer) (members Members) {
	for _, other := range nw.running {
		if nw.sees(n, other) {
			members.Running = append(members.Running, Member{ID: other.id, Capacity: nw.capacity, Confirms: true, Offers: true})
			members.Sharing = append(members.Sharing, other.id)
		}
	}
	members.Sharing = append(members.Sharing, nw.absent...)
	members.Partial = nw.hidden > 0
	return members
}

// sees reports whether a store knows a running member. Each store lacks other members.
func (nw *shareNetwork) sees(n, other *sharer) bool {
	distance := func(m *sharer) uint64 { return signature.Mix(n.id.Prefix() + 2*m.id.Prefix()) }
	further := lists.Count(nw.running, func(m *sharer) bool { return m != n && distance(m) > distance(other) })
	return n != other && further >= nw.hidden
}

// transfer runs one request of n's pull from peer if that could achieve anything, and reports whether it did.
func (nw *shareNetwork) transfer(n, peer *sharer, limit int) (asked bool) {
	if n.pulls[peer] == nil {
		n.pulls[peer] = &Pull{Peer: peer.id, Shares: true, Confirms: true, OverCapacity: true}
	}
	p := n.pulls[peer]
	p.PeerHash = peer.Hash()
	if !nw.sees(n, peer) || !testutil.Must(n.Unfinished(sampleTime, []*Pull{p}))[0] {
		return false
	}
	request := testutil.Must(n.Request(sampleTime, p, limit))
	testutil.Must(n.Accept(sampleTime, p, testutil.Must(peer.Answer(sampleTime, request, limit))))
	return true
}

// settle replicates until no store has anything left to ask for.
func (nw *shareNetwork) settle() {
	nw.t.Helper()
	for range 500 {
		asked := false
		for _, n := range nw.running {
			for _, peer := range nw.running {
				asked = nw.transfer(n, peer, 16<<10) || asked
			}
		}
		if !asked {
			return
		}
	}
	nw.t.Fatal("the stores never stop requesting samples")
}

// copies returns the number of running stores that hold each sample.
func (nw *shareNetwork) copies() map[int]int {
	copies := map[int]int{}
	for _, n := range nw.running {
		testutil.NoError(nw.t, n.inspect("list", sampleTime, func(tx *sampleTx) error {
			tx.walk(0, nil, func(e entry) bool {
				if e.values != nil {
					copies[int(decodeValues(e.values)[0])]++
				}
				return true
			})
			return nil
		}))
	}
	return copies
}

// expectReplicas fails the test unless the running stores hold exactly want samples, and each of them twice.
func (nw *shareNetwork) expectReplicas(when string, want int) {
	nw.t.Helper()
	copies := nw.copies()
	single := maps.Clone(copies)
	maps.DeleteFunc(single, func(_, n int) bool { return n > 1 })
	if len(copies) != want || len(single) > 0 {
		nw.t.Fatalf("%s: got %d samples, %d of them without a replica; want %d and none", when, len(copies), len(single), want)
	}
}

// Whatever the members and the order of the transfers, and even if the stores disagree about who keeps a share, no
// store drops the last copy of a sample.
func TestReplicationNeverDropsTheLastCopy(t *testing.T) {
	for seed := range byte(modelHistories()) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			nw := newShareNetwork(t, seed, 100)
			for range 4 {
				nw.join(30 + nw.random.IntN(20))
			}
			for range 8 {
				nw.changeMembers()
				before := nw.copies()
				for range 20 + nw.random.IntN(200) {
					nw.transfer(nw.pick(), nw.pick(), 400+nw.random.IntN(4000))
				}
				if after := nw.copies(); len(after) != len(before) {
					t.Fatalf("the running stores held %d samples, but %d after replicating", len(before), len(after))
				}
			}
			nw.settle()
		})
	}
}

func (nw *shareNetwork) pick() *sharer { return nw.running[nw.random.IntN(len(nw.running))] }

// changeMembers kills, adds and wipes random members, and misleads one store about those that keep a share.
func (nw *shareNetwork) changeMembers() {
	for len(nw.running) > 2 && nw.random.IntN(2) == 0 {
		nw.kill(nw.pick())
	}
	for len(nw.running) < 6 && nw.random.IntN(2) == 0 {
		nw.join(nw.random.IntN(2) * 20)
	}
	if nw.random.IntN(2) == 0 {
		nw.forgetAbsent()
	}
	if nw.random.IntN(3) == 0 {
		nw.loseDisk(nw.pick(), nw.random.IntN(2)*20)
	}

	misled := nw.pick()
	members := nw.membersFor(misled)
	members.Sharing = members.Sharing[nw.random.IntN(len(members.Sharing)):]
	testutil.NoError(nw.t, misled.SetMembers(sampleTime, members))
}

// A fleet that replaces all of its members keeps two copies of every sample, although no origin is left. Their
// samples do not keep those of a new origin from getting a replica.
func TestSharesSurviveTheReplacementOfAllMembers(t *testing.T) {
	const capacity, loads = 400, 130
	nw := newShareNetwork(t, 1, capacity)
	for range 4 {
		nw.join(loads)
	}
	nw.settle()
	nw.expectReplicas("at first", 4*loads)

	for i := range 4 {
		nw.kill(nw.running[0])
		nw.join(0)
		nw.settle()
		nw.forgetAbsent()
		nw.settle()
		nw.expectReplicas(fmt.Sprintf("after replacement %d", i+1), 4*loads)
	}

	nw.join(loads)
	nw.settle()
	nw.expectReplicas("after a new load", 5*loads)
}

// Draws and the published summary of a full store represent all origins equally, although it holds all samples of
// only one. That is also true after it has been reopened without its node.
func TestShareRepresentsAllOrigins(t *testing.T) {
	const capacity, loads = 3000, 1800
	const trueMean, tolerance = originSpacing + loads/2, originSpacing / 10 // the mean of all stored samples is 0.4 off
	nw := newShareNetwork(t, 2, capacity)
	n := nw.join(loads)
	nw.join(loads)
	nw.join(loads)
	nw.settle()

	check := func(when string, s *Samples) {
		t.Helper()
		published := testutil.Must(s.Pass()).Signature()
		drawn := sumOf(t, testutil.Must(s.Draw(nw.random, 1000))).Signature()
		isOff := func(mean float32) bool { return math.Abs(float64(mean-trueMean)) > tolerance }
		if isOff(published.Mean[0]) || isOff(drawn.Mean[0]) || published.Count != capacity {
			t.Errorf("%s: published the mean %g of %d samples, and drew the mean %g; want %d of %d",
				when, published.Mean[0], published.Count, drawn.Mean[0], trueMean, capacity)
		}
		if all := firstValues(t, s); len(all) != capacity {
			t.Errorf("%s: a draw of all samples returned %d, want %d", when, len(all), capacity)
		}
	}
	check("running", n.Samples)

	testutil.NoError(t, n.dir.Close())
	reopened := openDir(t, n.dir.Path()).Samples()
	reopened.limits = n.limits
	check("reopened", reopened)
}

// If the network's samples fit exactly, full stores publish the summary of all of them.
func TestExactFitIsNotAShare(t *testing.T) {
	nw := newShareNetwork(t, 3, 100)
	a, b := nw.join(97), nw.join(3)
	nw.settle()
	sumA, sumB := testutil.Must(a.Pass()), testutil.Must(b.Pass())
	if sumA.Count() != 100 || !sumA.Signature().Equal(sumB.Signature()) {
		t.Errorf("stores with the same 100 samples publish %v and %v", sumA.Signature().Mean, sumB.Signature().Mean)
	}
}

// A settled store asks again for the samples that it loses, and uses the space that a deletion frees.
func TestSettledStoreRefills(t *testing.T) {
	const capacity, loads = 200, 70
	nw := newShareNetwork(t, 4, capacity)
	for range 4 {
		nw.join(loads)
	}
	nw.settle()

	n := nw.running[0]
	testutil.Must(n.Clear(sampleTime, receivedSamples))
	nw.settle()
	nw.expectReplicas("after the copies were cleared", 4*loads)

	testutil.Must(n.Clear(sampleTime, ownSamples))
	nw.settle()
	nw.expectReplicas("after a deletion", 3*loads)
	for _, n := range nw.running {
		expectSampleCount(t, capacity, n.Samples)
	}
}

// A peer cannot confirm samples unasked, in ranges where it ranks lower, or that the store does not hold.
func TestConfirmationsAreChecked(t *testing.T) {
	nw := newShareNetwork(t, 6, 200)
	origin, n, peer := nw.join(200), nw.join(0), nw.join(0)
	nw.settle()
	nw.kill(origin)

	var items [][]byte
	want := 0
	testutil.NoError(t, n.inspect("list", sampleTime, func(tx *sampleTx) error {
		tx.walk(0, nil, func(e entry) bool {
			items = append(items, binary.BigEndian.AppendUint64([]byte{itemHeld}, e.prefix()))
			items = append(items, binary.BigEndian.AppendUint64([]byte{itemHeld}, e.prefix()-1))
			if outranks(peer.id, n.id, rangeOf(e.prefix())) {
				want++
			}
			return true
		})
		return nil
	}))

	if _, err := n.Accept(sampleTime, &Pull{Peer: peer.id}, items); !errors.Is(err, ErrItems) {
		t.Errorf("confirmations that were not requested: got %v, want ErrItems", err)
	}
	testutil.Must(n.Accept(sampleTime, &Pull{Peer: peer.id, last: request{kind: requestConfirm}, revoked: n.Revocations()}, items))
	if got := n.confirmed(); got != want || want == 0 {
		t.Errorf("recorded %d confirmations, want %d", got, want)
	}

	// The peer may have dropped its copies since, relying on the member that stops.
	nw.kill(nw.join(0))
	if got := n.confirmed(); got != 0 {
		t.Errorf("%d confirmations outlived the death of another member", got)
	}
}

// confirmed returns the number of samples for which the store holds a confirmation.
func (n *sharer) confirmed() (samples int) {
	for _, prefixes := range n.share.confirmations.byRange {
		samples += len(prefixes)
	}
	return samples
}

// An inventory must have been requested and be well-formed, waits for a batch that holds it, and takes limited memory.
func TestInventoriesAreChecked(t *testing.T) {
	s := storeWithSamples(t, 1, 10)
	asked := request{kind: requestInventory, from: 1}
	items := testutil.Must(s.Answer(sampleTime, asked.encode(), 4096))
	if _, err := s.Accept(sampleTime, &Pull{}, items); !errors.Is(err, ErrItems) {
		t.Errorf("an inventory that was not requested: got %v, want ErrItems", err)
	}
	for _, bad := range [][][]byte{{items[0], items[0]}, {items[0][:5]}, {append([]byte{itemInventory}, bytes.Repeat([]byte{0xff}, records.MaxSerialSet+1)...)}} {
		if _, err := s.Accept(sampleTime, &Pull{last: asked}, bad); !errors.Is(err, ErrItems) {
			t.Errorf("%d items of %d bytes: got %v, want ErrItems", len(bad), len(bad[0]), err)
		}
	}

	tooSmall := testutil.Must(s.Answer(sampleTime, asked.encode(), endingSize+transfers.ItemFrame))
	if took := testutil.Must(s.Accept(sampleTime, &Pull{last: asked}, tooSmall)); !took.Stuck || !took.More {
		t.Errorf("an inventory that does not fit: got %+v, want a stuck round that continues", took)
	}

	var all inventories
	for i := range byte(3) {
		all.set(pki.ID{i}, inventory{serials: make(records.SerialSet, maxCachedRuns/2)})
	}
	if all.runs != maxCachedRuns || all.byOrigin[pki.ID{2}].serials != nil {
		t.Errorf("the inventories hold %d runs, want the limit of %d", all.runs, maxCachedRuns)
	}
}
