package cli

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	outletLines = 1024        // that wait for a reader
	flushTime   = time.Second // for the last ones, when the process ends
)

// AsyncWriter passes lines on to a reader that may be slow, stand still or be gone. Write never waits; lines that find no place are
// counted.
type AsyncWriter struct {
	To    io.Writer
	lines chan asyncLine
	lost  atomic.Uint64
	Log   atomic.Pointer[slog.Logger] // on to itself: is told how many were lost, once the reader goes on; nil for not at all
}

// asyncLine is text to write, or a wish to know that all before it was written.
type asyncLine struct {
	text    []byte
	written chan struct{}
}

// NewAsyncWriter returns an AsyncWriter that runs until the process exits.
func NewAsyncWriter(to io.Writer) *AsyncWriter {
	o := &AsyncWriter{To: to, lines: make(chan asyncLine, outletLines)}
	go o.run()
	return o
}

func (o *AsyncWriter) Write(text []byte) (int, error) {
	select {
	case o.lines <- asyncLine{text: bytes.Clone(text)}:
	default:
		o.lost.Add(1)
	}
	return len(text), nil
}

func (o *AsyncWriter) run() {
	for line := range o.lines {
		if line.written != nil {
			close(line.written)
			continue
		}
		_, _ = o.To.Write(line.text) // a reader that is gone misses it
		if log := o.Log.Load(); log != nil && o.lost.Load() > 0 {
			log.Warn("dropped log lines because the log output was blocked", "lines", o.lost.Swap(0))
		}
	}
}

// Flush waits for what was written so far, a moment at most.
func (o *AsyncWriter) Flush() {
	if o == nil {
		return
	}
	written, late := make(chan struct{}), time.After(flushTime)
	select {
	case o.lines <- asyncLine{written: written}:
	case <-late:
		return
	}
	select {
	case <-written:
	case <-late:
	}
}
