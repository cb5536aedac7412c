// Package text reads text files, normalizing byte order marks, UTF-16 and line endings, quotes words
// for a shell, wraps lines, and checks that every member knows a text's characters. It must not interpret the text.
// This package is not meant for programs to import.
package text

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader returns the text of r as UTF-8, without a byte order mark and with \n line endings. It
// recognizes UTF-16 by its byte order mark.
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, plain()) }

// Plain is like NewReader for a byte slice.
func Plain(b []byte) []byte {
	b, _, _ = transform.Bytes(plain(), b) // neither transformer can fail
	return b
}

func plain() transform.Transformer {
	return transform.Chain(unicode.BOMOverride(transform.Nop), lineEnds{})
}

// lineEnds converts \r\n and a lone \r to \n.
type lineEnds struct{ transform.NopResetter }

// Transform implements [transform.Transformer].
func (lineEnds) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		// Copy the text up to the next \r, or to the end of src.
		run := bytes.IndexByte(src[read:], '\r')
		if run < 0 {
			run = len(src) - read
		}
		n := copy(dst[written:], src[read:read+run])
		written += n
		read += n

		switch {
		case n < run, read < len(src) && written == len(dst):
			return written, read, transform.ErrShortDst
		case read == len(src):
			return written, read, nil
		case read+1 == len(src) && !atEOF:
			return written, read, transform.ErrShortSrc // a \n may follow the \r in the next input
		}

		read++ // skips the \r; the next iteration copies a \n that follows it
		if read == len(src) || src[read] != '\n' {
			dst[written] = '\n'
			written++
		}
	}
	return written, read, nil
}
