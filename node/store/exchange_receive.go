package store

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/manifest"
	"github.com/g2g-net/g2g/pki"
)

const minNamed = 16

// A Pull is the progress of fetching from one peer. A round of requests covers the peer's manifests
// and then its samples. The zero Pull starts a round.
type Pull struct {
	Peer pki.ID
	// Legacy selects the requests for a peer that does not know manifests.
	Legacy bool
	// Buckets allows the requests for a peer that compares bucket hashes.
	Buckets bool
	// EvictedAt returns when an origin was evicted, or the zero time. It may block, and may be nil.
	EvictedAt func(pki.ID) (time.Time, error)

	last         request // without its names
	samples      uint64  // cursor
	manifests    uint64  // cursor
	inSamples    bool    // whether the manifests are done
	manifestHash uint64  // the peer's, when the scan of its manifests started
	unused       int     // how many times the number of names is halved
}

// Request returns the next request of a pull, in at most size bytes if that is enough for a few names. During a load
// it returns ErrLoading, because Accept would refuse the answer.
func (s *Samples) Request(now time.Time, p *Pull, size int) ([]byte, error) {
	r := &request{kind: requestManifests, salt: rand.Uint32(), from: p.manifests}
	if p.Legacy {
		r.kind, r.from = requestLegacy, p.samples
	} else if p.inSamples {
		r.kind, r.from = requestSamples, p.samples
	}
	limit := max(minNamed, min(maxNamed>>p.unused, (size-requestHead)/4))
	addName := func(prefix uint64, variant uint16) (more bool) {
		if len(r.names) >= limit {
			return false
		}
		r.names = append(r.names, r.name(prefix, variant))
		return true
	}
	err := s.inspect("build data request", now, func(t *sampleTx) (err error) {
		if s.loading {
			return ErrLoading
		}
		if r.kind == requestManifests {
			r.to, err = t.walkManifests(r.from, func(h manifest.Header, _ []byte) bool { return addName(h.Hash(), 0) })
			return err
		}
		r.dimension = uint16(t.stat.Dimension) //nolint:gosec // at most signature.MaxDimension
		// A full store sends its ranking, so that the peer omits the samples that would be discarded.
		if t.stat.Count >= s.limits.samples {
			r.ranks, r.highest = t.salt, t.highestRank()
		}
		r.to = t.walk(r.from, func(e entry) bool {
			switch {
			case p.Legacy:
				return addName(e.prefix(), e.version)
			case e.labeled:
				return addName(e.prefix(), variantLabeled)
			}
			// Only a legacy request names tombstones.
			return e.values == nil || addName(e.prefix(), variantUnlabeled)
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	encoded := r.encode()
	p.last = *r
	p.last.names = nil
	return encoded, nil
}

// highestRank returns the rank of the received sample that is discarded first, or 0 if there is none.
func (t *sampleTx) highestRank() uint64 {
	if k, _ := t.bucket(bucketReceived).Cursor().Last(); k != nil {
		return binary.BigEndian.Uint64(k)
	}
	return 0
}

// Accepted is the result of accepting an answer.
type Accepted struct {
	Fresh    int  // the number of samples that were added or deleted
	More     bool // the round continues with another request
	Stuck    bool // the peer's next item did not fit in the answer
	Overrode bool // the node overrode a purge of its own samples
	Merged   bool // a manifest that the node had lost was merged with its recent changes
	Dropped  int  // the number of the node's own samples that such a manifest deleted
	NoRoom   bool // a manifest was ignored because of MaxManifestBytes

	disputed []manifest.Manifest
}

// Accept stores a peer's answer to the pull's last request. If any item is malformed, it stores
// nothing and returns ErrItems.
func (s *Samples) Accept(now time.Time, p *Pull, items [][]byte) (took Accepted, err error) {
	a, err := parseAnswer(items)
	if err != nil {
		return Accepted{}, err
	}
	const what = "store received data"
	// apply runs f in a transaction, and then sweeps the samples that new manifests delete. The changes that f makes
	// to the result count only if the transaction commits.
	apply := func(f func(*sampleTx, *Accepted) error) error {
		var delta int // the change in the number of samples before the sweep
		swept, err := s.removing(what, now, func() error {
			return s.write(what, now, func(t *sampleTx) error {
				result, before := took, t.stat.Count
				t.OnCommit(func() { took, delta = result, t.stat.Count-before })
				return f(t, &result)
			})
		})
		took.Fresh += swept + delta
		return err
	}
	if len(a.manifests)+len(a.entries) > 0 {
		err = apply(func(t *sampleTx, took *Accepted) error { return t.accept(now, p.Peer, a, took) })
	}
	// EvictedAt may block, so each dispute is resolved in a transaction of its own after the call.
	for _, m := range took.disputed[:min(len(took.disputed), maxDisputes)] {
		var evicted time.Time
		if err == nil && p.EvictedAt != nil {
			evicted, err = p.EvictedAt(m.Origin)
		}
		if err == nil {
			err = apply(func(t *sampleTx, took *Accepted) error { return t.resolve(now, m, evicted, took) })
		}
	}
	var own index
	if err == nil {
		err = s.inspect(what, now, func(t *sampleTx) error { own = t.index; return nil })
	}
	if err != nil {
		return Accepted{Merged: took.Merged, Dropped: took.Dropped}, err // these changes take effect despite the error
	}
	// The answer holds only its ending, and the peer's cursor has not moved.
	took.Stuck = len(items) == 1 && a.Cursor != 0 && a.Cursor == p.last.from
	took.More = p.advance(a.ending, own)
	return took, nil
}

// advance moves the pull to its next request, and reports whether that continues the same round.
func (p *Pull) advance(end ending, own index) (more bool) {
	if p.last.kind == requestManifests {
		if p.last.from == 0 {
			p.manifestHash = end.ManifestHash
		}
		p.manifests = end.Cursor
		// Once both nodes have the same manifests, the rest of their scan is unnecessary.
		if end.ManifestHash == own.ManifestHash {
			p.manifests = 0
		}
		if p.manifests != 0 {
			return true
		}
		// The manifests are done. The samples need a scan only if the two nodes' data differs.
		p.inSamples = end.Hash != own.hash()
		if !p.inSamples {
			p.samples = 0
		}
		return p.inSamples
	}
	// Names beyond the point where the answer stopped were wasted.
	if end.Cursor != 0 && (p.last.to == 0 || end.Cursor < p.last.to) {
		p.unused = min(p.unused+1, 6)
	} else {
		p.unused = max(p.unused-1, 0)
	}
	p.samples = end.Cursor
	// If the peer has manifests that this node may have missed, fetch those before more samples.
	p.inSamples = p.samples != 0 && (end.ManifestHash == p.manifestHash || end.ManifestHash == own.ManifestHash)
	return p.samples != 0
}

// accept stores the manifests and then the entries of an answer from a peer, and records the outcome in took.
func (t *sampleTx) accept(now time.Time, from pki.ID, a answer, took *Accepted) error {
	if a.dimension != 0 && t.stat.Dimension != 0 && a.dimension != t.stat.Dimension {
		return fmt.Errorf("received sample has %d values, but local samples have %d: %w",
			a.dimension, t.stat.Dimension, ErrItems)
	}
	for _, m := range a.manifests {
		if err := t.acceptManifest(now, m, took); err != nil {
			return err
		}
	}
	for _, e := range a.entries {
		var changed bool
		var err error
		if isTombstone(e.version) {
			changed, err = t.acceptTombstone(now, from, e)
		} else {
			changed, err = t.acceptSample(e)
		}
		if err != nil {
			return err
		}
		if changed {
			took.Fresh++
		}
	}
	return nil
}

// acceptSample stores a sample or its label, and reports whether anything changed. A labeled sample
// needs a manifest that lists it. An unlabeled one needs a version above its tombstone's.
func (t *sampleTx) acceptSample(e entry) (changed bool, err error) {
	if e.labeled {
		if live, err := t.isLive(e.label); err != nil || !live {
			return false, err
		}
	} else if e.version <= t.version(e.key) {
		return false, nil
	}
	// The values change something if the sample is new, or if it is unlabeled and thus has a higher version.
	changed = e.values != nil && (!t.holds(e.key) || !e.labeled)
	if changed {
		if !t.holds(e.key) {
			if added, err := t.add(e.key, e.values); err != nil || !added {
				return false, err
			}
		}
		// A version above its tombstone's restores a labeled sample on older peers too.
		if err := t.setVersion(e.key, max(e.version, t.version(e.key)), 0); err != nil {
			return false, err
		}
	}
	// The label is stored only if the entry has one, and the sample is here and has none yet.
	if _, labeled := t.label(e.key); labeled || !e.labeled || !t.holds(e.key) {
		return changed, nil
	}
	t.index.Unlabeled--
	return true, t.setLabel(e.key, e.label)
}
