package dataset

import (
	"fmt"
	"strings"
	"testing"
)

// Each input has two interpretations. The warning names the option that selects the second.
func TestAmbiguousTables(t *testing.T) {
	for _, c := range []struct {
		text   string
		taken  string // the samples that are read by default
		option string // what the warning advises
		other  string // the samples that are read with that option
	}{
		{"gate 4\t5\t9\ngate 6\t8\t2\n", "[[5 9] [8 2]]", "--sep space", "[[4 5 9] [6 8 2]]"},
		{"a 0.5\t1.5\nb 2.5\t3.5\n", "[[0.5 1.5] [2.5 3.5]]", "--sep tab", "[[1.5] [3.5]]"},
		{"city,1990,2000\nRome,5,8\n", "[[1990 2000] [5 8]]", "--header", "[[5 8]]"},
		{"400,450,500\n0.5,1.5,1\n", "[[400 450 500] [0.5 1.5 1]]", "--header", "[[0.5 1.5 1]]"},
		{",0.05,0.5\nA,1.5,2\n", "[[0.05 0.5] [1.5 2]]", "--header", "[[1.5 2]]"},
		{"nm,400,410.5,433\nA,0.5,1,2\n", "[[400 410.5 433] [0.5 1 2]]", "--header", "[[0.5 1 2]]"},
		{"x;y\n2.500;7\n", "[[2.5 7]]", "--decimal comma", "[[2500 7]]"},
		{"0,1,2\n7,4,9\n", "[[7 4 9]]", "--no-header", "[[0 1 2] [7 4 9]]"},
		{"0\n0.5\n2\n", "[[0.5] [2]]", "--no-header", "[[0] [0.5] [2]]"},
		{"x\ty\n2,500\t7\n", "[[2.5 7]]", "--decimal point", "[[2500 7]]"},
		{"x;y\n2.500;7\n40;3\n", "[[2.5 7] [40 3]]", "--decimal comma", "[[2500 7] [40 3]]"},
		{"\"a\t0.5\nb\"\t1.5\nc\t2\n", "[[0.5] [1.5] [2]]", "--quoting csv", "[[1.5] [2]]"},
		{"\"a,0.5\nb\",1.5\nc,2\n", "[[1.5] [2]]", "--quoting none", "[[0.5] [1.5] [2]]"},
	} {
		got, r, err := read(c.text, Options{})
		if err != nil || fmt.Sprint(got) != c.taken || len(r.Warnings) != 1 || !strings.HasSuffix(r.Warnings[0], "use "+c.option) {
			t.Errorf("%q: got %v, warnings %q, %v; want %s and the advice %s", c.text, got, r.Warnings, err, c.taken, c.option)
			continue
		}
		o, _ := follow(Options{}, r.Warnings[0])
		if got, r, err := read(c.text, o); err != nil || r.Bad > 0 || fmt.Sprint(got) != c.other || r.Warnings != nil {
			t.Errorf("%q with %s: got %v, %+v, %v; want %s", c.text, c.option, got, r, err, c.other)
		}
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

// A header that has fewer names than the rows have cells causes a warning, unless it is a comment or the table has R's
// quoted row names. The values are the printed list of warnings.
func TestHeaderWithTooFewNames(t *testing.T) {
	for text, want := range map[string]string{
		"My data\n48 0.5 1\n17 2 3\n":          "[column 1 is skipped as row numbers; to load it, use --columns 1-3]",
		"x y\n\"48\" 0.5 1\n\"17\" 2 3\n":      "[]",
		"name x y\nroom 12 5 7\nroom 13 6 8\n": "[line 1 names 3 columns, but the rows have 4; if cells contain the separator, quote them, and otherwise use --columns 2-4]",
		"x,y\n1,5,2,5\n3,5,4,5\n":              "[line 1 names 2 columns, but the rows have 4; if cells contain the separator, quote them, and otherwise use --columns 1-4]",
		"# two words\n1.5 5 2 5\n3 5 4 5\n":    "[]",
		",x,y\n48,0.5,1\n17,2,3\n":             "[]",
	} {
		if _, r, err := read(text, Options{}); err != nil || fmt.Sprint(r.Warnings) != want {
			t.Errorf("%q: got warnings %q, %v; want %s", text, r.Warnings, err, want)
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
