package store

import (
	"encoding/binary"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/signature"
)

// If samples.db is lost or replaced by an older copy, peers may hold a manifest of this node that
// the file does not know. Its version shows whether it came before the node's latest change only if
// the clock was right both times, so the file also records which changes may be more recent.

// maxJitter limits the random part of a version, in microseconds.
const maxJitter = 1 << 20

// recentChanges describes the node's loads and deletions since it last started with a manifest that
// a peer had confirmed, or since it was restored.
type recentChanges struct {
	RestoredAt uint64 // the directory's latest restore when the record was written
	Restored   bool   // the record began with that restore, so its changes are certainly later
	Changed    bool   // there was a load or a deletion
	Replaced   bool   // one of them deleted all earlier samples
	Confirmed  bool   // a peer has the current manifest
}

// recentChanges reads the record of recent changes. The record starts afresh after a restore, and when this process
// finds that an earlier one had its manifest confirmed.
func (t *sampleTx) recentChanges() (c recentChanges, err error) {
	b, err := get(t.Tx, bucketMeta, keyRecent)
	if err != nil {
		return c, err
	}
	if _, err := binary.Decode(b, binary.BigEndian, &c); b != nil && err != nil {
		return c, damaged(bucketMeta, keyRecent, "%w", err)
	}
	if at := records.ManifestClock(t.s.dir.restoredAt); at != c.RestoredAt {
		return recentChanges{RestoredAt: at, Restored: at != 0}, nil
	}
	if c.Confirmed && !t.s.wroteRecent { // the file may be an old copy
		return recentChanges{RestoredAt: c.RestoredAt, Confirmed: true}, nil
	}
	return c, nil
}

// updateRecent applies update to the record of recent changes and stores the result.
func (t *sampleTx) updateRecent(update func(*recentChanges)) error {
	c, err := t.recentChanges()
	if err != nil {
		return err
	}
	update(&c)
	b, err := binary.Append(nil, binary.BigEndian, c)
	if err != nil {
		return err
	}
	t.OnCommit(func() { t.s.wroteRecent = true })
	return put(t.Tx, bucketMeta, keyRecent, b)
}

// signChange signs the manifest for a load or a deletion.
func (t *sampleTx) signChange(version uint64, live records.SerialSet, replaces bool) error {
	if !t.isInPlace() {
		return errDetached
	}
	if err := t.sign(version, live); err != nil {
		return err
	}
	return t.updateRecent(func(c *recentChanges) {
		c.Changed = true
		c.Replaced = c.Replaced || replaces
		c.Confirmed = false
	})
}

// confirm records that a peer has the node's current manifest. The caller holds s.mu. Errors are
// ignored, so that a node with a full disk still answers; the peer's next request tries again.
func (s *Samples) confirm(now time.Time) {
	var recent recentChanges
	if s.read(func(t *sampleTx) (err error) { recent, err = t.recentChanges(); return err }) == nil && !recent.Confirmed {
		_ = s.write("confirm manifest", now, func(t *sampleTx) error {
			return t.updateRecent(func(c *recentChanges) { c.Confirmed = true })
		})
	}
}

// nextVersion returns the first version or serial number for a change that follows the version previous. That is
// normally the current time. If the clock is far behind previous, nextVersion skips some numbers, because a lost copy
// of the file may have used those that directly follow.
func nextVersion(previous uint64, now time.Time) uint64 {
	if clock := records.ManifestClock(now); previous < clock+maxJitter {
		return max(previous+1, clock)
	}
	return jittered(previous, now)
}

// jittered returns a number that exceeds previous by 1 to maxJitter. The amount is a hash of the time.
func jittered(previous uint64, now time.Time) uint64 {
	return previous + 1 + signature.Mix(records.ManifestClock(now))%maxJitter
}

// acceptOwnManifest handles a newer manifest of this node. It overrides a purge, and keeps the
// samples of recent loads. Otherwise the node catches up with the changes that the file has missed.
//
// If the order of two changes is unknown, it merges them, because a sample that returns can be deleted again but a
// lost one may be gone. A deletion wins outright only after g2g restore: in a copy of the directory, it could be
// older than the lost load.
func (t *sampleTx) acceptOwnManifest(now time.Time, held, m records.Manifest, took *Accepted) error {
	recent, err := t.recentChanges()
	version := jittered(m.Version, now)
	switch {
	case err != nil:
		return err
	case m.Purge && len(held.Live) > 0:
		took.Overrode = true
		return t.sign(version, held.Live.With(records.SerialRun{From: held.Version, To: version}))
	case m.Purge: // the node has no samples to defend, so it stores the purge
	case recent.Replaced && recent.Restored: // the replacement is certainly later than m
		return t.sign(version, held.Live)
	case recent.Changed: // the order is unknown, so the samples of both manifests stay
		took.Merged = true
		if len(held.Live.Minus(m.Live)) > 0 {
			return t.sign(version, held.Live.Union(m.Live))
		}
	default: // the file has only missed changes, so m wins
		took.Dropped += len(t.ownSamples(held.Live.Minus(m.Live)))
	}
	return t.setManifest(m)
}
