package sim

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// An idleCost is the work done per node and second.
type idleCost struct{ turns, messages, bytes, allocated float64 }

// measureIdle lets a joined network settle, and measures what it does during the following period.
func measureIdle(t testing.TB, nodes int, settle, period time.Duration) idleCost {
	t.Helper()
	w, err := newWorld(plan(fmt.Sprintf("nodes %d\njoined\nlength 10m", nodes)), 1)
	if err != nil {
		t.Fatal(err)
	}
	w.run(settle)
	w.beginPhase("measured")
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	w.run(settle + period)
	runtime.ReadMemStats(&after)
	perNodeSecond := 1 / (float64(nodes) * period.Seconds())
	measured := w.currentPhase()
	return idleCost{
		turns:     perNodeSecond * float64(measured.turns),
		messages:  perNodeSecond * float64(measured.messages),
		bytes:     perNodeSecond * float64(measured.bytes),
		allocated: perNodeSecond * float64(after.TotalAlloc-before.TotalAlloc),
	}
}

// With four times as many nodes, which all fit in a view, each node does about as many steps and sends about as many
// messages. Bytes sent and allocated grow at most fourfold. Allocation is a proxy for CPU time, which is too noisy to
// test.
func TestCostGrowsNoFasterThanTheView(t *testing.T) {
	testenv.Long(t)
	const settle, period = 45 * time.Second, 5 * time.Second
	small, large := measureIdle(t, 40, settle, period), measureIdle(t, 160, settle, period)
	t.Logf("per node and second: %.1f with 40 nodes, %.1f with 160", small, large)
	for _, c := range []struct {
		what         string
		small, large float64
		maxGrowth    float64
	}{
		{"turns", small.turns, large.turns, 1.5},
		{"messages", small.messages, large.messages, 1.5},
		{"bytes", small.bytes, large.bytes, 4},
		{"allocated bytes", small.allocated, large.allocated, 4},
	} {
		if c.large > c.maxGrowth*c.small {
			t.Errorf("%s: %.1f with 40 nodes, %.1f with 160: more than %g times", c.what, c.small, c.large, c.maxGrowth)
		}
	}
}

// BenchmarkNode measures one simulated second of one node in a settled network, below and above the view's size limit.
// To profile it: go test ./node/sim -run - -bench Node -benchtime 1x -cpuprofile cpu.
func BenchmarkNode(b *testing.B) {
	for _, nodes := range []int{100, 300, 1000} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			w, err := newWorld(plan(fmt.Sprintf("nodes %d\njoined\nlength 24h", nodes)), 1)
			if err != nil {
				b.Fatal(err)
			}
			at := 20 * time.Second
			w.run(at)
			b.ResetTimer()
			for range b.N {
				at += time.Second
				w.run(at)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*nodes), "ns/node-second")
		})
	}
}
