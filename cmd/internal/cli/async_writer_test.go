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
	o := NewAsyncWriter(w)
	log, err := NewNodeLog(o, config.Log{Format: "text", Level: "info"})
	if err != nil {
		t.Fatal(err)
	}
	o.Log.Store(log.To(w))
	for range maxQueuedLines + 10 {
		log.Info("a line")
	}
	go func() { o.Flush(); _ = w.Close() }()
	all, err := io.ReadAll(r)
	if err != nil || strings.Count(string(all), "a line") < maxQueuedLines || !strings.Contains(string(all), "dropped log lines") {
		t.Errorf("got %d lines (%v) that end in %q, want a full queue and a note about dropped lines",
			strings.Count(string(all), "\n"), err, all[max(0, len(all)-200):])
	}
}
