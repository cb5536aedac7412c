package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/pki"
)

// HandOver is like [Samples.TakeCensus] for a node that stops. It also relies on members that are short of space, and
// delivers the node's latest deletion.
//
// With twice set, it goes on to leave two copies of each sample. The members would restore the second one too, but not
// before a crash in the next seconds.
func (s *Samples) HandOver(ctx context.Context, now time.Time, sender Sender, members Targets, twice bool) (Census, error) {
	d := departure{census: s.newCensus(now, sender, members), copies: 1}
	d.leaving = true
	if twice {
		d.copies = 2
		d.found = newHolders()
	}
	result, err := d.take(ctx, d.run)
	result.Double = d.double
	return result, err
}

// A departure holds the state of HandOver.
type departure struct {
	*census
	copies int // how many it wants to leave
	double int // see [Census.Double]
}

func (d *departure) run(ctx context.Context) (single int, err error) {
	d.probe(ctx, d.isSettled)
	if err := d.deliverManifest(ctx); err != nil || d.isSettled() {
		return 0, err
	}
	d.exclude(d.failed)
	if len(d.members) == 0 {
		return d.stat.Count, nil
	}

	pending, err := d.findCopies(ctx)
	if err != nil {
		return 0, err
	}
	pending = d.place(ctx, pending, transfers.Offer{})
	pending = d.place(ctx, pending, transfers.Offer{LastResort: true})
	if len(pending) > 0 || d.err != nil {
		return len(pending), d.err
	}
	return 0, d.placeSecondCopies(ctx)
}

// isSettled reports whether enough members hold the same samples as this store.
func (d *departure) isSettled() bool {
	holdsTheSame := func(member pki.ID) bool { return d.answered(member) && d.receipt(member).SampleHash == d.sampleHash }
	return lists.Count(d.members, holdsTheSame) >= d.copies
}

// deliverManifest gives this node's manifest to one member, unless one is known to have it. It may hold a deletion, which
// no sample would carry along.
func (d *departure) deliverManifest(ctx context.Context) error {
	var o transfers.Offer
	err := d.inspect(func(t *sampleTx) error {
		agrees := func(member pki.ID) bool { return d.receipt(member).ManifestHash == t.index.ManifestHash }
		isOrigin := t.bucket(bucketManifests).Get(t.index.Owner[:]) != nil
		if isOrigin && !slices.ContainsFunc(d.members, agrees) {
			o.Items = t.describe(map[pki.ID]bool{t.index.Owner: true}, map[pki.ID]bool{})
		}
		return nil
	})
	for _, member := range d.members {
		if d.deliver(ctx, member, o) == 0 {
			break
		}
	}
	return err
}

// placeSecondCopies repeats the census without the copies that it has found, if the members can keep two.
func (d *departure) placeSecondCopies(ctx context.Context) error {
	d.exclude(d.failed)
	lacksSpace := d.scarce || slices.ContainsFunc(d.members, d.isScarce)
	if d.copies < 2 || len(d.members) < 2 || lacksSpace {
		return nil
	}

	d.skipped = d.found
	d.found = nil
	pending, err := d.findCopies(ctx)
	if err != nil {
		return err
	}
	d.double = len(d.place(ctx, pending, transfers.Offer{}))
	return d.err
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
