package dataset

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// withCells returns a CSV table of two rows, whose third column, "embedding", holds the given cells. The columns before
// it hold text and integers.
func withCells(first, second string) string {
	return fmt.Sprintf("text,n_tokens,embedding\na,5,%s\nb,7,%s\n", first, second)
}

// vectorForms holds the same two vectors in each input.
var vectorForms = map[string]string{
	"NumPy 2 scalars": withCells(
		`"[np.float32(0.25), np.float32(-0.5), np.float32(0.75)]"`, `"[np.float64(0.5), np.int64(2), np.float32(-0.25)]"`),
	"wrapped lines":     withCells("\"[0.25 -0.5\n 0.75]\"", "\"[0.5 2.\n -0.25]\""),
	"array":             withCells("\"array([0.25, -0.5,\n  0.75], dtype=float32)\"", `"array([0.5, 2., -0.25])"`),
	"tensor":            withCells(`"tensor([0.25, -0.5, 0.75], device='cuda:0')"`, `"tensor([0.5, 2., -0.25])"`),
	"tuple":             withCells(`"(0.25, -0.5, 0.75)"`, `"(0.5, 2, -0.25)"`),
	"batch of one":      withCells("[[0.25 -0.5 0.75]]", "[[0.5 2 -0.25]]"),
	"spaces":            withCells("0.25 -0.5 0.75", "0.5 2 -0.25"),
	"commas":            withCells(`"0.25,-0.5,0.75"`, `"0.5,2,-0.25"`),
	"semicolons":        withCells("0.25;-0.5;0.75", "0.5;2;-0.25"),
	"bars":              withCells("0.25|-0.5|0.75", "0.5|2|-0.25"),
	"no other numbers":  "t,e\na,\"(0.25, -0.5, 0.75)\"\nb,\"(0.5, 2, -0.25)\"\n",
	"word, tab, commas": "a\t0.25,-0.5,0.75\nb\t0.5,2,-0.25\n",
	"ID, tab, commas":   "1\t0.25,-0.5,0.75\n2\t0.5,2,-0.25\n",
	"tabs and a list":   "a\t5\t[0.25, -0.5, 0.75]\nb\t7\t[0.5, 2, -0.25]\n",
	"tabs and a tuple": "a, b\t(np.float32(0.25), np.float32(-0.5), np.float32(0.75))\n" +
		"c, d\t(np.float32(0.5), np.float32(2), np.float32(-0.25))\n",
	"node2vec":         "2 3\n17 0.25 -0.5 0.75\n4 0.5 2 -0.25\n",
	"Kaldi":            "a  [ 0.25 -0.5 0.75 ]\nb  [ 0.5 2 -0.25 ]\n",
	"tokens like tags": "<unk> 0.25 -0.5 0.75\n</s> 0.5 2 -0.25\n",
	"intervals":        "bin,x,y,z\n\"(0.5, 1.0]\",0.25,-0.5,0.75\n\"(1.0, 1.5]\",0.5,2,-0.25\n",
	"scores and times": "2:1,12:30,0.25,-0.5,0.75\n3:0,13:45,0.5,2,-0.25\n",
	"named like magic": "PAR1,PAR2,PAR3\n0.25,-0.5,0.75\n0.5,2,-0.25\n",
	"nested JSON": `{"_id": "a", "_score": 1.5, "_source": {"vec": [0.25, -0.5, 0.75]}}
		{"_id": "b", "_score": 2.5, "_source": {"vec": [0.5, 2, -0.25]}}`,
	"nested strings": `{"n": 1, "p": {"v": ["0.25", "-0.5", "0.75"]}} {"n": 2, "p": {"v": "[0.5, 2, -0.25]"}}`,
	"JSON with nested metadata": `{"e": [0.25, -0.5, 0.75], "meta": {"box": [1.5, 2, 3, 4], "tokens": [1, 2, 3, 4, 5]}}
		{"e": [0.5, 2, -0.25], "meta": {"box": [1.5, 2, 3, 4], "tokens": [1, 2]}}`,
	"JSON with tags and a message": `{"x": 0.25, "y": -0.5, "z": 0.75, "message": "hi", "meta": {"tags": [1, 2]}}
		{"x": 0.5, "y": 2, "z": -0.25, "message": "ho", "meta": {"tags": [1, 2, 3, 4]}}`,
}

