package services

import (
	"math"
	"testing"

	"github.com/g2g-net/g2g/node/config"
)

func TestDefaultMemoryFollowsTheContainer(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		setting         config.Bytes
		standalone      bool
		container, want int64
	}{
		{0, true, math.MaxInt64, 1024 * mib},
		{0, true, 16384 * mib, 1024 * mib},
		{0, true, 128 * mib, 64 * mib},
		{1024 * mib, true, 128 * mib, 64 * mib},
		{0, true, 200_000_000, 95 * mib},
		{0, true, 32 * mib, minMemory},
		{0, false, 512 * mib, 128 * mib},
		{100 * mib, true, 128 * mib, 100 * mib},
		{4096 * mib, false, 512 * mib, 4096 * mib},
	} {
		if got := memoryFor(config.Proxy{Memory: c.setting}, c.standalone, c.container); got != c.want {
			t.Errorf("%+v: got %d, want %d", c, got, c.want)
		}
	}
}
