package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

const (
	// MaxManifestBytes limits the total size of the manifests that a node stores.
	MaxManifestBytes = 64 << 20
	// manifestOverhead is added to the size of each manifest, which limits their number too.
	manifestOverhead = 512
	// maxCachedRuns limits the memory that a transaction uses for decoded manifests.
	maxCachedRuns = 1 << 20

	labelSize = len(pki.ID{}) + 8
)

// A label names the node that loaded a sample and the serial number that it gave to the sample. A
// sample that came from an earlier g2g version has none.
type label struct {
	origin pki.ID
	serial uint64
}

func parseLabel(b []byte) (l label, ok bool) {
	if len(b) != labelSize {
		return label{}, false
	}
	return label{pki.ID(b), binary.BigEndian.Uint64(b[len(l.origin):])}, true
}

func (l label) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(append(b, l.origin[:]...), l.serial)
}

func (t *sampleTx) label(key []byte) (l label, ok bool) {
	if labels := t.bucket(bucketLabels); labels != nil {
		return parseLabel(labels.Get(key))
	}
	return label{}, false
}

func (t *sampleTx) setLabel(key []byte, l label) error {
	return t.bucket(bucketLabels).Put(key, l.append(nil))
}

// manifest returns an origin's manifest, or the zero Manifest if the node has none.
func (t *sampleTx) manifest(origin pki.ID) (records.Manifest, error) {
	if m, ok := t.manifests[origin]; ok {
		return m, nil
	}
	b := t.bucket(bucketManifests).Get(origin[:])
	if b == nil {
		return records.Manifest{}, nil
	}
	m, err := records.ParseManifest(b)
	if err != nil {
		return m, damaged(bucketManifests, string(origin[:]), "%w", err)
	}
	if t.manifests == nil || t.cachedRuns > maxCachedRuns {
		t.manifests, t.cachedRuns = map[pki.ID]records.Manifest{}, 0
	}
	t.manifests[origin] = m
	t.cachedRuns += len(m.Live)
	return m, nil
}

// isLive reports whether the origin's manifest lists a label.
func (t *sampleTx) isLive(l label) (bool, error) {
	m, err := t.manifest(l.origin)
	return m.Live.Has(l.serial), err
}

// eachHeader calls f with the header and the encoded size of each stored manifest.
func (t *sampleTx) eachHeader(f func(h records.ManifestHeader, size int)) error {
	return t.bucket(bucketManifests).ForEach(func(k, v []byte) error {
		h, err := records.ParseManifestHeader(v)
		if err != nil {
			return damaged(bucketManifests, string(k), "%w", err)
		}
		f(h, len(v))
		return nil
	})
}

// countManifest adds a manifest to the index if sign is 1, and removes it if sign is -1.
func (t *sampleTx) countManifest(h records.ManifestHeader, size int, sign int64) {
	t.index.ManifestHash ^= h.Hash()
	t.index.ManifestBytes += sign * int64(size+manifestOverhead)
}

// setManifest stores a manifest, and schedules a sweep if it deletes anything.
func (t *sampleTx) setManifest(m records.Manifest) error {
	old, err := t.manifest(m.Origin)
	if err != nil {
		return err
	}
	if old.Encoded != nil {
		t.countManifest(old.ManifestHeader, len(old.Encoded), -1)
	}
	t.countManifest(m.ManifestHeader, len(m.Encoded), +1)
	t.index.Sweep = t.index.Sweep || len(old.Live.Minus(m.Live)) > 0
	delete(t.manifests, m.Origin)

	if c, ok := t.namesOf(m.Origin); ok && !m.Live.Has(c.serial) {
		if err := t.deleteNames(m.Origin); err != nil {
			return err
		}
	}
	if !m.Purge {
		if err := t.bucket(bucketUnchecked).Delete(m.Origin[:]); err != nil {
			return err
		}
	}
	return t.bucket(bucketManifests).Put(m.Origin[:], m.Encoded)
}

// sign stores a new manifest for this node. If the set is too fragmented to encode, the samples in
// its shortest runs get new serial numbers, and peers fetch them again.
func (t *sampleTx) sign(version uint64, live records.SerialSet) error {
	kept := live.Shrink(t.s.limits.setBytes)
	if len(kept) < len(live) {
		first := version
		// Keep the order of the input, so that a contiguous part of it can still be deleted as a few runs.
		renumbered := t.ownSamples(live.Minus(kept))
		slices.SortFunc(renumbered, func(a, b ownSample) int { return cmp.Compare(a.serial, b.serial) })
		for _, sample := range renumbered {
			t.s.steps.Add(1)
			if err := t.bucket(sample.bucket).Put(sample.key, label{t.index.Owner, version}.append(nil)); err != nil {
				return err
			}
			version++
		}
		kept = kept.With(records.SerialRun{From: first, To: version})
	}
	m, err := records.SignManifest(t.s.identity, version, kept)
	if err != nil {
		return err
	}
	return t.setManifest(m)
}

