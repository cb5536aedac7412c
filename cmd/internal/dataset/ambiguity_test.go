package dataset

import (
	"fmt"
	"strings"
	"testing"
)

// Each input has two readings, and is refused. The options in the hint select them, in this order.
func TestAmbiguousTables(t *testing.T) {
	for text, want := range map[string]string{
		"gate 4\t5\t9\ngate 6\t8\t2\n":     "[[[5 9] [8 2]] [[4 5 9] [6 8 2]]]",
		"a 0.5\t1.5\nb 2.5\t3.5\n":         "[[[0.5 1.5] [2.5 3.5]] [[1.5] [3.5]]]",
		"city,1990,2000\nRome,5,8\n":       "[[[5 8]] [[1990 2000] [5 8]]]",
		"400,450,500\n0.5,1.5,1\n":         "[[[0.5 1.5 1]] [[400 450 500] [0.5 1.5 1]]]",
		",0.05,0.5\nA,1.5,2\n":             "[[[1.5 2]] [[0.05 0.5] [1.5 2]]]",
		"nm,400,410.5,433\nA,0.5,1,2\n":    "[[[0.5 1 2]] [[400 410.5 433] [0.5 1 2]]]",
		"0,1,2\n7,4,9\n":                   "[[[7 4 9]] [[0 1 2] [7 4 9]]]",
		"0\n0.5\n2\n":                      "[[[0.5] [2]] [[0] [0.5] [2]]]",
		"x;y\n2.500;7\n":                   "[[[2.5 7]] [[2500 7]]]",
		"x\ty\n2,500\t7\n":                 "[[[2.5 7]] [[2500 7]]]",
		"x;y\n2.500;7\n40;3\n":             "[[[2.5 7] [40 3]] [[2500 7] [40 3]]]",
		"\"a\t0.5\nb\"\t1.5\nc\t2\n":       "[[[1.5] [2]] [[0.5] [1.5] [2]]]",
		"\"a,0.5\nb\",1.5\nc,2\n":          "[[[1.5] [2]] [[0.5] [1.5] [2]]]",
		"My data\n48 0.5 1\n17 2 3\n":      "[[[0.5 1] [2 3]] [[48 0.5 1] [17 2 3]]]",
		"1 2\n7 0.5 1\n4 2 3\n":            "[[[0.5 1] [2 3]] [[7 0.5 1] [4 2 3]]]",
		"x,y,place\n0.5,1,\"52.5,13.4\"\n": "[[[52.5 13.4]] [[0.5 1]]]",

		// The second reading of these needs a change to the input.
		"sep=,\n0,1,2\n0.5,1.5,2.5\n":                "[[[0 1 2] [0.5 1.5 2.5]]]",
		"Title\ncity,1990,2000\nRome,5,8\n":          "[[[1990 2000] [5 8]]]",
		"name x y\nroom 12 5 7\nroom 13 6 8\n":       "[[[12 5 7] [13 6 8]]]",
		"name x\nversion 1.5 0.5\nversion 2.5 7.5\n": "[[[1.5 0.5] [2.5 7.5]]]",
		"x,y\n1,5,2,5\n3,5,4,5\n":                    "[[[1 5 2 5] [3 5 4 5]]]",
		withCells("", ""):                            "[[[5] [7]]]",
	} {
		_, _, err := read(text, Options{})
		if got := fmt.Sprint(readings(text, Options{})); err == nil || got != want {
			t.Errorf("%q: got the error %v and the readings %s; want a refusal and %s", text, err, got, want)
		}
	}
}

func TestConsecutivePairInASmallTableIsASample(t *testing.T) {
	expectSamples(t, "pair", "4,5\n5,6.5\n", Options{}, [][]float32{{4, 5}, {5, 6.5}})
}

// One number settles what the comma means, even after the records from which the layout is detected.
func TestLaterRowShowsDecimalSeparator(t *testing.T) {
	got, _, err := read("x;y\n"+strings.Repeat("1,250;7\n", sniffRecords)+"0,5;7\n", Options{})
	if err != nil || got[0][0] != 1.25 {
		t.Errorf("got the error %v, want samples that start with 1.25", err)
	}
}

