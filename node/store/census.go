package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// Members fetch what their shares lack, but a share can be wrong: members disagree about who is there, the holder of a
// range may not have this node in its view, and a node that stops cannot wait. Only a node that holds a sample knows
// that it exists. Each node therefore takes a census, in which it looks for a second copy of each of its samples, and
// offers those that have none to the best member that accepts them.
//
// One other copy is proof enough. Its holder drops it only with two witnesses, of which at most one is this node.

// maxAbsent limits the absent members that a census names, so that they fit in a message.
const maxAbsent = 4096

// A CensusStamp changes with whatever outdates a census.
type CensusStamp struct{ manifests, outdated uint64 }

// CensusStamp returns the current stamp. It does not block.
func (s *Samples) CensusStamp() CensusStamp {
	return CensusStamp{manifests: s.manifestHash.Load(), outdated: s.share.outdated.Load()}
}

// OutdateCensus changes the stamp, as a new manifest, a member that stops and the samples that it hands over do. It does
// not block.
func (s *Samples) OutdateCensus() { s.share.outdated.Add(1) }

// Targets lists the members for a census.
type Targets struct {
	Asked  []pki.ID
	Absent []pki.ID // those that have stopped or cannot be reached
}

// A Census is the result of looking for other copies of a store's samples.
type Census struct {
	Stamp  CensusStamp // from its start
	Placed int         // samples that members have accepted
	Single int         // samples of which no other copy is known

	// Unreplicated counts the samples that a handover may have left on only one of several members.
	Unreplicated int

	Answered int // members that have answered
	Failed   int // members that have not, unless they were excused
	Behind   int // members that know of other loads or deletions than this node
}

// TakeCensus looks for another copy of each sample among the members, and offers them those that have none.
func (s *Samples) TakeCensus(ctx context.Context, now time.Time, sender Sender, members Targets) (Census, error) {
	c := s.newCensus(now, sender, members)
	return c.take(ctx, c.ensureReplicas)
}

// A census holds the state of TakeCensus or HandOver.
type census struct {
	*fanOut
	s      *Samples
	now    time.Time
	absent []uint64

	stat       Stat
	sampleHash uint64
	scarce     bool

	found   *holders // receives the copies that the census finds or places; nil if they are of no further use
	skipped *holders // the copies that do not count; nil for none

	offerMu  sync.Mutex
	refusing map[pki.ID]bool
	placed   int
	err      error // of this store
}

func (s *Samples) newCensus(now time.Time, sender Sender, members Targets) *census {
	absent := lists.Map(members.Absent[:min(len(members.Absent), maxAbsent)], pki.ID.Prefix)
	return &census{fanOut: newFanOut(sender, members.Asked), s: s, now: now, absent: absent}
}

// take calls run, which returns the number of samples that are left without another copy, and describes the outcome.
func (c *census) take(ctx context.Context, run func(context.Context) (single int, err error)) (result Census, err error) {
	err = c.inspect(func(t *sampleTx) error {
		c.stat = t.stat
		c.sampleHash = t.index.SampleHash
		c.scarce = t.dropsSecondCopies()
		c.s.manifestHash.Store(t.index.ManifestHash) // no Pass may have published it yet
		result.Stamp = c.s.CensusStamp()
		return nil
	})
	if err != nil {
		return Census{}, err
	}

	result.Single, err = run(ctx)
	result.Placed = c.placed
	for _, failure := range c.failures {
		if !errors.Is(failure, transfers.ErrNotReplicating) {
			result.Failed++
		}
	}
	for member, r := range c.receipts {
		if c.failed(member) {
			continue
		}
		result.Answered++
		if r.ManifestHash != result.Stamp.manifests {
			result.Behind++
		}
	}
	return result, err
}

func (c *census) inspect(f func(*sampleTx) error) error {
	return c.s.inspect("look for other copies", c.now, f)
}

func (c *census) ensureReplicas(ctx context.Context) (single int, err error) {
	if c.scarce { // the members are about to find the same, even those that are not full yet
		return c.stat.Count, nil
	}
	c.probe(ctx, func() bool { return false })
	c.exclude(c.failed)
	c.exclude(c.isScarce)
	if len(c.members) == 0 {
		return c.stat.Count, nil
	}

	pending, err := c.findCopies(ctx)
	if err != nil {
		return 0, err
	}
	pending = c.place(ctx, pending, transfers.Offer{})

	if slices.ContainsFunc(c.members, c.isScarce) { // it has become so meanwhile
		return c.stat.Count, c.err
	}
	return len(pending), c.err
}

// isScarce reports whether a member drops samples that have only one witness, which may be this node.
func (c *census) isScarce(member pki.ID) bool { return c.receipt(member).Scarce }

