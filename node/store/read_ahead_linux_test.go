package store

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// The advice reaches the memory map, and single lookups do not read ahead afterward.
func TestReadAheadEndsWithTheScan(t *testing.T) {
	s := storeWithSamples(t, 1, 10)
	testutil.NoError(t, s.read(func(tx *sampleTx) error {
		isRandom := func() bool {
			mappings, err := os.ReadFile("/proc/self/smaps")
			testutil.NoError(t, err)
			_, rest, _ := strings.Cut(string(mappings), fmt.Sprintf("\n%08x-", tx.DB().Info().Data))
			_, rest, _ = strings.Cut(rest, "VmFlags:")
			flags, _, _ := strings.Cut(rest, "\n")
			return slices.Contains(strings.Fields(flags), "rr")
		}
		if !isRandom() {
			t.Skip("the kernel does not report bbolt's advice")
		}

		stop := readAhead(tx.Tx)
		if isRandom() {
			t.Error("the map is still read at random during a scan")
		}
		stop()
		if !isRandom() {
			t.Error("the map is still read ahead after a scan")
		}
		return nil
	}))
}
