package dataset

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/g2g-net/g2g/node/store"
)

// read runs Read on text as on a seekable file, and collects the samples.
func read(text string, o Options) (samples [][]float32, r Report, err error) {
	r, err = Read(strings.NewReader(text), o, func(s []float32) error {
		samples = append(samples, s)
		return nil
	})
	return samples, r, err
}

// readStream is like read, but the input cannot seek and arrives in pieces, like a pipe.
func readStream(text string, o Options) (samples [][]float32, r Report, err error) {
	r, err = Read(iotest.HalfReader(strings.NewReader(text)), o, func(s []float32) error {
		samples = append(samples, s)
		return nil
	})
	return samples, r, err
}

// The files in testdata have the formats that common programs export.
func TestReadsExportsOfOtherPrograms(t *testing.T) {
	three := [][]float32{{0.25, -0.5, 0.75}, {0.5, 0.25, -0.25}, {-0.75, 0.125, 0.5}}
	const (
		header = "header in line 1"
		text   = "text in column 1"
		rows   = "row numbers in column 1"
	)
	for file, c := range map[string]struct {
		samples [][]float32
		leftOut []string
		problem string // the refusal, or the error of the first bad row
	}{
		"pandas-noindex.csv":      {samples: three, leftOut: []string{header}},
		"pandas-df-default.csv":   {samples: three, leftOut: []string{header, rows}},
		"word-numeric-header.csv": {samples: three, leftOut: []string{header, "text in column 1 (word)"}},
		"id-column.csv":           {samples: three, leftOut: []string{header, "row numbers in column 1 (id)"}},
		"name-and-id.csv":         {samples: three[:2], leftOut: []string{header, "text in column 1 (name)", "row numbers in column 2 (id)"}},
		"label-number-first.csv":  {samples: three[:2], leftOut: []string{header, "text in column 1 (word)"}},
		"de.csv":                  {samples: three[:2]},
		"embedding-semicolon.csv": {samples: three[:2], leftOut: []string{header, "text in column 1 (kind)"}},
		"tab.tsv":                 {samples: [][]float32{{0.25, 0.5}, {0.5, 0.25}}},
		"savetxt.txt":             {samples: three[:2], leftOut: []string{header}},
		"glove.txt":               {samples: three[:2], leftOut: []string{text}},
		"embedding-cell.csv":      {samples: three[:2], leftOut: []string{header, "row numbers in column 1 (id)", "text in column 2 (text)"}},
		"obj-vector.jsonl":        {samples: three[:2], leftOut: []string{"row numbers in column 1 (id)"}},
		"array-one-line.json":     {samples: three[:2]},
		"trailing.csv":            {samples: [][]float32{{0.25, 0.5}, {0.5, 0.25}}},
		"quoted-break.csv":        {samples: [][]float32{{0.25, 0.5}, {0.5, 0.25}}, leftOut: []string{header, "text in column 1 (text)"}},
		"first-cell-empty.csv":    {problem: "line 2, column 1 (x): missing value", leftOut: []string{header}},
		"first-cell-NA.csv":       {problem: `line 2, column 1 (x): "NA" is not a number`, leftOut: []string{header}},
		"semi-one-row.csv":        {problem: `no numeric columns found; line 1 starts with "1;2;3"`},
		"gz.csv.gz":               {problem: "the input is compressed"},
		"page1.html":              {problem: "the input is an HTML or XML document, not data"},
	} {
		b, err := os.ReadFile("testdata/" + file)
		if err != nil {
			t.Fatal(err)
		}
		got, r, err := read(string(b), Options{})
		problem := ""
		if err != nil {
			problem = err.Error()
		} else if r.Bad > 0 {
			problem = r.Faults[0].String()
		}
		if !reflect.DeepEqual(got, c.samples) || !slices.Equal(r.LeftOut, c.leftOut) || problem != c.problem {
			t.Errorf("%s: got %v, left out %q, error %q; want %v, %q, %q",
				file, got, r.LeftOut, problem, c.samples, c.leftOut, c.problem)
		}
	}
}

