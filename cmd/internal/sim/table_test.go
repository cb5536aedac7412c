package sim

import (
	"reflect"
	"strings"
	"testing"
)

// narrow splits a wide section and repeats its first column. A section that it cannot split stays whole, even if
// it is too wide.
func TestNarrowKeepsEveryCell(t *testing.T) {
	long := strings.Repeat("x", 50) // one such cell fits in a line, but two do not
	checks := section{[]string{"CHECKS", "FAILED"}, [][]string{{"9", "1"}, {long + long}}}
	wide := section{[]string{"AT", "A", "B", "C"}, [][]string{{"1s", long, "b", long}}}
	got := narrow([]section{wide, checks}, false)
	want := []section{
		{[]string{"AT", "A", "B"}, [][]string{{"1s", long, "b"}}},
		{[]string{"AT", "C"}, [][]string{{"1s", long}}},
		checks,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
