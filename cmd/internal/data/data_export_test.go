package data

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/dataset"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// encodeAll returns the whole text for samples, which it passes to e in batches.
func encodeAll(e *sampleEncoder, samples [][]float32, batchSize int) (text []byte) {
	for batch := range slices.Chunk(samples, batchSize) {
		text = append(text, e.encode(batch)...)
	}
	return append(text, e.finish()...)
}

// awkwardValues make cells that the loader could take for something else.
var awkwardValues = []func(random *rand.Rand, row, column int) float32{
	func(_ *rand.Rand, row, _ int) float32 { return float32(row) },                           // row numbers
	func(_ *rand.Rand, row, _ int) float32 { return float32(row + 1) },                       // row numbers
	func(_ *rand.Rand, row, column int) float32 { return float32(column + row*row) },         // column numbers
	func(_ *rand.Rand, _, column int) float32 { return float32(2019 + column) },              // years
	func(r *rand.Rand, _, _ int) float32 { return float32(r.IntN(4)) },                       // counts of a word2vec header
	func(r *rand.Rand, _, _ int) float32 { return float32(100 + r.IntN(900)) },               // thousands after a comma
	func(r *rand.Rand, _, _ int) float32 { return float32(1000+r.IntN(9000)) / 1000 },        // thousands after a point
	func(r *rand.Rand, _, _ int) float32 { return float32(math.Pow10(r.IntN(76) - 38)) },     // only an exponent
	func(r *rand.Rand, _, _ int) float32 { return math.Float32frombits(r.Uint32N(1 << 23)) }, // denormals
	func(r *rand.Rand, _, _ int) float32 {
		return math.Float32frombits(r.Uint32N(0x7f800000) | r.Uint32N(2)<<31)
	},
	func(r *rand.Rand, _, _ int) float32 {
		return pick(r, []float32{math.MaxFloat32, -math.MaxFloat32, math.SmallestNonzeroFloat32, 0, 7.038531e-26, 1 << 24})
	},
}

var awkwardNames = []string{
	"x", "X", "x ", "y", "", " ", "id", "index", "Unnamed: 0", "0", "1", "2", "2024", "1.5", "1,200", "$5", "NA", "NaN", "#", "#x", "# 1",
	"a,b", "a;b", "a\tb", "a b", "1 2", "1;2", `"`, `a"b`, `"a"`, "a\nb", "a\n1,2\nb", "a\r\nb", "\n", "[", "[1,2]", "{}", "//", "```",
	"<html>", "%PDF-", "\ufeffx", "\x00", "\x1b[2J", "größe", "total", "embedding", "1:2",
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

// awkwardTable returns samples and, for most seeds, column names.
func awkwardTable(random *rand.Rand) (samples [][]float32, names []string) {
	samples = make([][]float32, pick(random, []int{1, 1, 2, 3, 5, 12, layoutRows - 1, layoutRows, layoutRows + 30}))
	value := pick(random, awkwardValues)
	named := random.IntN(3) > 0
	for column := range pick(random, []int{1, 2, 2, 3, 4, 7}) {
		if random.IntN(2) == 0 {
			value = pick(random, awkwardValues)
		}
		for row := range samples {
			samples[row] = append(samples[row], value(random, row, column))
		}
		if named {
			names = append(names, pick(random, awkwardNames))
		}
	}
	return samples, names
}

func sameBits(a, b []float32) bool {
	return slices.EqualFunc(a, b, func(x, y float32) bool { return math.Float32bits(x) == math.Float32bits(y) })
}

func TestExportLoadsAgainBitForBit(t *testing.T) {
	for seed := range testenv.ByTier[uint64](600, 3000, 50_000) {
		random := rand.New(rand.NewPCG(seed, 0))
		samples, names := awkwardTable(random)
		format := pick(random, []string{cli.AsTable, cli.AsTable, cli.AsTable, cli.AsJSON, cli.AsLines})
		text := encodeAll(&sampleEncoder{format: format, columns: names}, samples, 1+random.IntN(2*layoutRows))
		if format == cli.AsJSON && !json.Valid(text) {
			t.Fatalf("seed %d: invalid JSON:\n%s", seed, text)
		}

		// The options are those of a load on an empty node, and on the node that exported the samples.
		for _, o := range []dataset.Options{{}, {Order: names, Dimension: len(samples[0])}} {
			var read [][]float32
			report, err := dataset.Read(bytes.NewReader(text), o, func(sample []float32) error {
				read = append(read, sample)
				return nil
			})
			if err != nil || report.Bad > 0 || !slices.EqualFunc(read, samples, sameBits) {
				t.Fatalf("seed %d: got %v, %v and error %v from\n%s", seed, read, report.Faults, err, text)
			}
		}
	}
}

func TestExportHeader(t *testing.T) {
	const row = "1.0,200.0\n"
	for _, c := range []struct {
		names       []string
		forTerminal bool
		want        string // empty if the header is omitted
	}{
		{names: []string{"x", "größe"}, want: "x,größe"},
		{names: []string{"id", "id"}, want: "id,id"},
		{names: []string{"", "y"}, want: `"",y`},
		{names: []string{"#x", "a;b"}, want: `"#x","a;b"`},
		{names: []string{`say "a,b"`, "two\nlines"}, want: "\"say \"\"a,b\"\"\",\"two\nlines\""},
		{names: []string{"\x1b[2J", "two\nlines"}, forTerminal: true, want: `"\x1b[2J","two\nlines"`},
		{names: []string{"2023", "2024"}},
		{names: []string{"x", "NA"}},
	} {
		e := &sampleEncoder{format: cli.AsTable, columns: c.names, forTerminal: c.forTerminal}
		got := string(encodeAll(e, [][]float32{{1, 200}}, 1))
		want := strings.TrimPrefix(c.want+"\n"+row, "\n")
		if got != want || e.omittedHeader != (c.want == "") {
			t.Errorf("names %q: got %q with omittedHeader %t, want %q", c.names, got, e.omittedHeader, want)
		}
	}
}
