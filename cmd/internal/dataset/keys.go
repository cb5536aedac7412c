package dataset

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// maxKeyWarnings bounds the columns that are reported as IDs or timestamps.
const maxKeyWarnings = 5

// These patterns match column names after snakeCase.
var (
	idName     = lazyRegexp(`(^|_)(id|uid|idx|key|pk|rowid|userid|itemid)$|^id_|^(row|no|nr|row_(num|number|index))$`)
	timeName   = lazyRegexp(`(^|_)(ts|timestamp|date|datetime|unixtime)(_|$)|ed_at$|^(time|created|updated|event_time)$`)
	dayName    = lazyRegexp(`(^|_)(day|week|month|period|when|start|end|due|born|dob|birthday|datum|fecha)(_|$)|ed_on$`)
	amountName = lazyRegexp(`salary|wage|income|price|cost|amount|revenue|sales|balance|population|count|total`)

	wordBoundary = lazyRegexp(`([a-z])([A-Z])`)
	nonWord      = lazyRegexp(`[^a-z0-9]+`)
)

// snakeCase converts a name such as "createdAt" or "Created At" to "created_at".
func snakeCase(name string) string {
	name = strings.ToLower(wordBoundary().ReplaceAllString(name, "${1}_$2"))
	return strings.Trim(nonWord().ReplaceAllString(name, "_"), "_")
}

// numbersIn returns the valid numbers in each column of the sample, indexed by column.
func (l *layout) numbersIn(body []record) [][]float64 {
	values := make([][]float64, l.width)
	for _, r := range body {
		for _, c := range l.columns {
			// Try float64 first, because the float32 of parseNumber would round large IDs and
			// timestamps.
			if x, err := strconv.ParseFloat(strings.TrimSpace(r.cells[c]), 64); err == nil {
				values[c] = append(values[c], x)
			} else if x, err := parseNumber(r.cells[c], l.decimalCommas); err == nil {
				values[c] = append(values[c], float64(x))
			}
		}
	}
	return values
}

// warnOfKeys adds a warning for each column of the sample that looks like an ID or a timestamp.
// values holds the first values of each column.
func (l *layout) warnOfKeys(values [][]float64) {
	fractionalColumns := len(cli.Matching(l.columns, func(c int) bool { return !allWhole(values[c]) }))
	var suspects []string
	var others []int
	for _, c := range l.columns {
		name, v := snakeCase(l.name(c)), values[c]
		// An unnamed first column beside nothing but fractions may hold IDs in any order.
		anyOrder := c == 0 && name == "" && fractionalColumns == len(l.columns)-1
		switch {
		case len(v) == 0:
			others = append(others, c)
		case allWhole(v) && idName().MatchString(name):
			suspects = append(suspects, l.title(c)+" looks like an ID")
		case timeName().MatchString(name) || isTimestamps(v):
			suspects = append(suspects, l.title(c)+" looks like a timestamp")
		case isSerialDates(name, v):
			suspects = append(suspects, l.title(c)+" looks like a date from a spreadsheet")
		case allWhole(v) && isSerial(v, anyOrder) && fractionalColumns > 0:
			suspects = append(suspects, l.title(c)+" looks like an ID")
		default:
			others = append(others, c)
		}
	}

	advice := "select the columns with --columns"
	if len(others) > 0 {
		advice = "to load only the other columns, use --columns " + ranges(others)
	}
	for _, text := range suspects[:min(len(suspects), maxKeyWarnings)] {
		l.warnings = append(l.warnings, fmt.Sprintf("column %s but is used as a coordinate; %s", text, advice))
	}
}

func allWhole(values []float64) bool {
	return !slices.ContainsFunc(values, func(x float64) bool { return x != math.Trunc(x) })
}

// isSerial reports whether whole numbers count up like row IDs. If anyOrder is set, they only need
// to be distinct.
func isSerial(values []float64, anyOrder bool) bool {
	sorted := slices.Sorted(slices.Values(values))
	n := len(values)
	// It takes at least three values, none of them negative or repeated.
	if n < 3 || sorted[0] < 0 || len(slices.Compact(slices.Clone(sorted))) < n {
		return false
	}
	if anyOrder {
		return true
	}
	consecutive := sorted[n-1]-sorted[0] == float64(n-1)
	// Values with gaps could ascend by chance, unless there are many.
	return slices.IsSorted(values) && (consecutive || n >= 8)
}

// isTimestamps reports whether all values are dates such as 20240131, or Unix times from 2000 to
// 2049 in seconds, milliseconds, microseconds or nanoseconds.
func isTimestamps(values []float64) bool {
	const year2000, year2050 = 946_684_800, 2_524_608_000 // in Unix seconds
	low, high := slices.Min(values), slices.Max(values)
	for _, unit := range []float64{1, 1e3, 1e6, 1e9} {
		if low >= year2000*unit && high < year2050*unit {
			return true
		}
	}
	return low >= 1970_01_01 && high <= 2049_12_31 && allWhole(values) && !slices.ContainsFunc(values, func(x float64) bool {
		month, day := int(x)/100%100, int(x)%100
		return month < 1 || month > 12 || day < 1 || day > 31
	})
}

// isSerialDates reports whether values look like days since 1900, which is how spreadsheets store
// dates. Many amounts are of that size, so unless the name suggests a date, the values must also lie
// within ten years, not be round, and be whole or in order.
func isSerialDates(name string, values []float64) bool {
	const year1950, year2000, year2050 = 18_264, 36_526, 54_789
	low, high := slices.Min(values), slices.Max(values)
	if low < year1950 || high >= year2050 || amountName().MatchString(name) {
		return false
	}
	if dayName().MatchString(name) {
		return true
	}
	recentDecade := low >= year2000 && high-low <= 3653
	wholeOrSorted := allWhole(values) || slices.IsSorted(values)
	notRound := slices.ContainsFunc(values, func(x float64) bool { return math.Mod(x, 10) != 0 })
	return len(values) >= 4 && recentDecade && wholeOrSorted && notRound
}

// ranges formats zero-based columns as a value for Options.Columns, such as "2-4,7".
func ranges(columns []int) string {
	var parts []string
	for i := 0; i < len(columns); i++ {
		start := i
		for i+1 < len(columns) && columns[i+1] == columns[i]+1 {
			i++
		}
		part := strconv.Itoa(columns[start] + 1)
		if i > start {
			part += "-" + strconv.Itoa(columns[i]+1)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ",")
}
