package proxy

import (
	"bytes"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

func newSpoolDir(t *testing.T) *SpoolDir {
	return NewSpoolDir(t.TempDir(), slog.New(slog.DiscardHandler))
}

// A spool returns its bytes in order, whenever it spills and even if the disk is missing or full at times.
func TestSpoolIsAQueue(t *testing.T) {
	source := rand.NewChaCha8([32]byte{1})
	random := rand.New(source)
	dir := newSpoolDir(t)
	missing := NewSpoolDir(filepath.Join(dir.path, "missing"), dir.log)

	var s spool
	var want []byte
	take := func() {
		data := testutil.Must(s.peek(make([]byte, 1+random.IntN(2*chunkSize))))
		if len(data) == 0 || !bytes.HasPrefix(want, data) {
			t.Fatalf("got %d bytes, want the oldest of the %d in the spool", len(data), len(want))
		}
		n := min(len(data), random.IntN(2*len(data)+1))
		s.discard(n)
		want = want[n:]
	}

	for range 2000 {
		switch step := random.IntN(40); {
		case step < 8:
			data := make([]byte, random.IntN(2*chunkSize))
			_, _ = source.Read(data)
			s.add(net.Buffers{data})
			want = append(want, data...)
		case step < 16:
			s.spill(dir)
		case step == 16:
			s.spill(missing)
		case step == 17:
			dir.used.Add(maxSpoolFiles)
			s.spill(dir)
			dir.used.Add(-maxSpoolFiles)
		case len(want) > 0:
			take()
		}
		if s.isEmpty() != (len(want) == 0) {
			t.Fatalf("got isEmpty() = %t with %d bytes", s.isEmpty(), len(want))
		}
	}

	for len(want) > 0 {
		take()
	}
	if used, files := dir.used.Load(), testutil.Must(filepath.Glob(filepath.Join(dir.path, ".*"))); used != 0 || len(files) > 0 {
		t.Errorf("an empty spool has left %d bytes and the files %q, want none", used, files)
	}
}

func spilled(t *testing.T, dir *SpoolDir, data []byte) *spool {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be unlinked")
	}
	s := &spool{tail: data}
	s.spill(dir)
	t.Cleanup(s.release)
	return s
}

func TestSpoolFileHasNoPlaintext(t *testing.T) {
	secret := []byte("the password is swordfish")
	s := spilled(t, newSpoolDir(t), bytes.Repeat(secret, 10))
	if stored := testutil.Must(io.ReadAll(s.file.file)); len(stored) == 0 || bytes.Contains(stored, secret) {
		t.Errorf("the file holds %q, want only encrypted bytes", stored)
	}
}

func TestReleasedSpoolFailsInsteadOfEnding(t *testing.T) {
	dir := newSpoolDir(t)
	s := spilled(t, dir, []byte("unwritten"))
	s.release()
	if _, err := s.peek(make([]byte, 1)); err == nil || s.isEmpty() || dir.used.Load() != 0 {
		t.Errorf("got the error %v, isEmpty() = %t and %d bytes on disk; want an error, false and none", err, s.isEmpty(), dir.used.Load())
	}
}
