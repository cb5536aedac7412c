package fanout_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// Each node answers with the two of its own points that are nearest to the question. Merged, these are the two nearest of all.
func ExampleMerge() {
	type point struct {
		Name     string
		Distance float64
	}
	r := fanout.Result{Answers: []fanout.Answer{ // as Node.Query returns it
		{Name: "alder", Body: []byte(`[{"Name":"a1","Distance":0.5},{"Name":"a2","Distance":0.9}]`)},
		{Name: "birch", Body: []byte(`[{"Name":"b1","Distance":0.1},{"Name":"b2","Distance":0.7}]`)},
		{Name: "cherry", Body: []byte(`[{"Name":"c1","Distance":0.8}]`)},
		{Name: "dogwood", Error: "the index is being built"},
	}}
	read := func(a fanout.Answer) (points []point, err error) {
		err = json.Unmarshal(a.Body, &points)
		return points, err
	}
	nearest := func(before, next []point) []point {
		both := slices.Concat(before, next)
		slices.SortFunc(both, func(a, b point) int { return cmp.Compare(a.Distance, b.Distance) })
		return both[:min(len(both), 2)]
	}
	points, merged, err := fanout.Merge(r, read, nearest)
	fmt.Println(points, "of", merged, "nodes")
	fmt.Println(err != nil) // one node answered with an error
	// Output:
	// [{b1 0.1} {a1 0.5}] of 3 nodes
	// true
}

// Merge combines the answers in order. It silently skips a node without a handler, and reports an answer that is an
// error or cannot be read.
func TestMerge(t *testing.T) {
	read := func(a fanout.Answer) (string, error) {
		_, err := strconv.Atoi(string(a.Body))
		return string(a.Body), err
	}
	join := func(before, next string) string { return before + " " + next }
	// resultOf returns a result with one answer per body. The bodies "unknown" and "error" stand for a node without a
	// handler and for a failed handler.
	resultOf := func(bodies ...string) (r fanout.Result) {
		for i, body := range bodies {
			a := fanout.Answer{ID: pki.ID{byte(i + 1)}, Name: fmt.Sprint("n", i), Body: []byte(body)}
			switch body {
			case "unknown":
				a.Unknown = true
			case "error":
				a.Error = "no\x1b[2J"
			}
			r.Answers = append(r.Answers, a)
		}
		return r
	}
	for _, c := range []struct {
		r      fanout.Result
		value  string
		merged int
		err    string
	}{
		{resultOf(), "", 0, ""},
		{resultOf("1"), "1", 1, ""},
		{resultOf("1", "2", "3"), "1 2 3", 3, ""},
		{resultOf("unknown", "2"), "2", 1, ""},
		{resultOf("x"), "", 0, fmt.Sprintf(`answer from "n0" (%s): strconv.Atoi: parsing "x": invalid syntax`, pki.ID{1}.Short())},
		{resultOf("1", "error", "3"), "1 3", 2, fmt.Sprintf(`answer from "n1" (%s): "no\x1b[2J"`, pki.ID{2}.Short())},
	} {
		value, merged, err := fanout.Merge(c.r, read, join)
		errText := ""
		if err != nil {
			errText = err.Error()
		}
		if value != c.value || merged != c.merged || errText != c.err {
			t.Errorf("got %q from %d answers, error %q; want %q from %d, error %q", value, merged, errText, c.value, c.merged, c.err)
		}
	}
}

// If one answer makes the caller's read or merge function panic, the other answers are still merged.
func TestMergeRecoversFromPanics(t *testing.T) {
	// The empty body of b makes read panic, and the "x" of c makes sum panic.
	r := fanout.Result{Answers: []fanout.Answer{{Name: "a", Body: []byte("1")}, {Name: "b"}, {Name: "c", Body: []byte("x")}, {Name: "d", Body: []byte("2")}}}
	read := func(a fanout.Answer) (byte, error) { return a.Body[0], nil }
	sum := func(before, next byte) byte {
		if next == 'x' {
			panic("no digit")
		}
		return before + next - '0'
	}
	value, merged, err := fanout.Merge(r, read, sum)
	if value != '3' || merged != 2 || err == nil || !strings.Contains(err.Error(), "index out of range") || !strings.Contains(err.Error(), "no digit") {
		t.Errorf("got %c from %d answers, error %v; want 3 from 2, and both panics in the error", value, merged, err)
	}
}
