package inspect

import (
	"fmt"
	"testing"
)

// The median is the middle value, or the mean of the two middle values.
func TestMedian(t *testing.T) {
	for want, sorted := range map[float64][]float64{3: {3}, 2.5: {2, 3}, 5: {1, 5, 100}, 2: {1, 1, 3, 9}} {
		if got := median(sorted); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("median of %v is %v, want %v", sorted, got, want)
		}
	}
}
