package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"
)

// Tombstones delete the copies that have no label, which a store can hold since releases 0.1 and 0.2.
// A sample's version is odd while it exists and even once it is deleted. The higher version wins.

const lastVersion = math.MaxUint16

// The priority of a tombstone is the first byte of its key in bucketQueue. The lower one is
// forgotten first, so that tombstones echoed by a peer cannot displace those still to be delivered.
const (
	priorityRelayed = iota // the node did not have the sample
	priorityApplied        // the node deleted the sample
)

// dayOf returns the number of days since 1970.
func dayOf(now time.Time) uint32 { return uint32(max(0, now.Unix()) / (24 * 60 * 60)) } //nolint:gosec // until the year 11,761,191

// parseVersion decodes a value of bucketVersions. It returns 0 for a missing one.
func parseVersion(v []byte) (version uint16, day uint32) {
	if len(v) != 6 {
		return 0, 0
	}
	return binary.BigEndian.Uint16(v), binary.BigEndian.Uint32(v[2:])
}

func isTombstone(version uint16) bool { return version > 0 && version%2 == 0 }

// version returns the latest known version of a sample, or 0.
func (t *sampleTx) version(key []byte) uint16 {
	version, _ := parseVersion(t.bucket(bucketVersions).Get(key))
	if t.holds(key) {
		version |= 1 // loading a deleted sample again does not rewrite its entry
	}
	return version
}

// setVersion stores the version of a sample and the day of its deletion, and updates the count of tombstones. Version
// 1 is the default, so setting it deletes the entry.
func (t *sampleTx) setVersion(key []byte, version uint16, day uint32) error {
	versions := t.bucket(bucketVersions)
	if before, _ := parseVersion(versions.Get(key)); isTombstone(before) {
		t.deletions--
	}
	if isTombstone(version) {
		t.deletions++
	}
	if version == 1 {
		return versions.Delete(key)
	}
	return versions.Put(key, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(nil, version), day))
}

// raiseVersion gives a stored sample at least the given version, which must be odd.
func (t *sampleTx) raiseVersion(key []byte, version uint16) error {
	before, _ := parseVersion(t.bucket(bucketVersions).Get(key))
	if before == 0 && version == 1 { // nearly every sample has the default
		return nil
	}
	return t.setVersion(key, max(version, before|1), 0)
}

// delete removes a sample and leaves a tombstone.
func (t *sampleTx) delete(key []byte) error {
	version := t.version(key)
	if err := t.remove(key); err != nil || version == lastVersion {
		return err
	}
	return t.addTombstone(key, version+1, t.day, priorityApplied)
}

func (t *sampleTx) addTombstone(key []byte, version uint16, day uint32, priority byte) error {
	if err := t.setVersion(key, version, day); err != nil {
		return err
	}
	return t.enqueue(key, version, priority)
}

// enqueue appends a tombstone to the part of the queue for its priority.
func (t *sampleTx) enqueue(key []byte, version uint16, priority byte) error {
	queue := t.bucket(bucketQueue)
	queue.FillPercent = 1 // entries are only appended
	n, err := queue.NextSequence()
	if err != nil {
		return err
	}
	t.index.Queued++
	return queue.Put(binary.BigEndian.AppendUint64([]byte{priority}, n), append(binary.BigEndian.AppendUint16(nil, version), key...))
}

// trimTombstones forgets the tombstones at the head of the queue until it is within its limit.
func (t *sampleTx) trimTombstones() error {
	if !t.indexed {
		return nil
	}

	var entries [][2][]byte // key and value, collected first because deleting would disturb the cursor
	c := t.bucket(bucketQueue).Cursor()
	for k, v := c.First(); k != nil && t.index.Queued > int64(t.s.limits.tombstones); k, v = c.Next() {
		if len(v) <= 2 {
			return damaged(bucketQueue, string(k), "value is %d bytes long", len(v))
		}
		entries = append(entries, [2][]byte{bytes.Clone(k), bytes.Clone(v)})
		t.index.Queued--
	}

	for _, e := range entries {
		if err := t.bucket(bucketQueue).Delete(e[0]); err != nil {
			return err
		}

		key, queued := e[1][2:], binary.BigEndian.Uint16(e[1])
		// The queue entry is obsolete if the sample has had another version since.
		if stored, _ := parseVersion(t.bucket(bucketVersions).Get(key)); stored != queued {
			continue
		}
		// A sample that was loaded again keeps its version.
		if err := t.setVersion(key, t.versionIfHeld(key), 0); err != nil {
			return err
		}
	}
	return nil
}

// versionIfHeld returns the version of a stored sample, or the default version 1 if the sample is not stored.
func (t *sampleTx) versionIfHeld(key []byte) uint16 {
	if t.holds(key) {
		return t.version(key)
	}
	return 1
}

// rebuildQueue queues all tombstones in the order of their dates.
func (t *sampleTx) rebuildQueue() error {
	if err := clearBucket(t.Tx, bucketQueue); err != nil {
		return err
	}
	var all []entry
	c := t.bucket(bucketVersions).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if version, day := parseVersion(v); isTombstone(version) {
			all = append(all, entry{key: k, version: version, day: day})
		}
	}
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.day, b.day) })
	t.deletions = uint64(len(all))
	for _, e := range all {
		if err := t.enqueue(e.key, e.version, priorityApplied); err != nil {
			return err
		}
	}
	return nil
}

// acceptTombstone applies a peer's tombstone and reports whether a sample changed. A sample that
// was loaded here stays and gets the next version. Only a manifest deletes other labeled samples.
func (t *sampleTx) acceptTombstone(e entry) (changed bool, err error) {
	if e.version <= t.version(e.key) {
		return false, nil
	}
	day := min(e.day, t.day)
	_, labeled := t.label(e.key)
	switch {
	// A tombstone that would only be relayed must not displace others from a full queue.
	case !t.holds(e.key) && t.index.Queued >= int64(t.s.limits.tombstones):
		return false, nil
	case !t.holds(e.key):
		return false, t.addTombstone(e.key, e.version, day, priorityRelayed)
	case !t.isReceived(e.key):
		return true, t.setVersion(e.key, e.version+1, 0)
	case labeled:
		return false, nil
	}
	if err := t.remove(e.key); err != nil {
		return false, err
	}
	return true, t.addTombstone(e.key, e.version, day, priorityApplied)
}
