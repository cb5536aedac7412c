package dataset

import (
	"errors"
	"strings"
	"testing"
)

// The hint for a dictionary of samples leads to all of them, not to the first.
func TestDictionaryOfSamplesIsRefused(t *testing.T) {
	for _, c := range []struct{ name, text, hint string }{
		{"vectors", `{"D0": [0.5, 1], "D1": [0.25, 2], "D2": [0.75, 3]}`, objectHint},
		{"integers", `{"D0": [1, 2], "D1": [3, 4]}`, objectHint},
		{"words that also name axes", `{"index": [0.5, 1], "labels": [0.25, 2]}`, objectHint},
		{"a missing vector", `{"D0": [0.5, 1], "D1": null, "D2": [0.75, 3]}`, objectHint},
		{"records with a vector", `{"D0": {"n": 1, "v": [0.5, 1]}, "D1": {"n": 2, "v": [0.25, 2]}}`, objectHint},
		{"records of numbers", `{"D0": {"x": 0.5, "y": 1}, "D1": {"x": 0.25, "y": 2}}`, objectHint},
		{"batches of vectors", `{"D0": [[0.5, 1], [2, 3]], "D1": [[0.25, 2], [4, 5]]}`, objectHint},
		{"batches of records", `{"D0": [{"x": 0.5}], "D1": [{"x": 0.25}]}`, nestedHint},
		{"beside other keys", `{"model": "m", "D0": [0.5, 1], "D1": [0.25, 2]}`, objectHint},
		{"wrapped", `{"model": "m", "data": {"D0": [0.5, 1], "D1": [0.25, 2]}}`, nestedHint},
		{"under a key that needs quotes", `{"my-emb": {"0": [0.5, 1], "2": [0.25, 2]}}`, nestedHint},
		{"wrapped twice", `{"result": {"n": 2, "data": {"doc-1": [0.5, 1], "doc-2": [0.25, 2]}}}`, nestedHint},
		{"pandas' default", `{"id": {"0": "a", "1": "b"}, "embedding": {"0": [0.5, 1], "1": [0.25, 2]}}`, nestedHint},
		{"wrapped, with unusual keys", `{"data": {"a@b": [0.5, 1], "c@d": [0.25, 2]}}`, nestedHint},
		{"longer than a record", `{"D0": [` + strings.Repeat("0.5, ", MaxRecord/5) + `1], "D1": [0.25, 2]}`, objectHint},
	} {
		_, _, err := read(c.text, Options{})
		refusal, ok := errors.AsType[*Refusal](err)
		if !ok || !strings.Contains(refusal.Hint, c.hint) || strings.Contains(refusal.Hint, "choose one") {
			t.Errorf("%s: got %#v, want the hint %q", c.name, err, c.hint)
		}
	}
}

// Records with several vectors are no dictionaries, and keep the hint that selects a column.
func TestRecordsWithSeveralVectorsAreNoDictionary(t *testing.T) {
	const record = `{"text": [0.5, 1], "image": [0.25, 2]}`
	for _, text := range []string{record + "\n" + record, "[" + record + "]"} {
		_, _, err := read(text, Options{})
		if refusal, ok := errors.AsType[*Refusal](err); !ok || refusal.Hint != "choose one with --columns" {
			t.Errorf("%s: got %#v, want the hint to choose a column", text, err)
		}
	}

	if got, _, err := read(record, Options{Columns: "image"}); err != nil || len(got) != 1 {
		t.Errorf("with a chosen column: got %v, %v; want one sample", got, err)
	}
}
