package dataset

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// smallGap replaces MaxGap and MaxGapLines, which take too long to reach.
var smallGap = extent{3 * MaxRecord, MaxRecord + 10_000}

// A repeater repeats a text. It fails well after any limit, so that a missing limit fails the test.
type repeater struct {
	text string
	read int
}

func (r *repeater) Read(p []byte) (int, error) {
	if r.read > 2*smallGap.bytes {
		return 0, errors.New("the input was read past every limit")
	}
	n := copy(p, r.text[r.read%len(r.text):])
	r.read += n
	return n, nil
}

// Reading stops at a limit if the input goes on forever without a sample. Each input is a start followed by an
// endlessly repeated text, and want is part of the refusal or of a bad row's error.
func TestEndlessInputIsRefused(t *testing.T) {
	testenv.Long(t)
	const tooLong, gap = "record exceeds", "found no sample"
	rows := strings.Repeat("a,1.5,2\n", 2*sniffRecords)
	wide := make([]float32, 1000)
	wide[0] = float32(math.NaN())
	for name, c := range map[string]struct{ start, repeated, want string }{
		"row":                   {"", "1.5,", "line 1: " + tooLong},
		"later row":             {rows, "1.5,", "line 201: " + tooLong},
		"spaces":                {"", " ", tooLong},
		"blank lines":           {"", "\n", gap},
		"empty rows":            {rows, ",,,,,,,,\r", gap},
		"comments":              {rows, "# " + strings.Repeat("-", 200) + "\n", gap},
		"unclosed quote":        {rows + `"`, strings.Repeat("a", 200) + ",1.5,2\n", "line 201: unterminated"},
		"rows after a bad one":  {rows + "b,x,2\n", strings.Repeat("a", 200) + ",1.5,2\n", `line 201, column 2: "x"`},
		"JSON array":            {"[[", "1.5,", tooLong},
		"JSON string":           {`{"a": "`, "a\n", "line 1: " + tooLong},
		"JSON nesting":          {"", `{"a":`, tooLong},
		"JSON outer arrays":     {"", "[\n", gap},
		"JSON white space":      {"[[1,2],", " \n", gap},
		"JSON comment":          {"[1,2]\n//", "/", gap},
		"invalid .fvecs vector": {"", fvecsFile(wide), "row 1, column 1: NaN"},
	} {
		endless := &repeater{text: strings.Repeat(c.repeated, 1+4096/len(c.repeated))}
		in := &gapReader{from: io.MultiReader(strings.NewReader(c.start), endless), limit: smallGap}
		r, err := readWithin(in, Options{}, func([]float32) error { return nil })
		_, refused := errors.AsType[*Refusal](err)
		otherError := err != nil && !refused // such as the repeater's, if no limit stopped the reading
		if got := fmt.Sprint(err, r.Faults); otherError || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.200s, want %q", name, got, c.want)
		}
	}
}

// A spreadsheet can export a million empty rows. Three such runs, with a sample between them, exceed MaxGapLines in
// total but load, because each sample resets the count.
func TestEmptyRowsOfASpreadsheetAreNotEndless(t *testing.T) {
	testenv.Long(t)
	empty := strings.Repeat(",\n", 1<<20)
	text := strings.Repeat("1.5,2\n", sniffRecords) + strings.Repeat(empty+"1.5,2\n", 2) + empty
	if got, r, err := read(text, Options{}); err != nil || r.Bad > 0 || len(got) != sniffRecords+2 {
		t.Errorf("got %d samples, bad rows %v, %v; want %d samples", len(got), r.Faults, err, sniffRecords+2)
	}
}

// A lineReader generates lines without end, and counts them.
type lineReader struct {
	line    func(number int) string
	lines   int
	pending string
}

func (r *lineReader) Read(p []byte) (int, error) {
	if r.pending == "" {
		r.pending = r.line(r.lines) + "\n"
		r.lines++
	}
	n := copy(p, r.pending)
	r.pending = r.pending[n:]
	return n, nil
}

// objectWithOwnKeys returns a JSON object whose keys, apart from x, no other row has.
func objectWithOwnKeys(row int) string {
	var object strings.Builder
	for i := range 4000 {
		fmt.Fprintf(&object, `"w%d_%d": 1, `, row, i)
	}
	return "{" + object.String() + `"x": 0.5}`
}

// Very wide input is refused with its limit, before as many records are in memory as usual.
func TestWideInputIsRefusedEarly(t *testing.T) {
	testenv.Long(t)
	const tooWide, tooLong = "exceed the limit of 4096", "record exceeds"
	values := strings.Repeat("0.5,", 200_000) + "1"
	for name, c := range map[string]struct {
		line func(number int) string
		want string
	}{
		"transposed table":      {func(int) string { return values }, tooWide},
		"distinct keys":         {objectWithOwnKeys, tooWide},
		"vectors in a cell":     {func(int) string { return `{"v": [` + values + "]}" }, tooWide},
		"cells that span lines": {func(int) string { return `a",` + values + `,"b` }, tooLong},
	} {
		in := &lineReader{line: c.line}
		_, err := Read(in, Options{}, func([]float32) error { return nil })
		if err == nil || !strings.Contains(err.Error(), c.want) || in.lines >= sniffRecords/2 {
			t.Errorf("%s: got %v after %d lines, want %q after fewer than %d", name, err, in.lines, c.want, sniffRecords/2)
		}
	}
}

// The keys that come after the examined records do not matter if the user has chosen the columns.
func TestColumnsSelectFromWideInput(t *testing.T) {
	const rows = 30
	var text strings.Builder
	for row := range rows {
		text.WriteString(objectWithOwnKeys(row))
	}
	if got, r, err := read(text.String(), Options{Columns: "x"}); err != nil || len(got) != rows {
		t.Errorf("got %d samples, %v, %v; want %d", len(got), r.Faults, err, rows)
	}
}
