package dataset

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestSkipsIncompleteRows(t *testing.T) {
	var fvecs []byte
	for _, row := range [][]float32{{0.5, 1}, {float32(math.NaN()), 2}, {1.5, 3}} {
		fvecs = binary.LittleEndian.AppendUint32(fvecs, 2)
		fvecs, _ = binary.Append(fvecs, binary.LittleEndian, row)
	}

	want := [][]float32{{0.5, 1}, {1.5, 3}}
	for text, incomplete := range map[string]int{
		"name\tx\ty\na b\t0.5\t1\nb\t\t2\nc\t2.5\t\n\t1.5\t3\n":            2,
		"x\ty\n0.5\t1\n\t2\n2.5\t\n1.5\t3\n":                               2,
		"x,y\n,2\n0.5,1\nNA,2\n2.5,nan\n1.5,3\n":                           3,
		`{"x":0.5,"y":1} {"x":null,"y":2} {"x":1} {"x":1.5,"y":3}`:         2,
		"t,v\na,\"[0.5, 1]\"\nb,\nc,\"[null, 1]\"\nd,[]\ne,\"[1.5, 3]\"\n": 3,
		string(fvecs): 1,
	} {
		_, r, err := read(text, Options{Name: "x.fvecs"})
		if err != nil || r.Bad != incomplete || r.Incomplete != incomplete {
			t.Errorf("%q: by default, got %+v (%v), want %d invalid rows that are incomplete", text, r, err, incomplete)
		}

		got, r, err := read(text, Options{Name: "x.fvecs", SkipIncomplete: true})
		if err != nil || r.Bad != 0 || r.Incomplete != incomplete || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %v and %+v (%v), want %v and %d skipped rows", text, got, r, err, want, incomplete)
		}
		if !slices.ContainsFunc(r.LeftOut, func(s string) bool { return strings.HasPrefix(s, "incomplete rows") }) {
			t.Errorf("%q: the skipped rows are not among %q", text, r.LeftOut)
		}
	}
}

func TestSkippingIncompleteRowsKeepsOtherErrors(t *testing.T) {
	for _, row := range []string{",oops", "inf,1", ",1e99", "1", "1,,3"} {
		_, r, err := read("x,y\n0.5,1\n1.5,2\n2.5,4\n"+row+"\n", Options{SkipIncomplete: true})
		if err != nil || r.Bad != 1 || r.Incomplete != 0 {
			t.Errorf("%q: got %+v (%v), want one invalid row", row, r, err)
		}
	}
}

// Wherever the cells of a table are empty, a value is loaded in its own column or not at all.
func TestEmptyCellsNeverShiftValues(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		separator := []string{"\t", ",", ";"}[random.IntN(3)]
		width := 3 + random.IntN(3)
		var text strings.Builder
		for row := range 2 + random.IntN(4) {
			cells := make([]string, width)
			for c := range cells {
				cells[c] = fmt.Sprintf("%d%d.5", c+1, row) // the tens name the column
			}
			if random.IntN(4) > 0 {
				cells[random.IntN(width)] = ""
			}
			text.WriteString(strings.Join(cells, separator) + "\n")
		}

		samples, r, err := read(text.String(), Options{SkipIncomplete: true})
		if err != nil || r.Bad > 0 {
			continue
		}
		for _, sample := range samples {
			for i, x := range sample {
				if int(x)/10 != int(samples[0][i])/10 {
					t.Fatalf("%q: got %v, which mixes columns", text.String(), samples)
				}
			}
		}
	}
}

// The empty cells after a title do not name columns of row numbers.
func TestIntegersBelowAPaddedTitle(t *testing.T) {
	got, _, err := read("a,,\nb,5,6\nc,8,9\n", Options{})
	if want := [][]float32{{5, 6}, {8, 9}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
