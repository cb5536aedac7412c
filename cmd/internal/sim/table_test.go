package sim

import (
	"reflect"
	"strings"
	"testing"
)

func TestNarrowKeepsEveryCell(t *testing.T) {
	long := strings.Repeat("x", 50)
	checks := section{[]string{"CHECKS", "FAILED"}, [][]string{{"9", "1"}, {long + long}}}
	got := narrow([]section{{[]string{"AT", "A", "B", "C"}, [][]string{{"1s", long, "b", long}}}, checks}, false)
	want := []section{
		{[]string{"AT", "A", "B"}, [][]string{{"1s", long, "b"}}},
		{[]string{"AT", "C"}, [][]string{{"1s", long}}},
		checks,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
