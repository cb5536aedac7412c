package data

import (
	"fmt"
	"io"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// redrawInterval is the minimum time between two updates of a count in the progress line.
const redrawInterval = 200 * time.Millisecond

// A progress shows a long load or export on a terminal. Elsewhere it shows nothing, because each update would be a
// line in a log. The caller must call clear when it is done.
type progress struct {
	a       *cli.App
	hidden  bool
	line    *cli.Progress // nil until the first step, and after clear
	updated time.Time
}

func newProgress(a *cli.App) *progress { return &progress{a: a, hidden: !a.Live} }

// due reports whether a new count is worth showing.
func (p *progress) due() bool { return !p.hidden && time.Since(p.updated) >= redrawInterval }

// step sets the text of the line, which appears once the operation has taken a while.
func (p *progress) step(format string, args ...any) {
	p.updated = time.Now()
	switch {
	case p.hidden:
	case p.line == nil:
		p.line = p.a.Progress(fmt.Sprintf(format, args...))
	default:
		p.line.Step(format, args...)
	}
}

// clear removes the line until the next step. It must precede any other output.
func (p *progress) clear() {
	if p.line != nil {
		p.line.End()
		p.line = nil
	}
}

// percentage formats part of whole as ", 42%". It returns "" if whole is 0, which means that it is unknown.
func percentage(part, whole int64) string {
	if whole <= 0 {
		return ""
	}
	return fmt.Sprintf(", %d%%", 100*min(part, whole)/whole)
}

// A seekableInput is what [open] returns for a file.
type seekableInput interface {
	io.Reader
	io.ReaderAt
	io.Seeker
}

// A meteredFile counts the bytes that are read from a file. Its position would not do, because some arrays are read
// with ReadAt.
type meteredFile struct {
	seekableInput
	read, size int64
}

// meter returns a reader of input, and a function that formats the [percentage] that has been read from it.
func meter(input io.Reader) (metered io.Reader, percentRead func() string, err error) {
	file, ok := input.(seekableInput)
	if !ok {
		return input, func() string { return "" }, nil
	}
	m := &meteredFile{seekableInput: file}
	m.size, err = remainingSize(file)
	return m, func() string { return percentage(m.read, m.size) }, err
}

// remainingSize returns the bytes from the position of a file to its end, or 0 for a pipe or terminal.
func remainingSize(file io.Seeker) (int64, error) {
	start, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0, nil //nolint:nilerr // it is not a regular file
	}
	end, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, nil //nolint:nilerr // it is not a regular file
	}
	if _, err := file.Seek(start, io.SeekStart); err != nil {
		return 0, fmt.Errorf("read data: %w", err)
	}
	return end - start, nil
}

func (m *meteredFile) Read(p []byte) (int, error) {
	n, err := m.seekableInput.Read(p)
	m.read += int64(n)
	return n, err
}

func (m *meteredFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := m.seekableInput.ReadAt(p, offset)
	m.read += int64(n)
	return n, err
}
