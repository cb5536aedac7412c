package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// A directSender carries a store's offers to the running stores of its network, which answer as a node does.
type directSender struct {
	nw   *shareNetwork
	from *sharer
}

func (directSender) BatchSize() int { return 600 }

func (c directSender) Send(ctx context.Context, to pki.ID, o transfers.Offer) (transfers.Receipt, error) {
	i := slices.IndexFunc(c.nw.running, func(n *sharer) bool { return n.id == to })
	if i < 0 {
		return transfers.Receipt{}, errors.New("connection refused")
	}
	n := c.nw.running[i]

	r, excess, err := n.Examine(sampleTime, c.from.id, o)
	if err != nil || len(o.Items) == 0 {
		return r, err
	}
	findSpares := n.FindSpares
	if o.LastResort {
		findSpares = n.FindAnySpares
	}
	if _, err := findSpares(ctx, sampleTime, directSender{c.nw, n}, excess); err != nil {
		return r, err
	}
	r.Accepted, _, err = n.Keep(sampleTime, o)
	return r, err
}

// viewOf returns the members that a store knows.
func (nw *shareNetwork) viewOf(n *sharer) (members Targets) {
	members.Absent = nw.absent
	for _, m := range nw.membersFor(n).Running {
		members.Asked = append(members.Asked, m.ID)
	}
	return members
}

func (nw *shareNetwork) takeCensus(n *sharer) Census {
	return testutil.Must(n.TakeCensus(nw.t.Context(), sampleTime, directSender{nw, n}, nw.viewOf(n)))
}

// leave stops a store gracefully, and returns how many last copies it keeps. The others learn of that only from its
// offers, until the next announcement.
func (nw *shareNetwork) leave(n *sharer) (lastCopies int) { return nw.handOver(n).Single }

func (nw *shareNetwork) handOver(n *sharer) Census {
	nw.running = slices.DeleteFunc(nw.running, func(other *sharer) bool { return other == n })
	census := testutil.Must(n.HandOver(nw.t.Context(), sampleTime, directSender{nw, n}, nw.viewOf(n)))
	nw.absent = append(nw.absent, n.id)
	return census
}

// A turnover checks the copies of every sample after each step in a network that fills a quarter of its space.
type turnover struct {
	*shareNetwork
	counted map[int]int // the copies of each sample after the last step

	replicated bool // every census has succeeded since the last crash or incomplete handover
}

// step runs an operation, and checks its effect.
func (m *turnover) step(what string, floor int, operation func()) {
	m.t.Helper()
	operation()
	m.check(what, floor)
}

// check fails the test if a sample has fallen below floor copies since the last check, or has come back.
func (m *turnover) check(what string, floor int) {
	m.t.Helper()
	after := m.copies()
	for sample, before := range m.counted {
		if after[sample] < min(before, floor) {
			m.t.Fatalf("%s took sample %d from %d copies to %d", what, sample, before, after[sample])
		}
	}
	if len(after) > len(m.counted) {
		m.t.Fatalf("%s raised the number of samples from %d to %d", what, len(m.counted), len(after))
	}
	m.counted = after
}

// floor returns the number of copies below which only a crash takes a sample. In partial views, a store misses crashes, so
// the second copy is safe only from the next census on.
func (m *turnover) floor() int {
	if m.hidden > 0 && !m.replicated {
		return 1
	}
	return 2
}

// moveShares runs some random transfers and censuses.
func (m *turnover) moveShares(steps int) {
	for range steps {
		m.step("a transfer", m.floor(), func() {
			n, peer := m.pick(), m.pick()
			for range 1 + m.random.IntN(6) {
				m.transfer(n, peer, 400+m.random.IntN(4000))
			}
		})
		if m.random.IntN(10) == 0 {
			m.step("a census", m.floor(), func() { m.takeCensus(m.pick()) })
		}
	}
}

// awaitReplicated takes a census on every store, and reports whether none has found a single copy. That must be true then.
func (m *turnover) awaitReplicated() bool {
	single := 0
	for _, n := range m.running {
		m.step("a census", m.floor(), func() { single += m.takeCensus(n).Single })
	}
	if fewest := slices.Min(slices.Collect(maps.Values(m.counted))); single == 0 && fewest < 2 {
		m.t.Fatal("every census has succeeded, but a sample has one copy")
	}
	m.replicated = single == 0
	return m.replicated
}

