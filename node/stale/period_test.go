package stale

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// Members that use their declared interval unevenly must not delay the detection of other peers.
func TestDeclaredIntervalRaisesNoTolerance(t *testing.T) {
	d := NewDetector(Config{Period: time.Second})
	workers := []Age{{ID: pki.ID{1}, Period: 30 * time.Second}, {ID: pki.ID{2}, Period: 30 * time.Second}}
	for task := range 100 {
		length := time.Second
		if task%10 == 9 {
			length = 25 * time.Second
		}
		for _, worker := range workers {
			d.Completed(worker.ID, length)
		}
		d.Limit(workers)
	}
	if got := d.Limit(workers).Stretch; got != minTolerance {
		t.Errorf("the tolerance factor is %g, want %g", got, minTolerance)
	}
}