// Each notation in vectorForms is read as the same two samples, without the other numbers in its rows.
func TestVectorForms(t *testing.T) {
	for name, text := range vectorForms {
		expectSamples(t, name, text, Options{}, [][]float32{{0.25, -0.5, 0.75}, {0.5, 2, -0.25}})
	}
}

// A CSV table is still split at commas if its long, wrapped vectors have more numbers between spaces than the table has
// between commas.
func TestWrappedVectorsKeepTheirSeparator(t *testing.T) {
	cell := `"[` + strings.Repeat(strings.Repeat("0.5 ", 6)+"\n ", 3) + `0.25 0.75]"`
	got, _, err := read(withCells(cell, cell), Options{})
	if err != nil || len(got) != 2 || len(got[1]) != 20 || got[1][19] != 0.75 {
		t.Errorf("got %v, %v; want two vectors of 20 values", got, err)
	}
}

// refusedInputs all contain numbers that are not their data. want is part of the reason or hint.
var refusedInputs = []struct{ text, want string }{
	{"version https://git-lfs.github.com/spec/v1\noid sha256:abab\nsize 3034224\n", "git lfs pull"},
	{"\ufeffversion https://git-lfs.github.com/spec/v1\r\noid sha256:abab\r\nsize 3\r\n", "git lfs pull"},
	{"/annex/objects/SHA256E-s12--abab.csv\n", "git annex get"},
	{"outs:\n- md5: abab\n  size: 12\n  path: a.csv\n", "dvc pull"},
	{"<!DOCTYPE html>\n<p>Error 404 x</p>\n", "HTML or XML"},
	{"<?xml version=\"1.0\"?>\n<Error> 403 </Error>\n", "HTML or XML"},
	{"HTTP/1.1 404 Not Found\nContent-Length: 0\n", "HTTP error"},
	{"name = \"a\"\n[gossip]\nport = 7\nn = 3\n", "configuration file"},
	{"%%MatrixMarket matrix coordinate real general\n2 2 1\n1 1 0.5\n", "Matrix Market"},
	{`{"message": "Not Found", "documentation_url": "https://example.com", "status": "404"}`, "error response"},
	{`{"error": {"code": 429, "message": "slow down"}, "request": 17}`, "error response"},
	{`{"timestamp": 1700000000, "status": 500, "error": "Internal Server Error"}`, "error response"},
	{`[{"errorCode": 7, "message": "a"}, {"errorCode": 8, "message": "b"}]`, "error response"},
	{`{"ok": false, "code": 401}`, "status response"},
	{"PAR1\x15\x04\n1,2\n", "Parquet"},
	{"BZh91AY&SY\n1\n", "bzcat"},
	{"\xfd7zXZ\x00\n1\n", "xzcat"},
	{"\x89HDF\r\n\x1a\n1\n", "HDF5"},
	{"\x80\x04\x95\n1\n", "pickle"},
	{"a.csv" + strings.Repeat("\x00", 252) + "ustar\x0000\n1,2\n3,4\n", "tar archives"},
	{"2 2\na \x00\x00\x80\x3e\x00\x00\x00\xbf\n", "not text"},
	{"5 3\na 0.25 -0.5 0.75\nb 0.5 0.25 -0.2", "declares 5 rows, but it has 2"},
	{"5 3\na 0.25 -0.5 0.75\nb 0.5 0.25 -0.2\nc 0.5", "declares 5 rows, but it has 3"},
	{"1 1:0.25 2:-0.5\n-1 1:0.5 2:0.25\n", "LIBSVM"},
	{"1 qid:1 3:1 7:1 # a\n0 qid:1 2:1\n", "LIBSVM"},
	{`{"columns": ["x", "y"], "index": [0, 1], "data": [[0.25, 0.5], [0.75, 1]]}`, "jq -c '.data[]'"},
	{`{"columns": ["x", "y"], "index": [0.5, 1.5], "data": [[1, 2], [3, 4]]}`, "jq -c '.data[]'"},
	{`{"columns": [0, 1], "index": [0, 1], "data": [[0.25, 0.5], [0.75, 1]]}`, "jq -c '.data[]'"},
	{`{"0": {"n": 1, "v": [0.25, 0.5]}, "1": {"n": 2, "v": [0.75, 1]}}`, "orient='records'"},
	{"a,[np.float32(0.25), np.float32(0.5), np.float32(0.75)]\n", "part of a vector"},
	{`{"created": 17, "data": [{"index": 0, "embedding": [0.25, 0.5]}]}`, "column 2 (data) holds vectors inside nested JSON"},
	{`[{"n": 1, "a": {"v": [0.5, 1, 2], "w": [0.5, 1]}}]`, "column 2 (a) holds vectors inside nested JSON"},
	{`{"n": 1, "it's": [[0.5, 1], [2, 3]]}`, "column 2 (it's) holds vectors inside nested JSON"},
	{`{"count": 2, "items": [{"x": 0.25}, {"x": 0.5}]}`, "column 2 (items) holds records inside nested JSON"},
	{`{"tokens": [5, 1, 2], "payload": {"v": [0.25, 0.5]}}`, "use --columns 2 to load these vectors"},
	{`{"n": 5, "v": {"0": 0.5, "1": 0.25, "2": 0.75}}`, "column 2 (v) appears to hold vectors"},
	{`{"n": 5, "p": {"embedding": "AACAPgAAAL8AAEA/"}}`, "column 2 (p) holds vectors"},
	{withCells("AACAPgAAAL8AAEA/", "AACAPgAAAL8AAEA/"), "column 3 (embedding) appears to hold vectors"},
	{withCells(`"(3,[0,1],[0.5,0.25])"`, `"(3,[0,2],[0.5,0.25])"`), "column 3 (embedding) appears to hold vectors"},
	{withCells(`"{1:0.5,3:0.25}/5"`, `"{1:0.5,2:0.25}/5"`), "column 3 (embedding) appears to hold vectors"},
	{withCells("[[0.5 1] [2 3]]", "[[0.5 1] [2 4]]"), "column 3 (embedding) appears to hold vectors"},
	{"a,5,[0.25,0.5,0.75,1.5]\nb,7,[0.25,0.5,0.75,2.5]\n", "part of a vector"},
	{"a 0.25,0.5,0.75\nb 0.5,0.25,0.75\n", "part of a vector"},
}

