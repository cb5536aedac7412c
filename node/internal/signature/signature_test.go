package signature

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func seededRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 7)) }

// samples returns n random samples around a center. Some of their values are large, tiny or zero.
func samples(r *rand.Rand, n, dimension int, center float64) [][]float32 {
	all := make([][]float32, n)
	for i := range all {
		v := make([]float32, dimension)
		for k := range v {
			v[k] = float32(center + r.NormFloat64()*math.Exp(2*r.NormFloat64()))
		}
		v[r.IntN(dimension)] = 0
		all[i] = v
	}
	return all
}

// sumOf returns the Sum of the samples, and stops the test if one is refused.
func sumOf(t *testing.T, all [][]float32) (s Sum) {
	t.Helper()
	for _, v := range all {
		if err := s.Add(v); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// near reports whether two signatures are equal, apart from rounding in their means.
func near(a, b Signature) bool {
	same := a.Dimension == b.Dimension && a.Count == b.Count && slices.Equal(a.Histogram, b.Histogram) && len(a.Mean) == len(b.Mean)
	for i := range a.Mean {
		x, y := float64(a.Mean[i]), float64(b.Mean[i])
		same = same && math.Abs(x-y) <= 1e-6*max(math.Abs(x), math.Abs(y), 1e-6)
	}
	return same
}

// However samples are split, ordered and merged, the result is the signature of all of them.
func TestMergeIsRecomputation(t *testing.T) {
	r := seededRand(1)
	for range 200 {
		all := samples(r, 1+r.IntN(60), 1+r.IntN(20), r.NormFloat64()*10)
		whole := sumOf(t, all)
		r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		var merged Sum
		for rest := all; len(rest) > 0; {
			n := 1 + r.IntN(len(rest))
			part := sumOf(t, rest[:n])
			if err := merged.Merge(part); err != nil {
				t.Fatal(err)
			}
			rest = rest[n:]
		}
		if err := merged.Merge(Sum{}); err != nil {
			t.Fatal(err)
		}
		if !near(merged.Signature(), whole.Signature()) || !merged.SameSamples(whole) {
			t.Fatalf("the merged signature differs:\ngot  %+v\nwant %+v", merged.Signature(), whole.Signature())
		}
		if err := whole.Signature().Check(); err != nil {
			t.Fatal(err)
		}
	}
}

// The mean and the histogram bins match a direct computation.
func TestSignatureIsMeanAndHistogram(t *testing.T) {
	s := sumOf(t, [][]float32{{1, -2, 0}, {3, -4, 0.5}, {5, 0.001, 1000}}).Signature()
	if want := []float32{3, -1.9996667, 333.5}; !slices.Equal(s.Mean, want) || s.Count != 3 || s.Dimension != 3 {
		t.Errorf("got %+v, want the mean %v", s, want)
	}

	// Test each bin boundary and its two neighboring values, as well as some extremes.
	boundary := func(k int) float64 { return math.Pow(2, float64(k)/2-8) }
	values := []float32{0, math.SmallestNonzeroFloat32, 1e-9, 0.0039, 0.0055, 0.0056, 0.7, 0.71, 1.5, 127.9, 1e30, math.MaxFloat32}
	for k := -2; k <= Bins/2; k++ {
		x := float32(boundary(k))
		values = append(values, math.Nextafter32(x, 0), x, math.Nextafter32(x, 2*x))
	}
	for _, x := range values {
		want := Bins / 2 // the lowest positive bin, plus one for each boundary that x has reached
		for k := range Bins/2 - 1 {
			if float64(x) >= boundary(k) {
				want++
			}
		}
		if got := bin(x); got != want {
			t.Errorf("bin(%v) = %d, want %d", x, got, want)
		}
		if got := bin(-x); x != 0 && got != Bins-1-want { // negative values mirror positive ones
			t.Errorf("bin(%v) = %d, want %d", -x, got, Bins-1-want)
		}
	}
}

// Add refuses each invalid sample with the error that is its key in the table, and Merge refuses another dimension. Neither
// changes the sum.
func TestSamplesAreRefused(t *testing.T) {
	base := sumOf(t, [][]float32{{1, 2}})
	for want, v := range map[string][]float32{
		"sample has no values": {},
		"sample has dimension 3, but the other samples have dimension 2": {1, 2, 3},
		"value 2 is NaN: it must be finite":                              {1, float32(math.NaN())},
		"value 1 is +Inf: it must be finite":                             {float32(math.Inf(1)), 1},
		"10000 values exceed the limit of 4096":                          make([]float32, 10_000),
	} {
		s := base.Clone()
		if err := s.Add(v); err == nil || err.Error() != want {
			t.Errorf("got %v, want %q", err, want)
		}
		if !reflect.DeepEqual(s, base) {
			t.Errorf("%s: the refused sample changed the sum", want)
		}
	}
	s := base.Clone()
	if err := s.Merge(sumOf(t, [][]float32{{1}})); err == nil || !reflect.DeepEqual(s, base) {
		t.Errorf("merging a sum of another dimension: got %v, want an error and an unchanged sum", err)
	}
}

// Of and Check refuse each invalid signature with the error that is its key in the table. A signature without samples is
// valid.
func TestSignaturesAreRefused(t *testing.T) {
	one := []float64{1}
	for want, f := range map[string]func() (Signature, error){
		"mean has 10000 values; the limit is 4096":                             func() (Signature, error) { return Of(make([]float64, 10_000), one, 1) },
		"mean[0] is NaN: it must be finite and fit in a float32":               func() (Signature, error) { return Of([]float64{math.NaN()}, one, 1) },
		"mean[1] is 1e+300: it must be finite and fit in a float32":            func() (Signature, error) { return Of([]float64{1, 1e300}, one, 1) },
		"histogram[0] is -Inf: it must be finite and fit in a float32":         func() (Signature, error) { return Of(one, []float64{math.Inf(-1)}, 1) },
		"histogram[1] is -1: it must be finite and not negative":               func() (Signature, error) { return Of(one, []float64{1, -1}, 1) },
		"histogram has 129 values; the limit is 128":                           func() (Signature, error) { return Of(one, make([]float64, 129), 1) },
		"the histogram must have a nonzero bin when the sample count is not 0": func() (Signature, error) { return Of(one, []float64{0, 0}, 1) },
		"a mean is required when the sample count is not 0":                    func() (Signature, error) { return Of(nil, one, 1) },
		"mean and histogram must be empty when the sample count is 0":          func() (Signature, error) { return Of(one, one, 0) },
		"sample count 9007199254740993 exceeds the limit of 9007199254740992":  func() (Signature, error) { return Of(one, one, MaxCount+1) },
		"mean has 3 coordinates, expected 2": func() (Signature, error) {
			return Signature{}, Signature{2, make([]float32, 3), []float32{1}, 1}.Check()
		},
		"10000 dimensions exceed the limit of 4096": func() (Signature, error) { return Signature{}, Signature{10_000, nil, nil, 1}.Check() },
	} {
		s, err := f()
		if err == nil || err.Error() != want || !reflect.DeepEqual(s, Signature{}) {
			t.Errorf("got %v with %+v, want %q", err, s, want)
		}
	}
	if s, err := Of(nil, nil, 0); err != nil || !s.Equal(Signature{}) {
		t.Errorf("without samples: got %+v, %v; want the zero signature", s, err)
	}
}

// randomSignature returns a signature with the given numbers of dimensions and bins, at a random scale.
func randomSignature(r *rand.Rand, dimension, bins int) Signature {
	s := Signature{Dimension: dimension, Mean: make([]float32, dimension), Histogram: make([]float32, bins), Count: 1 + r.Uint64N(1000)}
	scale := math.Exp(6 * r.NormFloat64())
	for i := range s.Mean {
		s.Mean[i] = float32(scale * r.NormFloat64())
	}
	for i := range s.Histogram {
		s.Histogram[i] = float32(r.IntN(5)) * float32(math.Exp(10*r.NormFloat64()))
	}
	s.Histogram[r.IntN(bins)]++
	return s
}

// Distance lies between 0 and 1, is 0 from a signature to itself, is symmetric and obeys the triangle inequality.
func TestDivergenceIsAMetric(t *testing.T) {
	r := seededRand(2)
	const rounding = 1e-12
	divergence := func(a, b Signature) float64 {
		d, ok := Divergence(a, b)
		if !ok || d < 0 || d > 1 || math.IsNaN(d) {
			t.Fatalf("Distance = %v, %t; want a value from 0 to 1, for\n%+v\n%+v", d, ok, a, b)
		}
		return d
	}
	for range 3000 {
		dimension, bins := 1+r.IntN(300), 1+r.IntN(MaxBins)
		a, b, c := randomSignature(r, dimension, bins), randomSignature(r, dimension, bins), randomSignature(r, dimension, bins)
		if r.IntN(2) == 0 {
			a, b, c = a.Short(), b.Short(), c.Short()
		}
		ab, bc, ac := divergence(a, b), divergence(b, c), divergence(a, c)
		if divergence(a, a) != 0 || ab != divergence(b, a) || ac > ab+bc+rounding {
			t.Fatalf("identity, symmetry or the triangle inequality fails: ab %v, bc %v, ac %v", ab, bc, ac)
		}

		// Only the proportions of the bins matter, but any change of the mean does.
		scaled := a
		scaled.Histogram, scaled.Count = slices.Clone(a.Histogram), a.Count+1
		for i := range scaled.Histogram {
			scaled.Histogram[i] *= 2
		}
		if d := divergence(a, scaled); d > rounding {
			t.Fatalf("histograms with the same proportions have distance %v, want 0", d)
		}
		moved := a
		moved.Mean = slices.Clone(a.Mean)
		moved.Mean[0] = moved.Mean[0]*1.5 + 1
		if divergence(a, moved) == 0 {
			t.Fatal("signatures with different means have distance 0")
		}
	}

	// In two examples, the result is the average of r/(1+r) for the means and the distance between the histograms.
	twoBins := func(mean, a, b float32) Signature { return Signature{1, []float32{mean}, []float32{a, b}, 1} }
	if d := divergence(twoBins(0, 1, 0), twoBins(1, 1, 0)); d != 0.25 {
		t.Errorf("means that differ by 1 have distance %v, want 0.25", d)
	}
	if d := divergence(twoBins(-math.MaxFloat32, 1, 0), twoBins(math.MaxFloat32, 0, 1)); d != 1 {
		t.Errorf("signatures with nothing in common have distance %v, want 1", d)
	}
}

// Signatures are not comparable if they differ in dimension, number of bins or form, or if either has no samples.
func TestIncomparable(t *testing.T) {
	a := randomSignature(seededRand(3), 200, 4)
	for name, b := range map[string]Signature{
		"dimensions": randomSignature(seededRand(3), 201, 4),
		"bins":       randomSignature(seededRand(3), 200, 5),
		"no samples": {},
		"forms":      a.Short(),
	} {
		if d, ok := Divergence(a, b); ok || d != 0 {
			t.Errorf("%s: Distance = %v, %t; want 0, false", name, d, ok)
		}
	}
	if _, ok := Divergence(Signature{}, Signature{}); ok {
		t.Error("two empty signatures are comparable")
	}
}

// Short keeps a mean that fits, and projects a longer one so that distances are roughly preserved.
func TestShortKeepsDivergences(t *testing.T) {
	r := seededRand(4)
	if a := randomSignature(r, ShortMean, 3); !a.Short().Equal(a) || a.Short().IsShort() {
		t.Error("a mean that fits was changed")
	}
	var ratios []float64
	for range 300 {
		a, b := randomSignature(r, MaxDimension, 3), randomSignature(r, MaxDimension, 3)
		shortA, shortB := a.Short(), b.Short()
		if len(shortA.Mean) != ShortMean || !shortA.IsShort() || !shortA.Short().Equal(shortA) || shortA.check(ShortMean) != nil {
			t.Fatalf("the short form is invalid or unstable: %d coordinates, want %d", len(shortA.Mean), ShortMean)
		}
		ratios = append(ratios, meanDifference(shortA, shortB)/meanDifference(a, b))
	}
	slices.Sort(ratios)
	if low, high := ratios[len(ratios)/20], ratios[len(ratios)*19/20]; low < 0.8 || high > 1.2 {
		t.Errorf("90%% of the differences are scaled by %.2f to %.2f, want 0.8 to 1.2", low, high)
	}

	// The projection of the largest values must not overflow.
	huge := randomSignature(r, MaxDimension, 3)
	for i := range huge.Mean {
		huge.Mean[i] = math.MaxFloat32
	}
	if err := huge.Short().check(ShortMean); err != nil {
		t.Error(err)
	}
}

// Statements survive encoding and parsing in both forms, within the size limits. Each parser refuses the other's form,
// except that Parse accepts the short form of a mean that is too long to be sent in full.
func TestStatementsRoundTrip(t *testing.T) {
	r := seededRand(5)
	for _, s := range []Statement{
		{1, 1, Signature{}},
		{1, 2, randomSignature(r, 1, 1)},
		{math.MaxUint64, math.MaxUint64, randomSignature(r, MaxMean, MaxBins)},
	} {
		b := s.AppendBinary(nil)
		got, err := Parse(b)
		if err != nil || !reflect.DeepEqual(got, s) || len(b) > MaxStatement {
			t.Errorf("%v, %d bytes\ngot  %+v\nwant %+v", err, len(b), got, s)
		}
		s.Signature = s.Short()
		b = s.AppendBinary(nil)
		got, err = ParseShort(b)
		if err != nil || !reflect.DeepEqual(got, s) || len(b) > MaxShortStatement {
			t.Errorf("short: %v, %d bytes\ngot  %+v\nwant %+v", err, len(b), got, s)
		}
	}
	full := Statement{1, 1, randomSignature(r, MaxMean, 2)}
	if _, err := ParseShort(full.AppendBinary(nil)); err == nil {
		t.Error("ParseShort accepted a full mean")
	}
	full.Signature = full.Short()
	if _, err := Parse(full.AppendBinary(nil)); err == nil {
		t.Error("Parse accepted a short mean")
	}
	wide := Statement{1, 1, randomSignature(r, MaxDimension, 2).Short()}
	if got, err := Parse(wide.AppendBinary(nil)); err != nil || !reflect.DeepEqual(got, wide) {
		t.Errorf("a signature too wide for a full form did not round-trip: %v", err)
	}
}

// Statements are ordered by incarnation, and then by version.
func TestStatementsOrder(t *testing.T) {
	first := Statement{Incarnation: 1, Version: 9}
	second := Statement{Incarnation: 2, Version: 1}
	third := Statement{Incarnation: 2, Version: 2}
	if !second.Newer(first) || !third.Newer(second) || first.Newer(second) || second.Newer(second) || second.Newer(third) {
		t.Error("Newer must compare the incarnation first, and then the version")
	}
}

// Parse refuses each corrupted encoding with an error that contains its key in the table.
func TestStatementsAreRefused(t *testing.T) {
	good := Statement{1, 1, Signature{1, []float32{1}, []float32{1}, 1}}.AppendBinary(nil)
	change := func(f func(b []byte) []byte) []byte { return f(bytes.Clone(good)) }
	// withByte returns good with byte i set to x. The low bytes of the incarnation, count and dimension are at 8, 24 and 26.
	withByte := func(i int, x byte) []byte { return change(func(b []byte) []byte { b[i] = x; return b }) }
	for want, b := range map[string][]byte{
		"truncated input":                                             good[:headSize-1],
		"unsupported version 2, expected 1":                           withByte(0, 2),
		"got 7 bytes of values, expected 8":                           good[:len(good)-1],
		"got 9 bytes of values, expected 8":                           append(bytes.Clone(good), 0),
		"incarnation and version must be at least 1":                  withByte(8, 0),
		"mean has 1 coordinates, expected 2":                          withByte(26, 2),
		"mean[0] is NaN":                                              change(func(b []byte) []byte { copy(b[headSize:], []byte{0x7f, 0xc0, 0, 0}); return b }),
		"histogram[0] is -1":                                          change(func(b []byte) []byte { b[headSize+4] |= 0x80; return b }),
		"mean and histogram must be empty when the sample count is 0": withByte(24, 0),
		"exceed the limits of 1024 and 128": change(func(b []byte) []byte {
			b[27], b[28] = 0x27, 0x10 // the number of coordinates: 10,000
			return append(b[:headSize], make([]byte, 4*(10_000+1))...)
		}),
	} {
		s, err := Parse(b)
		if err == nil || !strings.Contains(err.Error(), want) || !reflect.DeepEqual(s, Statement{}) {
			t.Errorf("got %v with %+v, want %q", err, s, want)
		}
	}
}

// A sum survives encoding and parsing, and ParseSum refuses every truncated encoding.
func TestSumsRoundTrip(t *testing.T) {
	for _, s := range []Sum{{}, sumOf(t, samples(seededRand(6), 20, 30, 1))} {
		b := s.AppendBinary(nil)
		got, err := ParseSum(b)
		if err != nil || !reflect.DeepEqual(got, s) {
			t.Errorf("%v\ngot  %+v\nwant %+v", err, got, s)
		}
		for n := range b {
			if _, err := ParseSum(b[:n]); err == nil {
				t.Errorf("ParseSum accepted the first %d of %d bytes", n, len(b))
			}
		}
	}
}

// A statement that either parser accepts encodes back to its input, and has distance 0 to itself if it has samples. An error
// comes with the zero statement.
func FuzzStatement(f *testing.F) {
	r := seededRand(8)
	f.Add(Statement{1, 1, Signature{}}.AppendBinary(nil))
	f.Add(Statement{3, 4, randomSignature(r, 200, 64)}.AppendBinary(nil))
	f.Add(Statement{3, 4, randomSignature(r, 200, 64).Short()}.AppendBinary(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, read := range []func([]byte) (Statement, error){Parse, ParseShort} {
			s, err := read(b)
			if err != nil {
				if !reflect.DeepEqual(s, Statement{}) {
					t.Fatalf("got the value %+v with an error", s)
				}
				continue
			}
			if again := s.AppendBinary(nil); !bytes.Equal(again, b) {
				t.Fatalf("got  %x\nwant %x", again, b)
			}
			if d, ok := Divergence(s.Signature, s.Signature); (ok && d != 0) || ok != (s.Count > 0) {
				t.Fatalf("the distance to itself is %v, %t; want 0, and comparable only with samples", d, ok)
			}
		}
	})
}

// A sum that ParseSum accepts encodes back to its input.
func FuzzSum(f *testing.F) {
	f.Add(Sum{}.AppendBinary(nil))
	s := Sum{}
	_ = s.Add([]float32{1, -2})
	f.Add(s.AppendBinary(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := ParseSum(b)
		if err == nil && !bytes.Equal(s.AppendBinary(nil), b) {
			t.Fatalf("the sum does not encode back to its input %x", b)
		}
	})
}
