package dataset

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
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

// A record that ends with the wrong bracket is invalid.
func TestMismatchedBrackets(t *testing.T) {
	for _, text := range []string{"[1.5, 2]\n[3, 4.5}", `{"x": 1.5, "y": 2} {"x": 3, "y": 4.5]`} {
		_, r, err := read(text, Options{})
		if err != nil || r.Bad != 1 || !strings.Contains(r.Faults[0].Why, "invalid JSON") {
			t.Errorf("%q: got %v, %v; want one error about invalid JSON", text, r.Faults, err)
		}
	}
}

// objectSeeds are valid objects with each kind of value and escape.
var objectSeeds = []string{
	`{}`,
	`{"id": "doc-1", "v": [0.5, -1e-3, 2], "n": null, "ok": true}`,
	`{"a\"]}": "\\", "\u00e9\ud83d\ude00": "\ud800\n", "a": 1, "a": "2"}`,
	"{ \"p\" :\t{\"v\": [[1], {\"w\": \"[\"}]},\n\"caf\xe9\": \"\xff\",\n\"\": \"\"}",
}

// checkObject compares the record that text begins with to what package json makes of it: the same cells, or the same error.
func checkObject(t *testing.T, text string) {
	t.Helper()
	if !strings.HasPrefix(text, "{") || strings.Contains(text, "NaN") || strings.Contains(text, "Infinity") {
		return
	}

	var members map[string]json.RawMessage
	reference := json.NewDecoder(strings.NewReader(text))
	invalid := reference.Decode(&members)
	want := map[string]string{}
	for name, value := range members {
		var cell string
		if json.Unmarshal(value, &cell) != nil { // neither a string nor null
			cell = string(value)
		}
		want[name] = cell
	}

	// The end of the buffered text may fall anywhere in a record.
	for _, in := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
		v := &values{text: bufio.NewReader(in), column: map[string]int{}}
		r, err := v.next()
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if invalid != nil {
			cause, _, _ := strings.Cut(notJSON(invalid), "`") // an escape sequence may be quoted beyond the record's end
			if !strings.HasPrefix(r.problem, cause) && !strings.HasPrefix(r.problem, "unterminated") {
				t.Fatalf("%q: got the problem %q, want %q", text, r.problem, notJSON(invalid))
			}
			continue
		}

		got := map[string]string{}
		for i, cell := range r.cells {
			got[v.names[i]] = cell
		}
		lines := strings.Count(text[:reference.InputOffset()], "\n")
		if r.problem != "" || !maps.Equal(got, want) || v.line != lines {
			t.Fatalf("%q: got %q, problem %q and %d line breaks; want %q and %d", text, got, r.problem, v.line, want, lines)
		}
	}
}

func TestObjectsMatchPackageJSON(t *testing.T) {
	const alphabet = "{}[]\"\\,: \n0-.enu\xff"
	random := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		text := objectSeeds[random.IntN(len(objectSeeds))]
		for range random.IntN(3) { // insert or replace a character
			at := random.IntN(len(text))
			text = text[:at] + string([]byte{alphabet[random.IntN(len(alphabet))]}) + text[at+random.IntN(2):]
		}
		checkObject(t, text)
	}
}

func FuzzObject(f *testing.F) {
	for _, text := range objectSeeds {
		f.Add(text)
	}
	f.Add(`{"a": 1]`)
	f.Fuzz(checkObject)
}
