package dataset

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A generated table has its text, the samples that it holds, and the options that describe its format.
type generated struct {
	text    string
	samples [][]float32
	exact   Options
	clear   bool // it has only one plausible interpretation
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// labelPatterns holds labels in which W stands for a word, 9 for an integer and 0 for a fraction.
// Only the first plainLabels have no numbers.
var labelPatterns = []string{
	"W", "W W", `W "W" W`, `"W" W`, `W"`, `"W`, "W, W", "W; W", "W\nW", "W's",
	"W 9", "9 W", "W 9 9 W", "W9", `9" W`, "W 0", "0 W", "W,9", "9;W", "W;9;W", "W,0,W", "W\t9",
}

const plainLabels = 10

// fillLabel replaces the placeholders of a label pattern with random values.
func fillLabel(r *rand.Rand, pattern string) string {
	var label strings.Builder
	for _, c := range pattern {
		switch c {
		case 'W':
			label.WriteString(pick(r, "room", "Oslo", "lamp", "größe", "of"))
		case '9':
			fmt.Fprint(&label, r.IntN(300))
		case '0':
			fmt.Fprintf(&label, "%d.%d", r.IntN(9), 1+r.IntN(9))
		default:
			label.WriteRune(c)
		}
	}
	return label.String()
}

// generate returns a random table, varying its separator, header, number format, quoting and labels.
func generate(r *rand.Rand) (g generated) {
	separator := pick(r, "\t", ";", ",", " ")
	header := pick(r, "none", "names", "names", "spaced names", "years")
	numbers := pick(r, "points", "points", "integers", "commas", "thousands")
	// Between commas, the numbers must not contain commas themselves.
	if separator == "," && numbers != "integers" {
		numbers = "points"
	}
	quoteAll := r.IntN(5) == 0
	g.exact = Options{Separator: separator, Header: header != "none", NoHeader: header == "none", Quoting: QuotingCSV}
	if separator == "\t" && r.IntN(2) == 0 {
		g.exact.Quoting = QuotingNone
	}
	if numbers == "thousands" {
		g.exact.Decimal = DecimalPoint
	}
	// cell makes a text safe for one cell, by quoting it or by replacing the white space that cannot be quoted.
	cell := func(text string) string {
		switch {
		case g.exact.Quoting == QuotingNone:
			return strings.NewReplacer("\t", " ", "\n", " ").Replace(text)
		case separator == " ":
			text = strings.NewReplacer("\t", " ", "\n", " ").Replace(text)
		}
		if quoteAll || strings.ContainsAny(text, separator+"\"\n") {
			return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
		}
		return text
	}
	// A label of the same pattern in every row is the one that looks like a column.
	patterns := []int{r.IntN(len(labelPatterns))}
	for r.IntN(2) == 0 {
		patterns = append(patterns, r.IntN(len(labelPatterns)))
	}
	dimension := 1 + r.IntN(5)
	labelAt := pick(r, 0, 0, 0, dimension, r.IntN(dimension+1))
	if separator == "," && numbers == "integers" && dimension == 1 {
		labelAt = 0 // 1,5;room is a decimal comma, although 5;room could be a label
	}
	var lines []string
	addLine := func(label string, cells []string) {
		lines = append(lines, strings.Join(slices.Insert(cells, labelAt, cell(label)), separator))
	}
	if header != "none" {
		names := make([]string, dimension)
		for c := range names {
			names[c] = cell(map[string]string{
				"names": fmt.Sprint("x", c), "spaced names": fmt.Sprintf("axis %c", 'a'+c), "years": strconv.Itoa(2019 + c),
			}[header])
		}
		addLine("name", names)
	}
	for range pick(r, 2, 3, 8, 30, sniffRecords+20) {
		sample, cells := make([]float32, dimension), make([]string, dimension)
		for c := range cells {
			cells[c], sample[c] = generateNumber(r, numbers)
		}
		g.samples = append(g.samples, sample)
		addLine(fillLabel(r, labelPatterns[pick(r, patterns...)]), cells)
	}
	newline := pick(r, "\n", "\r\n")
	g.text = strings.Join(lines, newline) + newline

	// Decide whether the table has only one plausible reading.
	strayQuotes := g.exact.Quoting == QuotingNone && slices.ContainsFunc(patterns, func(i int) bool { return labelPatterns[i] == `"W` })
	plainlyLabeled := slices.Max(patterns) < plainLabels && (dimension > 1 || numbers != "commas")
	clearHeader := separator != " " && (header == "names" || (header == "spaced names" && separator != "\t"))
	// Next to several columns of fractions, integers in a label cause no ambiguity.
	clearFractions := numbers == "points" && dimension > 2 && separator != " " &&
		!slices.ContainsFunc(patterns, func(i int) bool { return strings.Contains(labelPatterns[i], "0") })
	g.clear = header != "years" && numbers != "thousands" && !strayQuotes && (plainlyLabeled || clearHeader || clearFractions)
	return g
}

// generateNumber returns a random number of the given kind, as text and as a value.
func generateNumber(r *rand.Rand, kind string) (string, float32) {
	switch kind {
	case "integers":
		n := pick(r, -1, 1) * (3000 + r.IntN(100_000)) // no years
		return strconv.Itoa(n), float32(n)
	case "thousands":
		n := 1000 + r.IntN(900_000)
		return fmt.Sprintf("%d,%03d", n/1000, n%1000), float32(n)
	}
	x := float32(r.IntN(4000)-2000) / 4
	text := fmt.Sprintf("%.2f", x)
	if kind == "commas" {
		text = strings.Replace(text, ".", ",", 1)
	}
	return text, x
}

var namedOption = regexp.MustCompile(`--(header|no-header|(?:sep|quoting|decimal|columns) (?:,|\S*[^\s,;]))`)

// advised returns o with each of the options that the hint of an ambiguity names. It returns none for another error.
func advised(o Options, err error) (choices []Options) {
	refusal, ok := errors.AsType[*Refusal](err)
	if !ok || !strings.HasPrefix(refusal.Why, "cannot tell whether") {
		return nil
	}

	for _, found := range namedOption.FindAllStringSubmatch(refusal.Hint, -1) {
		next := o
		switch flag, value, _ := strings.Cut(found[1], " "); flag {
		case "sep":
			next.Separator = map[string]string{"tab": "\t", "';'": ";", ",": ",", "space": " "}[value]
		case "quoting":
			next.Quoting = Quoting(value)
		case "decimal":
			next.Decimal = DecimalMark(value)
		case "columns":
			next.Columns = value
		default:
			next.Header = flag == "header"
			next.NoHeader = flag == "no-header"
		}
		choices = append(choices, next)
	}
	return choices
}

// readings returns the samples of text, or those of each reading that the hints lead to. A reading with another error or
// a bad row does not count. It never returns if an option fails to settle its ambiguity.
func readings(text string, o Options) (all [][][]float32) {
	got, r, err := read(text, o)
	if err == nil && r.Bad == 0 {
		return append(all, got)
	}
	for _, next := range advised(o, err) {
		all = append(all, readings(text, next)...)
	}
	return all
}

// Every table loads exactly, or is refused with the options that load it exactly, or is refused with another cause. An
// unambiguous table loads exactly and without a warning.
func TestGeneratedTables(t *testing.T) {
	testenv.Long(t)
	seeds := testenv.ByTier[uint64](200, 200, 600)
	outcomes := map[string]uint64{}
	for seed := range seeds {
		g := generate(rand.New(rand.NewPCG(seed, 0)))
		got, r, err := read(g.text, Options{})
		// Random integers may look like IDs, which says nothing about the detection of the format.
		warnings := slices.DeleteFunc(r.Warnings, func(w string) bool { return strings.Contains(w, "looks like an ID") })
		fail := func(why string) {
			t.Errorf("seed %d: %s: %.200q\n%v, %q, %v", seed, why, g.text, err, warnings, r.Faults[:min(1, len(r.Faults))])
		}
		refusal, refused := errors.AsType[*Refusal](err)
		outcome := "exact"
		switch {
		case advised(Options{}, err) != nil:
			outcome = "ambiguous"
			isRight := func(samples [][]float32) bool { return reflect.DeepEqual(samples, g.samples) }
			if !slices.ContainsFunc(readings(g.text, Options{}), isRight) {
				fail("no option of the hint leads to the samples")
			}
		case refused && refusal.Why != "", err == nil && r.Bad > 0 && r.Faults[0].Why != "":
			outcome = "refused"
		case !reflect.DeepEqual(got, g.samples):
			fail("misread")
		case len(warnings) > 0:
			fail("loaded with a warning")
		}
		outcomes[outcome]++
		if g.clear {
			outcomes["clear"]++
			if outcome != "exact" {
				fail("is unambiguous, but the outcome is " + outcome)
			}
		}
		// With options that state the format, a table that loads must load exactly.
		if got, r, err := read(g.text, g.exact); err == nil && r.Bad == 0 && !reflect.DeepEqual(got, g.samples) {
			fail("misread despite the options")
		}
	}
	t.Log(outcomes)
	// The checks above mean little unless many tables are clear, some are ambiguous and few are refused otherwise.
	if outcomes["clear"] < seeds/3 || outcomes["ambiguous"] < seeds/10 || outcomes["refused"] > seeds/20 {
		t.Errorf("unexpected mix of outcomes: %v", outcomes)
	}
}