// replace replaces a random member with an empty one. It crashes only while every sample has two copies.
func (m *turnover) replace() {
	if m.random.IntN(4) == 0 && (m.replicated || m.awaitReplicated()) {
		m.moveShares(m.random.IntN(10))
		m.step("a crash", 1, func() { m.kill(m.pick()) })
		m.replicated = false
	} else {
		census := m.handOver(m.pick())
		if census.Single > 0 {
			m.t.Fatalf("a store could not hand over %d samples", census.Single)
		}
		if m.hidden > 0 && census.Unreplicated > 0 { // the few members in its view had no space
			m.replicated = false
		}
		m.check("a graceful stop", m.floor())
		m.moveShares(m.random.IntN(2) * 5) // before the others have heard of it
	}

	if m.random.IntN(3) == 0 { // it was evicted, or its grace has ended
		m.forgetAbsent()
	}
	m.join(0)
}

// Members are replaced at several rates, by graceful stops, evictions and crashes. No sample is ever lost, even if each
// store sees only two thirds of the others, and only a crash takes one below the floor.
func TestTurnoverLosesNothing(t *testing.T) {
	const size, capacity, replacements = 7, 80, 10
	for seed := range byte(modelHistories()) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			partialViews := seed%2 == 1
			m := &turnover{shareNetwork: newShareNetwork(t, seed, capacity)}
			if partialViews {
				m.hidden = size / 3
			}
			for range size {
				m.join(capacity / 4)
			}
			m.counted = m.copies()
			m.awaitReplicated()

			for range replacements {
				m.moveShares([]int{0, 3, 30}[m.random.IntN(3)])
				m.replace()
			}
			if !m.awaitReplicated() && !partialViews {
				t.Error("a sample has no replica although there is space")
			}
			m.step("settling", m.floor(), m.settle)
		})
	}
}

// In a partial view, a store that has told a member that it holds samples needs new confirmations to drop them, whether the
// member has asked in an offer or in a pull.
func TestConfirmingDiscardsConfirmations(t *testing.T) {
	nw := newShareNetwork(t, 16, 100)
	for range 5 {
		nw.join(30)
	}
	n := nw.running[0]
	inOffer := func() {
		var everyRange transfers.Offer
		for keyRange := range uint64(numRanges) {
			everyRange.Ranges = append(everyRange.Ranges, rangeName(keyRange, 0))
		}
		testutil.Must(directSender{nw, nw.running[1]}.Send(t.Context(), n.id, everyRange))
	}
	inPull := func() {
		everySample := request{kind: requestConfirm, only: new(allRanges())}
		for _, prefixes := range n.share.confirmations.byRange {
			for prefix := range prefixes {
				everySample.names = append(everySample.names, everySample.name(prefix, 0))
			}
		}
		testutil.Must(n.Answer(sampleTime, everySample.encode(), 16<<10))
	}

	for name, ask := range map[string]func(){"offer": inOffer, "pull": inPull} {
		for _, partial := range []bool{false, true} {
			members := nw.membersFor(n)
			members.Partial = partial
			testutil.NoError(t, n.SetMembers(sampleTime, members))
			nw.settle()
			before := n.confirmed()

			ask()
			if after := n.confirmed(); before == 0 || (after == 0) != partial {
				t.Errorf("%s with a partial view %t: %d of %d samples are still confirmed", name, partial, after, before)
			}
		}
	}
}

// A member outside an origin's view still counts it as a witness when it has just left. Those that the origin has relied on
// do not drop its samples on that member's word until the leave has spread.
func TestLeaveOfAnOriginOutsideTheView(t *testing.T) {
	const loads = 200
	nw := newShareNetwork(t, 3, 1000)
	origin, a, unaware, b := nw.join(loads), nw.join(0), nw.join(0), nw.join(0)
	nw.settle()
	for _, n := range nw.running {
		members := nw.membersFor(n)
		members.Partial = true
		testutil.NoError(t, n.SetMembers(sampleTime, members))
	}
	unaware.share.inventories.set(origin.id, inventory{serials: records.SerialSet{{From: 0, To: math.MaxInt64}}})

	nw.running = nw.running[1:]
	testutil.Must(origin.HandOver(t.Context(), sampleTime, directSender{nw, origin}, Targets{Asked: []pki.ID{a.id, b.id}}))
	for _, n := range []*sharer{b, unaware} {
		testutil.Must(n.FindSpares(t.Context(), sampleTime, directSender{nw, n}, loads))
	}
	for _, n := range []*sharer{b, unaware} {
		testutil.Must(n.store("drop spares", sampleTime, func(tx *sampleTx, _ *Accepted) error {
			_, err := tx.evict(loads, safeWitnesses)
			return err
		}))
	}
	nw.expectReplicas("just after the leave", loads)

	if found := testutil.Must(b.FindAnySpares(t.Context(), sampleTime.Add(leaveSpreadTime), directSender{nw, b}, loads)); found == 0 {
		t.Error("the store accepts no confirmation after the leave has spread")
	}
}

