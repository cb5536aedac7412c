package store

import (
	"context"
	"errors"
	"slices"
	"time"

	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/g2g-net/g2g/node/internal/records"
)

// A load gives new labels to stored samples in two cases: it claims received ones, and it renumbers those that its
// manifest has no space for. The labels must change if and only if the load is decided. For a few, the deciding
// transaction does that. Too many would not fit in its memory, so the load stages them in bucketRelabels, and settle
// applies them in batches.

// A keptSample is a sample of the input that an earlier load added too.
type keptSample struct {
	keyRef
	serial uint64
}

// planRelabels finds the stored samples that need a new label.
func (l *Load) planRelabels() {
	l.relabeled = l.claimed
	if !l.opt.Replace {
		return
	}

	serials := make([]uint64, len(l.kept))
	for i, sample := range l.kept {
		serials[i] = sample.serial
	}
	l.retained = records.SerialSetOf(serials).Shrink(l.s.limits.setBytes)

	l.relabeled = slices.Clone(l.claimed)
	for _, sample := range l.kept {
		if !l.retained.Has(sample.serial) {
			l.relabeled = append(l.relabeled, sample.keyRef)
		}
	}
}

// defersRelabels reports whether the new labels are too many for one transaction.
func (l *Load) defersRelabels() bool { return len(l.relabeled) > l.s.limits.relabels }

// stageRelabels stores the new labels where they do not count yet, if they are deferred.
func (l *Load) stageRelabels(ctx context.Context) error {
	if !l.defersRelabels() {
		return nil
	}
	for batch := range slices.Chunk(l.relabeled, l.s.limits.batch) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := l.stageRelabelBatch(batch); err != nil {
			return inFile(err)
		}
	}
	return nil
}

func (l *Load) stageRelabelBatch(batch []keyRef) error {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.s.write("load", l.now, func(t *sampleTx) error {
		staged, err := t.CreateBucketIfNotExists([]byte(bucketRelabels))
		if err != nil {
			return err
		}
		staged.FillPercent = 1 // the keys mostly arrive in order
		for _, ref := range batch {
			l.s.steps.Add(1)
			if err := staged.Put(l.keys.at(ref.position)[:], l.labelOf(t, ref).append(nil)); err != nil {
				return err
			}
		}
		return nil
	})
}

// relabel applies the new labels in the deciding transaction, unless they are deferred.
func (l *Load) relabel(t *sampleTx) error {
	if l.defersRelabels() {
		return nil
	}
	for _, ref := range l.relabeled {
		l.s.steps.Add(1)
		key := l.keys.at(ref.position)[:]
		if err := errors.Join(t.replaceLabel(key, l.labelOf(t, ref)), t.unmarkReceived(key)); err != nil {
			return err
		}
	}
	return nil
}

// replaceLabel gives a stored sample a new label, whether or not it has one.
func (t *sampleTx) replaceLabel(key []byte, l label) error {
	if _, labeled := t.label(key); !labeled {
		t.index.Unlabeled--
	}
	return t.setLabel(key, l)
}

// applyRelabels applies the labels that a decided load has staged. It can be repeated after a crash, and must precede
// the sweep, which would delete the samples under their old labels.
func (s *Samples) applyRelabels(now time.Time) error {
	const what = "relabel samples"
	all := func(*sampleTx, []byte, []byte) (bool, error) { return true, nil }
	err := s.inBatches(what, now, bucketRelabels, all, func(t *sampleTx, key []byte) error {
		l, ok := parseLabel(t.bucket(bucketRelabels).Get(key))
		if !ok {
			return damaged(bucketRelabels, string(key), "invalid label")
		}
		return t.replaceLabel(key, l)
	})
	if err != nil {
		return err
	}

	// This bucket has another order, so a second pass writes each of its pages once instead of once per batch.
	isClaimed := func(t *sampleTx, k, _ []byte) (bool, error) { return t.bucket(bucketRelabels).Get(k[8:]) != nil, nil }
	err = s.inBatches(what, now, bucketReceived, isClaimed, func(t *sampleTx, k []byte) error { return t.unmarkReceived(k[8:]) })
	if err != nil {
		return err
	}
	return s.write(what, now, (*sampleTx).dropRelabels)
}

// dropRelabels deletes the staged labels, if there are any.
func (t *sampleTx) dropRelabels() error {
	if err := t.DeleteBucket([]byte(bucketRelabels)); !errors.Is(err, bbolterrors.ErrBucketNotFound) {
		return err
	}
	return nil
}
