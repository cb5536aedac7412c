package store

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// A spool returns each sample, whether it reads a part at once or one sample at a time.
func TestSpoolReturnsSamplesOfAnySize(t *testing.T) {
	const count, batchSize = 100, 30 // the last ten stay in memory
	dir := storeWithSamples(t, 1, 1).dir
	for _, size := range []int{smallSample, smallSample + valueSize} {
		valuesOf := func(position int) []byte { return bytes.Repeat([]byte{byte(position)}, size) }
		key := &sampleHash{} // puts all into one part
		s := newSpool(dir)
		for position := range count {
			testutil.NoError(t, s.add(key, valuesOf(position), batchSize))
		}

		got := make([]byte, size)
		for _, position := range rand.New(rand.NewPCG(1, 2)).Perm(count) {
			testutil.NoError(t, s.take(key, uint32(position), got))
			if !bytes.Equal(got, valuesOf(position)) {
				t.Errorf("size %d: sample %d has other values, which begin with %d", size, position, got[0])
			}
		}
		s.close()
	}
}
