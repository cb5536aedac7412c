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
