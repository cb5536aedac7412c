package store

import (
	"math/rand/v2"
	"slices"
)

// Draw returns n distinct random samples, or all if there are fewer, in the order of their hashes. A store that holds
// only a part of the network's samples draws from its share, which represents all origins equally. Other samples follow
// only if the share has fewer than n.
func (s *Samples) Draw(random *rand.Rand, n int) (drawn [][]float32, err error) {
	err = s.use("select random samples", func(*Dir) error {
		return s.read(func(t *sampleTx) (err error) {
			share := t.representative()
			if share == nil {
				drawn, err = t.draw(random, n, allRanges(), t.stat.Count)
				return err
			}

			inShare := 0
			t.eachInRanges(*share, func(_, _ []byte) { inShare++ })
			if drawn, err = t.draw(random, n, *share, inShare); err != nil {
				return err
			}
			others, err := t.draw(random, n-len(drawn), allRanges().minus(*share), max(0, t.stat.Count-inShare))
			drawn = append(drawn, others...)
			return err
		})
	})
	return drawn, err
}

// draw returns up to n of the count samples in some ranges.
func (t *sampleTx) draw(random *rand.Rand, n int, ranges rangeSet, count int) (samples [][]float32, err error) {
	if n <= 0 {
		return nil, nil
	}
	positions := random.Perm(count)[:min(n, count)]
	slices.Sort(positions)

	position := 0
	t.eachInRanges(ranges, func(key, value []byte) {
		if err == nil && len(samples) < len(positions) && position == positions[len(samples)] {
			var sample []float32
			sample, err = sampleOf(key, value)
			samples = append(samples, sample)
		}
		position++
	})
	if err != nil {
		return nil, err
	}
	return samples, nil
}

// eachInRanges calls f with the key and the stored value of each committed sample in some ranges, in the order of
// their keys.
func (t *sampleTx) eachInRanges(ranges rangeSet, f func(key, value []byte)) {
	for keyRange := range uint64(numRanges) {
		if ranges.has(keyRange) {
			t.s.steps.Add(1) // keeps the heartbeats going
			t.eachInRange(keyRange, f)
		}
	}
}
