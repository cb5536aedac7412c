package liveness

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Members that use their declared interval unevenly must not delay the detection of other peers.
func TestDeclaredIntervalRaisesNoTolerance(t *testing.T) {
	d := NewStaleness(StalenessConfig{Period: time.Second})
	workers := []HeartbeatAge{{ID: pki.ID{1}, Period: 30 * time.Second}, {ID: pki.ID{2}, Period: 30 * time.Second}}
	// Two workers declare 30 s. Most of their tasks take 1 s, but every tenth takes 25 s.
	for task := range 100 {
		length := time.Second
		if task%10 == 9 {
			length = 25 * time.Second
		}
		for _, worker := range workers {
			d.Completed(worker.ID, length)
		}
		d.Limit(workers) // records the declared intervals
	}
	if got := d.Limit(workers).Stretch; got != minTolerance {
		t.Errorf("the tolerance factor is %g, want %g", got, minTolerance)
	}
}
