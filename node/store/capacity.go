package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"go.etcd.io/bbolt"
)

// The schema versions of samples.db. Their layout is the same, but schema 1 holds at most MaxSamples samples. Every write
// sets samplesSchema.
const (
	oldestSamplesSchema = 1
	samplesSchema       = 2
)

// SetCapacity sets how many samples the store holds at most, up to MaxCapacity. Zero selects MaxSamples. It does not
// block, and deletes nothing: see [Samples.Trim].
func (s *Samples) SetCapacity(samples int) {
	s.configured.Store(int64(cmp.Or(min(max(samples, 0), MaxCapacity), MaxSamples)))
}

// SavedCapacity returns the capacity that was set when the samples last changed, or 0 if it is unknown. It is for a
// process that cannot tell how the node is configured.
func (s *Samples) SavedCapacity() (samples int, err error) {
	err = s.use("read capacity", func(d *Dir) error {
		return d.view(func(tx *bbolt.Tx) error {
			saved, err := number(tx, keyCapacity)
			samples = int(min(saved, MaxCapacity))
			return err
		})
	})
	return samples, err
}

// saveCapacity stores the capacity, if one was set.
func (t *sampleTx) saveCapacity() error {
	if t.s.configured.Load() == 0 {
		return nil
	}
	return t.setNumber(keyCapacity, uint64(t.capacity)) //nolint:gosec // positive
}

// Capacity returns how many samples the store holds at most.
func (s *Samples) Capacity() int { return cmp.Or(int(s.configured.Load()), s.limits.samples) }

// Usage describes how a store uses its capacity.
type Usage struct {
	Count    int
	Received int
	Partial  bool // the store has dropped or declined samples for lack of capacity
}

// Usage returns the usage as of the last Pass or change. It does not block.
func (s *Samples) Usage() Usage {
	if usage := s.usage.Load(); usage != nil {
		return *usage
	}
	return Usage{}
}

func (t *sampleTx) publishUsage() {
	t.s.usage.Store(&Usage{Count: t.stat.Count, Received: t.stat.Received, Partial: t.partial()})
}

// Trim drops received samples until the store is within its capacity, and returns how many it dropped. It keeps the
// node's own samples, and those that may be the last copy, so the store can remain larger.
func (s *Samples) Trim(ctx context.Context, now time.Time) (dropped int, err error) {
	// Each batch takes the lock again, so that peers are answered in between.
	for ctx.Err() == nil {
		var n int
		err := s.change("trim data", now, func() (err error) {
			n, err = s.trimBatch(now)
			return err
		})
		if err != nil || n == 0 {
			return dropped, err
		}
		dropped += n
	}
	return dropped, ctx.Err()
}

// trimBatch drops one batch of samples. It writes only if there is any to drop. The caller holds s.mu.
func (s *Samples) trimBatch(now time.Time) (dropped int, err error) {
	var excess int
	err = s.read(func(t *sampleTx) error {
		if t.stat.Count > t.capacity && t.nextVictim(minWitnesses) != nil {
			excess = t.stat.Count - t.capacity
		}
		return nil
	})
	if err != nil || excess == 0 {
		return 0, err
	}

	err = s.write("trim data", now, func(t *sampleTx) (err error) {
		dropped, err = t.evict(min(excess, s.batchSize(t.stat.Dimension)), minWitnesses)
		return err
	})
	return dropped, err
}

// saveSchema stores the current schema version.
func (t *sampleTx) saveSchema() error {
	return put(t.Tx, bucketMeta, keySchema, binary.BigEndian.AppendUint32(nil, samplesSchema))
}
