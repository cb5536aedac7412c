package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/pki"
)

// Members fetch what their shares lack, but a share can be wrong: members disagree about who is there, the holder of a
// range may not have this node in its view, and a node that stops cannot wait. Only a node that holds a sample knows
// that it exists. Each node therefore takes a census, in which it looks for a second copy of each of its samples, and
// offers those that have none to the best member that accepts them.
//
// One other copy is proof enough. Its holder drops it only with two witnesses, of which at most one is this node.

// offerBytes and offerSamples limit the samples that a census reads at once, after it has asked for them again. A member
// may be fetching the same samples meanwhile.
const (
	offerBytes   = 256 << 10
	offerSamples = 1000
)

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

	Answered int // members that have answered
	Failed   int // members that have not, unless they were excused
	Behind   int // members that know of other loads or deletions than this node
}

// TakeCensus looks for another copy of each sample among the members, and offers them those that have none.
func (s *Samples) TakeCensus(ctx context.Context, now time.Time, sender Sender, members Targets) (Census, error) {
	return s.newCensus(now, sender, members).take(ctx)
}

// HandOver is like [Samples.TakeCensus] for a node that stops. It also relies on members that are short of space, ends
// early if one holds the same samples, and delivers the node's latest deletion.
func (s *Samples) HandOver(ctx context.Context, now time.Time, sender Sender, members Targets) (Census, error) {
	c := s.newCensus(now, sender, members)
	c.leaving = true
	return c.take(ctx)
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

	offerMu  sync.Mutex
	refusing map[pki.ID]bool
	placed   int
	err      error // of this store
}

func (s *Samples) newCensus(now time.Time, sender Sender, members Targets) *census {
	absent := lists.Map(members.Absent[:min(len(members.Absent), maxAbsent)], pki.ID.Prefix)
	return &census{fanOut: newFanOut(sender, members.Asked), s: s, now: now, absent: absent, refusing: map[pki.ID]bool{}}
}