// Each input holds the same two samples in another format, except "one line, chosen", which holds only the first. The
// report must list what was left out.
func TestRead(t *testing.T) {
	two := [][]float32{{1, -2.5}, {0, 1e9}}
	for name, c := range map[string]struct {
		text    string
		options Options
		leftOut string // Report.LeftOut, joined with "|"
	}{
		"no last newline":      {text: "1,-2.5\n0,1e9"},
		"Windows":              {text: "\ufeff1,-2.5\r\n0,1e9\r\n"},
		"UTF-16":               {text: "\xff\xfe1\x00\t\x00-\x002\x00.\x005\x00\n\x000\x00\t\x001\x00e\x009\x00"},
		"blanks":               {text: "\n  1 , -2.5 \n\n0,1e9\n,\n"},
		"columns in line":      {text: " 1.0  -2.5\n 0.0   1e9\n"},
		"labels":               {text: "\"the, quoted\",\"1\",-2.5\nnan,0,1e9\n", leftOut: "text in column 1"},
		"title, group, units":  {text: "My data\n,point,\nword,x,y\n,-,-\nthe,1,-2.5\nof,0,1e9\n", leftOut: "header in lines 1 to 4|text in column 1 (word)"},
		"Excel's separator":    {text: "sep=;\nx;y\n1;-2,5\n0;1e9\n", leftOut: "header in lines 1 to 2"},
		"R":                    {text: "\"x\" \"y\"\n\"1\" 1 -2.5\n\"2\" 0 1e9\n", leftOut: "header in line 1|row numbers in column 1"},
		"pandas, saved twice":  {text: "Unnamed: 0,x,y\n0,1,-2.5\n1,0,1e9\n", leftOut: "header in line 1|row numbers in column 1 (Unnamed: 0)"},
		"word2vec":             {text: "2 2\n# 1 -2.5\n\" 0 1e9\n", leftOut: "header in line 1|text in column 1"},
		"comments":             {text: "# made, by: me\n1,-2.5\n# more\n0,1e9\n", leftOut: "header in line 1|comment lines (1)"},
		"hashtags":             {text: "a,b,x,y\n#cats,cute,1,-2.5\n#dogs,loud,0,1e9\n", leftOut: "header in line 1|text in column 1 (a)|text in column 2 (b)"},
		"Unicode minus sign":   {text: "1,\u22122.5\n0,1e9\n"},
		"NumPy's vectors":      {text: "id,v\n7,\"[ 1.\n -2.5]\"\n9,[0 1e9]\n", leftOut: "header in line 1|row numbers in column 1 (id)"},
		"PostgreSQL's vectors": {text: "v\n\"{1,-2.5}\"\n\"{0,1e9}\"\n", leftOut: "header in line 1"},
		"JSON lines":           {text: "[1,-2.5]\n\n [0, 1e9]\n"},
		"JSON on many lines":   {text: "[\n  [\n    1,\n    -2.5\n  ],\n  [0, 1e9]\n]\n"},
		"JSON from a page":     {text: "```json\n// points\n[[1,\"-2.5\"],\n[0,1e9]]\n```\n"},
		"JSON with labels":     {text: `[["the]", 1, -2.5], ["\"of", 0, 1e9]]`, leftOut: "text in column 1"},
		"JSON objects":         {text: `[{"id": 1, "x": 1, "y": -2.5, "note": null}, {"x": 0, "id": 2, "y": 1e9}]`, leftOut: "row numbers in column 1 (id)|empty column 4 (note)"},
		"one line, chosen":     {text: "1;-2.5\n", options: Options{Separator: ";"}},
		"columns, chosen":      {text: "a,b,c,d\n9,1,7,-2.5\n9,0,7,1e9\n", options: Options{Columns: "2,d"}, leftOut: "header in line 1"},
		"order, chosen":        {text: "y,x\n-2.5,1\n1e9,0\n", options: Options{Columns: "x,1-2"}, leftOut: "header in line 1"},
		"range, chosen":        {text: "9,1,-2.5,7\n9,0,1e9,7\n", options: Options{Columns: "2-3"}},
		"no header":            {text: "1,-2.5\n0,1e9\n", options: Options{NoHeader: true}},
		"numbers as header":    {text: "400,700\n1,-2.5\n0,1e9\n", options: Options{Header: true}, leftOut: "header in line 1"},
	} {
		want := two
		if name == "one line, chosen" {
			want = two[:1]
		}
		got, r, err := read(c.text, c.options)
		if err != nil || !reflect.DeepEqual(got, want) || strings.Join(r.LeftOut, "|") != c.leftOut || r.Bad > 0 || r.Samples != len(want) || r.Dimension != 2 {
			t.Errorf("%s: got %v, %+v, %v; want %v, leaving out %q", name, got, r, err, want, c.leftOut)
		}
	}
}

// Values that look like a header or like row numbers are data in these inputs, and must not be skipped.
func TestReadLosesNoSample(t *testing.T) {
	for text, n := range map[string]int{"0,1,5\n1,0,7\n2,1,2\n": 3, "0\n1\n2\n": 3, "[[0,1,2],[0.5,1,2]]": 2} {
		if got, r, err := read(text, Options{}); err != nil || len(got) != n || r.LeftOut != nil {
			t.Errorf("%q: got %v, %+v, %v; want %d samples and nothing left out", text, got, r, err, n)
		}
	}
}

