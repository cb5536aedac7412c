package services

import (
	"math"
	"testing"

	"github.com/g2g-net/g2g/node/config"
)

// The default of proxy.memory, 1024 MiB, is lowered to fit the container's limit. Any other setting is kept.
func TestDefaultMemoryFollowsTheContainer(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		setting         config.Bytes
		standalone      bool
		container, want int64
	}{
		{0, true, math.MaxInt64, 1024 * mib},       // no limit
		{0, true, 16384 * mib, 1024 * mib},         // a large limit does not raise the default
		{0, true, 128 * mib, 64 * mib},             // half of the limit
		{1024 * mib, true, 128 * mib, 64 * mib},    // a setting that equals the default counts as the default
		{0, true, 200_000_000, 95 * mib},           // rounded down to whole MiB
		{0, true, 32 * mib, minMemory},             // half would be below the minimum
		{0, false, 512 * mib, 128 * mib},           // a quarter for an embedded node
		{100 * mib, true, 128 * mib, 100 * mib},    // a setting is kept
		{4096 * mib, false, 512 * mib, 4096 * mib}, // even above the limit
	} {
		if got := memoryFor(config.Proxy{Memory: c.setting}, c.standalone, c.container); got != c.want {
			t.Errorf("%+v: got %d, want %d", c, got, c.want)
		}
	}
}
