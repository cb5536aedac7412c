package dataset

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// A kind is what a cell holds.
type kind int

const (
	nothing kind = iota // also a marker for a missing value
	number              // also in a format that parseNumber rejects, such as 1.234,5
	vector
	words
)

// missing lists the markers that programs write for a missing value, in lowercase.
var missing = []string{"", "?", "na", "n/a", "#n/a", "null", "none", "nil"}

// amount strips the decoration of formatted numbers: currency and percent signs, thousands
// separators, and the parentheses of negative amounts.
var amount = strings.NewReplacer(",", "", " ", "", "\u00a0", "", "'", "", "(", "", ")", "", "%", "", "$", "", "€", "", "£", "")

// kindOf classifies a cell. Formatted amounts and a spreadsheet's #DIV/0! count as numbers, so that
// they are reported as invalid values instead of being skipped as text.
func kindOf(cell string) kind {
	cell = strings.TrimSpace(cell)
	if _, err := parseNumber(cell, true); err == nil {
		return number
	}
	if isMissing(cell) {
		return nothing
	}
	if isVector(cell) {
		return vector
	}
	if len(cell) > maxQuoted {
		return words
	}
	if _, err := strconv.ParseFloat(strings.TrimSuffix(amount.Replace(cell), "-"), 64); err == nil || strings.HasPrefix(cell, "#DIV/") {
		return number
	}
	return words
}

// holdsData reports whether a cell holds a number or a vector that must not be dropped silently.
func holdsData(cell string) bool {
	switch kindOf(cell) {
	case number:
		return true
	case vector:
		return slices.ContainsFunc(splitValues(strings.Trim(cell, "[]{} ")), isFraction)
	case words:
		p := inspect(cell)
		return p.fractions && p.length > 2
	default:
		return false
	}
}

// isUnexpected reports whether a cell is an error in a column that had no values in the examined records.
func isUnexpected(cell string) bool { return cell != "" && !lacksValue(cell) && holdsData(cell) }

func isMissing(cell string) bool { return slices.Contains(missing, strings.ToLower(cell)) }

// isVector reports whether a cell is a list whose first proper value is a number. Earlier values
// may be missing or NaN, and are reported as errors later.
func isVector(cell string) bool {
	texts, _ := elements(cell) // none if the cell is not a list
	for _, text := range texts {
		text = strings.TrimSpace(text)
		if _, err := parseNumber(text, false); err == nil {
			return true
		}
		if _, err := strconv.ParseFloat(text, 64); err != nil && !isMissing(text) {
			return false
		}
	}
	return false
}

// isWhole reports whether a cell is an integer, as IDs are.
func isWhole(cell string) bool {
	_, err := strconv.ParseInt(strings.TrimSpace(cell), 10, 64)
	return err == nil
}

// elements splits a cell that holds a vector: [1, 2], NumPy's [1 2] or PostgreSQL's {1,2}.
func elements(cell string) ([]string, error) { return appendElements(nil, cell) }

// appendElements is like elements, but appends to texts.
func appendElements(texts []string, cell string) ([]string, error) {
	cell = strings.TrimSpace(cell)
	inBrackets := strings.HasPrefix(cell, "[") && strings.HasSuffix(cell, "]")
	inBraces := strings.HasPrefix(cell, "{") && strings.HasSuffix(cell, "}")
	if !inBrackets && !inBraces {
		return nil, fmt.Errorf("%s is not a vector", quoted(cell))
	}
	inner := strings.TrimSpace(strings.ReplaceAll(cell[1:len(cell)-1], `"`, "")) // JSON may have numbers as strings
	switch {
	case inner == "":
		return nil, errors.New("the vector is empty")
	case strings.Contains(inner, ","):
		return slices.AppendSeq(texts, strings.SplitSeq(inner, ",")), nil
	}
	return slices.AppendSeq(texts, strings.FieldsSeq(inner)), nil
}

// scalarCall matches how Python prints a scalar of NumPy, PyTorch or the decimal module.
var scalarCall = lazyRegexp(`\b(?:(?:np|numpy)\.(?:float|u?int)\d+|tensor|Decimal)\('?([-+.\w]+)'?\)`)

// parseNumber parses a finite number. With decimalCommas, it also accepts 0,5.
func parseNumber(cell string, decimalCommas bool) (float32, error) {
	cell = strings.TrimSpace(cell)
	x, err := strconv.ParseFloat(cell, 32)
	if err == nil && math.Abs(x) <= math.MaxFloat32 { // nearly every cell of an input ends here
		return float32(x), nil
	}
	if errors.Is(err, strconv.ErrSyntax) && cell != "" {
		// Try again after converting other notations to the one that ParseFloat accepts.
		plain := strings.Replace(cell, "\u2212", "-", 1) // the typographic minus sign
		if strings.HasSuffix(cell, ")") {
			plain = scalarCall().ReplaceAllString(plain, "$1")
		}
		if decimalCommas && !strings.Contains(cell, ".") && !strings.HasSuffix(cell, ",") {
			plain = strings.Replace(plain, ",", ".", 1)
		}
		x, err = strconv.ParseFloat(plain, 32)
	}

	switch {
	case cell == "":
		return 0, errors.New("missing value")
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("%s is too large for a float32", quoted(cell))
	case err != nil:
		return 0, fmt.Errorf("%s is not a number", quoted(cell))
	case math.IsNaN(x) || math.IsInf(x, 0):
		return 0, fmt.Errorf("%s is not finite", quoted(cell))
	}
	return float32(x), nil
}

// These patterns match a number whose thousands are grouped with commas or with points.
var (
	commaGroups = lazyRegexp(`^\s*[-+\x{2212}]?[1-9]\d{0,2}(,\d{3})+(\.\d*)?\s*$`)
	pointGroups = lazyRegexp(`^\s*[-+\x{2212}]?[1-9]\d{0,2}(\.\d{3})+(,\d*)?\s*$`)
)

// isGrouped reports whether a cell is a number or an amount with thousands separators.
func isGrouped(cell string) bool {
	cell = strings.Trim(cell, "$€£%() ")
	return strings.Contains(cell, ",") && (commaGroups().MatchString(cell) || pointGroups().MatchString(cell))
}

// ungroup removes the thousands separators that go with m from the numbers among cells.
func (m DecimalMark) ungroup(cells []string) {
	for i, cell := range cells {
		switch {
		case m == DecimalPoint && commaGroups().MatchString(cell):
			cells[i] = strings.ReplaceAll(cell, ",", "")
		case m == DecimalComma && pointGroups().MatchString(cell):
			cells[i] = strings.ReplaceAll(cell, ".", "")
		}
	}
}

// quoted quotes a cell for a message, and shortens it to maxQuoted bytes.
func quoted(cell string) string {
	if len(cell) > maxQuoted {
		return fmt.Sprintf("%q...", cell[:maxQuoted])
	}
	return fmt.Sprintf("%q", cell)
}
