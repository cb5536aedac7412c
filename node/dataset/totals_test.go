package dataset

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// warningsOf reads a table that must be valid, and returns its warnings, one per line.
func warningsOf(t *testing.T, text string) string {
	t.Helper()
	_, r, err := read(text, Options{})
	if err != nil || r.Bad > 0 {
		t.Fatalf("%q: %v, %v", text, err, r.Faults)
	}
	return strings.Join(r.Warnings, "\n")
}

// A row that sums or averages the others causes a warning that names its line. The cases with an empty want only
// resemble such a row, and must cause no warning at all. The columns of plots add up to 8 and 111.
func TestRowsOfTotals(t *testing.T) {
	const header, plots = "plot,rain,yield\n", "north,1.5,20.25\nsouth,2.25,31.5\neast,0.75,18.5\nwest,3.5,40.75\n"
	for _, c := range []struct{ name, text, want string }{
		{"labeled", header + plots + "Total,8,111\n", "line 6 looks like a row of totals"},
		{"empty label", header + plots + ",8,111\n", "line 6 "},
		{"unknown label", header + plots + "Yhteensä,8,111\n", "line 6 "},
		{"no labels", "1.5,20.25\n2.25,31.5\n0.75,18.5\n8.5,1.75\n13,72\n", "line 5 "},
		{"whole numbers", "a,b\n12,40\n30,7\n25,33\n67,80\n", "line 5 "},
		{"rounded terms", "a,b\n10.33,20.67\n11.33,30.67\n15.33,7.67\n37,59\n", "line 5 "},
		{"decimal commas", "a;b\n1,5;20,25\n2,25;31,5\n0,75;18,5\n\n4,5;70,25\n", "line 6 "},
		{"average", header + plots + ",2,27.75\n", "line 6 "},
		{"rounded average", header + plots + "Average,2,28\n", "line 6 "},
		{"sum and average in one row", header + plots + ",8,27.75\n", "line 6 "},
		{"total and average", header + plots + "Sum,8,111\nMean,2,27.75\n", "line 6 looks like a row of totals or averages but is loaded as a sample (the first of 2 "},
		{"on top", header + "All plots,8,111\n" + plots, "line 2 "},
		{"subtotals", header + plots + "Subtotal,8,111\n" + plots + "Subtotal,8,111\nGrand Total,16,222\n", "(the first of 3 "},
		{"long", header + strings.Repeat(plots, 100) + ",800,11100\n", "line 402 "},

		{"plain", header + plots, ""},
		{"a grade", header + plots + "average,1.25,35.5\n", ""},
		{"a title", header + plots + "Total Recall,1.25,35.5\n", ""},
		{"small numbers", "1,2,0\n2,3,1\n3,1,1\n6,6,2\n", ""},
		{"constant", strings.Repeat("1.125,2.375\n", 9), ""},
		{"padding", "0.011,-0.021\n-0.012,0.022\n0.031,0.013\n-0.03,-0.014\n0,0\n", ""},
		{"vocabulary", "the" + strings.Repeat(" 0.5", 50) + "\ntotal" + strings.Repeat(" 0.25", 50) + "\n", ""},
	} {
		if got := warningsOf(t, c.text); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: warned %q, want %q", c.name, got, c.want)
		}
	}
}

// A column of spreadsheet serial dates (days since 1900) gets a warning, but other numbers of that size do not.
func TestSerialDates(t *testing.T) {
	for column, want := range map[string]bool{
		"measured 45355 45428 45481 45619":            true,
		"x 45619 45355 45481 45428":                   true,
		"x 45355.25 45355.5 45356.125 45357.75":       true,
		"born 27311 36002 31877":                      true,
		"day 3 17 9 28":                               false,
		"x 41000 42500 43250 44000":                   false,
		"x 37123 52881 44017 39555":                   false,
		"x 43120.55 42877.1 43305.72 43011.9":         false,
		"annual_salary 45355 45428 45481 45619":       false,
		"x 45355 45428 45481 45619 61002 12877 45001": false,
	} {
		// Each key is a column's name and values. The table has that column and a second one of fractions.
		cells := strings.Fields(column)
		got := warningsOf(t, cells[0]+",rain\n"+strings.Join(cells[1:], ",1.5\n")+",2.5\n")
		if strings.Contains(got, "column 1 ("+cells[0]+") looks like a date") != want {
			t.Errorf("%s: got warnings %q, want one about dates: %t", column, got, want)
		}
	}
}

// For each distribution of values, at most 1 in 500 random tables gets a warning about totals or spreadsheet dates. The
// tables have 1 to 4 columns and 4 to 23 rows.
func TestRandomTablesRarelyLookLikeSpreadsheets(t *testing.T) {
	const tables = 2000
	random := rand.New(rand.NewPCG(1, 2))
	for name, value := range map[string]func() float64{
		"normal":  func() float64 { return math.Round(1e3*random.NormFloat64()) / 1e3 },
		"lengths": func() float64 { return math.Round(50+8*random.NormFloat64()) / 10 },
		"ratings": func() float64 { return float64(1 + random.IntN(5)) },
		"counts":  func() float64 { return math.Floor(math.Exp(2*random.NormFloat64() - 2)) },
		"amounts": func() float64 { return math.Round(45_000 + 12_000*random.NormFloat64()) },
	} {
		warned := 0
		for range tables {
			var table totals
			columns := make([][]float64, 1+random.IntN(4))
			for range 4 + random.IntN(20) {
				var row tableRow
				for c := range columns {
					x := value()
					columns[c] = append(columns[c], x)
					row.sample = append(row.sample, float32(x))
				}
				table.add(row)
			}
			if table.warnings() != nil || slices.ContainsFunc(columns, func(v []float64) bool { return isSerialDates("", v) }) {
				warned++
			}
		}
		t.Logf("%s: %d of %d tables cause a warning", name, warned, tables)
		if warned > tables/500 {
			t.Fail()
		}
	}
}
