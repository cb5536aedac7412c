package store

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

// HandOver is like [Samples.TakeCensus] for a node that stops. It also relies on members that are short of space, and
// delivers the node's latest deletion.
//
// It then goes on to leave two copies of each sample. The members would restore the second one too, but not before a crash
// in the next seconds. It skips that in a network without space for three copies, where every stop would have to move samples.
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
