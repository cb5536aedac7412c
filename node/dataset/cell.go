package dataset

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A kind is what a cell holds.
type kind int

const (
	nothing kind = iota // also a word for a value that is missing
	number              // also one that is written in a way that parseNumber refuses, such as 1.234,5
	vector
	words
)

// missing are the words that programs write for no value, in lower case.
var missing = []string{"", "?", "na", "n/a", "#n/a", "null", "none", "nil"}

// amount drops what people write round numbers: signs for money and thousands, and brackets for less than nothing.
var amount = strings.NewReplacer(",", "", " ", "", "\u00a0", "", "'", "", "(", "", ")", "", "%", "", "$", "", "€", "", "£", "")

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
	held := kindOf(cell)
	if held == words {
		p := inspect(cell)
		return p.fractions && p.length > 2
	}
	return held == number || held == vector && slices.ContainsFunc(splitValues(strings.Trim(cell, "[]{} ")), isFraction)
}

func isMissing(cell string) bool { return slices.Contains(missing, strings.ToLower(cell)) }

// isVector tells whether a cell is a list whose first proper value is a number. Values before it may be missing or NaN: these are faults to name.
func isVector(cell string) bool {
	texts, _ := elements(cell)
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

// isWhole tells whether a cell is a whole number, as IDs are.
func isWhole(cell string) bool {
	_, err := strconv.ParseInt(strings.TrimSpace(cell), 10, 64)
	return err == nil
}

// elements parts a cell that holds a vector: [1, 2], as NumPy prints it [1 2], or in PostgreSQL {1,2}.
func elements(cell string) ([]string, error) {
	cell = strings.TrimSpace(cell)
	if len(cell) < 2 || cell[:1]+cell[len(cell)-1:] != "[]" && cell[:1]+cell[len(cell)-1:] != "{}" {
		return nil, fmt.Errorf("%s is not a vector", quoted(cell))
	}
	inner := strings.TrimSpace(strings.ReplaceAll(cell[1:len(cell)-1], `"`, "")) // JSON may have numbers as strings
	switch {
	case inner == "":
		return nil, errors.New("the vector is empty")
	case strings.Contains(inner, ","):
		return strings.Split(inner, ","), nil
	}
	return strings.Fields(inner), nil
}

// scalarCall matches how Python prints a scalar of NumPy, PyTorch or the decimal module.
var scalarCall = regexp.MustCompile(`\b(?:(?:np|numpy)\.(?:float|u?int)\d+|tensor|Decimal)\('?([-+.\w]+)'?\)`)

// parseNumber reads a finite number, with decimalCommas also 0,5.
func parseNumber(cell string, decimalCommas bool) (float32, error) {
	cell = strings.TrimSpace(cell)
	x, err := strconv.ParseFloat(cell, 32)
	if errors.Is(err, strconv.ErrSyntax) && cell != "" {
		plain := strings.Replace(cell, "\u2212", "-", 1) // the minus sign of typesetters
		if strings.HasSuffix(cell, ")") {
			plain = scalarCall.ReplaceAllString(plain, "$1")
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

func quoted(cell string) string {
	if len(cell) > maxQuoted {
		return fmt.Sprintf("%q...", cell[:maxQuoted])
	}
	return fmt.Sprintf("%q", cell)
}