// Reading continues after a bad row, and the report names the line and cause of each, with the column if it has one.
func TestReadNamesEveryBadValue(t *testing.T) {
	for text, want := range map[string][]string{
		"word,a,b\nthe,1,2\nof,1\nand,x,2\nto,1,2,3\nin,1,NaN\n\nwas,1,1e99\n\"a\"b,1,2\nok,3,4\nend,1,": {
			"line 3: 2 columns, but other rows have 3", `line 4, column 2 (a): "x" is not a number`, "line 5: 4 columns, but other rows have 3",
			`line 6, column 3 (b): "NaN" is not finite`, `line 8, column 3 (b): "1e99" is too large for a float32`,
			"line 11, column 3 (b): missing value",
		},
		"1;2,5\n3;1.5\n":                              {`line 2, column 2: "1.5": other numbers use a different decimal separator`},
		"id;v\na;[null,1]\nb;[NaN,2]\nc;[1,2]\n":      {`line 2, column 2 (v): value 1: "null" is not a number`, `line 3, column 2 (v): value 1: "NaN" is not finite`},
		"x;y\n1.234,5;2\n":                            {`line 2, column 1 (x): "1.234,5" is not a number; for thousands separators, use --decimal point or --decimal comma`},
		"the,1,2\n\"of,3,4\nand,1,2\n":                {"line 2: unterminated quoted field; if quotes are ordinary characters, use --quoting none"},
		strings.Repeat("1.5,2,\n", 100) + "1.5,2,3\n": {`line 101, column 3: unexpected value "3" in a column that is empty in earlier rows; choose the columns with --columns`},
		"[1,2]\n[1,null]\n{}\n[[1],[2]]\n[]\n1,2\n[3,4]x\n[1,2": {
			`line 2, column 2: "null" is not a number`, "line 3: 0 columns, but other rows have 2", "line 4: 1 column, but other rows have 2", "line 4: 1 column, but other rows have 2",
			"line 5: 1 column, but other rows have 2", `line 6: expected a JSON array or object, found '1'`,
			`line 7: expected a JSON array or object, found 'x'`, "line 8: unterminated JSON array or object",
		},
		"{\"v\":[1,2]}\n{\"v\":[1,null]}\n{\"v\":[1]}\n{\"w\":1}\n{\"v\":}": {
			`line 2, column 1 (v): value 2: "null" is not a number`, "line 3: sample has dimension 1, but the other samples have dimension 2", `line 4, column 1 (v): "" is not a vector`,
			"line 5: invalid JSON: invalid character '}' looking for beginning of value",
		},
	} {
		_, r, err := read(text, Options{})
		var got []string
		for _, f := range r.Faults {
			got = append(got, f.String())
		}
		if err != nil || !slices.Equal(got, want) || r.Bad != len(want) {
			t.Errorf("%.40q: %d bad, %v\ngot  %q\nwant %q", text, r.Bad, err, got, want)
		}
	}
	// Beyond MaxFaults, bad rows are counted but not listed.
	if _, r, _ := read(strings.Repeat("1,2.5\n", 60)+strings.Repeat("x\n", 1000), Options{}); r.Bad != 1000 || len(r.Faults) != MaxFaults {
		t.Errorf("got %d bad rows with %d listed, want 1000 with %d", r.Bad, len(r.Faults), MaxFaults)
	}
}

// An input that cannot be read as samples at all yields a Refusal with the exact reason, and no samples.
func TestReadRefuses(t *testing.T) {
	for text, c := range map[string]struct {
		options Options
		want    string
	}{
		"":                            {want: "the input is empty"},
		"\n\n":                        {want: "the input is empty"},
		"x,y\n":                       {want: "the input has only a header, and no rows"},
		"# none\nx1;x2\n":             {want: "the input has only a header, and no rows"},
		",0,1,2\n":                    {want: "the input has only a header, and no rows"},
		"x,y,z\n":                     {options: Options{Columns: "x,y"}, want: "the input has only a header, and no rows"},
		"a|1|2\n":                     {want: `no numeric columns found; line 1 starts with "a|1|2"`},
		"0,25\n0,5\n":                 {want: "cannot tell whether commas separate columns or mark decimals"},
		"price\n0,25\n0,5\n":          {want: "cannot tell whether commas separate columns or mark decimals"},
		"1,2.5,3\n":                   {options: Options{Dimension: 2}, want: "3 columns of numbers, but the existing samples have dimension 2"},
		"a,b\n1,2\n":                  {options: Options{Columns: "2,c"}, want: `column "c" not found; the last column is 2`},
		"a,b\n1,2\n3,4\n":             {options: Options{Columns: "3"}, want: `column "3" not found; the last column is 2`},
		"PK\x03\x04....":              {want: "spreadsheets and ZIP archives are not supported"},
		`{"a":[1],"b":[2]}`:           {want: "columns 1 (a) and 2 (b) both contain vectors"},
		`{"data":[{"v":[1]}]}`:        {want: "column 1 (data) holds records inside nested JSON"},
		`{"x":{"0":0.5},"y":{"0":1}}`: {want: "the input is a single JSON object, and none of its values is a number or a vector"},
	} {
		var refusal *Refusal
		if got, _, err := read(text, c.options); !errors.As(err, &refusal) || err.Error() != c.want || got != nil {
			t.Errorf("%q: got %v, %v; want the refusal %q", text, got, err, c.want)
		}
	}
}