// Each input holds the same two samples, in a form that resembles an ambiguous one but has only one plausible reading.
func TestUnambiguousTablesHaveNoWarning(t *testing.T) {
	for text, o := range map[string]Options{
		"gate 4\t0.5\t1\ngate 6\t1500\t2.5\n":         {},
		"Data of 2024\nx\ty\n0.5\t1\n1500\t2.5\n":     {},
		"Report,,\na;0,5;1,0\nb;1500,0;2,5\n":         {},
		"Report, by me, final\n0,5;1,0\n1500,0;2,5\n": {},
		"a;b;c;0,5;1\nd;e;f;1500;2,5\n":               {},
		"0,500 1,000\n1500,000 2,500\n":               {},
		"a\t\t0.5\t1\nlonger\t1500\t2.5\n":            {},
		"5\" nail,0.5,1\n\"big\" one,1500,2.5\n":      {},
		"\"open\t0.5\t1\nclosed\t1500\t2.5\n":         {},
		"\"a;1;b\",0.5,1\n\"c;2;d\",1500,2.5\n":       {},
		"0.5\t\"a\nb\"\t1\n1500\tc\t2.5\n":            {},
		"a\t0.5\t1\nb\t1,500.0\t2.5\n":                {Decimal: DecimalPoint},
		"\"0,5\",1\n\"1.500,0\",\"2,5\"\n":            {Decimal: DecimalComma},
		"x,y\n0.5,1\n1500,2.5\n":                      {Order: []string{"X", "z"}},
	} {
		if got, r, err := read(text, o); err != nil || r.Bad > 0 || fmt.Sprint(got) != "[[0.5 1] [1500 2.5]]" || r.Warnings != nil {
			t.Errorf("%q: got %v, %+v, %v; want [[0.5 1] [1500 2.5]] without warnings", text, got, r, err)
		}
	}
}

// A damaged table is reported with a bad row. It must not pass for a valid table with another separator or other
// quoting.
func TestDamagedTablesAreErrors(t *testing.T) {
	for text, want := range map[string]string{
		"a;1,5;2,5\nb;x;2,5;3,5\nc;1,5;2,5\n":   "4 columns, but other rows have 3",
		"a\t1,234.5\nb\t2,345.5\n":              "is not a number",
		"a;1.200;3,5\nb;15.300;4,5\n":           "for thousands separators",
		"a,\"1,5\",2\nb,\"2,5\",3\n":            "for decimal commas",
		"0.5\t1\ta b\n0.5\t1\ta b\n1.5\t2\t\"b": "unterminated quoted field",
	} {
		if _, r, err := read(text, Options{}); err != nil || r.Bad == 0 || !strings.Contains(r.Faults[0].Why, want) {
			t.Errorf("%q: got %+v, %v; want a bad row with %q", text, r, err, want)
		}
	}
}

// A header may have fewer names than the rows have cells if it is a comment or a title, if the rows end in a separator, or if
// the table has R's quoted row names.
func TestHeaderWithTooFewNames(t *testing.T) {
	for _, text := range []string{
		"x y\n\"48\" 0.5 1\n\"17\" 2 3\n",
		"# two words\n1.5 5 2 5\n3 5 4 5\n",
		",x,y\n48,0.5,1\n17,2,3\n",
		"x,y\n0.5,1,\n2,3,\n",
		"My vectors\nthe 0.5 1.5 2.5\nof 1.5 0.5 3.5\n",
	} {
		if _, r, err := read(text, Options{}); err != nil || r.Bad > 0 || r.Warnings != nil {
			t.Errorf("%q: got %+v, %v; want samples without warnings", text, r, err)
		}
	}
}

// The stored samples have the columns x, y and z. An input with the same names is rearranged to match. One that shares
// only some names keeps its order, with a warning if a shared name has moved. The values are the start of the printed
// samples and warnings.
func TestColumnsAreMatchedByName(t *testing.T) {
	for text, want := range map[string]string{
		"Z,x,y\n3,1,2\n": "[[1 2 3]] [the columns are loaded in the order 2-3,1",
		"y,x,w\n2,1,3\n": "[[2 1 3]] [column 2 (x) has another position",
		"x,y,w\n1,2,3\n": "[[1 2 3]] []",
	} {
		got, r, err := read(text, Options{Order: []string{"x", "y", "z"}})
		if err != nil || !strings.HasPrefix(fmt.Sprint(got, r.Warnings), want) {
			t.Errorf("%q: got %v, %q, %v; want the prefix %s", text, got, r.Warnings, err, want)
		}
	}
}
