package store

import "github.com/g2g-net/g2g/node/internal/signature"

// summaryBytes limits what one Pass reads for the summary of a share. Each sample counts as at least summarySample.
const (
	summaryBytes  = 4 << 20
	summarySample = 128
)

// A shareSummary sums the samples in a store's representative ranges.
//
// It starts over after any change, and grows by some ranges with each Pass. Those are a uniform selection too, so it
// is an unbiased estimate from the first Pass on. Subtracting the ranges that leave the share would accumulate rounding
// errors.
type shareSummary struct {
	sampleHash uint64   // of the store that it describes
	ranges     rangeSet // that it is going to cover
	next       uint64   // the first range that it has not read
	sum        signature.Sum
}

// published returns the summary to publish, given that of all stored samples. A partial store publishes the mean and
// the histogram of its share, but the count of all its samples, from which peers learn that it is full.
func (t *sampleTx) published(all signature.Sum) (signature.Sum, error) {
	ranges := t.representative()
	if ranges == nil {
		return all, nil
	}

	summary := &t.share().summary
	if summary.sampleHash != t.index.SampleHash || summary.ranges != *ranges {
		*summary = shareSummary{sampleHash: t.index.SampleHash, ranges: *ranges}
	}
	if err := summary.extend(t); err != nil {
		*summary = shareSummary{}
		return signature.Sum{}, err
	}
	if summary.sum.Count() == 0 {
		return all, nil
	}
	return summary.sum.Scaled(all.Count()), nil
}

// extend adds the next ranges to the sum. It leaves the verification of their hashes to the scan.
func (s *shareSummary) extend(t *sampleTx) (err error) {
	for size := 0; s.next < numRanges && size < summaryBytes && err == nil; s.next++ {
		if !s.ranges.has(s.next) {
			continue
		}
		t.eachInRange(s.next, func(key, value []byte) {
			size += max(len(value), summarySample)
			if len(value)%valueSize != 0 || s.sum.Add(decodeValues(value[8:])) != nil {
				err = damaged(bucketSamples, string(key), "invalid sample")
			}
		})
	}
	return err
}
