// Package text reads text files, normalizing byte order marks, UTF-16 and line endings.
package text

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader gives the text of r in UTF-8, without a byte order mark, with \n at the end of each line. UTF-16 is known by its mark.
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, plain()) }

// Plain does for bytes what NewReader does for a reader.
func Plain(b []byte) []byte {
	b, _, _ = transform.Bytes(plain(), b) // neither step has an error of its own
	return b
}

func plain() transform.Transformer {
	return transform.Chain(unicode.BOMOverride(transform.Nop), lineEnds{})
}

// lineEnds makes \r\n, and \r alone, \n.
type lineEnds struct{ transform.NopResetter }

func (lineEnds) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		run := bytes.IndexByte(src[read:], '\r')
		if run < 0 {
			run = len(src) - read
		}
		n := copy(dst[written:], src[read:read+run])
		written, read = written+n, read+n
		switch {
		case n < run || read < len(src) && written == len(dst):
			return written, read, transform.ErrShortDst
		case read == len(src):
			return written, read, nil
		case read+1 == len(src) && !atEOF:
			return written, read, transform.ErrShortSrc
		}
		if read++; read == len(src) || src[read] != '\n' {
			dst[written] = '\n'
			written++
		}
	}
	return written, read, nil
}
