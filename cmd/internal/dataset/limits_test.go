package dataset

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The generator of the page of limits cannot import this package, so it repeats these values.
func TestLimitsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{
		fmt.Sprintf("| Size of one record in an input file, including labels | %d MiB |", MaxRecord>>20),
		fmt.Sprintf("| Size of a table row whose quoted cells span several lines | %d MiB |", 4*MaxRecord>>20),
		fmt.Sprintf("| Input between two samples, or after an invalid record | %d MiB |", MaxGap>>20),
		fmt.Sprintf("| Lines between two samples, or after an invalid record | %d |", MaxGapLines),
	} {
		if !strings.Contains(string(page), row) {
			t.Errorf("the page of limits lacks the row %q", row)
		}
	}
}