func (c *census) take(ctx context.Context) (result Census, err error) {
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

	result.Single, err = c.run(ctx)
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

// run returns the number of samples that are left without another copy.
func (c *census) run(ctx context.Context) (single int, err error) {
	if c.scarce && !c.leaving { // the members are about to find the same, even those that are not full yet
		return c.stat.Count, nil
	}
	settled := c.probe(ctx)
	if c.leaving {
		if err := c.deliverManifest(ctx); err != nil || settled {
			return 0, err
		}
	}
	c.exclude(func(member pki.ID) bool { return !c.isReliable(member) })
	if len(c.members) == 0 {
		return c.stat.Count, nil
	}
	reliable := c.members

	pending, err := c.compareRanges(ctx)
	if err != nil {
		return 0, err
	}
	if pending, err = c.search(ctx, pending); err != nil {
		return 0, err
	}

	// Each round places the samples, or finds a member that accepts no more.
	for len(pending) > 0 && len(c.members) > 0 && c.err == nil {
		pending = c.round(pending, func(prefix uint64) pki.ID { return c.best(prefix, 0) },
			func(member pki.ID, prefixes []uint64) []uint64 { return c.offer(ctx, member, prefixes) })
		c.exclude(func(member pki.ID) bool { return c.refusing[member] })
	}

	turnedScarce := func(member pki.ID) bool { return !c.leaving && c.receipt(member).Scarce }
	if slices.ContainsFunc(reliable, turnedScarce) {
		return c.stat.Count, c.err
	}
	return len(pending), c.err
}

// isReliable reports whether a member's copies count. If space is scarce, a member can drop one that only this node
// still has, unless it knows that this node is leaving.
func (c *census) isReliable(member pki.ID) bool {
	return !c.failed(member) && (c.leaving || !c.receipt(member).Scarce)
}

// probe sends an offer without questions to every member. It reports whether this node is leaving and one of them holds the same
// samples. That settles everything, so it does not wait for the others then.
func (c *census) probe(ctx context.Context) (settled bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	holdsTheSame := func(member pki.ID) bool {
		return c.leaving && !c.failed(member) && c.receipt(member).SampleHash == c.sampleHash
	}

	everyone := map[pki.ID][]uint64{}
	for _, member := range c.members {
		everyone[member] = nil
	}
	c.visitAll(everyone, func(member pki.ID, _ []uint64) []uint64 {
		c.send(ctx, member, transfers.Offer{Absent: c.absent})
		if holdsTheSame(member) {
			cancel()
		}
		return nil
	})
	return slices.ContainsFunc(c.members, holdsTheSame)
}

// deliverManifest gives this node's manifest to one member, unless one is known to have it. It may hold a deletion, which
// no sample would carry along.
func (c *census) deliverManifest(ctx context.Context) error {
	var items [][]byte
	err := c.inspect(func(t *sampleTx) error {
		agrees := func(member pki.ID) bool { return c.receipt(member).ManifestHash == t.index.ManifestHash }
		isOrigin := t.bucket(bucketManifests).Get(t.index.Owner[:]) != nil
		if isOrigin && !slices.ContainsFunc(c.members, agrees) {
			items = t.describe(map[pki.ID]bool{t.index.Owner: true}, map[pki.ID]bool{})
		}
		return nil
	})
	for _, member := range c.members {
		if len(c.deliver(ctx, member, items)) == 0 {
			break
		}
	}
	return err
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

	differing := c.round(names, func(name uint64) pki.ID { return c.best(name, 0) }, c.lacks(ctx, aboutRanges))
	err = c.inspect(func(t *sampleTx) error {
		for _, name := range differing {
			t.s.steps.Add(1) // keeps the heartbeats going
			t.eachInRange(rangeOf(name), func(key, _ []byte) { pending = append(pending, binary.BigEndian.Uint64(key)) })
		}
		return nil
	})
	return pending, err
}

// lacks returns a visit that leaves pending what the member does not hold.
func (c *census) lacks(ctx context.Context, about func([]uint64) transfers.Offer) visit {
	return func(member pki.ID, values []uint64) []uint64 {
		_, rest := c.ask(ctx, member, values, about)
		return rest
	}
}

// search returns the samples that neither the best members of their ranges nor their origins hold.
func (c *census) search(ctx context.Context, pending []uint64) ([]uint64, error) {
	for rank := range searchDepth {
		pending = c.round(pending, func(prefix uint64) pki.ID { return c.best(prefix, rank) }, c.lacks(ctx, aboutSamples))
	}

	byOrigin := map[pki.ID][]uint64{}
	err := c.inspect(func(t *sampleTx) error {
		for _, prefix := range pending {
			t.s.steps.Add(1)
			key, _ := t.find(prefix)
			if key == nil { // it was deleted or has moved meanwhile
				continue
			}
			l, _ := t.label(key)
			if !slices.Contains(c.members, l.origin) {
				l.origin = pki.ID{}
			}
			byOrigin[l.origin] = append(byOrigin[l.origin], prefix)
		}
		return nil
	})
	return c.visitAll(byOrigin, c.lacks(ctx, aboutSamples)), err
}

// offer sends samples to a member until it refuses one, and returns those that it may lack.
func (c *census) offer(ctx context.Context, member pki.ID, prefixes []uint64) (remaining []uint64) {
	chunkSize := min(offerSamples, offerBytes/max(1, c.stat.Dimension*valueSize))
	described := map[pki.ID]bool{}
	for len(prefixes) > 0 {
		chunk := prefixes[:min(len(prefixes), chunkSize)]
		prefixes = prefixes[len(chunk):]
		_, lacking := c.ask(ctx, member, chunk, aboutSamples)

		var items [][]byte
		err := c.inspect(func(t *sampleTx) error {
			samples, origins := t.itemsOf(&lacking)
			if c.receipt(member).ManifestHash != t.index.ManifestHash {
				items = t.describe(origins, described)
			}
			items = append(items, samples...)
			return nil
		})
		unsent := len(lacking)
		if err == nil {
			unsent = min(unsent, len(c.deliver(ctx, member, items)))
		}

		c.offerMu.Lock()
		c.placed += len(lacking) - unsent
		c.err = errors.Join(c.err, err)
		c.refusing[member] = unsent > 0
		c.offerMu.Unlock()
		if unsent > 0 {
			return slices.Concat(lacking[len(lacking)-unsent:], prefixes)
		}
	}
	return nil
}

// deliver sends items to a member in batches, and returns them from the first batch on that it did not accept.
func (c *census) deliver(ctx context.Context, member pki.ID, items [][]byte) (refused [][]byte) {
	for len(items) > 0 {
		n, space := 1, c.sender.BatchSize()-len(items[0])
		for ; n < len(items) && len(items[n])+transfers.ItemFrame <= space; n++ {
			space -= len(items[n]) + transfers.ItemFrame
		}
		if r, _ := c.send(ctx, member, transfers.Offer{Items: items[:n]}); !r.Accepted {
			break
		}
		items = items[n:]
	}
	return items
}

// itemsOf returns the item of each sample, and their origins. It removes the prefixes of the samples that are gone.
func (t *sampleTx) itemsOf(prefixes *[]uint64) (items [][]byte, origins map[pki.ID]bool) {
	origins = map[pki.ID]bool{}
	*prefixes = slices.DeleteFunc(*prefixes, func(prefix uint64) (gone bool) {
		key, value := t.find(prefix)
		if key == nil {
			return true
		}
		e := entry{key: key, version: t.version(key) | 1, values: value[8:]} // samples have odd versions
		if e.label, e.labeled = t.label(key); e.labeled {
			origins[e.label.origin] = true
		}
		items = append(items, e.encode())
		return false
	})
	return items, origins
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
