package dataset

import (
	"fmt"
	"strings"
	"testing"
)

// Python writes NaN and Infinity without quotes. In each form of record, they have the same effect as in a table.
func TestNonFiniteNumbersInJSON(t *testing.T) {
	for _, form := range []string{
		`[%s, 2.5]`,
		`["a", %s, 2.5]`,
		`{"x": %s, "y": 2.5}`,
		`{"v": [%s,2.5]}`,
		`{"p": {"v": [%s, 2.5]}}`,
		`{"a \" NaN": "\\", "note": "NaN or -Infinity", "v": [%s, 2.5]}`,
	} {
		for word, skippable := range map[string]bool{"NaN": true, "Infinity": false, "-Infinity": false} {
			text := fmt.Sprintf(strings.Repeat(form+"\n", 3), "1.5", word, "3.5")
			_, r, err := read(text, Options{})
			if err != nil || r.Bad != 1 || !strings.Contains(r.Faults[0].Why, word+`" is not finite`) {
				t.Errorf("%q: got %v, %v; want one error that names %s", text, r.Faults, err, word)
			}

			got, r, err := read(text, Options{SkipIncomplete: true})
			skipped := err == nil && r.Bad == 0 && fmt.Sprint(got) == "[[1.5 2.5] [3.5 2.5]]"
			if skipped != skippable {
				t.Errorf("%q: got %v, %v, %v; want the row to be skipped: %t", text, got, r.Faults, err, skippable)
			}
		}
	}
}

// A NaN that stands for a missing text or vector does not make its column numeric.
func TestNaNForOtherMissingValues(t *testing.T) {
	for _, text := range []string{
		`{"note": NaN, "x": 0.5, "y": 1} {"note": NaN, "x": 0.5, "y": 1} {"note": "a", "x": 0.5, "y": 1}`,
		`{"v": NaN} {"v": [0.5, 1]} {"v": NaN}`,
		strings.Repeat(`{"x": 0.5, "y": 1, "a": null}`, sniffRecords) + `{"x": 0.5, "y": 1, "a": NaN, "b": NaN}`,
	} {
		got, r, err := read(text, Options{SkipIncomplete: true})
		if err != nil || r.Bad > 0 || fmt.Sprint(got[0]) != "[0.5 1]" {
			t.Errorf("%.80q: got %v, %v; want the sample [0.5 1]", text, r.Faults, err)
		}
	}
}