// probe sends an offer without questions to every member. It stops waiting for their answers once enough returns true.
func (c *census) probe(ctx context.Context, enough func() bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	visitEach(c.members, func(member pki.ID) {
		c.send(ctx, member, transfers.Offer{Absent: c.absent})
		if enough() {
			cancel()
		}
	})
}

// candidate returns the member that has a given rank in a sample's range among those whose copy would count, or the zero
// ID.
func (c *census) candidate(prefix uint64, rank int) pki.ID {
	for better := range rank + 1 {
		if c.skipped.has(prefix, c.best(prefix, better)) {
			return c.best(prefix, rank+1)
		}
	}
	return c.best(prefix, rank)
}

// findCopies returns the samples of which it has found no other copy.
func (c *census) findCopies(ctx context.Context) (pending []uint64, err error) {
	if pending, err = c.compareRanges(ctx); err != nil {
		return nil, err
	}
	for rank := range searchDepth {
		if ctx.Err() != nil {
			break
		}
		pending = c.round(pending, func(prefix uint64) pki.ID { return c.candidate(prefix, rank) }, c.askAboutSamples(ctx))
	}
	return c.askOrigins(ctx, pending)
}

// compareRanges returns the samples in the ranges that their best member does not hold exactly like this store.
func (c *census) compareRanges(ctx context.Context) (pending []uint64, err error) {
	var names []uint64
	err = c.inspect(func(t *sampleTx) error {
		for keyRange, hash := range t.rangeHashes().ranges {
			if hash != 0 {
				names = append(names, rangeName(uint64(keyRange), hash))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	assign := func(name uint64) pki.ID {
		if c.skipped.varyIn(rangeOf(name)) { // no one member's copies would all count
			return pki.ID{}
		}
		return c.candidate(name, 0)
	}
	differing := c.round(names, assign, func(member pki.ID, names []uint64) []uint64 {
		held, rest := c.ask(ctx, member, names, aboutRanges)
		c.found.addRanges(member, held)
		return rest
	})

	err = c.inspect(func(t *sampleTx) error {
		for _, name := range differing {
			t.s.steps.Add(1) // keeps the heartbeats going
			t.eachInRange(rangeOf(name), func(key, _ []byte) { pending = append(pending, binary.BigEndian.Uint64(key)) })
		}
		return nil
	})
	return pending, err
}

// askAboutSamples returns a visit that leaves pending the samples that the member does not hold.
func (c *census) askAboutSamples(ctx context.Context) visit {
	return func(member pki.ID, prefixes []uint64) []uint64 {
		held, rest := c.ask(ctx, member, prefixes, aboutSamples)
		c.found.addSamples(member, held)
		return rest
	}
}

// askOrigins returns the samples that their origins do not hold.
func (c *census) askOrigins(ctx context.Context, pending []uint64) ([]uint64, error) {
	byOrigin := map[pki.ID][]uint64{}
	err := c.inspect(func(t *sampleTx) error {
		for _, prefix := range pending {
			t.s.steps.Add(1)
			key, _ := t.find(prefix)
			if key == nil { // it was deleted or has moved meanwhile
				continue
			}
			l, _ := t.label(key)
			if !slices.Contains(c.members, l.origin) || c.skipped.has(prefix, l.origin) {
				l.origin = pki.ID{}
			}
			byOrigin[l.origin] = append(byOrigin[l.origin], prefix)
		}
		return nil
	})
	return c.visitAll(byOrigin, c.askAboutSamples(ctx)), err
}

// offerBytes and offerSamples limit the samples that a census reads at once, after it has asked for them again. A member
// may be fetching the same samples meanwhile.
const (
	offerBytes   = 256 << 10
	offerSamples = 1000
)

// place gives each sample to the best member that accepts it, in offers with the flags of template. It returns the samples
// that none has accepted.
func (c *census) place(ctx context.Context, pending []uint64, template transfers.Offer) []uint64 {
	defer c.setMembers(c.members)
	c.refusing = map[pki.ID]bool{}

	for len(pending) > 0 && c.err == nil {
		pending = c.round(pending, func(prefix uint64) pki.ID { return c.candidate(prefix, 0) },
			func(member pki.ID, prefixes []uint64) []uint64 { return c.offer(ctx, member, prefixes, template) })

		asked := len(c.members)
		c.exclude(func(member pki.ID) bool { return c.refusing[member] })
		if len(c.members) == asked { // no member is left for the remaining samples
			break
		}
	}
	return pending
}

// offer sends samples to a member until it refuses one, and returns those that it may lack.
func (c *census) offer(ctx context.Context, member pki.ID, prefixes []uint64, o transfers.Offer) (remaining []uint64) {
	chunkSize := min(offerSamples, offerBytes/max(1, c.stat.Dimension*valueSize))
	described := map[pki.ID]bool{}
	for len(prefixes) > 0 {
		chunk := prefixes[:min(len(prefixes), chunkSize)]
		prefixes = prefixes[len(chunk):]
		lacking := c.askAboutSamples(ctx)(member, chunk)

		err := c.inspect(func(t *sampleTx) error {
			samples := t.readSamples(lacking)
			lacking = samples.prefixes
			o.Items = samples.items
			if c.receipt(member).ManifestHash != t.index.ManifestHash {
				o.Items = append(t.describe(samples.origins, described), samples.items...)
			}
			return nil
		})
		placed := 0
		if err == nil {
			// The samples are the last items.
			placed = max(0, len(lacking)-c.deliver(ctx, member, o))
		}
		c.found.addSamples(member, lacking[:placed])

		refused := placed < len(lacking)
		c.offerMu.Lock()
		c.placed += placed
		c.err = errors.Join(c.err, err)
		c.refusing[member] = refused
		c.offerMu.Unlock()
		if refused {
			return slices.Concat(lacking[placed:], prefixes)
		}
	}
	return nil
}

// deliver sends the items of an offer to a member in batches, until it refuses one. It returns how many items are left.
func (c *census) deliver(ctx context.Context, member pki.ID, o transfers.Offer) (left int) {
	items := o.Items
	for len(items) > 0 {
		o.Items = firstBatch(items, c.sender.BatchSize())
		r, _ := c.send(ctx, member, o)
		if !r.Accepted {
			break
		}
		items = items[len(o.Items):]
	}
	return len(items)
}

// firstBatch returns the leading items that fit in size bytes, and at least one.
func firstBatch(items [][]byte, size int) [][]byte {
	for i, item := range items {
		size -= len(item) + transfers.ItemFrame
		if size < 0 {
			return items[:max(1, i)]
		}
	}
	return items
}

// sampleItems holds some stored samples in the form in which they are sent.
type sampleItems struct {
	prefixes []uint64
	items    [][]byte // one for each prefix
	origins  map[pki.ID]bool
}

// readSamples returns the samples with the given key prefixes, except for those that are gone.
func (t *sampleTx) readSamples(prefixes []uint64) sampleItems {
	samples := sampleItems{origins: map[pki.ID]bool{}}
	for _, prefix := range prefixes {
		key, value := t.find(prefix)
		if key == nil {
			continue
		}

		e := entry{key: key, version: t.version(key) | 1, values: value[8:]} // samples have odd versions
		e.label, e.labeled = t.label(key)
		if e.labeled {
			samples.origins[e.label.origin] = true
		}
		samples.prefixes = append(samples.prefixes, prefix)
		samples.items = append(samples.items, e.encode())
	}
	return samples
}

// describe returns the manifests and column names of the origins that are not described yet, and adds them to those.
func (t *sampleTx) describe(origins, described map[pki.ID]bool) (items [][]byte) {
	for origin := range origins {
		if described[origin] {
			continue
		}
		described[origin] = true
		items = append(items, append([]byte{itemManifest}, t.bucket(bucketManifests).Get(origin[:])...))
		if names, ok := t.namesOf(origin); ok {
			items = append(items, names.item())
		}
	}
	return items
}

// HandOver is like [Samples.TakeCensus] for a node that stops. It also relies on members that are short of space, and
// delivers the node's latest deletion.
//
// It then goes on to leave two copies of each sample. The members would restore the second one too, but not before a crash
// in the next seconds. It skips that in a network without space for three copies, where every stop would have to move
// samples. A handover must be a push, because the node's ports are already closed.
func (s *Samples) HandOver(ctx context.Context, now time.Time, sender Sender, members Targets) (Census, error) {
	d := departure{census: s.newCensus(now, sender, members)}
	d.leaving = true
	d.found = newHolders()
	err := d.inspect(func(t *sampleTx) error {
		d.crowded = t.partial() && t.lacksSpaceFor(safeWitnesses+1)
		return nil
	})
	if err != nil {
		return Census{}, err
	}
	result, err := d.take(ctx, d.run)

	mayReplicate := result.Answered + result.Failed
	if mayReplicate > 1 && !d.crowded {
		result.Unreplicated = d.unreplicated
	}
	return result, err
}

// A departure holds the state of HandOver.
type departure struct {
	*census
	crowded      bool // the network has no space for three copies
	unreplicated int
}

func (d *departure) run(ctx context.Context) (single int, err error) {
	// A member that hangs must leave time for the others.
	briefly, cancel := withHalfTheTime(ctx)
	defer cancel()
	d.probe(briefly, d.isSettled)

	if err := d.deliverManifest(ctx); err != nil {
		return 0, err
	}
	if d.isSettled() {
		return 0, nil
	}
	d.exclude(d.failed)
	if len(d.members) == 0 {
		return d.stat.Count, nil
	}

	reliedOn := d.members
	single, err = d.placeCopies(ctx)
	for _, member := range reliedOn {
		if d.mayHaveCrashed(ctx, member) { // it may have had the only other copy of any sample
			return d.stat.Count, err
		}
	}
	return single, err
}

// withHalfTheTime returns a context that ends halfway to the deadline of ctx, if that has one.
func withHalfTheTime(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Until(deadline)/2)
}

// isSettled reports whether two members hold the same samples as this store.
func (d *departure) isSettled() bool {
	holdsTheSame := func(member pki.ID) bool { return d.answered(member) && d.receipt(member).SampleHash == d.sampleHash }
	return lists.Count(d.members, holdsTheSame) >= 2
}

// mayHaveCrashed reports whether an offer to a member has failed, and it does not answer a probe either. It may only have
// been busy or slow. One that is stopping hands its samples over in turn.
func (d *departure) mayHaveCrashed(ctx context.Context, member pki.ID) bool {
	err := d.failure(member)
	if err == nil || errors.Is(err, errInterrupted) || errors.Is(err, transfers.ErrNotReplicating) {
		return false
	}
	_, err = d.sender.Send(ctx, member, transfers.Offer{Leaving: true})
	return err != nil
}

// placeCopies returns the number of samples that it could not give to any member.
func (d *departure) placeCopies(ctx context.Context) (single int, err error) {
	pending, err := d.findCopies(ctx)
	if err != nil {
		return 0, err
	}

	// A member that is short of space would search long, and then refuse.
	all := d.members
	d.exclude(d.isScarce)
	pending = d.place(ctx, pending, transfers.Offer{})
	if len(pending) == 0 && d.err == nil {
		return 0, d.placeSecondCopies(ctx)
	}

	d.setMembers(all)
	d.unreplicated = d.stat.Count // the members may drop any of the copies that were found
	pending = d.place(ctx, pending, transfers.Offer{LastResort: true})
	return len(pending), d.err
}

// placeSecondCopies repeats the census without the copies that it has found.
func (d *departure) placeSecondCopies(ctx context.Context) error {
	if d.crowded {
		return nil
	}

	// The other half belongs to the calls that a relay drains only afterward.
	ctx, cancel := withHalfTheTime(ctx)
	defer cancel()

	d.exclude(d.failed)
	d.skipped = d.found
	d.found = nil
	pending, err := d.findCopies(ctx)
	if err != nil {
		return err
	}
	d.unreplicated = len(d.place(ctx, pending, transfers.Offer{}))
	return d.err
}

// deliverManifest gives this node's manifest to all members, unless two are known to have it. It may hold a deletion, which
// no sample would carry along, and which a member does not pass on when it leaves in turn.
func (d *departure) deliverManifest(ctx context.Context) error {
	var o transfers.Offer
	var behind []pki.ID
	err := d.inspect(func(t *sampleTx) error {
		behind = lists.Filter(d.members, func(member pki.ID) bool { return d.receipt(member).ManifestHash != t.index.ManifestHash })
		isOrigin := t.bucket(bucketManifests).Get(t.index.Owner[:]) != nil
		if isOrigin && len(d.members)-len(behind) < 2 {
			o.Items = t.describe(map[pki.ID]bool{t.index.Owner: true}, map[pki.ID]bool{})
		}
		return nil
	})

	ctx, cancel := withHalfTheTime(ctx)
	defer cancel()
	visitEach(behind, func(member pki.ID) { d.deliver(ctx, member, o) })
	return err
}

// holders records the ID prefix of one other holder for each sample. The nil value records nothing. Its methods that add are
// safe for concurrent use.
type holders struct {
	mu       sync.Mutex
	ofRange  [numRanges]uint64 // if one member holds all samples of the range; else 0
	ofSample map[uint64]uint64 // by key prefix, in the other ranges
}

func newHolders() *holders { return &holders{ofSample: map[uint64]uint64{}} }

func (h *holders) addRanges(member pki.ID, names []uint64) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range names {
		h.ofRange[rangeOf(name)] = member.Prefix()
	}
}

func (h *holders) addSamples(member pki.ID, prefixes []uint64) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, prefix := range prefixes {
		h.ofSample[prefix] = member.Prefix()
	}
}

// has reports whether a member is the recorded holder of a sample.
func (h *holders) has(prefix uint64, member pki.ID) bool {
	if h == nil || member.IsZero() {
		return false
	}
	return h.ofRange[rangeOf(prefix)] == member.Prefix() || h.ofSample[prefix] == member.Prefix()
}

// varyIn reports whether the samples of a range can have different holders.
func (h *holders) varyIn(keyRange uint64) bool { return h != nil && h.ofRange[keyRange] == 0 }
