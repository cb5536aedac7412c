package proxy

import (
	"fmt"
	"net"
	"runtime"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// BenchmarkMemberListeners reports the heap and the stacks that the most listeners of one forward hold.
func BenchmarkMemberListeners(b *testing.B) {
	holders := sockets.Holders{}
	for i := range sockets.MaxMemberListeners {
		id := testutil.Identity(fmt.Sprint(i)).ID()
		holders[id] = sockets.Holder{ID: id}
	}
	inUse := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapInuse + stats.StackInuse)
	}

	most := 0.0 // later rounds reuse the stacks of the first
	for b.Loop() {
		before := inUse()
		first := testutil.Must(sockets.ReservePort("0", net.Listen))
		m := newMemberPorts("members:0", first, ForwardsConfig{Listen: net.Listen, Handover: new(sockets.Handover)})
		if !m.assign(config.Rule{}, holders) {
			b.Fatal("an address could not be bound")
		}
		most = max(most, inUse()-before)
		_ = m.listeners.Close()
	}
	b.ReportMetric(most/1e6, "MB")
}