// Each of refusedInputs is refused with a hint, and with the expected text in the reason or the hint.
func TestWrongInputIsRefused(t *testing.T) {
	for _, c := range refusedInputs {
		got, _, err := read(c.text, Options{})
		if refusal, ok := errors.AsType[*Refusal](err); !ok || refusal.Hint == "" || !strings.Contains(refusal.Why+refusal.Hint, c.want) {
			t.Errorf("%q: got %v, %#v; want %q", c.text, got, err, c.want)
		}
	}
}

// A vector that is truncated, abbreviated, missing or in an unexpected place makes a bad row. The values are part of
// the first error.
func TestDamagedVectorsAreErrors(t *testing.T) {
	for text, want := range map[string]string{
		"[[1,2],[3,4],": "the outer JSON array is not closed",
		withCells("[0.5 ... 0.25]", "[0.5 ... 0.75]"):                 "abbreviated",
		withCells(`"[0.5,0.25,1]"`, "failed"):                         "line 3, column 3 (embedding)",
		withCells(`"tensor([0.5, nan, 1])"`, `"tensor([0.5, 2, 1])"`): `"nan" is not finite`,
		`{"n": 1, "p": {"v": [0.5, 1]}} {"n": 2, "p": {}}`:            `missing key "v"`,
		// In these two, the vector first appears after the records from which the layout is detected.
		"n,v\n" + strings.Repeat("1.5,\n", sniffRecords) + "2,\"[0.5,0.25]\"\n":   "unexpected value",
		strings.Repeat(`{"n": 1.5}`, sniffRecords) + `{"n": 2, "v": [0.5, 0.25]}`: "2 columns, but other rows have 1",
	} {
		if _, r, err := read(text, Options{}); err != nil || r.Bad == 0 || !strings.Contains(r.Faults[0].String(), want) {
			t.Errorf("%.60q: got %v, %v; want %q", text, r.Faults, err, want)
		}
	}
}

