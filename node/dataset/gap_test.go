package dataset

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/testenv"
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