// Without space for three copies, a census still gives every sample a second one, and the shares then settle. A stop moves nothing.
func TestCensusUsesTheSpaceOfThirdCopies(t *testing.T) {
	const size, capacity, loads = 4, 200, 90
	nw := newShareNetwork(t, 8, capacity)
	for range size {
		nw.join(loads)
	}
	nw.settle()
	for _, n := range nw.running {
		if census := nw.takeCensus(n); census.Single > 0 || census.Behind > 0 || census.Answered != size-1 {
			t.Errorf("got %+v, want no single copy and %d members that agree", census, size-1)
		}
	}
	nw.settle()
	nw.expectReplicas("after the censuses", size*loads)

	if census := nw.handOver(nw.running[0]); census.Placed+census.Single+census.Unreplicated > 0 {
		t.Errorf("got %+v, want a stop that has nothing to hand over", census)
	}
}

// A full store does not search its samples again for each one that it is offered.
func TestKeepTakesLinearTime(t *testing.T) {
	const capacity, loads = 1000, 375
	nw := newShareNetwork(t, 21, capacity)
	for range 4 {
		nw.join(loads)
	}
	nw.settle()
	nw.kill(nw.running[3])
	n, origin := nw.running[0], nw.join(200)
	found := testutil.Must(n.FindSpares(t.Context(), sampleTime, directSender{nw, n}, 100))

	var o transfers.Offer
	testutil.NoError(t, origin.inspect("list", sampleTime, func(tx *sampleTx) error {
		o.Items = tx.describe(map[pki.ID]bool{origin.id: true}, map[pki.ID]bool{})
		tx.walk(0, nil, func(e entry) bool {
			o.Items = append(o.Items, e.encode())
			return true
		})
		return nil
	}))
	before := n.steps.Load()
	_, took, err := n.Keep(sampleTime, o)
	if steps := n.steps.Load() - before; err != nil || took.Fresh == 0 || steps > 2*capacity {
		t.Errorf("with %d spares, the store took %d steps and returned %+v and %v; want at most %d steps", found, steps, took, err, 2*capacity)
	}
}

// Without space for two copies, a member may drop a replica at any time, so a census does not count it. A store that
// leaves still hands over what fits in place of second copies.
func TestScarceSpace(t *testing.T) {
	const capacity, loads = 100, 60
	nw := newShareNetwork(t, 9, capacity)
	n := nw.join(loads)
	nw.join(loads)
	nw.join(loads)
	nw.settle()
	if single := nw.takeCensus(n).Single; single != capacity {
		t.Errorf("the census found other copies of all but %d samples, want it to rely on none", single)
	}

	if lastCopies := nw.leave(n); lastCopies != 0 {
		t.Errorf("%d last copies remain, want none", lastCopies)
	}
	if left := len(nw.copies()); left != 3*loads {
		t.Fatalf("%d samples are left, want %d", left, 3*loads)
	}
	nw.announce()
	lastCopies := nw.leave(nw.running[0])
	if lost := 3*loads - len(nw.copies()); lost == 0 || lastCopies < lost {
		t.Errorf("reported %d last copies, but %d samples are gone", lastCopies, lost)
	}
}

// A faultySender lets one member answer questions, but fails when it is sent samples.
type faultySender struct {
	directSender
	victim  *sharer
	crashes bool // the member then answers nothing more
	crashed bool
}

func (c *faultySender) Send(ctx context.Context, to pki.ID, o transfers.Offer) (transfers.Receipt, error) {
	if to != c.victim.id {
		return c.directSender.Send(ctx, to, o)
	}
	if !c.crashed && !slices.ContainsFunc(o.Items, isSampleItem) {
		return c.directSender.Send(ctx, to, o)
	}
	c.crashed = c.crashes
	return transfers.Receipt{}, errors.New("timed out")
}

