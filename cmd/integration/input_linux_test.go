package integration

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A signal ends every command that waits for input: for a named pipe to get a writer, for that
// writer to write, or for standard input.
func TestBlockedInputIsInterruptible(t *testing.T) {
	testenv.Medium(t)
	tmp := testenv.ShortTempDir(t)
	environ := []string{"G2G_DIR=" + filepath.Join(tmp, "n")}
	if c := run(t, "", environ, "init", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0"); c.code != cli.ExitDone {
		t.Fatal(c.err)
	}
	for _, line := range []string{
		"data load -", "data load PIPE", "signature publish -", "signature publish PIPE", "token inspect -", "token inspect @PIPE",
		"config check PIPE", "sim --scenario PIPE", "restore - --dir NEW", "restore PIPE --dir NEW",
	} {
		for _, hasWriter := range []bool{false, true} {
			pipe := filepath.Join(t.TempDir(), "pipe")
			if err := syscall.Mkfifo(pipe, 0o600); err != nil {
				t.Fatal(err)
			}
			openWriter := func() *os.File {
				writer, err := os.OpenFile(pipe, os.O_RDWR, 0) // does not wait for a reader
				if err != nil {
					t.Fatal(err)
				}
				return writer
			}
			stdin, stdinWriter := io.Pipe()
			if hasWriter {
				writer := openWriter()
				t.Cleanup(func() { _ = writer.Close() })
			}
			// Simulate the signal by canceling. A deadline would also make dials time out.
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(50*time.Millisecond, func() { cancel(cli.ErrInterrupted) })
			args := strings.Fields(strings.NewReplacer("PIPE", pipe, "NEW", filepath.Join(tmp, "new")).Replace(line))
			var stderr bytes.Buffer
			done := make(chan int, 1)
			go func() { done <- newApp(stdin, io.Discard, &stderr, environ).Run(ctx, args) }()
			select {
			case code := <-done:
				if code != cli.ExitInterrupted {
					t.Errorf("g2g %s: exit status %d: %s", line, code, &stderr)
				}
			case <-time.After(30 * time.Second):
				t.Fatalf("g2g %s ignores the signal", line)
			}
			// The command has abandoned a blocked read or open. Let that call return.
			_ = stdinWriter.Close()
			_ = openWriter().Close()
		}
	}
}

// g2g top --replay refuses a device, which it could otherwise read forever.
func TestReplayRefusesAStream(t *testing.T) {
	c := run(t, "", nil, "top", "--once", "--replay", "/dev/zero")
	if c.code != cli.ExitFailed || !strings.Contains(c.err, "not a regular file") {
		t.Errorf("got %+v, want a failure because the file is not a regular file", c)
	}
}