// The options that the hints suggest load what the hints promise.
func TestOptionsOverrideChecks(t *testing.T) {
	const ambiguous = "x,y,z,v\n1,2,3,0.5 0.25 0.75\n"
	if _, _, err := read(ambiguous, Options{}); err == nil {
		t.Error("an ambiguous table was loaded")
	}
	expectSamples(t, "vector", ambiguous, Options{Columns: "4"}, [][]float32{{0.5, 0.25, 0.75}})
	expectSamples(t, "numbers", ambiguous, Options{Columns: "1-3"}, [][]float32{{1, 2, 3}})
	expectSamples(t, "status", `{"status": 404, "message": "a"}`, Options{Columns: "status"}, [][]float32{{404}})
	expectSamples(t, "shortened", "5 2\n17 0.5 1\n", Options{Header: true}, [][]float32{{0.5, 1}})
}

// An input that loads, but probably not as the user intended, causes exactly the listed warnings, in order. Each value
// is part of one warning.
func TestWarnings(t *testing.T) {
	for text, want := range map[string][]string{
		"user_id,event_ts,x,y\n1001,1700000001,0.25,-0.5\n1002,1700000002,0.5,0.25\n": {
			"column 1 (user_id) looks like an ID but is used as a coordinate; to load only the other columns, use --columns 3-4",
			"column 2 (event_ts) looks like a timestamp",
		},
		`{"itemId": 7, "x": 0.5, "createdAt": 12}`:                     {"(itemId) looks like an ID", "(createdAt) looks like a timestamp"},
		"0.5,1700000000123,20240131\n0.25,1700000000456,20240201\n":    {"column 2 looks like a timestamp", "column 3 looks like a timestamp"},
		"17 0.25 -0.5\n4 0.5 0.25\n9 1.5 2.5\n":                        {"column 1 looks like an ID"},
		"x,n\n0.5,101\n0.25,102\n0.75,103\n":                           {"column 2 (n) looks like an ID"},
		fvecsFile([]float32{1.7e9, 0.5}, []float32{1.8e9, 0.25}):       {"column 1 looks like a timestamp"},
		"1 2\na 0.5 1\nb 0.25 2\n":                                     {"declares 1 rows, but the input has 2"},
		`{"x": 0.5, "y": 1, "meta": {"tags": [5, 3]}}`:                 {"column 3 (meta) holds lists of numbers but is skipped"},
		"some notes\nsize 12\n":                                        {"only one number"},
		`{"id": [1, 2, 3], "name": ["a", "b", "c"]}`:                   {"looks like a list of IDs"},
		"id,grid,humid,response_time\n1,4,7,0.5\n2,4,3,0.2\n3,1,9,1\n": nil,
		"1,5,9\n2,3,4\n3,8,1\n":                                        nil,
	} {
		_, r, err := read(text, Options{})
		if err != nil || r.Bad > 0 || len(r.Warnings) != len(want) {
			t.Errorf("%q: got %+v, %v; want %q", text, r, err, want)
			continue
		}
		for i, part := range want {
			if !strings.Contains(r.Warnings[i], part) {
				t.Errorf("%q: got %q, want %q", text, r.Warnings[i], part)
			}
		}
	}
	// A column that the user selected causes no warning.
	if _, r, err := read("user_id,x\n1,0.5\n", Options{Columns: "1-2"}); err != nil || r.Warnings != nil {
		t.Errorf("with selected columns: got warnings %q, %v; want none", r.Warnings, err)
	}
}

// The report lists the number and name of each loaded column. The name of a nested vector is its JSON path.
func TestReportNamesColumns(t *testing.T) {
	_, r, _ := read("x,word,y,z\n0.5,a,1,2\n", Options{})
	if want := []Column{{1, "x"}, {3, "y"}, {4, "z"}}; !reflect.DeepEqual(r.Columns, want) || r.ColumnRanges() != "1,3-4" || r.Format != FormatTable {
		t.Errorf("table: got %+v, want the columns %v", r, want)
	}
	_, r, _ = read(vectorForms["nested JSON"], Options{})
	if want := []Column{{3, "_source.vec"}}; !reflect.DeepEqual(r.Columns, want) || r.Format != FormatJSON {
		t.Errorf("nested JSON: got %+v, want the columns %v", r, want)
	}
}