// A handover counts the copies on a member that is only too busy to accept more, but not on one that crashes meanwhile.
func TestHandOverToAMemberThatFails(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		nw := newShareNetwork(t, 19, 200)
		n, victim := nw.join(0), nw.join(50)
		nw.settle()
		nw.join(0)
		testutil.NoError(t, nw.load(n, LoadOptions{}, series(-100, 50, 1)))

		sender := &faultySender{directSender: directSender{nw, n}, victim: victim, crashes: crashes}
		census := testutil.Must(n.HandOver(t.Context(), sampleTime, sender, nw.viewOf(n)))
		if (census.Single > 0) != crashes {
			t.Errorf("if the member crashes (%t), got %d single copies", crashes, census.Single)
		}
	}
}

// A handover leaves two copies if they fit, and otherwise says so, unless there is only one member to hold them.
func TestHandOverReportsMissingReplicas(t *testing.T) {
	const capacity = 100
	for name, c := range map[string]struct {
		others       []int // what each has loaded
		unreplicated int
	}{
		"two members with space": {others: []int{0, 0}},
		"one of two is full":     {others: []int{0, capacity}, unreplicated: 20},
		"one member":             {others: []int{0}},
	} {
		nw := newShareNetwork(t, 20, capacity)
		n := nw.join(20)
		for _, loads := range c.others {
			nw.join(loads)
		}
		census := nw.handOver(n)
		if census.Single != 0 || census.Unreplicated != c.unreplicated {
			t.Errorf("%s: got %+v, want no single copy and %d without a replica", name, census, c.unreplicated)
		}
		if len(c.others) > 1 && c.unreplicated == 0 {
			nw.expectReplicas(name, 20)
		}
	}
}

// A store that has missed a deletion or a purge does not bring the samples back when it leaves, and need not keep them.
func TestHandOverRevivesNothing(t *testing.T) {
	nw := newShareNetwork(t, 10, 100)
	cleared, purged, n, other := nw.join(20), nw.join(20), nw.join(0), nw.join(0)
	nw.settle()
	nw.kill(purged)
	testutil.Must(cleared.Clear(sampleTime, ownSamples))
	testutil.Must(cleared.Purge(sampleTime.AddDate(0, 0, 1), purged.id))
	pullResolving(t, &Pull{}, other.Samples, cleared.Samples, func(Dispute) time.Time { return sampleTime })
	expectSampleCount(t, 40, n.Samples)

	if lastCopies := nw.leave(n); lastCopies != 0 {
		t.Errorf("%d deleted samples count as last copies", lastCopies)
	}
	expectSampleCount(t, 0, cleared.Samples, other.Samples)
}

// An origin that leaves just after a deletion delivers it to every member.
func TestHandOverOfADeletion(t *testing.T) {
	nw := newShareNetwork(t, 17, 100)
	origin, a, b, c := nw.join(20), nw.join(0), nw.join(0), nw.join(0)
	nw.settle()
	testutil.Must(origin.Clear(sampleTime, ownSamples))
	nw.leave(origin)
	expectSampleCount(t, 0, a.Samples, b.Samples, c.Samples)
}

// A store that has not noticed a crash stops relying on the victim as soon as a member that has noticed it takes a census.
func TestCensusNamesAbsentMembers(t *testing.T) {
	nw := newShareNetwork(t, 18, 100)
	for range 5 {
		nw.join(30)
	}
	nw.settle()
	victim, n, unaware := nw.running[0], nw.running[1], nw.running[2]
	nw.running = nw.running[1:]
	nw.absent = []pki.ID{victim.id}
	stamp := unaware.CensusStamp()

	testutil.Must(n.TakeCensus(t.Context(), sampleTime, directSender{nw, n}, nw.viewOf(n)))
	if _, relies := unaware.share.inventories.byOrigin[victim.id]; relies {
		t.Error("the store still has the victim's inventory")
	}
	if unaware.CensusStamp() != stamp {
		t.Error("one census has outdated another, so two nodes that each miss a member would never stop")
	}
}

