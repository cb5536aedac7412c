package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/node/example/neighbors/knn"
)

// generate returns normally distributed vectors, the same ones on every run.
func generate(count, dimension int) []knn.Record {
	random := rand.New(rand.NewPCG(1, 2))
	records := make([]knn.Record, count)
	for i := range records {
		records[i].Key = fmt.Sprintf("key-%d", i)
		for range dimension {
			records[i].Vector = append(records[i].Vector, float32(random.NormFloat64()))
		}
	}
	return records
}

func readFile(path string) ([]knn.Record, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	records, err := readCSV(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return records, nil
}

// readCSV reads rows that consist of a key and a vector.
func readCSV(in io.Reader) (records []knn.Record, err error) {
	rows := csv.NewReader(in)
	lineOfKey := map[string]int{}
	for first := true; ; first = false {
		row, err := rows.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("read CSV: %w", err)
		}

		line, _ := rows.FieldPos(0)
		if len(row) < 2 || len(row) > 1+knn.MaxDimension {
			return nil, fmt.Errorf("line %d: want a key and 1 to %d numbers, separated by commas", line, knn.MaxDimension)
		}
		if first && isHeader(row) {
			continue
		}

		r, err := parseRow(row)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		if previous, ok := lineOfKey[r.Key]; ok {
			return nil, fmt.Errorf("line %d: key %q is also on line %d", line, r.Key, previous)
		}
		records = append(records, r)
		lineOfKey[r.Key] = line
	}

	if len(records) < k {
		return nil, fmt.Errorf("found %d vectors, need at least %d", len(records), k)
	}
	return records, nil
}

// isHeader reports whether the columns after the key have names, or are numbered from 0 as pandas
// numbers them.
func isHeader(row []string) bool {
	numbered := len(row) > 2
	for i, field := range row[1:] {
		numbered = numbered && field == strconv.Itoa(i)
	}
	return numbered || !slices.ContainsFunc(row[1:], func(field string) bool {
		_, err := strconv.ParseFloat(strings.TrimSpace(field), 32)
		return !errors.Is(err, strconv.ErrSyntax)
	})
}

func parseRow(row []string) (knn.Record, error) {
	r := knn.Record{Key: row[0]}
	for i, field := range row[1:] {
		x, err := strconv.ParseFloat(strings.TrimSpace(field), 32)
		if err != nil {
			return r, fmt.Errorf("column %d: %.40q is not a 32-bit floating-point number", i+2, field)
		}
		r.Vector = append(r.Vector, float32(x))
	}
	return r, r.Check(len(r.Vector))
}
