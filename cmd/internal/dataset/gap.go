package dataset

import (
	"bytes"
	"fmt"
	"io"
)

// MaxGap and MaxGapLines limit the input that may pass without yielding a sample, such as blank
// lines, comments and whatever follows an invalid record. They allow for the records that are
// examined before the first sample, and for the million empty rows that a spreadsheet can export.
const (
	MaxGap      = 128 << 20
	MaxGapLines = 2 << 20
)

var errGap = &Refusal{
	fmt.Sprintf("found no sample in %d lines or %d bytes of input", MaxGapLines, MaxGap),
	"check the program that writes the input",
}

// An extent is an amount of input.
type extent struct{ bytes, lines int }

// A gapReader fails with errGap once gap exceeds limit. Its user clears gap after each sample.
type gapReader struct {
	from       io.Reader
	isText     bool // only text has lines
	gap, limit extent
}

func (g *gapReader) Read(p []byte) (int, error) {
	if g.gap.bytes > g.limit.bytes || g.gap.lines > g.limit.lines {
		return 0, errGap
	}
	n, err := g.from.Read(p)
	g.gap.bytes += n
	if g.isText {
		g.gap.lines += bytes.Count(p[:n], []byte("\n"))
	}
	return n, err
}

func recordTooLong(line int, hint string) error {
	return &Refusal{fmt.Sprintf("line %d: record exceeds %d bytes", line, MaxRecord), hint}
}