func TestReadReturnsReaderAndCallbackErrors(t *testing.T) {
	broken := errors.New("the disk is broken")
	if _, err := Read(io.MultiReader(strings.NewReader("1\n"), iotest.ErrReader(broken)), Options{}, func([]float32) error { return nil }); !errors.Is(err, broken) {
		t.Errorf("got %v, want the reader's error", err)
	}
	if _, err := Read(strings.NewReader("1\n2\n"), Options{}, func([]float32) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v, want the callback's error", err)
	}
}

// For any input, the samples are valid and have one dimension, a file and a stream give the same samples, and the
// report agrees with them unless the input is refused.
func FuzzRead(f *testing.F) {
	f.Add("word,a,b\nthe,1,2\n", 0)
	f.Add("[1,2]\n[3,4e5]\n", 2)
	f.Add("id;v;\n7;\"[0,5 \n1]\";\n#8;[1 2];\n", 0)
	f.Add("// x\n[{\"a\":[1],\"b\":\"\\\"\"},{\"b\":null,\"c\":1}]", 1)
	f.Add(npyFile(1, "<f4", "False", "(2, 2)", encode(binary.LittleEndian, []float32{1, 2, 3, 4})), 0)
	f.Add(npyFile(2, ">i2", "True", "(2, 3)", encode(binary.BigEndian, []int16{1, 2, 3, 4, 5, 6})), 3)
	f.Add(npyFile(3, "<f2", "False", "(2,)", "\x00\x3c\x00\x7c"), 0)
	f.Add(fvecsFile([]float32{1, 2}, []float32{3, 4}), 2)
	f.Add(`{"a":1}[1,2]`, 0) // more cells than keys
	for _, c := range vectorForms {
		f.Add(c, 0)
	}
	for _, c := range refusedInputs {
		f.Add(c.text, 0)
	}
	f.Fuzz(func(t *testing.T, text string, dimension int) {
		o := Options{Dimension: max(0, dimension)}
		samples, r, err := read(text, o)
		for _, s := range samples {
			if err := store.CheckSample(s, cmp.Or(o.Dimension, len(samples[0]))); err != nil {
				t.Fatal(err)
			}
		}
		streamed, _, streamErr := readStream(text, o)
		if (err == nil) != (streamErr == nil) || !reflect.DeepEqual(samples, streamed) {
			t.Fatalf("file: %v, %v; stream: %v, %v", samples, err, streamed, streamErr)
		}
		if _, refused := errors.AsType[*Refusal](err); refused {
			return
		}
		if err != nil || len(samples) != r.Samples || len(r.Faults) != min(r.Bad, MaxFaults) || r.Samples+r.Bad == 0 {
			t.Fatalf("the report is inconsistent with %d samples: %+v, %v", len(samples), r, err)
		}
	})
}

// BenchmarkRead reads tables of 100,000 rows, or 10 million numbers.
func BenchmarkRead(b *testing.B) {
	for _, dimension := range []int{2, 100, 1000} {
		row := strings.Repeat("-0.123456,", dimension)
		n := min(100_000, 10_000_000/dimension)
		text := strings.Repeat(row[:len(row)-1]+"\n", n)
		b.Run(fmt.Sprint(dimension), func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				if _, r, err := read(text, Options{}); err != nil || r.Samples != n {
					b.Fatal(r, err)
				}
			}
		})
	}
}

// BenchmarkReadJSON reads 10 million numbers as embeddings in objects.
func BenchmarkReadJSON(b *testing.B) {
	row := strings.Repeat("-0.123456, ", 1000)
	text := strings.Repeat("{\"id\": 7, \"text\": \"lamp\", \"embedding\": ["+row[:len(row)-2]+"]}\n", 10_000)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		if _, r, err := read(text, Options{}); err != nil || r.Samples != 10_000 {
			b.Fatal(r, err)
		}
	}
}
