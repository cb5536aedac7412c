package dataset

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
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

const plotHeader, plots = "plot,rain,yield\n", "north,1.5,20.25\nsouth,2.25,31.5\neast,0.75,18.5\nwest,3.5,40.75\n"

// totalsOutcome reads a table, and returns its number of samples and what the report says about totals.
func totalsOutcome(text string, o Options) string {
	got, r, err := read(text, o)
	if err != nil {
		return err.Error()
	}
	notes := slices.DeleteFunc(slices.Concat(r.LeftOut, r.Warnings), func(s string) bool { return !strings.Contains(s, "totals") })
	return fmt.Sprint(len(got), notes)
}

// A row is skipped if its label and its values both say that it summarizes others. With one of these signs, the table is
// refused. The columns of plots add up to 8 and 111.
func TestRowsOfTotals(t *testing.T) {
	const (
		table     = plotHeader + plots
		skipped   = "4 [totals or averages in line 6]"
		refused   = "cannot tell whether line 6 is a sample or a row of totals"
		loaded    = "5 []"
		unlabeled = "cannot tell whether line 5 "
	)
	many := strings.Repeat(plots, maxHeld/len(plots)/2)
	for _, c := range []struct{ name, text, want string }{
		{"labeled", table + "Total,8,111\n", skipped},
		{"rounded average", table + "Average,2,28\n", skipped},
		{"sum and average in one row", table + "total:,8,27.75\n", skipped},
		{"two rows", "k,x,y\na,1,2\nb,3,4\nTotal,4,6\n", "2 [totals or averages in line 4]"},
		{"small mean", "k,x,y\na,1,2\nb,3,4\nc,5,6\nMean,3,4\n", "3 [totals or averages in line 5]"},
		{"between spaces", strings.ReplaceAll(plots+"Total,8,111\n", ",", " "), "4 [totals or averages in line 5]"},
		{"total and average", table + "Sum,8,111\nMean,2,27.75\n", "4 [totals or averages in line 6 and 1 more]"},
		{"on top", plotHeader + "All plots,8,111\n" + plots, "4 [totals or averages in line 2]"},
		{"at both ends", plotHeader + "Total,8,111\n" + plots + "Total,8,111\n", "4 [totals or averages in line 2 and 1 more]"},
		{"subtotals", table + "Subtotal,8,111\n" + plots + "B Total,8,111\nGrand Total,16,222\n", "8 [totals or averages in line 6 and 2 more]"},

		{"out of date", table + "Total,7,100\n", refused},
		{"a ratio", table + "total,8,13.9\n", refused},
		{"empty label", table + ",8,111\n", refused},
		{"unknown label", table + "Yhteensä,8,111\n", refused},
		{"unlabeled average", table + ",2,27.75\n", refused},
		{"no labels", "1.5,20.25\n2.25,31.5\n0.75,18.5\n8.5,1.75\n13,72\n", unlabeled},
		{"whole numbers", "a,b\n12,40\n30,7\n25,33\n67,80\n", unlabeled},
		{"rounded terms", "a,b\n10.33,20.67\n11.33,30.67\n15.33,7.67\n37,59\n", unlabeled},
		{"decimal commas", "a;b\n1,5;20,25\n2,25;31,5\n0,75;18,5\n\n4,5;70,25\n", refused},
		{"long", plotHeader + strings.Repeat(plots, 100) + ",800,11100\n", "cannot tell whether line 402 "},
		{"on top of too many to hold", plotHeader + "Mean,2,27.75\n" + many, "cannot tell whether line 2 "},

		{"an export", "1.5,20.25\n2.25,31.5\n0.75,18.5\n8.5,1.75\n13.0,72.0\n", "5 [line 5 looks like a row of totals"},
		{"a small vocabulary", strings.ReplaceAll(plots+"total,8,111\n", ",", " "), "5 [line 5 looks like a row of totals"},

		{"a grade", table + "average,1.25,35.5\n", loaded},
		{"a grade that recurs", "k,x\naverage,3\ngood,5\naverage,3\npoor,1\naverage,3\n", loaded},
		{"a rating", "k,x\na,2\nb,2\nc,5\nmean,3\nd,2\n", loaded},
		{"a title", table + "Total Recall,1.25,35.5\n", loaded},
		{"a word", table + "total,1.25,35.5\n", loaded},
		{"a company", table + "Total,1.25,35.5\n" + plots, "9 []"},
		{"small numbers", "1,2,0\n2,3,1\n3,1,1\n6,6,2\n", "4 []"},
		{"constant", strings.Repeat("a,1.125,2.375\n", 4) + "all,1.125,2.375\n", loaded},
		{"padding", "0.011,-0.021\n-0.012,0.022\n0.031,0.013\n-0.03,-0.014\n0,0\n", loaded},
		{"word2vec", "5 2\n" + strings.ReplaceAll(plots+"Total,8,111\n", ",", " "), loaded},
	} {
		if got := totalsOutcome(c.text, Options{}); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}

	if got := totalsOutcome(table+",8,111\n", Options{Columns: "2-3"}); !strings.HasPrefix(got, "5 [line 6 looks like") {
		t.Errorf("with the option of the hint: got %q, want 5 samples and a warning", got)
	}
}

// The words of a vocabulary are all loaded in their order, wherever "total" and "mean" are among them.
func TestVocabularyKeepsEveryWord(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		words := []string{"total", "mean", "all", "sum", "average", "the", "of", "and"}
		random.Shuffle(len(words), reflect.Swapper(words))
		separator := pick(random, " ", "\t", ",")
		dimension := pick(random, 2, 3, 10, wordVector)

		var text strings.Builder
		var want [][]float32
		for _, word := range words {
			sample := make([]float32, dimension)
			text.WriteString(word)
			for i := range sample {
				sample[i] = float32(random.NormFloat64())
				fmt.Fprint(&text, separator, sample[i])
			}
			text.WriteString("\n")
			want = append(want, sample)
		}

		got, r, err := read(text.String(), Options{})
		if err != nil || r.Warnings != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %v, warnings %q, %v; want every row", text.String(), got, r.Warnings, err)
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

// For each distribution of values, at most 1 in 500 random tables seems to have totals or spreadsheet dates. The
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
			table := newTotals(&layout{}, ',', func([]float32) error { return nil })
			columns := make([][]float64, 1+random.IntN(4))
			for line := range 4 + random.IntN(20) {
				var sample []float32
				for c := range columns {
					x := value()
					columns[c] = append(columns[c], x)
					sample = append(sample, float32(x))
				}
				_ = table.add(record{line: line + 1}, sample) // emit never fails
			}
			_ = table.finish()
			if table.suspect > 0 || slices.ContainsFunc(columns, func(v []float64) bool { return isSerialDates("", v) }) {
				warned++
			}
		}
		t.Logf("%s: %d of %d tables look like spreadsheets", name, warned, tables)
		if warned > tables/500 {
			t.Fail()
		}
	}
}