// An ownSample is a sample that was loaded here.
type ownSample struct {
	key    []byte
	serial uint64
	bucket string // that holds its label
}

// ownSamples returns the samples to which this node gave one of the serial numbers, in a label or a staged one.
func (t *sampleTx) ownSamples(serials records.SerialSet) (samples []ownSample) {
	for _, bucket := range []string{bucketLabels, bucketRelabels} {
		if t.bucket(bucket) == nil {
			continue
		}
		c := t.bucket(bucket).Cursor()
		for k, v := c.First(); k != nil; k, v = c.Next() {
			t.s.steps.Add(1)
			if l, _ := parseLabel(v); l.origin == t.index.Owner && serials.Has(l.serial) {
				samples = append(samples, ownSample{key: bytes.Clone(k), serial: l.serial, bucket: bucket})
			}
		}
	}
	return samples
}

// acceptManifest stores a peer's manifest if it is newer than the stored one. It records as disputes those that
// depend on whether the origin is a member.
func (t *sampleTx) acceptManifest(now time.Time, m records.Manifest, took *Accepted) error {
	held, err := t.manifest(m.Origin)
	if err != nil {
		return err
	}

	newer, own := m.Supersedes(held.ManifestHeader), m.Origin == t.index.Owner
	overridesPurge := !own && held.Purge && !m.Purge && (newer || t.isUnchecked(m.Origin))
	switch {
	case overridesPurge:
		took.Disputes = append(took.Disputes, Dispute{m})
		return nil
	case !newer, own && isFarAhead(now, held, m):
		return nil
	case own:
		return t.acceptOwnManifest(now, held, m, took)
	case m.Purge:
		return t.acceptPurge(now, held, m, took)
	}
	return t.storeManifest(held, m, took)
}

// storeManifest replaces held with m, unless that would exceed MaxManifestBytes.
func (t *sampleTx) storeManifest(held, m records.Manifest, took *Accepted) error {
	growth := int64(len(m.Encoded) - len(held.Encoded))
	if held.Encoded == nil {
		growth += manifestOverhead
	}
	// Try to free space, unless that has already failed for this answer.
	if growth > 0 && t.index.ManifestBytes+growth > t.s.limits.manifestBytes && !took.NoRoom {
		if err := t.forgetManifests(m.Origin); err != nil {
			return err
		}
	}
	if growth > 0 && t.index.ManifestBytes+growth > t.s.limits.manifestBytes {
		took.NoRoom = true
		return nil
	}
	return t.setManifest(m)
}

// forgetManifests frees up to a tenth of the space for manifests. It drops the oldest ones among
// those whose origin has no samples here.
func (t *sampleTx) forgetManifests(except pki.ID) error {
	type stored struct {
		records.ManifestHeader
		size int
	}
	samples := t.countByOrigin()
	var unused []stored
	err := t.eachHeader(func(h records.ManifestHeader, size int) {
		if samples[h.Origin] == 0 && h.Origin != t.index.Owner && h.Origin != except {
			unused = append(unused, stored{h, size})
		}
	})
	slices.SortFunc(unused, func(a, b stored) int { return cmp.Compare(a.Version, b.Version) })
	for _, m := range unused {
		if err != nil || t.index.ManifestBytes <= t.s.limits.manifestBytes*9/10 {
			break
		}
		t.countManifest(m.ManifestHeader, m.size, -1)
		delete(t.manifests, m.Origin)
		err = errors.Join(t.deleteNames(m.Origin), t.bucket(bucketUnchecked).Delete(m.Origin[:]), t.bucket(bucketManifests).Delete(m.Origin[:]))
	}
	return err
}

// countByOrigin counts the labels of each origin.
func (t *sampleTx) countByOrigin() map[pki.ID]int {
	counts := map[pki.ID]int{}
	c := t.bucket(bucketLabels).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		// During a load, some labels belong to samples that do not count yet.
		if l, ok := parseLabel(v); ok && (!t.s.loading || t.holds(k)) {
			counts[l.origin]++
		}
	}
	return counts
}

// An Origin is a node whose samples are stored here.
type Origin struct {
	ID    pki.ID // zero for the samples whose origin is unknown
	Count int
}

// Origins lists the nodes that loaded the stored samples, those with the most samples first.
func (s *Samples) Origins(now time.Time) (origins []Origin, err error) {
	err = s.inspect("list data origins", now, func(t *sampleTx) error {
		counts := t.countByOrigin()
		if t.index.Unlabeled > 0 {
			counts[pki.ID{}] = int(t.index.Unlabeled)
		}
		for _, id := range slices.SortedFunc(maps.Keys(counts), pki.ID.Compare) {
			origins = append(origins, Origin{id, counts[id]})
		}
		return nil
	})
	slices.SortStableFunc(origins, func(a, b Origin) int { return cmp.Compare(b.Count, a.Count) })
	return origins, err
}
