package store

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/internal/signature"
)

// scan is the progress of the incremental check of all samples. Changes update its sums instead of restarting it, so
// that it finishes however often the samples change.
type scan struct {
	next   []byte        // the key at which to continue; nil at the start
	sum    signature.Sum // of the samples before that key
	staged signature.Sum // of those before that key that belong to a load in progress, and do not count yet
}

func (p scan) clone() scan { return scan{next: p.next, sum: p.sum.Clone(), staged: p.staged.Clone()} }

// passed reports whether the scan is beyond a key.
func (p *scan) passed(key []byte) bool { return bytes.Compare(key, p.next) < 0 }

// stage records a new sample of a load in progress, unless the scan is still going to read it.
func (p *scan) stage(key []byte, sample []float32) error {
	if !p.passed(key) {
		return nil
	}
	return p.staged.Add(sample)
}

// step verifies the next batch of samples and adds them to the sums. It reports whether it has read the last one.
func (p *scan) step(t *sampleTx) (finished bool, err error) {
	c := t.bucket(bucketSamples).Cursor()
	read, size := 0, 0
	k, v := c.Seek(p.next)
	for ; k != nil && read < t.s.limits.scanned && size < passBytes; k, v = c.Next() {
		sample, err := sampleOf(k, v)
		if err != nil {
			return false, err
		}
		sum := &p.sum
		if !committed(v, t.load) {
			sum = &p.staged
		}
		if err := sum.Add(sample); err != nil {
			return false, damaged(bucketSamples, string(k), "%w", err)
		}
		read++
		size += len(v)
	}
	p.next = bytes.Clone(k) // k is valid only during the transaction
	return k == nil, nil
}

// verifyNext takes one step of the scan, and returns the summary of all samples. After the last sample, it compares
// the scan's sum with the stored one, and starts the next scan.
func (t *sampleTx) verifyNext() (signature.Sum, error) {
	finished, err := t.s.scan.step(t)
	if err != nil || !finished {
		return t.stat.Sum, err
	}
	recomputed := t.s.scan.sum
	t.s.scan = scan{}
	if !recomputed.SameSamples(t.stat.Sum) {
		return signature.Sum{}, fmt.Errorf("%w: the %d stored samples do not match the saved summary of %d samples",
			ErrDamaged, recomputed.Count(), t.stat.Count)
	}
	t.s.suspect.Store(!t.isInPlace())
	if slices.Equal(recomputed.Signature().Mean, t.stat.Sum.Signature().Mean) {
		return t.stat.Sum, nil
	}
	// The stored sum depends on the order of all changes: subtracting a huge value does not restore the digits that
	// adding it rounded away. An undisturbed scan adds in the order of the keys, so it gives the same result on every
	// node. The correction is stored later, because a heartbeat must not wait for the disk. A repair takes up to two
	// complete scans, which is 200 heartbeats for a full store, and more if its samples have over 64 dimensions.
	t.s.corrected = &recomputed
	return recomputed, nil
}