// An origin that has overridden a purge does not take the purge on a member as a reason to give up its samples.
func TestHandOverOfDisputedSamples(t *testing.T) {
	nw := newShareNetwork(t, 11, 100)
	origin, other := nw.join(20), nw.join(0)
	nw.settle()
	testutil.Must(other.Purge(sampleTime.Add(time.Hour), origin.id))
	if !pullWith(t, &Pull{}, origin.Samples, other.Samples).Overrode {
		t.Fatal("the origin has not overridden the purge")
	}
	if lastCopies := nw.leave(origin); lastCopies != 20 {
		t.Errorf("got %d last copies, want 20", lastCopies)
	}
}

// A member that has never heard of an origin gets its manifest and its column names with the samples.
func TestHandOverToAnEmptyMember(t *testing.T) {
	nw := newShareNetwork(t, 12, 100)
	origin, other := nw.join(0), nw.join(0)
	l := testutil.Must(origin.Begin(sampleTime, LoadOptions{}))
	testutil.NoError(t, errors.Join(l.Add([]float32{1, 2}), l.NameColumns([]string{"x", "y"})))
	testutil.Must(l.Commit())

	if lastCopies := nw.leave(origin); lastCopies != 0 || other.Hash() != origin.Hash() {
		t.Errorf("got %d last copies and the hash %x, want none and %x", lastCopies, other.Hash(), origin.Hash())
	}
	if names, _, err := other.Columns(); err != nil || !slices.Equal(names, []string{"x", "y"}) {
		t.Errorf("got the columns %q and the error %v", names, err)
	}
}

// A census shows whether the members have heard of a deletion, and a deletion or a stop outdates it.
func TestCensusCoversDeletions(t *testing.T) {
	nw := newShareNetwork(t, 13, 100)
	n := nw.join(30)
	for range 4 {
		nw.join(30)
	}
	nw.settle()
	before := nw.takeCensus(n)
	if before.Behind != 0 || before.Stamp != n.CensusStamp() {
		t.Fatalf("got %+v, want a current census without members that are behind", before)
	}

	testutil.Must(n.Clear(sampleTime, ownSamples))
	after := nw.takeCensus(n)
	if after.Behind != 4 || after.Stamp == before.Stamp {
		t.Errorf("got %+v after a deletion, want a new stamp and 4 members that are behind", after)
	}
	leaver := nw.running[1]
	nw.leave(leaver)
	if n.CensusStamp() == after.Stamp || n.share.runs(leaver.id) {
		t.Error("the store has the same stamp after a member has left, or still relies on it")
	}
}

// An offer can neither delete samples nor displace a last copy, and a member that miscounts its answers is not relied on.
func TestOffersAreChecked(t *testing.T) {
	nw := newShareNetwork(t, 14, 20)
	origin, n := nw.join(20), nw.join(0)
	nw.settle()
	nw.kill(origin)
	hash := n.Hash()

	for _, item := range [][]byte{tombstonesFor(series(0, 1, 1))[0], ending{}.encode(), {}, {itemLabeled}} {
		if _, _, err := n.Keep(sampleTime, transfers.Offer{Items: [][]byte{item}}); !errors.Is(err, ErrItems) {
			t.Errorf("the item %x: got %v, want ErrItems", item, err)
		}
	}
	purge := append([]byte{itemManifest}, records.PurgeManifest(origin.id, uint64(sampleTime.Add(time.Hour).UnixMicro())).Encoded...)
	for _, item := range [][]byte{purge, itemFor(1, -1)} {
		if accepted, _, err := n.Keep(sampleTime, transfers.Offer{Items: [][]byte{item}, Leaving: true, LastResort: true}); accepted || err != nil {
			t.Errorf("the item %x: got %t and %v, want a refusal", item, accepted, err)
		}
	}
	if n.Hash() != hash {
		t.Error("an offer has changed the samples")
	}

	census := testutil.Must(n.HandOver(t.Context(), sampleTime, silentSender{}, Targets{Asked: []pki.ID{origin.id}}))
	if census.Single != 20 || census.Failed != 1 {
		t.Errorf("got %+v, want 20 single copies and a member that has failed", census)
	}
}

// A silentSender answers no question, but accepts every sample.
type silentSender struct{ directSender }

func (silentSender) Send(context.Context, pki.ID, transfers.Offer) (transfers.Receipt, error) {
	return transfers.Receipt{Accepted: true}, nil
}
