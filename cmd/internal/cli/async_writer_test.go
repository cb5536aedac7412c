package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/config"
)

// A stalled reader, such as a terminal after Ctrl-S, does not block writers. When it resumes, it gets a note about the dropped
// lines.
func TestAsyncWriterNeverBlocks(t *testing.T) {
	r, w := io.Pipe()
	async := NewAsyncWriter(w)
	log, err := NewNodeLog(async, config.Log{Format: "text", Level: "info"})
	if err != nil {
		t.Fatal(err)
	}
	async.Log.Store(log.To(w))
	// Nothing reads the pipe yet, so the queue overflows.
	for range maxQueuedLines + 10 {
		log.Info("a line")
	}
	go func() { async.Flush(); _ = w.Close() }()
	output, err := io.ReadAll(r)
	if err != nil || strings.Count(string(output), "a line") < maxQueuedLines || !strings.Contains(string(output), "dropped log lines") {
		t.Errorf("got %d lines (%v) that end in %q, want a full queue and a note about dropped lines",
			strings.Count(string(output), "\n"), err, output[max(0, len(output)-200):])
	}
}
