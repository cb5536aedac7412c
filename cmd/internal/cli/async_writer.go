package cli

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

const (
	maxQueuedLines = 1024        // lines that can be queued
	flushTime      = time.Second // how long Flush waits
)

// AsyncWriter passes lines to a writer that may be slow, blocked or closed. Write never blocks: if
// the queue is full, it drops the line and counts it.
type AsyncWriter struct {
	To    io.Writer
	lines chan asyncLine
	lost  atomic.Uint64
	Log   atomic.Pointer[slog.Logger] // if set, reports dropped lines once To accepts writes again
}

// asyncLine is either text to write, or a marker that Flush waits for.
type asyncLine struct {
	text    []byte
	written chan struct{}
}

// NewAsyncWriter returns an AsyncWriter that runs until the process exits.
func NewAsyncWriter(to io.Writer) *AsyncWriter {
	o := &AsyncWriter{To: to, lines: make(chan asyncLine, maxQueuedLines)}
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

// run writes the queued lines, and acknowledges the markers of Flush. It never returns.
func (o *AsyncWriter) run() {
	for line := range o.lines {
		if line.written != nil {
			close(line.written)
			continue
		}
		_, _ = o.To.Write(line.text) // nobody is left to report an error to
		if log := o.Log.Load(); log != nil && o.lost.Load() > 0 {
			log.Warn("dropped log lines because the log output was blocked", "lines", o.lost.Swap(0))
		}
	}
}

// Flush waits until the queued lines are written, for at most flushTime. It does nothing if o is nil.
func (o *AsyncWriter) Flush() {
	if o == nil {
		return
	}
	written := make(chan struct{})
	timeout := time.After(flushTime)
	select {
	case o.lines <- asyncLine{written: written}:
	case <-timeout:
		return
	}
	select {
	case <-written:
	case <-timeout:
	}
}
